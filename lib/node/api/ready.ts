import { CordwoodError } from '../../../protocol/errors.ts';
import { checkOptions, signal, timeMs, type Rules } from '../../util/check-options.ts';
import type { Explanation } from '../status/explain.ts';
import type { Barred } from '../peers/peer-registry.ts';
import { type QueryTarget, readBarrier } from '../requests/read-barrier.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import { waitUntil } from '../loop/wait-until.ts';

export interface ReadyOptions {
  /** How long to wait. Default 30,000. */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait, not the node. */
  readonly signal?: AbortSignal | undefined;
}

export interface ReadyParts {
  readonly loop: TurnLoop;
  readonly requests: QueryTarget;
  readonly hasLeader: () => boolean;
  readonly barred: () => Barred | null;
  readonly whyNoLeader: () => string | null;
  readonly explain: () => Explanation;
}

const RULES: Rules<ReadyOptions> = { timeoutMs: timeMs, signal };
/** Pause before the next try, because a leader may be lost just when it is asked. */
const RETRY_MS = 20;
const AGAIN: ReadonlySet<string> = new Set(['NO_LEADER', 'BUSY', 'TIMEOUT']);

/** Waits until a leader has confirmed that this node has everything that was acknowledged before the call. */
export async function waitUntilReady(parts: ReadyParts, options: ReadyOptions): Promise<void> {
  checkOptions(options, RULES);
  const { loop, requests } = parts;
  const { timeoutMs = 30_000, signal } = options;
  const deadlineMs = loop.now + timeoutMs;
  for (;;) {
    if (signal?.aborted === true)
      throw new CordwoodError('ABORTED', 'the call was aborted', { cause: signal.reason });
    try {
      await waitUntil(loop, () => hasLeader(parts), { deadlineMs, signal }, '');
      await readBarrier(requests, loop.runtime, { deadlineMs, signal });
      return;
    } catch (error) {
      if (!CordwoodError.is(error) || !AGAIN.has(error.code)) throw error;
      if (loop.now >= deadlineMs) throw notReady(parts, timeoutMs);
    }
    await new Promise<void>((resolve) => {
      loop.runtime.timer(RETRY_MS, resolve);
    });
  }
}

/**
 * Whether there is a leader.
 *
 * @throws CordwoodError with the reason why this node will never have one
 */
function hasLeader({ barred, hasLeader }: ReadyParts): boolean {
  const never = barred();
  if (never !== null) throw new CordwoodError(never.code, never.message);
  return hasLeader();
}

function notReady({ whyNoLeader, explain }: ReadyParts, timeoutMs: number): CordwoodError {
  const late = `the node is not ready after ${timeoutMs} ms`;
  const why = whyNoLeader();
  if (why !== null) return new CordwoodError('NO_LEADER', `${late}: ${why}`);
  const { healthy, summary } = explain();
  return new CordwoodError(
    'TIMEOUT',
    healthy ? `${late}: the leader has not confirmed a read` : `${late}: ${summary}`,
  );
}
