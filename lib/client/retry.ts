import { CordwoodError } from '../../protocol/errors.ts';
import { allowsResending, markRetryable } from '../../protocol/transient.ts';
import { pause, type Runtime } from '../util/runtime.ts';

const PAUSE_MS = 100;

/** Errors of a client whose only node was removed from the cluster. */
const ofRemovedNode = new WeakSet<CordwoodError>();

/** Ends a caller's wait with this error. Workers and watches still retry it, until their program stops the node. */
export function markHopeless(error: CordwoodError): CordwoodError {
  ofRemovedNode.add(error);
  return error;
}

/** Whether a caller's wait for a value, a lock or a result should continue after this error. */
export function isWorthWaiting(error: unknown): boolean {
  return isRetryable(error) && !ofRemovedNode.has(error as CordwoodError);
}

/** Returns the same error for another caller. It may be repeated if the original may. */
export function copyOfError(error: CordwoodError): CordwoodError {
  const { code, message, outcome, reason, cause } = error;
  const copy = new CordwoodError(
    code,
    message,
    cause === undefined ? { outcome, reason } : { outcome, reason, cause },
  );
  if (allowsResending(error)) markRetryable(copy);
  if (ofRemovedNode.has(error)) ofRemovedNode.add(copy);
  return copy;
}

/** Whether a request may be repeated after this error. */
export function isRetryable(error: unknown): boolean {
  return CordwoodError.is(error) && allowsResending(error);
}

/**
 * Repeats a call as long as it fails with an error after which it may be repeated. Once `signal` aborts, the call
 * itself rejects.
 */
export async function retry<T>(
  runtime: Runtime,
  signal: AbortSignal | undefined,
  call: () => Promise<T>,
  mayRepeat: (error: unknown) => boolean = isRetryable,
): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!mayRepeat(error)) throw error;
      if (signal?.aborted !== true) await pause(runtime, PAUSE_MS);
    }
  }
}
