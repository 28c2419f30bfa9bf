import { setMaxListeners } from 'node:events';
import { nextTick } from 'node:process';
import type { Writable } from 'node:stream';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import { Stacks } from '../../lib/data/stacks/operations.ts';
import { counted, nearName, oneLine } from '../../lib/util/text.ts';
import { CordwoodError, messageOf } from '../../protocol/errors.ts';
import { withReason } from '../../protocol/refusal-reason.ts';
import type { Result } from '../../protocol/operations/operation.ts';
import type { Client } from '../../lib/client/client.ts';
import { isBinary } from '../../lib/operations/encoded-value.ts';
import { malformed, type OperationRequest } from '../../lib/operations/operation-request.ts';
import { MACHINE_WORDS } from '../../lib/operations/machine-calls.ts';
import { isJsonAlone } from '../../lib/operations/words.ts';
import { wayOf } from '../../lib/operations/pipeline-way.ts';
import {
  type OutcomeListener,
  type RunOptions,
  runWhole,
  startOperation,
  tellOutcome,
} from '../../lib/operations/run-operation.ts';
import { IS_TIMEOUT_GIVEN } from '../../lib/operations/run-options.ts';
import {
  charsOf,
  headOf,
  type Keyword,
  keywordOf,
  partOf,
  type Word,
} from '../../lib/operations/line-words.ts';
import { ExitCode, describeFailure } from '../../lib/command-line/exit-codes.ts';
import { TO_UTF8 } from '../../lib/bytes/marked-text.ts';
import { printError, rescue, type Taken, visibleText } from '../../lib/command-line/print.ts';
import { ALL_LINES, FIRST_WORDS, helpOn } from './line-help.ts';
import { LineOrder, type OrderedLine } from './line-order.ts';
import { lineReply } from './line-reply.ts';
import { OtherWaits } from './other-waits.ts';
import { statusText } from './status-text.ts';
import { WaitingTakes } from './waiting-takes.ts';

export interface LineOptions {
  readonly timeout: number;
  /** See `IS_TIMEOUT_GIVEN`. */
  readonly isTimeoutGiven?: boolean;
  /** Maximum number of lines in progress at a time. */
  readonly window: number;
  readonly json?: boolean;
  /** Whether a negative answer, such as `CONFLICT`, counts as a failure. */
  readonly strict?: boolean;
  /** Whether lines are split as a shell would split them. */
  readonly shell?: boolean;
}

/**
 * Total size of the lines in progress: a single value may have a few MiB, and there may be thousands of lines. One line
 * is always allowed, whatever its length.
 */
const MAX_UNDER_WAY_BYTES = 16 << 20;
/** Replies that arrive together are written together, up to this size. */
const WRITE_BYTES = 64 << 10;

/** Lines that end with only a carriage return look like one line: the commands after the first would be taken for text. */
const LOST_LINE = new RegExp(
  `\\r *(?:${ALL_LINES.map(({ words }) => words[0]).join('|')}|status|quit)(?=[ \\r]|$)`,
  'i',
);

/** A line, from when it has been understood until its reply is written. */
interface Line extends OrderedLine {
  readonly typed: Word;
  readonly number: number;
  /** Executes a line that has no `request`, and resolves to its reply. */
  readonly run: ((call: RunOptions) => Promise<string>) | undefined;
  /** True for a read or a wait. Any other write must get its answer, which may be the only copy of a popped value. */
  readonly isCancellable: boolean;
  reply: string | null;
  /** Set if the reply holds what the line has taken from the cluster. */
  taken: Taken | undefined;
}

function operationLine(typed: Word, number: number, request: OperationRequest): Line {
  const usual = wayOf(request);
  const way = usual === 'alone' && Number(request.fields['waitMs']) > 0 ? 'wait' : usual;
  const isCancellable = way === 'wait' || request.operation.right === 'read';
  return { typed, number, way, request, run: undefined, isCancellable, reply: null, taken: undefined };
}

