import { CordwoodError, type ErrorCode, knownCode } from '../../protocol/errors.ts';
import { type Rule, shown } from '../util/check-options.ts';

/** The codes with which the simulator's faults can end any call, whatever the machine does. */
export const faultErrors: readonly ErrorCode[] = [
  'NO_LEADER',
  'TIMEOUT',
  'BUSY',
  'OUTCOME_UNKNOWN',
  'CONNECTION_LOST',
  'SHUTTING_DOWN',
  'DISK_FULL',
  // Some clients die in the middle of a step.
  'CLOSED',
  // A part or a level is activated only while all members are connected.
  'UNSUPPORTED',
];

/** The check of the option `expectedErrors`. */
export const errorCodes: Rule = {
  form: 'a list of error codes',
  fits: (codes) => Array.isArray(codes) && codes.every((code) => knownCode(code) !== undefined),
  describe: (codes) =>
    Array.isArray(codes)
      ? `one with ${shown(codes.find((code) => knownCode(code) === undefined))}`
      : shown(codes),
};

/** Counts the errors with which the calls of simulated clients end, and tells which of them fail the run. */
export class ErrorTally {
  readonly counts: Map<ErrorCode, number> = new Map();
  readonly #expected: readonly ErrorCode[] | undefined;

  /** Without a list, every `CordwoodError` is expected. */
  constructor(expected: readonly ErrorCode[] | undefined) {
    this.#expected = expected;
  }

  /** Returns the error with which the run fails; null if `error` is expected. */
  failureFor(error: unknown): Error | null {
    if (!CordwoodError.is(error)) return error as Error;
    const { code, message } = error;
    this.counts.set(code, (this.counts.get(code) ?? 0) + 1);
    if (this.#expected?.includes(code) !== false) return null;
    return new Error(`a call failed with ${code}, which is not among the expectedErrors: ${message}`, {
      cause: error,
    });
  }
}
