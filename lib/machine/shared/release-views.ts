import { messageOf } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import { warnProcess } from '../../util/warn-once.ts';
import { noteAbandoned } from './abandoned-work.ts';

/** A snapshot view. The `release` of a custom state machine may throw, or return a promise that rejects. */
interface Releasable {
  release(): unknown;
}

/** Cleanup that hangs must not prevent snapshots or a shutdown. */
const RELEASE_WAIT_MS = 2_000;

/** Releases every view, even if some throw, and then throws the first error. Returns a promise only if a view does. */
export function releaseViews(views: readonly (Releasable | null)[]): Promise<unknown> | undefined {
  const errors: unknown[] = [];
  const pending: unknown[] = [];
  for (const view of views) {
    try {
      const result = view?.release();
      if (typeof (result as PromiseLike<unknown> | undefined)?.then === 'function') pending.push(result);
    } catch (error) {
      errors.push(error);
    }
  }
  const released = pending.length === 0 ? undefined : Promise.all(pending);
  // A user's wrapper may discard this promise, and its rejection must not end the process.
  released?.catch(() => undefined);
  if (errors.length > 0) throw errors[0];
  return released;
}

/** Like `releaseViews`, but waits for a limited time. A later rejection becomes a process warning. */
export function releaseAndWait(
  views: readonly (Releasable | null)[],
  runtime: Runtime,
): Promise<unknown> | undefined {
  const released = releaseViews(views);
  if (released === undefined) return undefined;
  return new Promise((resolve, reject) => {
    const cancelTimer = runtime.timer(RELEASE_WAIT_MS, () => {
      noteAbandoned(released.catch(warnOfFailure));
      resolve(undefined);
    });
    released.finally(cancelTimer).then(resolve, reject);
  });
}

/** Releases the views of an operation that has already failed or been cancelled. An error becomes a process warning. */
export function discardViews(views: readonly (Releasable | null)[]): void {
  try {
    const released = releaseViews(views);
    if (released !== undefined) noteAbandoned(released.catch(warnOfFailure));
  } catch (error) {
    warnOfFailure(error);
  }
}

function warnOfFailure(error: unknown): void {
  warnProcess(
    'CORDWOOD_SNAPSHOT_RELEASE',
    `release() of a state machine's snapshot failed: ${messageOf(error)}. Check for resources that it left behind, such as temporary files`,
  );
}
