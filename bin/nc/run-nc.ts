import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { Limits } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { Client, type ClientOptions } from '../../lib/client/index.ts';
import { connectOptions } from '../cluster/connect-options.ts';
import { GRACE_MS, untilStopped } from '../cluster/with-client.ts';
import type { ConnectionOptions } from '../command-line/cluster-options.ts';
import { UsageError } from '../command-line/exit-codes.ts';
import { CommandText, TO_UTF8 } from '../terminal/input.ts';
import { LineRunner } from './line-runner.ts';

export interface NcOptions extends ConnectionOptions {
  readonly timeout: number;
  readonly window: number;
  readonly json?: boolean;
  readonly hex?: boolean;
  readonly strict?: boolean;
}

/** The largest frame a node accepts, with some room for the command's words. */
const MAX_LINE_BYTES = Limits.maxFrameBytes + 2_048;

/** `cordwood nc`. Resolves to the exit status. */
export async function runNc(target: string | undefined, options: NcOptions): Promise<number> {
  if (target !== undefined && options.addr !== undefined)
    throw new UsageError('give host:port or --addr, not both');
  const settings = {
    ...connectOptions(options, target),
    timeoutMs: options.timeout,
    connectTimeoutMs: options.timeout,
  };
  const client = await (options.hex === true ? connectTapped(settings) : Client.connect(settings));
  try {
    const { stdin, stdout } = process;
    const interactive = stdin.isTTY && stdout.isTTY;
    return await untilStopped(client, (stopping) =>
      converse(client, stdin, stdout, options, interactive, stopping),
    );
  } finally {
    await client.close();
  }
}

async function connectTapped(settings: ClientOptions): Promise<Client> {
  const [{ TappedChannel }, { TcpChannel }] = await Promise.all([
    import('./tapped-channel.ts'),
    import('../../lib/client/link/tcp-channel.ts'),
  ]);
  const write = (text: string): void => void process.stderr.write(text);
  return Client.connect(settings, (address, tls) => new TappedChannel(new TcpChannel(address, tls), write));
}

/**
 * Reads lines from `input` until it ends or contains `quit`, and resolves to the exit status once all are answered.
 *
 * @param stopping ends it earlier: no further line is carried out, and it rejects with the reason once all are answered
 */
export async function converse(
  client: Client,
  input: Readable,
  output: Writable,
  options: Pick<NcOptions, 'timeout' | 'window' | 'json' | 'strict'>,
  interactive: boolean,
  stopping?: AbortSignal,
): Promise<number> {
  let onRoom = (): void => {};
  let prompt = (): void => {};
  const runner = new LineRunner({
    client,
    output,
    call: { timeoutMs: options.timeout },
    json: options.json === true,
    strict: options.strict,
    onForeign: (line) =>
      void process.stderr.write(
        `cordwood: warning: line ${line} is not UTF-8: its value is stored as bytes. If it is text, ${TO_UTF8}\n`,
      ),
    window: options.window,
    status: async () => JSON.stringify(await client.status({ timeoutMs: options.timeout })),
    onRoom: () => onRoom(),
    onReply: () => prompt(),
  });
  const closed = new Promise<'closed'>((resolve) => {
    output.once('close', () => resolve('closed'));
    output.once('error', () => resolve('closed'));
  });
  const stopped = new Promise<Error>((resolve) => {
    stopping?.addEventListener('abort', () => resolve(stopping.reason as Error));
  });
  /** Ends the lines in progress, except for those that were sent: they may have taken something. */
  const leave = (why: string): Promise<void> => {
    runner.stop();
    return client.finish(new CordwoodError('CLOSED', why), GRACE_MS);
  };
  const served = interactive
    ? converseInteractively(runner, input, output, {
        setPrompt: (show) => (prompt = show),
        onInterrupt: () => void leave('the command was stopped by Ctrl-C'),
      })
    : readLines(runner, input, (resume) => (onRoom = resume));
  void stopped.then(() => runner.stop());
  const answered = Promise.race([served, stopped]).then((why) => runner.idle().then(() => why));
  try {
    const failure = await Promise.race([answered, closed]);
    const { exitCode } = runner;
    if (failure === 'closed') {
      // If the output is no longer read, there is nothing left to do; that is not an error.
      await leave('the output was closed');
      await runner.idle();
    } else if (failure !== null) throw failure;
    return exitCode;
  } finally {
    input.destroy();
  }
}

