import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import { inUtf8 } from '../../command-line/input.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { malformed } from '../../operations/operation-request.ts';
import { counted } from '../../util/text.ts';
import { type Line, MAX_LINE_BYTES, parseLine } from './line-format.ts';
import { describeOtherFormat } from './other-formats.ts';
import { TemporaryFileError } from './temporary-file-error.ts';

const LINE_FEED = 0x0a;
const isSpace = (byte: number): boolean => byte === 0x20 || byte === 0x0d || byte === 0x09;

/** Returns the error for a line that has failed the check. */
export function badLine(number: number, text: string, code: ErrorCode = 'MALFORMED'): CordwoodError {
  return new CordwoodError(code, `line ${number}: ${text.replace(/\.$/, '')}. Nothing was imported`);
}

export interface ReadOptions {
  /** The name of the file, for suggested commands. */
  readonly file?: string;
  /** Called at the end line of each export. `isFiltered`: some of its data lines have been removed, but not all. */
  readonly onExport?: (header: Line, isFiltered: boolean) => void;
}

/** Calls `visit` for each data line of a file, and checks that each header has its end line. Errors get the line number. */
export async function readLines(
  input: AsyncIterable<Buffer>,
  visit: (line: Line, number: number) => void,
  { file = '-', onExport }: ReadOptions = {},
): Promise<void> {
  let number = 1;
  let lastNumber = 0;
  /** The header whose end line has not come yet. */
  let header = null as { line: Line; number: number } | null;
  let sinceHeader = 0;
  const truncated = (): CordwoodError =>
    malformed(
      `the export that begins on line ${header!.number} is truncated, because it has no end line. ` +
        'Export the data again; if you have shortened the file on purpose, remove its header line',
    );
  const take = (bytes: Buffer): void => {
    if (bytes.every(isSpace)) return;
    const line = parseLine(bytes);
    lastNumber = number;
    if (line.type === 'header') {
      if (header !== null) throw truncated();
      [header, sinceHeader] = [{ line, number }, 0];
    } else if (line.type === 'end') {
      const written = (line['lines'] as number | undefined) ?? sinceHeader;
      if (written !== sinceHeader)
        toStderr(
          `line ${number}: the export had ${counted(written, 'data line')}, and this file has ${sinceHeader}`,
        );
      if (header !== null) onExport?.(header.line, sinceHeader > 0 && sinceHeader < written);
      [header, sinceHeader] = [null, 0];
    } else {
      sinceHeader++;
      visit(line, number);
    }
  };
  /** The current line, as far as it has been read. */
  let pieces: Buffer[] = [];
  try {
    let length = 0;
    for await (const chunk of inUtf8(input))
      for (let at = 0; at < chunk.length; number++) {
        const end = chunk.indexOf(LINE_FEED, at);
        const piece = chunk.subarray(at, end < 0 ? chunk.length : end);
        if ((length += piece.length) > MAX_LINE_BYTES)
          throw new CordwoodError(
            'TOO_LARGE',
            `a line can have at most ${MAX_LINE_BYTES >> 20} MiB: write one object on each line`,
          );
        pieces.push(piece);
        if (end < 0) break;
        take(pieces.length === 1 ? piece : Buffer.concat(pieces));
        pieces = [];
        length = 0;
        at = end + 1;
      }
    take(Buffer.concat(pieces));
    number = Math.max(1, lastNumber);
    if (header !== null) throw truncated();
    if (lastNumber === 0) throw malformed('the file is empty: check the command that wrote it');
  } catch (error) {
    if (!CordwoodError.is(error)) throw error;
    const { code, message } = error;
    if (error instanceof TemporaryFileError)
      throw new CordwoodError(code, `${message}. Nothing was imported`, { cause: error });
    const format = lastNumber === 0 ? describeOtherFormat(Buffer.concat(pieces), file) : null;
    throw badLine(
      number,
      format === null ? message : code === 'TOO_LARGE' ? `${message}; ${format}` : format,
      code,
    );
  }
}
