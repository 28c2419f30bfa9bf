import { types } from 'node:util';
import { badArgument } from '../../protocol/errors.ts';

/** Throws if `callback` is a generator function. Its call returns before its body has run, which a worker would take for success. */
export function refuseGeneratorFunction(name: string, callback: unknown): void {
  if (typeof callback !== 'function') return;
  if (!Object.prototype.toString.call(callback).endsWith('GeneratorFunction]')) return;
  // A wrapper that runs the generator may have copied its prototype, and thus the tag. `util.types` misses a bound function.
  if (callback.name.startsWith('bound ') || types.isGeneratorFunction(callback))
    throw badArgument(
      new TypeError(`${name} is a generator function, so its body would never run: use an async function`),
    );
}

/** The message of a handler's failure if its result `isIterator`. */
export const RETURNED_ITERATOR =
  'the handler returned a generator or another iterator, which nothing will run: use an async function that awaits its work';

/** A generator, or an iterator such as `jobs.values().map(send)`, works only when it is read, so its return is no success. */
export function isIterator(returned: unknown): boolean {
  return (
    typeof returned === 'object' &&
    returned !== null &&
    (Symbol.iterator in returned || Symbol.asyncIterator in returned) &&
    typeof (returned as { next?: unknown }).next === 'function'
  );
}