function otherLine(typed: Word, number: number, run: Line['run'], way?: Line['way']): Line {
  return { typed, number, way, request: undefined, run, isCancellable: false, reply: null, taken: undefined };
}

/**
 * Executes many lines at a time and writes their replies in the order of the lines.
 *
 * Lines also take effect in their order, which `LineOrder` ensures while the leader stays the same.
 */
export class LineRunner {
  /** The highest exit status of any line. */
  exitCode: number = ExitCode.ok;
  /** Called when every line so far has its reply. */
  onAnswered: (() => void) | null = null;
  readonly #client: Client;
  readonly #output: Writable;
  readonly #options: LineOptions;
  readonly #call: RunOptions;
  /** The lines whose replies have not been written, in order, and their total size. */
  readonly #due: Line[] = [];
  #dueBytes = 0;
  readonly #listener: OutcomeListener<Line, Result | null | string> = {
    onResult: (line, result) => this.#onResult(line, result),
    onError: (line, error) => this.#onError(line, error),
  };
  readonly #takes = new WaitingTakes();
  readonly #otherWaits = new OtherWaits();
  readonly #order: LineOrder;
  /** Whether the output is not being read. */
  #isBlocked = false;
  /** Whether all lines that have arrived have been started. */
  #awaitsInput = true;
  #isStopped = false;
  #isScheduled = false;
  #hasTaken = false;
  #hasWarned = false;
  /** Cancels the waits in progress. Null in a pipe, where nobody can cancel, and a signal would slow down every line. */
  #cancel: AbortController | null = null;
  /** The number of lines that were started, and of those that raised the exit status. */
  #started = 0;
  #failed = 0;
  /** The number of lines that have ended other than by being withdrawn from a closing client, and the last such line. */
  #sent = 0;
  #lastSentNumber = 0;
  /** Whether every line up to the end of the input, or up to `quit`, has been started. */
  #hasStartedAll = false;
  #firstFailure: { readonly number: number; readonly text: string } | null = null;
  /** Called when replies have been written, the output has capacity again, or the runner is stopped. */
  #waiters: (() => void)[] = [];

  constructor(client: Client, output: Writable, options: LineOptions, isInteractive = false) {
    if (isInteractive) this.#renewSignal();
    this.#client = client;
    this.#output = output;
    this.#options = options;
    this.#order = new LineOrder(options.window);
    this.#call = { timeoutMs: options.timeout, [IS_TIMEOUT_GIVEN]: options.isTimeoutGiven };
    // An output that has ended takes everything, and tells the writer that it is lost.
    for (const event of ['drain', 'error', 'close'])
      output.on(event, () => {
        this.#isBlocked = false;
        this.#takes.restartTimes();
        this.#wake();
      });
  }

  /**
   * Starts each line as soon as there is capacity for it. Resolves after the last one, `quit` or `stop`.
   *
   * @param isFile all lines exist already, however long it takes to read them
   */
  async run(input: AsyncIterable<readonly Word[]>, isFile = false): Promise<void> {
    let number = 0;
    for await (const lines of input) {
      this.#awaitsInput = false;
      for (const typed of lines) {
        const line = this.#understand(typed, ++number);
        while (line !== null && !this.#isStopped && !this.#hasCapacityFor(line)) await this.#change();
        if (this.#isStopped) return;
        if (line !== null) this.#start(line);
      }
      this.#awaitsInput = !isFile;
    }
    this.#hasStartedAll = true;
  }

  /** Executes no further lines. */
  stop(): void {
    this.#isStopped = true;
    this.#wake();
  }

  /** Cancels the reads and waits in progress. Returns false if there are none. */
  cancel(): boolean {
    this.#cancel?.abort(new CordwoodError('ABORTED', 'cancelled by Ctrl-C'));
    this.#renewSignal();
    return this.#due.some(({ isCancellable, reply }) => isCancellable && reply === null);
  }

  #renewSignal(): void {
    this.#cancel = new AbortController();
    // Pasted lines are in progress together.
    setMaxListeners(0, this.#cancel.signal);
  }

  /** Says how many lines have failed; null if none has. */
  get summary(): string | null {
    const first = this.#firstFailure;
    return (
      first &&
      `${this.#failed} of ${counted(this.#started, 'line')} failed. The first was line ${first.number}: ${first.text}`
    );
  }

  /** Says how far a runner that is stopped and idle has come; null if it has sent its whole input. */
  get shortfall(): string | null {
    if (this.#hasStartedAll && this.#sent === this.#started) return null;
    if (this.#sent === 0) return 'nc sent no lines';
    return `nc sent ${counted(this.#sent, 'line')}, and nothing after line ${this.#lastSentNumber} was executed`;
  }

  /** Resolves when every line has its reply and the output has taken it. */
  async idle(): Promise<void> {
    while (this.#due.length > 0 || this.#isBlocked) await this.#change();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  #wake(): void {
    this.#takes.release();
    for (const resolve of this.#waiters.splice(0)) resolve();
  }

  #hasCapacityFor(line: Line): boolean {
    const { length } = this.#due;
    if (this.#isBlocked || length >= this.#options.window || this.#dueBytes >= MAX_UNDER_WAY_BYTES)
      return false;
    return this.#order.mayStart(line);
  }

  #start(line: Line): void {
    const { request, way } = line;
    this.#started++;
    this.#due.push(line);
    this.#dueBytes += line.typed.length;
    this.#order.start(line);
    const call =
      this.#cancel !== null && line.isCancellable
        ? { ...this.#call, signal: this.#cancel.signal }
        : this.#call;
    if (request === undefined) tellOutcome(line.run!(call), this.#listener, line);
    else if (way === 'wait') tellOutcome(this.#wait(line, request, call), this.#listener, line);
    else startOperation(this.#client, request, call, this.#listener, line);
  }

  #onResult(line: Line, result: Result | null | string): void {
    let reply: string;
    try {
      reply =
        typeof result === 'string' ? result : lineReply(line.request!, result, this.#options.json === true);
    } catch (error) {
      this.#onError(line, error);
      return;
    }
    if (result !== null) line.taken = line.request?.operation.removes;
    this.#countSent(line.number);
    this.#settle(line, reply);
  }

  #onError(line: Line, error: unknown): void {
    const { way, number, typed } = line;
    const known = CordwoodError.is(error) ? error : undefined;
    // The first requests of a line that takes several may have been applied, whatever became of its last.
    if (known?.code !== 'CLOSED' || known.outcome === 'unknown' || way === 'alone' || way === 'wait')
      this.#countSent(number);
    this.#settle(
      line,
      this.#failure(error, number, known?.code === 'NOT_FOUND' ? hintOfInvisible(typed) : ''),
    );
  }

  #settle(line: Line, reply: string): void {
    line.reply = reply;
    this.#order.end(line, reply);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    // After the client has settled the other calls of this turn, so that there is one write.
    nextTick(this.#writeReplies);
  }

  #countSent(number: number): void {
    this.#sent++;
    this.#lastSentNumber = Math.max(this.#lastSentNumber, number);
  }

  /** Writes the replies that wait for no earlier one. */
  readonly #writeReplies = (): void => {
    this.#isScheduled = false;
    const missing = this.#due.findIndex(({ reply }) => reply === null);
    let text = '';
    let taken: Line[] = [];
    for (const line of this.#due.splice(0, missing === -1 ? Infinity : missing)) {
      if (text.length >= WRITE_BYTES) {
        this.#write(text, taken);
        [text, taken] = ['', []];
      }
      text += `${line.reply!}\n`;
      if (line.taken !== undefined) taken.push(line);
      this.#dueBytes -= line.typed.length;
    }
    if (text !== '') this.#write(text, taken);
    if (this.#due.length === 0) this.onAnswered?.();
    this.#wake();
  };

  #write(text: string, taken: readonly Line[]): void {
    const output = this.#output;
    this.#hasTaken ||= taken.length > 0;
    const onWritten = (error: Error | null | undefined): void => {
      // Also without anything taken in this write: earlier replies may still be in the pipe.
      if (error && this.#hasTaken)
        rescue(
          error,
          taken.map((one) => ({ text: `${one.reply!}\n`, what: one.taken! })),
        );
    };
    const isTerminal = 'isTTY' in output && output.isTTY === true;
    if (!output.write(isTerminal ? visibleText(text) : text, onWritten)) this.#isBlocked = true;
  }

  #understand(line: Word, number: number): Line | null {
    try {
      return this.#parse(line, number);
    } catch (error) {
      return this.#malformedLine(line, number, error);
    }
  }

  #malformedLine(line: Word, number: number, error: unknown): Line {
    return otherLine(line, number, async () => this.#failure(error, number, hintOfInvisible(line)));
  }

  /** Returns null for a line that has no reply. Throws `MALFORMED`. */
  #parse(line: Word, number: number): Line | null {
    let chars = charsOf(line);
    const hasReturn = chars.includes('\r');
    if (hasReturn && chars.endsWith('\r')) {
      chars = chars.slice(0, -1);
      line = partOf(line, 0, chars.length);
    }
    const first = keywordOf(chars);
    const { word } = first;
    if (word === '') return null;
    if (hasReturn && LOST_LINE.test(chars))
      throw malformed("the lines end with carriage returns only: convert them, with tr '\\r' '\\n'");
    if (word.startsWith('#')) return null;
    const isShell = this.#options.shell === true;
    const ofMachine = word === 'send' || word === 'ask' ? MACHINE_WORDS.find([word]) : undefined;
    if (ofMachine !== undefined) {
      // JSON without a name needs no quotes around it, even with --shell.
      const isSplit = isShell && !isJsonAlone(ofMachine, chars.slice(first.end));
      return operationLine(
        line,
        number,
        (isSplit ? MACHINE_WORDS.parseShellLine(line) : MACHINE_WORDS.parseLine(line, first))!,
      );
    }
    const request = isShell ? VOCABULARY.parseShellLine(line) : VOCABULARY.parseLine(line, first);
    if (request === undefined) return this.#toolLine(line, number, first);
    const flag = isShell ? undefined : VOCABULARY.optionInValue(chars);
    if (flag !== undefined)
      throw malformed(
        `${flag} could be an option or a part of the value: run cordwood nc --shell, and put the value in quotes, as in ${word} … 'VALUE' ${flag}`,
      );
    const value = request.fields['value'] as Uint8Array | undefined;
    if (value !== undefined && !this.#hasWarned && isBinary(value)) {
      this.#hasWarned = true;
      printError(
        `warning: line ${number} is not UTF-8: its value is stored as bytes. If it is text, ${TO_UTF8}`,
      );
    }
    return operationLine(line, number, request);
  }

  /** Parses a line that is not about data. */
  #toolLine(line: Word, number: number, { word, end }: Keyword): Line | null {
    const { json = false } = this.#options;
    const isForPerson = this.#cancel !== null && !json;
    if (word === 'status') {
      const format = isForPerson ? statusText : JSON.stringify;
      return otherLine(line, number, async (call) => format(await this.#client.status(call)), 'read');
    }
    if (word === 'help') {
      const topic = headOf(partOf(line, end, line.length), 100)
        .trim()
        .toLowerCase()
        .replace(/ +/g, ' ');
      const help = helpOn(topic, isForPerson);
      return otherLine(line, number, async () => (json ? JSON.stringify({ help }) : help));
    }
    if (word !== 'quit' && word !== 'exit') {
      const meant = nearName(word, FIRST_WORDS);
      const advice = meant === undefined ? '' : ` (did you mean ${meant}?)`;
      throw malformed(`unknown command ${JSON.stringify(shownWord(word, line))}${advice}; try help`);
    }
    this.#hasStartedAll = true;
    this.#isStopped = true;
    return null;
  }

  /**
   * A pop, move or take that begins to wait with no line behind it does not delay the writes that arrive afterwards. A program or
   * person that converses with `nc` may supply the awaited value that way. Such a write must not overtake a take for which
   * there is a value already, so the take lets the earlier ones end, and then makes a first attempt without waiting.
   */
  async #wait(line: Line, request: OperationRequest, call: RunOptions): Promise<Result | null> {
    // After this, `run` has either found another line or asked for more input.
    await Promise.resolve();
    if (request.operation.removes === undefined && request.operation !== Stacks.move)
      return this.#otherWaits.run(request, (one) => runWhole(this.#client, one, call));
    const followsOthers = !this.#order.hasLoneWait;
    return this.#takes.run(
      request,
      (one) =>
        this.#isConversing(line) && call.signal?.aborted !== true
          ? this.#attemptThenWait(line, one, call, followsOthers)
          : runWhole(this.#client, one, call),
      () => !this.#isBlocked && (this.#order.hasLoneWait || !this.#isConversing(line)),
    );
  }

  /** @param followsOthers a write that arrives during the attempt is a reaction to their replies, not the rest of a script */
  async #attemptThenWait(
    line: Line,
    request: OperationRequest,
    call: RunOptions,
    followsOthers: boolean,
  ): Promise<Result | null> {
    // A later wait would get ahead of this one at the leader, and its job would be stuck behind this line's reply.
    this.#order.waitsAdmit = 'nothing';
    const { waitMs: _, ...fields } = request.fields;
    try {
      // Without the signal, because the answer may be the only copy of the value.
      const result = await runWhole(this.#client, { ...request, fields }, this.#call);
      if (result !== null) return result;
    } catch (error) {
      // The wait repeats a refusal or outlasts it, as it does if the stack or a leader is missing.
      if (!CordwoodError.is(error) || error.outcome === 'unknown') throw error;
    }
    this.#order.waitsAdmit = followsOthers || this.#isConversing(line) ? 'writes' : 'related';
    this.#wake();
    return runWhole(this.#client, request, call);
  }

  /** Whether a take is the last line so far, and a line that follows may supply its value. */
  #isConversing(take: Line): boolean {
    // With a key, the empty result of a first attempt would be the final one.
    if (take.request!.idempotencyKey !== undefined) return false;
    return this.#awaitsInput && !this.#hasStartedAll && this.#order.isLast(take);
  }

  #failure(error: unknown, number: number, hint: string): string {
    const { exitCode } = describeFailure(error);
    const code = CordwoodError.is(error) ? error.code : 'INTERNAL';
    const outcome = CordwoodError.is(error) ? error.outcome : 'unknown';
    const message = oneLine(messageOf(error)) + hint;
    const reason = CordwoodError.is(error) ? error.reason : undefined;
    // "There is no such stack" and "another holds the lock" are ordinary answers, unless the script asks otherwise.
    if (exitCode !== ExitCode.negative || this.#options.strict === true) {
      this.exitCode = Math.max(this.exitCode, exitCode);
      this.#failed++;
      if (number < (this.#firstFailure?.number ?? Infinity))
        this.#firstFailure = { number, text: `${code} ${message}` };
    }
    if (this.#options.json === true) return JSON.stringify({ error: { code, message, outcome, reason } });
    return `ERR ${code} ${withReason({ message, reason: reason && oneLine(reason) })}${outcome === 'unknown' ? ' (outcome unknown)' : ''}`;
  }
}

/** `keywordOf` decodes single bytes, which is sufficient to find a command but garbles other words than ASCII. */
function shownWord(word: string, line: Word): string {
  if (!/[^\0-\x7f]/.test(word)) return word;
  return /[^ \t]{1,40}/u.exec(headOf(line, 4096))?.[0] ?? word;
}

/** Names a character that looks like a space or like nothing, as text from a web page or a chat often has. */
function hintOfInvisible(line: Word): string {
  const found = /(?! )[\p{Z}\p{Cf}]/u.exec(headOf(line, 4096));
  if (found === null) return '';
  const code = found[0].codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0');
  return ` (the line has the invisible character U+${code} in column ${found.index + 1})`;
}
