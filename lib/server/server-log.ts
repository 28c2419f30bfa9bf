import { performance } from 'node:perf_hooks';
import { isolated } from '../util/listeners.ts';
import { inOwnContext } from '../util/own-context.ts';
import { type Logger, loggerTo } from '../util/logger.ts';

/** At most one log line of each kind in this time, so that a flood of bad clients does not flood the log. */
const LOG_EVERY_MS = 5_000;

/** Logs events at the client port, mostly mistakes of clients. */
export class ServerLog {
  readonly #logger: Logger | undefined;
  readonly #lastLogged = new Map<string, number>();

  constructor(logger: Logger | undefined) {
    this.#logger =
      logger && loggerTo(inOwnContext((level, fields, message) => logger[level](fields, message)));
  }

  info(fields: object, message: string): void {
    isolated(() => this.#logger?.info(fields, message));
  }

  /** Logs a warning, or a debug line if there has just been a warning of this kind. */
  warn(kind: string, fields: object, message: string): void {
    const logger = this.#logger;
    if (logger === undefined) return;
    const now = performance.now();
    const last = this.#lastLogged.get(kind);
    const often = last !== undefined && now - last < LOG_EVERY_MS;
    if (!often) this.#lastLogged.set(kind, now);
    isolated(() => {
      logger[often ? 'debug' : 'warn'](fields, message);
    });
  }
}
