/* Whether trying again can help after an error. Workers and `CordwoodError.transient` share this one rule. */
import { saysAtLimit } from './total-limits.ts';

/** A `CordwoodError`, whose class imports this module. */
interface CodedError extends Error {
  readonly code: string;
}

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
const RETRYABLE: ReadonlySet<string> = new Set([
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

/**
 * What the code of an error does not say, and a worker must know when a handler throws it.
 *
 * - `program`: it would happen again, although its code is that of an outage.
 * - `passing`: it is transient, although its code does not say so, as with the `LIMIT` of a full queue.
 * - `unclear`: an outage causes it, and so does a handler that is too slow.
 */
export type Fault = 'program' | 'passing' | 'unclear';

/** A program may have several copies of this package, whose workers must understand each other's errors. */
const FAULT = Symbol.for('cordwood.fault');

/** Errors that are transient although their code does not say so. */
const passing = new WeakSet<CodedError>();

/** Returns the error. */
export function withFault<Marked extends CodedError>(fault: Fault, error: Marked): Marked {
  return reassessed(Object.defineProperty(error, FAULT, { value: fault, configurable: true }));
}

export function faultOf(error: CodedError): Fault | undefined {
  const marked = (error as { readonly [FAULT]?: Fault })[FAULT];
  // Any write to the stacks or the maps can meet their total limit, whatever its operation declares.
  return marked ?? (error.code === 'LIMIT' && saysAtLimit(error.message) ? 'passing' : undefined);
}

/**
 * Marks an error as transient, so that workers, cron jobs, locks and watches continue after it. This is for a
 * login that is refused while the token is being changed.
 */
export function markRetryable(error: CodedError): void {
  passing.add(error);
  reassessed(error);
}

/** Whether the library's own loops send a request again after this error. They leave a full queue to their caller. */
export function allowsResending(error: CodedError): boolean {
  return RETRYABLE.has(error.code) || passing.has(error);
}

/** Computes `error.transient`. Workers call this, because an error of another copy of this package may lack that property. */
export function isTransient(error: CodedError): boolean {
  const fault = faultOf(error);
  if (fault !== undefined) return fault !== 'program';
  // An error that only adds words or another outcome to its cause has none of the marks of that cause.
  const cause = error.cause as CodedError;
  const isReworded = Error.isError(cause) && cause.code === error.code;
  return passing.has(error) || (isReworded ? isTransient(cause) : allowsResending(error));
}

function reassessed<Marked extends CodedError>(error: Marked): Marked {
  return Object.assign(error, { transient: isTransient(error) });
}
