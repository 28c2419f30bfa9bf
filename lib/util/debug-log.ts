import { debuglog, inspect } from 'node:util';
import { oneLine } from './one-line.ts';

const debug = debuglog('cordwood');

/** Whether `NODE_DEBUG=cordwood` was set when the process started. */
export const isDebugging: boolean = debug.enabled;

/** Writes a line to stderr with `NODE_DEBUG=cordwood`, and does nothing without it. */
export function debugLine(fields: object, message: string): void {
  if (!isDebugging) return;
  const shown = inspect(fields, { breakLength: Infinity, depth: 4, maxStringLength: 1000 });
  debug('%s', oneLine(shown === '{}' ? message : `${message} ${shown}`));
}

/** Writes an error with its stack, one line for each frame. */
export function debugStack(error: unknown): void {
  if (!isDebugging) return;
  for (const line of inspect(error).split('\n')) debug('%s', oneLine(line));
}
