import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import { inUtf8 } from '../../command-line/input.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { malformed } from '../../operations/operation-request.ts';
import { counted } from '../../util/text.ts';
import { type Line, MAX_LINE_BYTES, parseLine } from './line-format.ts';

const LINE_FEED = 0x0a;
/** A backup file begins like a snapshot. */
const BACKUP_MAGIC = 'CWSS';
const isSpace = (byte: number): boolean => byte === 0x20 || byte === 0x0d || byte === 0x09;

/** Returns the error for a line that has failed the check. */
export function badLine(number: number, text: string, code: ErrorCode = 'MALFORMED'): CordwoodError {
  return new CordwoodError(code, `line ${number}: ${text.replace(/\.$/, '')}. Nothing was imported`);
}

/** Calls `visit` for each data line of a file, and checks that each header has its end line. Errors get the line number. */
export async function readLines(
  input: AsyncIterable<Buffer>,
  visit: (line: Line, number: number) => void,
): Promise<void> {
  let number = 1;
  let lastNumber = 0;
  /** The number of the header whose end line has not come yet, or 0. */
  let header = 0;
  let sinceHeader = 0;
  const truncated = (): CordwoodError =>
    malformed(
      `the export that begins on line ${header} is truncated, because it has no end line. ` +
        'Export the data again; if you have shortened the file on purpose, remove its header line',
    );
  const take = (bytes: Buffer): void => {
    if (bytes.every(isSpace)) return;
    if (number === 1 && bytes.toString('latin1', 0, BACKUP_MAGIC.length) === BACKUP_MAGIC)
      throw malformed(
        'this file is a backup: use cordwood restore, or convert it with cordwood export --from',
      );
    const line = parseLine(bytes);
    lastNumber = number;
    if (line.type === 'header') {
      if (header > 0) throw truncated();
      [header, sinceHeader] = [number, 0];
    } else if (line.type === 'end') {
      const written = (line['lines'] as number | undefined) ?? sinceHeader;
      if (written !== sinceHeader)
        toStderr(
          `line ${number}: the export had ${counted(written, 'data line')}, and this file has ${sinceHeader}`,
        );
      header = sinceHeader = 0;
    } else {
      sinceHeader++;
      visit(line, number);
    }
  };
  try {
    let pieces: Buffer[] = [];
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
    if (header > 0) throw truncated();
    if (lastNumber === 0) throw malformed('the file is empty: check the command that wrote it');
  } catch (error) {
    throw CordwoodError.is(error) ? badLine(number, error.message, error.code) : error;
  }
}
