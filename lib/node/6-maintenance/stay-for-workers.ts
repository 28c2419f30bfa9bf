import { pause } from '../../util/runtime.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';

/** Replicas that are stopped together get their signals within this many heartbeats of each other. */
const SKEW_HEARTBEATS = 3;
const LOOK_MS = 20;
/**
 * The limit for waiting on a process that hangs while its connections stay open. Supervisors must wait
 * longer: see docs/replicas.md, "Stop a replica".
 */
export const LONGEST_STAY_MS = 120_000;

type StayDeps = Pick<CommonDeps, 'connected' | 'liveness' | 'loop' | 'options' | 'reports'>;

/**
 * Lets a node that has been closing since `sinceMs` wait for the workers of other nodes that stop, too. Otherwise the
 * replica with the slowest job would find no majority for its ack. Those nodes bound the time themselves. Returns
 * undefined if there is nothing to wait for.
 *
 * It does not ask whether a majority would remain without this node, because two nodes would both find that it does.
 */
export function stayForWorkers(deps: StayDeps, sinceMs: number): Promise<void> | undefined {
  const { connected, liveness, loop, options, reports } = deps;
  const { heartbeatMs, runtime } = options;
  const isNeeded = (): boolean => {
    const mayFollow = runtime.now() < sinceMs + SKEW_HEARTBEATS * heartbeatMs;
    return [...reports.all()].some(
      ([id, { work }]) =>
        (work === 'finishing' || (work === 'running' && mayFollow)) &&
        connected.has(id) &&
        liveness.isLive(id),
    );
  };
  const stay = async (): Promise<void> => {
    while (!loop.stopped && isNeeded() && runtime.now() < sinceMs + LONGEST_STAY_MS)
      await pause(runtime, LOOK_MS);
  };
  return !loop.stopped && isNeeded() ? stay() : undefined;
}
