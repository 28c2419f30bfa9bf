import { millisecondsOf } from '../operations/operation-request.ts';
import { UsageError } from './exit-codes.ts';

/**
 * Returns a parser for commander that accepts a whole number from `min` to `max`.
 *
 * @param or another allowed value, for the error
 */
export function integer(what: string, min: number, max: number, or = ''): (text: string) => number {
  return (text) => {
    // Settings files written on Windows leave a carriage return at the end.
    const value = Number(text);
    if (!/^\d+$/.test(text.trim()) || value < min || value > max) {
      throw new UsageError(`${what} must be ${or}a whole number from ${min} to ${max}, not "${text}"`);
    }
    return value;
  };
}

/** Times below this, in milliseconds and without a unit, were probably meant in seconds. */
const SUSPICIOUS_MS = 1000;

export interface TimeRange {
  readonly min: number;
  readonly max: number;
  /** What a number without a unit means; the result has it, too, and so do `min` and `max`. Default: `ms`. */
  readonly unit?: 'ms' | 's';
  /** Gets a warning if a short time may have been meant in seconds. Default: no warning. */
  readonly warn?: (text: string) => void;
}

/** Returns a parser for commander that accepts a time: a number, or one with a unit, such as `500ms`, `30s`, `5m`. */
export function time(what: string, { min, max, unit = 'ms', warn }: TimeRange): (text: string) => number {
  return (text) => {
    const value = millisecondsOf(text, unit) / (unit === 's' ? 1000 : 1);
    // Written this way round, the test also refuses NaN.
    if (!(value >= min && value <= max)) {
      const range = `from ${min} to ${max} ${unit === 's' ? 'seconds' : 'milliseconds'}`;
      throw new UsageError(`${what} must be a time ${range}, such as 30s or 5m, not "${text}"`);
    }
    if (warn !== undefined) warnIfShort(what, text, value, warn);
    return value;
  };
}

/** Warns of a short time without a unit. */
export function warnIfShort(
  what: string,
  text: string,
  ms: number,
  warn: (text: string) => void = toStderr,
): void {
  if (ms > 0 && ms < SUSPICIOUS_MS && !/[a-z]/.test(text))
    warn(`${what} ${ms} is ${ms} milliseconds; for seconds write ${ms}s`);
}

/** For `TimeRange.warn`. */
export function toStderr(text: string): void {
  process.stderr.write(`cordwood: warning: ${text}\n`);
}
