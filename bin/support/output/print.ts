import { valueBytes } from '../../../lib/operations/encoded-value.ts';
import { rescue, type Taken } from './lost-output.ts';
import { visibleText } from './visible-text.ts';

/**
 * Prints a line. Characters that a terminal would interpret are escaped. This does not change JSON, where only strings
 * can contain them.
 *
 * @param what set if the line holds what the command has taken
 */
export function printLine(text: string | number, what?: Taken): void {
  print(`${visibleText(String(text))}\n`, what);
}

function print(text: string | Uint8Array, what: Taken | undefined): void {
  if (what === undefined) process.stdout.write(text);
  else
    process.stdout.write(text, (error) => {
      if (error !== null && error !== undefined) rescue(error, [{ text, what }]);
    });
}

/**
 * Prints lines of an output that may never end. Resolves to true when they are written, and to false if the reader has
 * closed the output: `cordwood watch jobs | head -1`. `watchOutput` reports any other error.
 */
export function printOn(lines: readonly string[]): Promise<boolean> {
  if (lines.length === 0) return Promise.resolve(true);
  return new Promise((resolve) => {
    process.stdout.write(`${visibleText(lines.join('\n'))}\n`, (error) => {
      resolve(error === null || error === undefined);
    });
  });
}

/**
 * Prints values that a user asked for, each followed by `end`. They are escaped only on a terminal.
 *
 * @param what set if the command has taken them
 */
export function printValues(values: readonly Uint8Array[], end: string, what?: Taken): void {
  const bytes = Buffer.concat(values.flatMap((value) => [valueBytes(value), Buffer.from(end)]));
  print(process.stdout.isTTY ? visibleText(bytes.toString()) : bytes, what);
}

/** Formats milliseconds since 1970 as an ISO date; a number that is not a valid date is returned unchanged. */
export function time(ms: number): string {
  return ms > 0 && ms < 8.64e15 ? new Date(ms).toISOString() : String(ms);
}
