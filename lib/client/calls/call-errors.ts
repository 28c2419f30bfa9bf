import { types } from 'node:util';
import { badArgument, CordwoodError } from '../../../protocol/errors.ts';

/** Returns why a call cannot be made if writing its body failed with `error`. */
export function unwritable(error: unknown): Error {
  if (error instanceof TypeError || error instanceof RangeError) return badArgument(error);
  return types.isNativeError(error) ? error : new Error(String(error), { cause: error });
}

/** Returns the error for a command that was executed but whose answer cannot be read: `not_applied` would be false. */
export function truthful(error: unknown): unknown {
  if (CordwoodError.is(error) && error.code !== 'PROTOCOL_ERROR') return error;
  const known = CordwoodError.is(error);
  const what = known ? error.message : 'its response cannot be decoded';
  return new CordwoodError('PROTOCOL_ERROR', `the command ran, but ${what}`, {
    outcome: 'unknown',
    encoded: known ? error.encoded : undefined,
    cause: error,
  });
}

/**
 * Returns a promise that rejects with `error`. The promise of a call is resolved with it.
 *
 * An answer or a timer ends a call, and a stack taken there shows nothing of the program. V8 knows which functions
 * await a promise while it is pending. So the stack is taken after the call's promise has begun to follow this one, and
 * it leads to the async functions that made the call. Calls that succeed pay nothing for this.
 */
export async function rejectWithCallerStack(error: unknown): Promise<never> {
  // The call's promise begins to follow in the first microtask.
  await Promise.resolve();
  await Promise.resolve();
  if (error instanceof Error) Error.captureStackTrace(error);
  throw error;
}
