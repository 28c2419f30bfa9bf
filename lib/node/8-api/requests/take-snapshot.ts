import { CordwoodError, messageOf } from '../../../../protocol/errors.ts';
import { checkOptions, type Rules, signal, timeMs } from '../../../util/check-options.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { STOPPING, type TurnLoop } from '../../0-base/loop/turn-loop.ts';
import { codeOf, nextStep } from '../../3-apply-writes/snapshots/snapshot-failure.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';

/** Options of `node.takeSnapshot`. */
export interface SnapshotOptions {
  /** How long to wait. Default 600,000. */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait, but does not cancel the snapshot. */
  readonly signal?: AbortSignal | undefined;
}

/** The result of `node.takeSnapshot`. */
export interface SnapshotResult {
  /** Index of the last log entry that the snapshot covers; 0 if the node has not applied any entry yet. */
  readonly index: number;
}

interface TakeSnapshotDeps extends Pick<CommonDeps, 'log' | 'state'> {
  readonly loop: TurnLoop;
  readonly snapshots: Pick<Snapshots, 'ask' | 'counts' | 'isRunning' | 'lastError'>;
}

const RULES: Rules<SnapshotOptions> = { timeoutMs: timeMs, signal };
/** The end of a snapshot does not wake an idle node, so the wait cannot rely on the node's turns. */
const POLL_MS = 5;

/** See `RaftNode.takeSnapshot`. */
export async function takeSnapshot(
  { log, loop, snapshots, state }: TakeSnapshotDeps,
  options: SnapshotOptions,
): Promise<SnapshotResult> {
  checkOptions(options, RULES);
  const { timeoutMs = 600_000, signal } = options;
  const deadlineMs = loop.runtime.now() + timeoutMs;
  const { appliedIndex } = state;
  const failedBefore = snapshots.counts.failed;
  for (let isRequested = false; ; isRequested = true) {
    throwIfAborted(signal);
    if (loop.stopped) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
    const index = log.snapshots.latest?.meta.index ?? 0;
    if (index >= appliedIndex) return { index };
    const cause = snapshots.lastError;
    if (cause !== undefined && snapshots.counts.failed > failedBefore) {
      const message = `the snapshot failed: ${messageOf(cause)}. The log is intact; ${nextStep(cause)}`;
      throw new CordwoodError(codeOf(cause), message, { cause });
    }
    if (!isRequested) snapshots.ask();
    if (loop.runtime.now() >= deadlineMs) {
      const progress = snapshots.isRunning
        ? 'is still being written'
        : 'has not started; node.explain() shows whether a repair or a full disk delays it';
      throw new CordwoodError('TIMEOUT', `after ${timeoutMs} ms, the snapshot ${progress}`, {
        outcome: 'unknown',
      });
    }
    await pause(loop.runtime, POLL_MS);
  }
}
