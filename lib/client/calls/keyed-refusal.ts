import { Status } from '../../../protocol/constants.ts';
import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import { decodeAnswerValue, machineError } from '../../machine/shared/answer-value.ts';

/** The state machine's refusals, which an idempotency key records like any other response. */
const RECORDED: ReadonlySet<ErrorCode> = new Set(['LIMIT', 'CONFLICT', 'NOT_FOUND', 'BAD_COMMAND']);
const ADVICE = 'This idempotency key will repeat the refusal; a retry with a new key is safe';

/** The text of these errors comes from a program's own machine. That program may compare it, or show it to its users. */
const customRefusals = new WeakSet<CordwoodError>();

/** Returns the error for a refusal by a program's own machine or data type. `withKeyAdvice` leaves it unchanged. */
export function customError(status: number, bytes: Uint8Array, start: number, end: number): CordwoodError {
  const error = machineError(status, bytes, start, end);
  customRefusals.add(error);
  return error;
}

/** Like `decodeAnswerValue`, for a command of a program's own machine. */
export function decodeCustomAnswer(status: number, bytes: Uint8Array, start: number, end: number): unknown {
  if (status === Status.ok) return decodeAnswerValue(status, bytes, start, end);
  throw customError(status, bytes, start, end);
}

/**
 * Adds the next step to the error that the response to a keyed command was decoded to, and returns that error. The client
 * does this because the response is replicated, and must not change. It is not for transactions, whose keys record only success.
 */
export function withKeyAdvice<Thrown>(error: Thrown): Thrown {
  if (
    CordwoodError.is(error) &&
    RECORDED.has(error.code) &&
    error.outcome === 'not_applied' &&
    !customRefusals.has(error)
  )
    error.message = `${error.message.replace(/\.$/, '')}. ${ADVICE}`;
  return error;
}
