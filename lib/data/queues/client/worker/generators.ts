import { UnrecoverableError } from '../failure.ts';

/* A generator, or an iterator such as `jobs.values().map(send)`, works only when it is read, so its return is no success. */

/** Returns the error of a handler that has returned an iterator, as the wrapper of a generator function does. */
export function generatorError(returned: unknown): UnrecoverableError | undefined {
  if (typeof returned !== 'object' || returned === null) return undefined;
  if (!(Symbol.iterator in returned || Symbol.asyncIterator in returned)) return undefined;
  if (typeof (returned as { next?: unknown }).next !== 'function') return undefined;
  return new UnrecoverableError(
    'the handler returned a generator or another iterator, which nothing will run: ' +
      'use an async function that awaits its work, and then retry the job',
  );
}
