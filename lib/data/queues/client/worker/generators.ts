import { types } from 'node:util';
import { badArgument } from '../../../../../protocol/errors.ts';
import { UnrecoverableError } from '../failure.ts';

/* A call of a generator function returns before its body has run, so that return must never count as success. */

/** Throws if `callback` is a generator function. */
export function refuseGeneratorFunction(name: string, callback: unknown): void {
  if (typeof callback !== 'function') return;
  if (!Object.prototype.toString.call(callback).endsWith('GeneratorFunction]')) return;
  // A wrapper that runs the generator may have copied its prototype, and thus the tag. `util.types` misses a bound function.
  if (callback.name.startsWith('bound ') || types.isGeneratorFunction(callback))
    throw badArgument(
      new TypeError(`${name} is a generator function, so its body would never run: use an async function`),
    );
}

/** Returns the error of a handler that has returned a generator, as the wrapper of a generator function does. */
export function generatorError(returned: unknown): UnrecoverableError | undefined {
  if (typeof returned !== 'object' || !types.isGeneratorObject(returned)) return undefined;
  return new UnrecoverableError(
    'the handler returned a generator, which nothing will run: use an async function, and then retry the job',
  );
}
