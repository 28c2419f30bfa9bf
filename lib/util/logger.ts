import { debuglog, inspect } from 'node:util';
import { isolated } from './listeners.ts';
import { oneLine } from './text.ts';
import { inOwnContext } from './own-context.ts';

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

/**
 * A subset of pino's interface: pass a pino logger, or any object of this shape. Silent by default. An error that it
 * throws does not affect the node: it is reported as uncaught.
 */
export interface Logger {
  /** Logs a detail that is useful only for troubleshooting. */
  debug(fields: object, message: string): void;
  /** Logs an event of normal operation. */
  info(fields: object, message: string): void;
  /** Logs a condition that may need attention. */
  warn(fields: object, message: string): void;
  /** Logs a failure. */
  error(fields: object, message: string): void;
}

/** Returns a logger that passes each line to `write`. */
export function loggerTo(write: (level: keyof Logger, fields: object, message: string) => void): Logger {
  const line = (level: keyof Logger) => (fields: object, message: string) => write(level, fields, message);
  return { debug: line('debug'), info: line('info'), warn: line('warn'), error: line('error') };
}

/** A logger that prints nothing. */
export const silent: Logger = loggerTo(() => undefined);

/** Returns the logger of node `id`. It logs to `given`, if there is one, and to stderr with `NODE_DEBUG=cordwood`. */
export function loggerOf(given: Logger | undefined, id: number): Logger {
  if (given === undefined && !isDebugging) return silent;
  return loggerTo(
    inOwnContext((level, fields, message) => {
      if (isDebugging) debugLine({ node: id, level, ...fields }, message);
      // Lines are written in the middle of other work, and one that fails must not interrupt a turn or a shutdown.
      isolated(() => given?.[level](fields, message));
    }),
  );
}
