import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { oneLine } from '../util/text.ts';
import { ExitCode } from './exit-codes.ts';

/**
 * Prints a line. Characters that a terminal would interpret are escaped. This does not change JSON, where only strings
 * can contain them.
 *
 * @param what set if the line holds what the command has taken
 */
export function printLine(text: string | number, what?: Taken): void {
  print(`${visibleText(String(text))}\n`, what);
}

/** Prints a problem or a remark on stderr, as one line. */
export function printError(text: string): void {
  process.stderr.write(`cordwood: ${oneLine(text)}\n`);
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
 * closed the output: `cordwood watch config | head -1`. `watchOutput` reports any other error.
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
 * Prints values that a user asked for. They are escaped only on a terminal.
 *
 * @param what set if the command has taken them
 */
export function printValues(bytes: Buffer, what?: Taken): void {
  print(process.stdout.isTTY ? visibleText(bytes.toString()) : bytes, what);
}

/** Formats milliseconds since 1970 as an ISO date; a number that is not a valid date is returned unchanged. */
export function isoTime(ms: number): string {
  return ms > 0 && ms < 8.64e15 ? new Date(ms).toISOString() : String(ms);
}

/**
 * Returns text in a form that is safe for a terminal: line breaks and tabs are kept, and other control characters are
 * escaped.
 */
export function visibleText(text: string): string {
  const parts = text.split(/(\r?\n|\t)/);
  return parts.length === 1
    ? oneLine(text)
    : parts.map((part, i) => (i % 2 === 0 ? oneLine(part) : part)).join('');
}

/** Something that a command has taken from the cluster, and printed. */
export type Taken = 'value' | 'job';

/** Text that holds something taken. */
export interface TakenText {
  readonly text: string | Uint8Array;
  readonly what: Taken;
}

/** What becomes of what was taken when it cannot be printed. */
const FATES: Readonly<Record<Taken, string>> = {
  value: 'the following data was removed from its stack and exists nowhere else',
  job: 'the following data was taken from its queue, and will be redelivered when its lease expires',
};

/** Whether it was reported that output was lost. */
let lost = false;

function tellLost({ message }: Error, outcome: 'not_applied' | 'unknown'): void {
  if (lost) return;
  lost = true;
  printError(`the output could not be written: ${message} (${outcome})`);
}

/**
 * Prints on stderr what was taken from the cluster and did not reach the reader of the output: nobody else can get it.
 * That is `taken`, whose write failed with `error`, and what was written before and is still in the pipe.
 */
export function rescue(error: Error, taken: readonly TakenText[]): void {
  const unread = isReaderGone(error) ? readUnread(process.stdout.fd) : Buffer.alloc(0);
  if (unread.length === 0 && taken.length === 0) return;
  tellLost(error, 'unknown');
  if (unread.length > 0)
    tellText(
      'the following data was printed earlier, but the receiving process exited without reading it',
      unread,
    );
  for (const what of ['value', 'job'] as const) {
    const texts = taken.filter((one) => one.what === what).map(({ text }) => Buffer.from(text as string));
    if (texts.length > 0) tellText(FATES[what], Buffer.concat(texts));
  }
}

function tellText(why: string, text: Buffer): void {
  process.stderr.write(`cordwood: ${why}:\n`);
  process.stderr.write(process.stderr.isTTY ? visibleText(text.toString()) : text);
}

/** The reader of the output may stop when it has enough. */
function isReaderGone({ code }: NodeJS.ErrnoException): boolean {
  return code === 'EPIPE' || code === 'ERR_STREAM_DESTROYED';
}

/**
 * Reports on stderr, once, that the command's output could not be written, and sets the exit status
 * accordingly. For example, a pop whose output went to a full disk was applied: it must not end as if its
 * value had been printed, nor as if the stack had been empty.
 *
 * @param reads whether the command changes nothing, so that it can be repeated
 */
export function watchOutput(reads: boolean): void {
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (!isReaderGone(error)) tellLost(error, reads ? 'not_applied' : 'unknown');
  });
  // There is no other place left to report this.
  process.stderr.on('error', () => {});
  process.on('exit', (code) => {
    if (!lost) return;
    // Any other status already says that something went wrong.
    if (code === ExitCode.ok || code === ExitCode.negative)
      process.exitCode = reads ? ExitCode.notApplied : ExitCode.unknown;
  });
}

/**
 * Reads what is in a pipe whose reader has ended, given the descriptor that this process writes to. A successful write
 * says only that the text is in the pipe. On Linux, the pipe can be opened again for reading; elsewhere, and for other
 * outputs, the result is empty.
 */
function readUnread(fd: number): Buffer {
  const parts: Buffer[] = [];
  let reader: number | null = null;
  try {
    if (process.platform !== 'linux' || !fstatSync(fd).isFIFO()) return Buffer.alloc(0);
    reader = openSync(`/proc/self/fd/${fd}`, constants.O_RDONLY | constants.O_NONBLOCK);
    for (;;) {
      const part = Buffer.alloc(64 << 10);
      const length = readSync(reader, part);
      if (length === 0) break;
      parts.push(part.subarray(0, length));
    }
  } catch {
    // EAGAIN: the pipe is empty. Any other error means that nothing more can be saved.
  } finally {
    if (reader !== null) closeSync(reader);
  }
  return Buffer.concat(parts);
}
