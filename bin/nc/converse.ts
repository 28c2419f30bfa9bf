import { isAscii } from 'node:buffer';
import { ReadStream } from 'node:fs';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { Limits } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Client } from '../../lib/client/client.ts';
import { GRACE_MS } from '../../lib/command-line/with-client.ts';
import { ExitCode, UsageError } from '../../lib/command-line/exit-codes.ts';
import { inUtf8 } from '../../lib/command-line/input.ts';
import type { Word } from '../../lib/operations/line-words.ts';
import { History, MAX_HISTORY_LINES } from './history.ts';
import { HistorySearch } from './history-search.ts';
import { complete, completeStackName, endsWithStackName } from './line-help.ts';
import { type LineOptions, LineRunner } from './line-runner.ts';

/** The largest frame a node accepts, with some room for the command's words. */
const MAX_LINE_BYTES = Limits.maxFrameBytes + 2_048;

/**
 * Reads lines from `input` until it ends or contains `quit`, and resolves to the exit status once all are answered.
 *
 * @param stopping ends it earlier: no further line is executed, and it rejects with the reason once all are answered
 * @param onSummary called at the end of a pipe in which lines have failed or were not sent
 */
export async function converse(
  client: Client,
  input: Readable,
  output: Writable,
  options: LineOptions,
  interactive: boolean,
  stopping?: AbortSignal,
  onSummary?: (summary: string) => void,
): Promise<number> {
  const runner = new LineRunner(client, output, options, interactive);
  const closed = new Promise<'closed'>((resolve) => {
    output.once('close', () => resolve('closed'));
    output.once('error', () => resolve('closed'));
  });
  const stopped = new Promise<Error>((resolve) => {
    stopping?.addEventListener('abort', () => resolve(stopping.reason as Error));
  });
  /** Ends the lines in progress, except for those that were sent: they may have taken something. */
  const leave = async (why: string): Promise<void> => {
    runner.stop();
    client.warnsOfDropped = false;
    await client.finish(new CordwoodError('CLOSED', why), GRACE_MS);
  };
  const lines = interactive
    ? typedLines(
        client,
        runner,
        input,
        output,
        options.shell === true,
        () => void leave('the command was stopped by Ctrl-C'),
      )
    : splitLines(inUtf8(input), MAX_LINE_BYTES);
  // If the input fails, the lines before are still answered.
  const served = runner.run(lines, input instanceof ReadStream).then(
    () => null,
    (error: unknown) => error as Error,
  );
  void stopped.then(() => runner.stop());
  const answered = Promise.race([served, stopped]).then((why) => runner.idle().then(() => why));
  try {
    const failure = await Promise.race([answered, closed]);
    const { exitCode, summary } = runner;
    if (failure === 'closed') {
      await leave('the output was closed');
      await runner.idle();
    } else if (failure !== null) throw failure;
    if (summary !== null && !interactive) onSummary?.(summary);
    const shortfall = failure === 'closed' ? runner.shortfall : null;
    if (shortfall === null) return exitCode;
    onSummary?.(`the output was closed before the end of the input: ${shortfall}`);
    // By default, a reader such as `head` may stop when it has enough.
    return options.strict === true ? Math.max(runner.exitCode, ExitCode.notApplied) : exitCode;
  } finally {
    input.destroy();
  }
}

/** Yields the lines that a person types, and shows the prompt whenever all of them have their replies. */
async function* typedLines(
  client: Client,
  runner: LineRunner,
  input: Readable,
  output: Writable,
  isShellStyle: boolean,
  onInterrupt: () => void,
): AsyncGenerator<Buffer[], void, undefined> {
  const history = new History();
  const saved = history.load();
  const editor = createInterface({
    input,
    output,
    prompt: 'cordwood> ',
    terminal: true,
    history: saved,
    historySize: MAX_HISTORY_LINES,
    completer: (line: string, answer: (error: null, result: [string[], string]) => void) => {
      if (!endsWithStackName(line)) {
        answer(null, complete(line, isShellStyle));
        return;
      }
      const typed = editor.line;
      void completeStackName(client, line, isShellStyle).then((result) => {
        // Keys that arrived together with the Tab may have changed the line, or ended the session.
        if (isOpen) answer(null, editor.line === typed ? result : [[], '']);
      });
    },
  });
  // The editor cannot redraw a line on a dumb terminal.
  if (process.env['TERM'] !== 'dumb') HistorySearch.attach(editor, input, saved);
  let isCancelling = false;
  let isOpen = true;
  const prompt = (): void => {
    isCancelling = false;
    if (isOpen) editor.prompt();
  };
  runner.onAnswered = prompt;
  editor.once('close', () => (isOpen = false));
  // Ctrl-C cancels a wait, or else discards what was typed. At an empty prompt, or if the cancellation hangs, it ends the tool.
  editor.on('SIGINT', () => {
    if (!isCancelling && runner.cancel()) isCancelling = true;
    else if (editor.line !== '') for (const name of ['e', 'u']) editor.write(null, { ctrl: true, name });
    else {
      onInterrupt();
      editor.close();
    }
  });
  editor.prompt();
  try {
    for await (const line of editor) {
      // Empty lines and comments have no reply.
      if (/^\s*(#|$)/.test(line)) prompt();
      history.add(line);
      yield [Buffer.from(line)];
    }
  } finally {
    editor.close();
  }
}

/**
 * Yields the lines that each chunk completes, without line breaks. Most lines in ASCII are strings.
 *
 * @throws UsageError after the lines before one that is too long; what follows could not be told from the rest of that one
 */
export async function* splitLines(
  chunks: AsyncIterable<Buffer>,
  maxLineBytes: number,
): AsyncGenerator<Word[], void, undefined> {
  /** The pieces of the line that has begun. */
  const pieces: Buffer[] = [];
  let lineBytes = 0;
  for await (const chunk of chunks) {
    const lines: Word[] = [];
    const chars = chunk.toString('latin1');
    const isAllAscii = isAscii(chunk);
    for (let start = 0; start < chunk.length;) {
      const end = chars.indexOf('\n', start);
      lineBytes += (end === -1 ? chunk.length : end) - start;
      if (end === -1) pieces.push(chunk.subarray(start));
      if (end === -1 || lineBytes > maxLineBytes) break;
      if (pieces.length > 0) lines.push(Buffer.concat([...pieces.splice(0), chunk.subarray(start, end)]));
      else {
        const line = chars.slice(start, end);
        lines.push(isAllAscii || !/[\x80-\xff]/.test(line) ? line : chunk.subarray(start, end));
      }
      lineBytes = 0;
      start = end + 1;
    }
    yield lines;
    if (lineBytes > maxLineBytes) throw new UsageError(`a line is longer than ${maxLineBytes} bytes`);
  }
  if (lineBytes > 0) yield [Buffer.concat(pieces)];
}
