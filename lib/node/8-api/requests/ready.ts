import { CordwoodError } from '../../../../protocol/errors.ts';
import { checkOptions, type Rules, signal, timeMs } from '../../../util/check-options.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Readiness } from '../status/readiness.ts';
import { waitUntil } from '../../0-base/loop/turn-loop.ts';
import type { ReadRouter } from '../../4-serve-requests/read-router.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { NodeView } from '../status/node-view.ts';

/** Options of `node.ready`. */
export interface ReadyOptions {
  /** How long to wait. Default 30,000. */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait, not the node. */
  readonly signal?: AbortSignal | undefined;
}

export interface ReadyDeps extends Pick<CommonDeps, 'core' | 'loop' | 'registry'> {
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
  readonly readiness: Pick<Readiness, 'firstFailure'>;
  readonly services: Pick<Services, 'ready'>;
  readonly view: NodeView;
}

const RULES: Rules<ReadyOptions> = { timeoutMs: timeMs, signal };
/** Pause before the next attempt, because a leader may be lost just when it is asked. */
const RETRY_MS = 20;
const RETRYABLE_CODES: ReadonlySet<string> = new Set(['NO_LEADER', 'BUSY', 'TIMEOUT']);

/** Waits until a leader has confirmed that this node has everything that was acknowledged before the call. */
export async function waitUntilReady(deps: ReadyDeps, options: ReadyOptions): Promise<void> {
  checkOptions(options, RULES);
  const { loop } = deps;
  const { timeoutMs = 30_000, signal } = options;
  const deadlineMs = loop.now + timeoutMs;
  for (;;) {
    throwIfAborted(signal);
    try {
      await waitUntil(loop, () => hasLeader(deps), { deadlineMs, signal }, '');
      await deps.readRouter.barrier({ deadlineMs, signal });
      break;
    } catch (error) {
      if (!CordwoodError.is(error) || !RETRYABLE_CODES.has(error.code)) throw error;
      if (loop.now >= deadlineMs) throw notReady(deps, timeoutMs);
    }
    await pause(loop.runtime, RETRY_MS);
  }
  await deps.services.ready({ deadlineMs, signal });
}

/**
 * Whether there is a leader.
 *
 * @throws CordwoodError with the reason why this node will never have one
 */
function hasLeader({ core, registry }: ReadyDeps): boolean {
  const never = registry.eviction;
  if (never !== null) throw new CordwoodError(never.code, never.message);
  return core.leader !== 0;
}

function notReady({ core, readiness, view }: ReadyDeps, timeoutMs: number): CordwoodError {
  const late = `the node is not ready after ${timeoutMs} ms`;
  const { appliedIndex } = view.status();
  const replay =
    appliedIndex < core.commitIndex && !core.installing
      ? `it is still replaying its log, and has applied ${appliedIndex} of ${core.commitIndex} committed entries. ` +
        'Call ready() again, or increase timeoutMs'
      : null;
  const withReplay = (reason: string): string =>
    replay === null ? reason : `${replay}. In addition: ${reason}`;
  const why = view.whyNoLeader();
  if (why !== null) return new CordwoodError('NO_LEADER', `${late}: ${withReplay(why)}`);
  const { healthy, summary } = view.explain();
  const reason = healthy ? (replay ?? readiness.firstFailure().message) : withReplay(summary);
  return new CordwoodError('TIMEOUT', `${late}: ${reason}`);
}
