import { fstatSync, write, writeSync } from 'node:fs';
import { styleText } from 'node:util';
import { type Logger, pino } from 'pino';
import { oneLine } from '../../lib/util/text.ts';
import { withOwnCommand } from '../../lib/command-line/own-command.ts';
import { visibleText } from '../../lib/command-line/print.ts';
import type { StartOptions } from './start-options.ts';

export interface NodeLog {
  readonly logger: Logger;
  /** Writes the buffered lines, as far as possible without waiting for their reader. */
  readonly flush: () => void;
  /** Resolves when all lines have been written, or when nobody reads them. */
  readonly drained: () => Promise<void>;
}

interface Destination {
  write(line: string): void;
  flush(): void;
  drained(timeoutMs: number): Promise<void>;
}

/** Beyond this size, unread lines are dropped: a log must never block the node or fill its memory. */
const MAX_BUFFERED_BYTES = 1 << 20;

/** How long the process waits at its end for the reader of its log. */
const DRAIN_MS = 500;

/** Creates a logger that writes one line per entry to stderr. */
export function createLog({
  logLevel: level,
  logFormat: format,
}: Pick<StartOptions, 'logLevel' | 'logFormat'>): NodeLog {
  // Without `bigint`, the status of a pipe would mislead the module loader: see `statusOfClaim` in lock-claim.ts.
  const status = fstatSync(2, { bigint: true });
  const destination =
    status.isFIFO() || status.isSocket() ? pipeDestination() : new FileLog(2, MAX_BUFFERED_BYTES);
  const colour = process.stderr.isTTY && (process.env['NO_COLOR'] ?? '') === '';
  const stream =
    format === 'json'
      ? { write: (line: string) => destination.write(visibleText(line)) }
      : { write: (line: string) => destination.write(humanLine(JSON.parse(line) as LogEntry, colour)) };
  // By default, pino appends an error's cause to its message, which already contains it.
  const serializers = { err: pino.stdSerializers.errWithCause };
  const logger = pino({ level, base: null, serializers }, stream);
  return { logger, flush: () => destination.flush(), drained: () => destination.drained(DRAIN_MS) };
}

/**
 * If the reader of a pipe has stopped reading, writing to the pipe blocks forever. That would block a thread of the
 * pool, and with it the end of the process, which waits for its threads. Node's own stderr does not block on pipes,
 * except on Windows. There Node reports no file as a pipe, so a stuck reader holds up only the end of the process.
 */
function pipeDestination(): Destination {
  const { stderr } = process;
  stderr.on('error', () => {});
  return {
    write: (line) => {
      if (stderr.writableLength < MAX_BUFFERED_BYTES) stderr.write(line);
    },
    flush: () => {},
    drained: (timeoutMs) =>
      new Promise((resolve) => {
        if (stderr.writableLength === 0) {
          resolve();
          return;
        }
        const timer = setTimeout(resolve, timeoutMs);
        stderr.write('', () => {
          clearTimeout(timer);
          resolve();
        });
      }),
  };
}

interface LogEntry {
  readonly level: number;
  readonly time: number;
  readonly msg?: string;
  readonly [field: string]: unknown;
}

const LEVELS: readonly (readonly [number, string, 'red' | 'yellow' | 'cyan' | 'gray'])[] = [
  [50, 'ERROR', 'red'],
  [40, 'WARN', 'yellow'],
  [30, 'INFO', 'cyan'],
  [0, 'DEBUG', 'gray'],
];

/** Formats an entry as `2030-01-31T12:03:04.123Z INFO  became leader  term=5 node=1`. */
export function humanLine(entry: LogEntry, colour: boolean): string {
  const { level, time, msg = '', ...fields } = entry;
  const [, name, hue] = LEVELS.find(([from]) => level >= from)!;
  const label = name.padEnd(5);
  const clock = new Date(time).toISOString();
  const details = Object.entries(fields).map(([key, value]) => `${key}=${fieldText(value)}`);
  const tail = details.length === 0 ? '' : `  ${details.join(' ')}`;
  return `${clock} ${colour ? styleText(hue, label) : label} ${oneLine(withOwnCommand(msg))}${colour ? styleText('gray', tail) : tail}\n`;
}

function fieldText(value: unknown): string {
  if (typeof value !== 'string') {
    const known = value as { message?: unknown; stack?: unknown } | null;
    if (typeof known === 'object' && typeof known?.message === 'string') return fieldText(known.message);
    return oneLine(JSON.stringify(value));
  }
  return /^[\w.:/@+[\]-]+$/.test(value) ? value : oneLine(JSON.stringify(value));
}

const RETRY_MS = 100;
const NOTHING = Buffer.alloc(0);

/**
 * Writes log lines to a file, a device or a terminal. Another thread does the writing, so a slow disk does not block
 * the node.
 *
 * pino's own destination does that too, but when the process ends, it repeats the remaining writes in a loop that
 * blocks everything else: on a full disk, or if the terminal is gone, the process would never end.
 */
class FileLog implements Destination {
  readonly #fd: number;
  readonly #maxBytes: number;
  #lines: string[] = [];
  /** Lines that have been handed to the file but are not completely written yet. */
  #batch: Buffer = NOTHING;
  #bytes = 0;
  #writing = false;
  #stuck = false;
  #onRest: () => void = () => {};

  /** @param maxBytes limit for the waiting lines; lines that would exceed it are dropped */
  constructor(fd: number, maxBytes: number) {
    this.#fd = fd;
    this.#maxBytes = maxBytes;
    // After an uncaught exception, this is the last chance to write.
    process.on('exit', () => this.flush());
  }

  write(line: string): void {
    const bytes = Buffer.byteLength(line);
    if (this.#bytes + bytes > this.#maxBytes) return;
    this.#bytes += bytes;
    this.#lines.push(line);
    // Data that could not be written earlier goes first, because the disk may have space again.
    if (!this.#writing) this.#next();
  }

  /** Tries once to write the waiting lines. If that fails, they are lost. */
  flush(): void {
    // A write that blocks the other thread would also block this one.
    if (this.#stuck) return;
    const rest = [this.#writing ? NOTHING : this.#batch, Buffer.from(this.#lines.join(''))];
    this.#lines = [];
    if (!this.#writing) this.#batch = NOTHING;
    this.#bytes = this.#batch.length;
    try {
      let left = Buffer.concat(rest);
      while (left.length > 0) left = left.subarray(writeSync(this.#fd, left));
    } catch {
      // There is no other place to report this.
    }
  }

  /** Resolves when everything is written, when nothing more can be written, or after `timeoutMs`. */
  drained(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        this.#stuck = this.#writing;
        rest();
      }, timeoutMs);
      const rest = (): void => {
        clearTimeout(timer);
        this.#onRest = () => {};
        resolve();
      };
      this.#onRest = rest;
      if (!this.#writing) this.#next();
    });
  }

  #next(): void {
    if (this.#batch.length === 0) {
      this.#batch = Buffer.from(this.#lines.join(''));
      this.#lines = [];
    }
    if (this.#batch.length === 0) {
      this.#onRest();
      return;
    }
    this.#writing = true;
    write(this.#fd, this.#batch, (error, written) => {
      this.#writing = false;
      if (error === null) {
        this.#batch = this.#batch.subarray(written);
        this.#bytes -= written;
        this.#next();
      } else if (error.code === 'EAGAIN') {
        // Another process that shares the terminal has made it non-blocking.
        setTimeout(() => {
          if (!this.#writing) this.#next();
        }, RETRY_MS).unref();
      } else {
        this.#onRest();
      }
    });
  }
}
