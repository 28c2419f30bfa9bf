import { CordwoodError } from '../../../protocol/errors.ts';
import { MAX_TIMER_MS } from '../../util/check-options.ts';
import type { TurnLoop } from './turn-loop.ts';

export interface WaitLimits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Resolves when `done` returns true. It is called after every turn of the node. If `done` throws, the promise rejects
 * with that error.
 *
 * @throws CordwoodError `TIMEOUT` with the message `late`, `ABORTED`, `SHUTTING_DOWN`
 */
export function waitUntil(
  loop: TurnLoop,
  done: () => boolean,
  limits: WaitLimits,
  late: string,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let cancelTimer: () => void = () => undefined;
    const finish = (error?: Error): void => {
      loop.unwatch(check);
      limits.signal?.removeEventListener('abort', check);
      cancelTimer();
      if (error === undefined) resolve();
      else reject(error);
    };
    const check = (): void => {
      try {
        if (done()) finish();
        else if (limits.signal?.aborted === true) {
          finish(new CordwoodError('ABORTED', 'the call was aborted', { cause: limits.signal.reason }));
        } else if (loop.stopped) finish(new CordwoodError('SHUTTING_DOWN', 'the node is stopping'));
        else if (loop.now >= limits.deadlineMs) finish(new CordwoodError('TIMEOUT', late));
      } catch (error) {
        finish(error as Error);
      }
    };
    const arm = (): void => {
      const leftMs = Math.min(Math.max(limits.deadlineMs - loop.now, 1), MAX_TIMER_MS);
      cancelTimer = loop.runtime.timer(leftMs, () => {
        check();
        if (loop.isWatching(check)) arm();
      });
    };
    // Do this first: it throws if `signal` is not an `AbortSignal`, and a turn in which a watcher throws is the node's
    // last.
    limits.signal?.addEventListener('abort', check);
    loop.watch(check);
    arm();
    check();
  });
}
