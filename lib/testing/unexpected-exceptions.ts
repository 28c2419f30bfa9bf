import { inspect } from 'node:util';
import type { CallbackException } from '../machine/faults/callback-faults.ts';
import { decodeOrKeep } from '../machine/shared/answer-value.ts';
import { thrownText } from '../machine/state-machine.ts';

/** See `SimulateOptions.expectedExceptions`. */
type IsExpected = (error: unknown, callback: string) => boolean;

/** Returns the error with which a run fails after an exception in its machine; null if the test expects that exception. */
export function failureForException(exception: CallbackException, isExpected?: IsExpected): Error | null {
  const { machine, callback, error, call, stopsNode } = exception;
  try {
    if (!stopsNode && isExpected?.(error, callback) === true) return null;
  } catch (cause) {
    // The node that reports the exception must not catch this one.
    return new Error(`expectedExceptions threw ${thrownText(cause)}`, { cause });
  }
  const lines = [`machine "${machine.name}" threw in ${callback}: ${thrownText(error)}`];
  if (call !== undefined) lines.push(`The call was ${describeCall(call)}.`);
  if (!stopsNode)
    lines.push('To refuse a request, throw a CommandError. To allow this exception, set expectedExceptions.');
  if (Error.isError(error) && error.stack !== undefined) lines.push(error.stack);
  return new Error(lines.join('\n'), { cause: error });
}

/** Shows a command or a query, which need not be MessagePack. */
export function describeCall(bytes: Uint8Array): string {
  try {
    return inspect(decodeOrKeep(bytes, 0, bytes.length), { depth: 8, breakLength: Infinity, compact: true });
  } catch {
    return inspect(Buffer.from(bytes));
  }
}
