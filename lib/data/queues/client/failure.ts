import { CordwoodError } from '../../../../protocol/errors.ts';
import { isCausedBy } from '../../../client/outage.ts';
import { isRetryable } from '../../../client/retry.ts';
import { faultOf, withFault } from '../../../client/whose-fault.ts';
import { describeFailure } from '../../../util/describe-failure.ts';
import { MAX_REASON_BYTES } from '../limits.ts';

/**
 * Throw this in a handler to fail its job permanently, whatever attempts it has left.
 *
 * @example
 * if (user === undefined) throw new UnrecoverableError('the user was deleted');
 */
export class UnrecoverableError extends Error {
  override readonly name: string = 'UnrecoverableError';
}

/** The name counts too, because a program may have two copies of this package, or use BullMQ's class. */
export function isUnrecoverable(thrown: unknown): boolean {
  try {
    return thrown instanceof UnrecoverableError || (thrown as Error).name === 'UnrecoverableError';
  } catch {
    return false;
  }
}

/** The `IteratorFailure` of a queue's workers. */
export function iteratorFailure(message: string): UnrecoverableError {
  return new UnrecoverableError(`${message}, and then retry the job`);
}

/** Returns the error of a push of `count` jobs. If these would not even fit into the empty queue, waiting cannot help. */
export function ofPushMany(
  error: CordwoodError,
  count: number,
  maxJobs: number = limitNamedIn(error),
): CordwoodError {
  if (maxJobs === 0 || count <= maxJobs) return error;
  const message = `${error.message}, so ${count} jobs can never fit: push fewer at a time, or raise maxJobs`;
  return withFault('program', new CordwoodError('LIMIT', message, { cause: error }));
}

/**
 * Parses `maxJobs` from the refusal, for a token that may not read the queue's settings. The refusal is a
 * replicated answer, so its text never changes.
 */
function limitNamedIn({ message }: CordwoodError): number {
  return Number(/ its limit of (\d+) jobs/.exec(message)?.[1] ?? 0);
}

/** Returns a `TIMEOUT` that is about the duration of a job, and not about the cluster. */
export function jobTimeout(message: string, outcome?: 'unknown'): CordwoodError {
  return withFault('program', new CordwoodError('TIMEOUT', message, { outcome }));
}

export function timeLimitError(): CordwoodError {
  return jobTimeout('the job took longer than its time limit');
}

/** Whether a handler has used a client or node that the program has closed. */
export function isOfClosedClient(thrown: unknown): boolean {
  return isCausedBy(thrown, (error) => error.code === 'CLOSED' && faultOf(error) === undefined);
}

/** Whether the error is an outage that affects every call, unlike one full queue or one lost lock. */
export function isOfWholeCluster(thrown: unknown): boolean {
  return isCausedBy(thrown, (error) => faultOf(error) === undefined && isRetryable(error));
}

/**
 * Whether a handler could also get this error from a healthy cluster, because it is too slow or uses a
 * revoked token.
 */
export function isUnclear(thrown: unknown): boolean {
  return isCausedBy(
    thrown,
    (error) => faultOf(error) === 'unclear' || (error.code === 'UNAUTHENTICATED' && !isRetryable(error)),
  );
}

/** Whether a handler has stopped waiting for Cordwood, as it does with `AbortSignal.timeout`. */
export function hasStoppedWaiting(thrown: unknown): boolean {
  return isCausedBy(
    thrown,
    (error) => error.code === 'TIMEOUT' || error.code === 'ABORTED' || faultOf(error) === 'unclear',
  );
}

/** Longest description, in characters. Each takes up to three bytes. */
const MAX_LENGTH = 1300;
const MAX_FRAMES = 5;

/** Returns what the cluster keeps of a failure: its description, and the first lines of its stack that fit. */
export function reasonOf(thrown: unknown): string {
  // This replaces half a surrogate pair, which cannot be sent.
  const wellFormed = (text: string): string => Buffer.from(text).toString();
  let reason = wellFormed(describeFailure(thrown).slice(0, MAX_LENGTH));
  for (const frame of framesOf(thrown).slice(0, MAX_FRAMES)) {
    const longer = `${reason}\n${wellFormed(frame)}`;
    if (Buffer.byteLength(longer) > MAX_REASON_BYTES) break;
    reason = longer;
  }
  return reason;
}

/** Node's own frames are left out, because they would crowd out those of the program. */
function framesOf(thrown: unknown): string[] {
  try {
    const { stack } = thrown as { readonly stack?: unknown };
    const frames = typeof stack === 'string' ? (stack.match(/^ {4}at .*$/gm) ?? []) : [];
    return frames.filter((frame) => !/[( ]node:/.test(frame));
  } catch {
    return [];
  }
}
