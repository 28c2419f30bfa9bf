import type { Logger } from '../../../util/logger.ts';
import type { Runtime } from '../../../util/runtime.ts';

/**
 * The delay before the first warning, which is longer than an election. The pauses between warnings then
 * double.
 */
const FIRST_MS = 5_000;
const LONGEST_PAUSE_MS = 300_000;

interface WatchedNode {
  readonly closed: Promise<void>;
  onLeader(listener: (leader: object | null) => void): unknown;
  status(): { readonly whyNoLeader?: string | null | undefined };
}

/**
 * Warns while a node that has just started has no leader, and whenever it has none later. The warning is repeated,
 * because whoever opens the log during an outage reads its last lines.
 */
export function logOutages(
  node: WatchedNode,
  { logger, runtime }: { readonly logger: Pick<Logger, 'warn'>; readonly runtime: Runtime },
): void {
  let sinceMs: number | null = null;
  let isReported = false;
  let cancel = (): void => undefined;
  const warn = (message: string): void => {
    logger.warn({ seconds: Math.round((runtime.now() - sinceMs!) / 1000) }, message);
  };
  const warnAfter = (pauseMs: number): void => {
    const remind = (): void => {
      isReported = true;
      warn(`this node cannot serve requests: ${node.status().whyNoLeader ?? 'no leader'}`);
      warnAfter(Math.min(2 * pauseMs, LONGEST_PAUSE_MS));
    };
    cancel = runtime.timer(pauseMs, remind, true);
  };
  const follow = (leader: object | null): void => {
    if (leader !== null) {
      cancel();
      if (isReported) warn('the outage is over: there is a leader again');
      [sinceMs, isReported] = [null, false];
    } else if (sinceMs === null) {
      sinceMs = runtime.now();
      warnAfter(FIRST_MS);
    }
  };
  follow(null);
  node.onLeader(follow);
  void node.closed.then(() => cancel());
}
