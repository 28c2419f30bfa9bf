import type { Writable } from 'node:stream';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Result } from '../../protocol/machines/operation.ts';
import type { Client } from '../../lib/client/index.ts';
import { jsonOf, scalarOf, utf8Of } from '../../lib/operations/encoded-value.ts';
import { malformed, type OperationRequest } from '../../lib/operations/operation-request.ts';
import { type RunOptions, emptyText, itemsOf, runWhole } from '../../lib/operations/run-operation.ts';
import { COMMANDS, firstWordOf, parseLine, SHORT_LINES, usageOf } from '../../lib/operations/words.ts';
import { bareValues, jsonText, shownOf, textLines } from '../../lib/operations/show-result.ts';
import { ExitCode, oneLine, describeFailure } from '../command-line/exit-codes.ts';
import { type DueReply, ReplyWriter, type TakenReply } from './reply-writer.ts';

export interface LineRunnerOptions {
  readonly client: Client;
  readonly output: Writable;
  readonly call: Pick<RunOptions, 'timeoutMs'>;
  readonly json: boolean;
  /** Whether a negative answer, such as `CONFLICT`, counts as a failure. */
  readonly strict?: boolean | undefined;
  /** Maximum number of lines in progress at a time. */
  readonly window: number;
  /** Called for the first line whose value is not valid UTF-8, with its number, from 1. */
  onForeign?(line: number): void;
  /** Returns one line about the node that answers. */
  status(): Promise<string>;
  /** Called when there is room for more lines again. */
  onRoom(): void;
  /** Called when every line so far has its reply. */
  onReply(): void;
}

/**
 * Total size of the lines in progress: a single value may have a few MiB, and there may be thousands of lines. One line
 * is always allowed, whatever its length.
 */
const MAX_UNDER_WAY_BYTES = 16 << 20;

const ALL_LINES = [
  ...SHORT_LINES,
  ...COMMANDS.filter(({ words }) => !SHORT_LINES.some((short) => short.words[0] === words[0])),
];
const HELP = [...ALL_LINES.map(usageOf), 'status', 'help', 'quit'].join(' | ');
/** Lines that end with only a carriage return look like one line: the commands after the first would be taken for text. */
const LOST_LINE = new RegExp(
  `\\r *(?:${ALL_LINES.map(({ words }) => words[0]).join('|')}|status|quit)(?=[ \\r]|$)`,
  'i',
);

/** A line that has been understood. */
interface Line {
  readonly writes: boolean;
  run(): Promise<string | TakenReply>;
}

/**
 * Carries out many lines at a time and writes their replies in the order of the lines.
 *
 * Lines also take effect in their order. A client's writes always do, so they are pipelined. But a read may be answered
 * from the state before a write that is still in progress, or after a later one. So reads and writes are never in
 * progress together: when a line of the other kind comes, it waits for the lines before it.
 */
export class LineRunner {
  readonly #options: LineRunnerOptions;
  readonly #replies: ReplyWriter;
  /** Total size of the lines that have no reply yet. */
  #lineBytes = 0;
  /** Lines that wait for lines of the other kind to finish. */
  #waiting: Buffer[] = [];
  /** Number of lines so far. */
  #count = 0;
  #toldForeign = false;
  #running = 0;
  #runningWrites = false;
  #wasFull = false;
  #quit = false;
  #onIdle: (() => void) | null = null;
  /** The highest exit status of any line. */
  exitCode: number = ExitCode.ok;

