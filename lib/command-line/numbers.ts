import { checkUnit, millisecondsOf } from '../operations/operation-request.ts';
import { asUsage, UsageError } from './exit-codes.ts';

/**
 * Returns a parser for commander that accepts a whole number from `min` to `max`.
 *
 * @param or another allowed value, for the error
 * @param unit for the error, if the option's name has none
 */
export function integer(
  what: string,
  min: number,
  max: number,
  or = '',
  unit = '',
): (text: string) => number {
  return (text) => {
    // Settings files written on Windows leave a carriage return at the end.
    const value = Number(text);
    if (!/^\d+$/.test(text.trim()) || value < min || value > max) {
      throw new UsageError(
        `${what} must be ${or}a whole number from ${min} to ${max}${unit && ` ${unit}`}, not "${text}"`,
      );
    }
    return value;
  };
}

export interface TimeRange {
  /** See `checkUnit`. */
  readonly isLong?: true;
  readonly min: number;
  readonly max: number;
  /** The unit of the result, and of `min` and `max`. Default: `ms`. */
  readonly unit?: 'ms' | 's';
}

/** Returns a parser for commander that accepts a time, such as `500ms`, `30s` or `5m`. An option `--…-ms` needs no unit. */
export function time(what: string, { min, max, unit = 'ms', isLong }: TimeRange): (text: string) => number {
  return (text) => {
    if (!what.endsWith('-ms')) asUsage(() => checkUnit(text, what, isLong));
    const value = millisecondsOf(text) / (unit === 's' ? 1000 : 1);
    // Written this way round, the test also refuses NaN.
    if (!(value >= min && value <= max)) {
      const range = `from ${min} to ${max} ${unit === 's' ? 'seconds' : 'milliseconds'}`;
      throw new UsageError(`${what} must be a time ${range}, such as 30s or 5m, not "${text}"`);
    }
    return value;
  };
}

/** Prints a warning. */
export function toStderr(text: string): void {
  process.stderr.write(`cordwood: warning: ${text}\n`);
}
