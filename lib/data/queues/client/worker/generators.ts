import { types } from 'node:util';
import { UnrecoverableError } from '../failure.ts';

/* A call of a generator function returns before its body has run, so that return must never count as success. */

/** Returns the error of a handler that has returned a generator, as the wrapper of a generator function does. */
export function generatorError(returned: unknown): UnrecoverableError | undefined {
  if (typeof returned !== 'object' || !types.isGeneratorObject(returned)) return undefined;
  return new UnrecoverableError(
    'the handler returned a generator, which nothing will run: use an async function, and then retry the job',
  );
}