  constructor(options: LineRunnerOptions) {
    this.#options = options;
    this.#replies = new ReplyWriter(options.output, {
      onReply: () => options.onReply(),
      onWritten: () => {
        this.#room();
        this.#checkIdle();
      },
    });
  }

  /** Whether to stop sending lines for now: too many are in progress, or the output is not being read. */
  get full(): boolean {
    const full =
      this.#replies.isBlocked ||
      this.#waiting.length > 0 ||
      this.#replies.due >= this.#options.window ||
      this.#lineBytes >= MAX_UNDER_WAY_BYTES;
    if (full) this.#wasFull = true;
    return full;
  }

  /** Whether the line `quit` has come: lines after it are not carried out. */
  get quit(): boolean {
    return this.#quit;
  }

  /** Carries out no further lines, as after `quit`. */
  stop(): void {
    this.#quit = true;
    this.#waiting = [];
  }

  take(line: Buffer): void {
    if (this.#quit) return;
    this.#count++;
    if (this.#waiting.length > 0) this.#waiting.push(line);
    else if (!this.#start(line)) this.#waiting.push(Buffer.from(line));
  }

  /** Resolves when every line has its reply and the reply has been handed to the output. */
  idle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle = resolve;
      this.#checkIdle();
    });
  }

  /** Returns false if the line must wait for others to finish. */
  #start(line: Buffer): boolean {
    let command: Line | null;
    try {
      command = this.#parse(line.at(-1) === 0x0d ? line.subarray(0, -1) : line);
    } catch (error) {
      this.#replies.settle(this.#replies.reserve(), this.#failure(error));
      return true;
    }
    if (command === null) return true;
    const { writes } = command;
    if (this.#running > 0 && this.#runningWrites !== writes) return false;
    this.#runningWrites = writes;
    this.#running++;
    const { length } = line;
    this.#lineBytes += length;
    const due = this.#replies.reserve();
    const finish = (reply: string | TakenReply): void => {
      this.#lineBytes -= length;
      this.#finish(due, reply);
    };
    command.run().then(finish, (error: unknown) => finish(this.#failure(error)));
    return true;
  }

  /** Returns null for a line that has no reply. Throws `MALFORMED`. */
  #parse(line: Buffer): Line | null {
    const { client, call, json } = this.#options;
    const [word] = firstWordOf(line);
    if (word === '') return null;
    if (line.includes(0x0d) && LOST_LINE.test(line.toString('latin1')))
      throw malformed("the lines end with carriage returns only: convert them, with tr '\\r' '\\n'");
    const request = parseLine(line);
    if (request !== undefined) {
      const value = request.fields['value'] as Uint8Array | undefined;
      if (value !== undefined && !this.#toldForeign && scalarOf(value).type === 'bin') {
        this.#toldForeign = true;
        this.#options.onForeign?.(this.#count);
      }
      return { writes: request.operation.right === 'write', run: () => replyTo(client, request, call, json) };
    }
    if (word === 'status') return { writes: false, run: () => this.#options.status() };
    if (word === 'help')
      return { writes: false, run: async () => (json ? JSON.stringify({ help: HELP }) : HELP) };
    if (word !== 'quit') throw malformed(`unknown command ${JSON.stringify(word)}; try help`);
    this.#quit = true;
    return null;
  }

  #failure(error: unknown): string {
    const { exitCode } = describeFailure(error);
    // "There is no such stack" and "another holds the lock" are ordinary answers, unless the script asks otherwise.
    if (exitCode !== ExitCode.negative || this.#options.strict === true)
      this.exitCode = Math.max(this.exitCode, exitCode);
    const code = CordwoodError.is(error) ? error.code : 'INTERNAL';
    const outcome = CordwoodError.is(error) ? error.outcome : 'unknown';
    const message = oneLine(error instanceof Error ? error.message : String(error));
    if (this.#options.json) return JSON.stringify({ error: { code, message, outcome } });
    return `ERR ${code} ${message}${outcome === 'unknown' ? ' (outcome unknown)' : ''}`;
  }

  #finish(due: DueReply, reply: string | TakenReply): void {
    this.#running--;
    this.#replies.settle(due, reply);
    if (this.#running === 0 && this.#waiting.length > 0) this.#startWaiting();
    this.#room();
    this.#checkIdle();
  }

  #startWaiting(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#count -= waiting.length;
    for (const line of waiting) this.take(line);
  }

  #room(): void {
    if (!this.#wasFull || this.full) return;
    this.#wasFull = false;
    this.#options.onRoom();
  }

  #checkIdle(): void {
    if (this.#onIdle === null || this.#waiting.length > 0 || !this.#replies.isDone) return;
    const resolve = this.#onIdle;
    this.#onIdle = null;
    resolve();
  }
}

/** Carries out a line of `cordwood nc`. Resolves to its reply, which is a single line. */
async function replyTo(
  client: Client,
  request: OperationRequest,
  call: RunOptions,
  isJson: boolean,
): Promise<string | TakenReply> {
  const result = await runWhole(client, request, call);
  if (result === null) return isJson ? '{"empty":true}' : `ERR EMPTY ${oneLine(emptyText(request))}`;
  const { operation, fields, view } = request;
  const own = view.reply?.({ ...(fields as Result), ...result }, isJson);
  const text = own ?? (isJson ? jsonText(shownOf(request, result)) : textOf(request, result));
  return operation.removes === undefined ? text : { text, what: operation.removes };
}

/** What would take several lines is shown as JSON. */
function textOf(request: OperationRequest, result: Result): string {
  if (request.operation.lists !== undefined) return jsonText(itemsOf(request.operation, result));
  if (result['values'] instanceof Uint8Array) return jsonOf(result['values']);
  const [value] = bareValues(request, result) ?? [];
  if (value === undefined) return textLines(request, result)[0]!.replaceAll('\n', ' ');
  const { type, bytes } = scalarOf(value);
  return type !== 'str' || bytes.includes(0x0a) || bytes.includes(0x0d) ? jsonOf(value) : utf8Of(bytes);
}
