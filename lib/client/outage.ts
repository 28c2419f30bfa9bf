import { CordwoodError } from '../../protocol/errors.ts';
import { faultOf, isTransient } from '../../protocol/transient.ts';

const MAX_DEPTH = 4;

/**
 * Whether a handler has failed because Cordwood was temporarily unable to serve it: there was no leader,
 * something was full, a rate limit throttled it, its token was changed, or its lock was lost. `CLOSED` is
 * permanent for this process, so it counts as an outage only if the worker `isStopping` too: the next process
 * will have an open client.
 */
export function isOutage(thrown: unknown, isStopping = true): boolean {
  return isCausedBy(thrown, (error) => {
    if (isTransient(error)) return true;
    if (faultOf(error) !== undefined) return false;
    return error.code === 'CLOSED' ? isStopping : error.code === 'UNAUTHENTICATED';
  });
}

/** Whether a handler has failed because a queue, the memory, a disk or a quota is full, which refuses all work alike. */
export function isLackOfSpace(thrown: unknown): boolean {
  return isCausedBy(thrown, (error) =>
    error.code === 'LIMIT'
      ? faultOf(error) === 'passing'
      : error.code === 'MEMORY_FULL' || error.code === 'DISK_FULL',
  );
}

/** Programs wrap errors, so their causes count too. */
export function isCausedBy(thrown: unknown, matches: (error: CordwoodError) => boolean, depth = 0): boolean {
  try {
    // A call that was given the signal of a lock is aborted with the reason of that signal.
    if (CordwoodError.is(thrown) && (thrown.code !== 'ABORTED' || !CordwoodError.is(thrown.cause)))
      return matches(thrown);
    if (typeof thrown !== 'object' || thrown === null || depth === MAX_DEPTH) return false;
    const { cause, errors } = thrown as Record<string, unknown>;
    const inner: unknown[] = Array.isArray(errors) && errors.length > 0 ? errors : [cause];
    return inner.every((one) => isCausedBy(one, matches, depth + 1));
  } catch {
    return false;
  }
}
