import { isIterator, RETURNED_ITERATOR } from '../../../../client/generator-functions.ts';
import { UnrecoverableError } from '../failure.ts';

/** Returns the error of a handler that has returned an iterator, as the wrapper of a generator function does. */
export function generatorError(returned: unknown): UnrecoverableError | undefined {
  return isIterator(returned)
    ? new UnrecoverableError(`${RETURNED_ITERATOR}, and then retry the job`)
    : undefined;
}