/**
 * Passes lines from a stream to the runner, and pauses the stream while the runner is full. Resolves when the last line
 * has been accepted: to null, or to the reason why no more can be. Accepted lines are carried out in either case.
 */
function readLines(
  runner: LineRunner,
  input: Readable,
  setResume: (resume: () => void) => void,
): Promise<Error | null> {
  return new Promise((resolve) => {
    const splitter = new LineSplitter(MAX_LINE_BYTES);
    const text = new CommandText();
    let lines: Buffer[] = [];
    let next = 0;
    let ended = false;
    let failure: Error | null = null;
    const drain = (): void => {
      while (next < lines.length && !runner.full) {
        runner.take(lines[next++]!);
        if (runner.quit) {
          resolve(null);
          return;
        }
      }
      if (next < lines.length) return;
      lines = [];
      next = 0;
      if (ended) resolve(failure);
      else input.resume();
    };
    setResume(drain);
    const end = (why: Error | null): void => {
      if (ended) return;
      ended = true;
      failure = why;
      drain();
    };
    input.on('data', (chunk: Buffer) => {
      lines = lines.slice(next).concat(splitter.push(text.push(chunk)));
      next = 0;
      input.pause();
      if (splitter.overlong) end(new UsageError(`a line is longer than ${MAX_LINE_BYTES} bytes`));
      else drain();
    });
    input.once('end', () => {
      lines.push(...splitter.push(text.end()));
      const last = splitter.end();
      if (last !== null) lines.push(last);
      end(null);
    });
    input.once('error', end);
  });
}

function converseInteractively(
  runner: LineRunner,
  input: Readable,
  output: Writable,
  { setPrompt, onInterrupt }: { setPrompt: (show: () => void) => void; onInterrupt: () => void },
): Promise<null> {
  return new Promise((resolve) => {
    const editor = createInterface({ input, output, prompt: 'cordwood> ', terminal: true });
    setPrompt(() => editor.prompt());
    editor.on('line', (line) => {
      const before = line.trim() === '';
      runner.take(Buffer.from(line));
      if (runner.quit) editor.close();
      else if (before) editor.prompt();
    });
    editor.once('SIGINT', () => {
      onInterrupt();
      editor.close();
    });
    editor.once('close', () => resolve(null));
    editor.prompt();
  });
}

/** Splits a stream of bytes into lines. Holds one unfinished line, and at most `maxLineBytes` of it. */
export class LineSplitter {
  readonly #maxLineBytes: number;
  #pending: Buffer[] = [];
  #pendingBytes = 0;
  #overlong = false;

  constructor(maxLineBytes: number) {
    this.#maxLineBytes = maxLineBytes;
  }

  /**
   * Set if a line was too long. No more lines follow, because they could not be distinguished from the rest of that
   * one.
   */
  get overlong(): boolean {
    return this.#overlong;
  }

  /** Returns the lines that `chunk` completes, without line breaks. Lines that lie within `chunk` are views on it. */
  push(chunk: Buffer): Buffer[] {
    const lines: Buffer[] = [];
    let start = 0;
    while (!this.#overlong) {
      const newline = chunk.indexOf(0x0a, start);
      const end = newline === -1 ? chunk.length : newline;
      if (this.#pendingBytes + end - start > this.#maxLineBytes) {
        this.#overlong = true;
        this.#pending = [];
      } else if (newline === -1) {
        this.#keep(chunk.subarray(start));
        break;
      } else lines.push(this.#complete(chunk.subarray(start, end)));
      start = end + 1;
    }
    return lines;
  }

  /** Returns the last line if the stream did not end with a line break. */
  end(): Buffer | null {
    return this.#overlong || this.#pendingBytes === 0 ? null : this.#complete(Buffer.alloc(0));
  }

  #complete(tail: Buffer): Buffer {
    if (this.#pendingBytes === 0) return tail;
    this.#keep(tail);
    const line = Buffer.concat(this.#pending);
    this.#pending = [];
    this.#pendingBytes = 0;
    return line;
  }

  #keep(part: Buffer): void {
    if (part.length === 0) return;
    this.#pending.push(part);
    this.#pendingBytes += part.length;
  }
}
