import { pause } from '../../../../util/runtime.ts';
import { parseTakenName, type TakenName } from '../../worker-names.ts';
import type { WorkerRequests } from './worker-requests.ts';
import type { WorkerState } from './worker-state.ts';

const RECOVERIES_PER_LEASE = 4;
/** A worker with a long lease also recovers the values of workers with short ones. */
const MAX_RECOVERY_PAUSE_MS = 10_000;
/** The answer to each move contains its value, which may be large. */
const MOVES_AT_ONCE = 16;

/** What a worker knew about its own stacks before it listed them. */
interface OwnStacks {
  readonly workerId: string;
  readonly lastSerial: number;
  readonly inProgress: ReadonlySet<string>;
}

/** Resolves when the worker has stopped. Only `hurry` ends the first recovery early. Never rejects. */
export async function recoverRegularly<Value>(state: WorkerState<Value>, hurry: AbortSignal): Promise<void> {
  const { names, leaseMs } = state.settings;
  const stopped = state.stopped;
  const recover = (signal: AbortSignal): Promise<void> => {
    // The value of a handler that was told to stop returns anyway. Any other handler may yet succeed, also after its lease.
    const kept = [...state.open].filter((taken) => taken.stage !== 'running' || !taken.wasToldToStop);
    const inProgress = new Set(kept.map(({ name }) => name));
    const own = { workerId: state.lease.id, lastSerial: state.lease.lastSerial, inProgress };
    return recoverValues(state.requests, names.stack, own, signal);
  };
  const pauseMs = Math.min(leaseMs / RECOVERIES_PER_LEASE, MAX_RECOVERY_PAUSE_MS);
  try {
    // The first recovery continues after a stop. Otherwise workers that stop after their first value would
    // never recover any.
    await state.retries.untilStopped(() => recover(hurry));
    for (;;) {
      await pause(state.runtime, pauseMs, stopped);
      if (state.isStopped) return;
      await recover(stopped).catch((error: unknown) => {
        if (!state.retries.mayPass(error)) throw error;
      });
    }
  } catch (error) {
    state.failUnlessStopped(error);
  }
}

/**
 * Moves the values that nobody works on back to `stack`: those of workers whose lock is free, and the caller's own that are not in
 * progress, which a late take or a restore has left. A wrong guess repeats a value, and cannot lose it.
 */
async function recoverValues(
  requests: WorkerRequests,
  stack: string,
  own: OwnStacks,
  signal: AbortSignal,
): Promise<void> {
  let found: (TakenName & { readonly name: string; readonly size: number })[] = [];
  for await (const { name, size } of requests.takenStacks(signal)) {
    const parts = parseTakenName(name);
    if (parts?.stack !== stack || own.inProgress.has(name)) continue;
    const { workerId, serial } = parts;
    if (workerId !== own.workerId || serial <= own.lastSerial)
      found.push({ stack, workerId, serial, name, size });
  }
  // The locks are read after the stacks. In the other order, a worker that starts between the two reads would seem dead.
  if (found.some(({ workerId }) => workerId !== own.workerId)) {
    const live = await requests.liveWorkers(signal);
    found = found.filter(({ workerId }) => workerId === own.workerId || !live.has(workerId));
  }
  // The value that was taken first was on top, and returns there.
  found.sort((one, other) => other.serial - one.serial);
  const moves: Promise<unknown>[] = [];
  for (const { name, size } of found)
    for (let left = Math.max(1, size); left > 0 && !signal.aborted; left--)
      if (moves.push(requests.moveOut(name, stack)) === MOVES_AT_ONCE) await Promise.all(moves.splice(0));
  await Promise.all(moves);
}
