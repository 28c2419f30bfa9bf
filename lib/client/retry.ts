import { CordwoodError, type ErrorCode } from '../../protocol/errors.ts';
import { pause, type Runtime } from '../util/runtime.ts';

const PAUSE_MS = 100;
/**
 * Errors after which a request that may be repeated is sent again: another node can answer it, or the same one later.
 * None of them is a reason to end the caller's work:
 *
 * - `CONNECTION_LOST`, `NO_LEADER`, `NOT_LEADER`, `SHUTTING_DOWN`, `BUSY`, `TIMEOUT`: a node was restarted while a
 *   worker waited for its next job.
 * - `OUTCOME_UNKNOWN`, `SESSION_EXPIRED`: a suspended machine woke up while the last acknowledgement was in flight.
 *   Sending it again shows whether it was applied.
 * - `SESSION_FULL`: the answers to many calls were in flight at the same time.
 * - `DISK_FULL`: the leader transfers leadership to a node that has space.
 * - `MEMORY_FULL`: other clients remove data, such as the workers of a queue.
 *
 * All others mean that the same request would fail again, or that the client is closed. After `UNAUTHENTICATED` or
 * `UNSUPPORTED`, for example, a caller that kept trying would hide forever a problem that somebody must fix.
 */
const RETRYABLE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'BUSY',
  'CONNECTION_LOST',
  'DISK_FULL',
  'MEMORY_FULL',
  'NO_LEADER',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'SESSION_EXPIRED',
  'SESSION_FULL',
  'SHUTTING_DOWN',
  'TIMEOUT',
]);

/** Errors that are transient although their code does not say so. */
const passing = new WeakSet<CordwoodError>();

/**
 * Marks an error as transient, so that workers, cron jobs, locks and watches continue after it. This is for a
 * login that is refused while the token is being changed.
 */
export function markRetryable(error: CordwoodError): void {
  passing.add(error);
}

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
  if (passing.has(error)) passing.add(copy);
  if (ofRemovedNode.has(error)) ofRemovedNode.add(copy);
  return copy;
}

/** Whether a request may be repeated after this error. */
export function isRetryable(error: unknown): boolean {
  return CordwoodError.is(error) && (RETRYABLE.has(error.code) || passing.has(error));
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
