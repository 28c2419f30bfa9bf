import { isUtf8 } from 'node:buffer';
import { TextDecoder } from 'node:util';
import { hasUtf8Mark, markedUtf16, utf16Of } from '../bytes/marked-text.ts';
import { textValue } from '../operations/encoded-value.ts';
import { parseJson } from '../operations/operation-request.ts';
import { asBuffer } from '../../protocol/byte-writer.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { Limits } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { asUsage, UsageError } from './exit-codes.ts';
import { printError } from './print.ts';

/**
 * Returns the encoded values of a push. `-` means all of stdin, where text with a byte order mark is converted to UTF-8
 * without one. With `json`, each value is parsed as JSON first. With `asBytes`, each is stored unchanged as bytes.
 */
export async function readValues(
  texts: readonly string[],
  json: boolean,
  asBytes = false,
): Promise<Uint8Array[]> {
  if (texts.filter((text) => text === '-').length > 1)
    throw new UsageError('- (stdin) can be read only once');
  const values: Uint8Array[] = [];
  for (const text of texts) {
    const given = text === '-' ? await readStdin() : Buffer.from(text);
    const bytes = text === '-' && !asBytes ? unmarked(given) : given;
    values.push(asBytes ? encodeValue(bytes) : json ? encodeJson(bytes) : encodeText(bytes));
  }
  if (json && values.some(hasBinObject)) printError(BIN_WARNING);
  return values;
}

const BIN_WARNING =
  'warning: {"$bin": …} is stored as an object, not as bytes. To store bytes, use --bytes-value or cordwood import';
/** The msgpack of a map whose only key is `$bin`, which is how listings show bytes. */
const BIN_OBJECT = Buffer.from('\x81\xa4$bin', 'latin1');

function hasBinObject(value: Uint8Array): boolean {
  return asBuffer(value).includes(BIN_OBJECT);
}

function encodeText(bytes: Buffer): Uint8Array {
  if (!isUtf8(bytes) && looksLikeText(bytes))
    printError(
      `warning: line ${foreignLine(bytes)} is not UTF-8: stored as bytes. If it is text, ${TO_UTF8}`,
    );
  return textValue(bytes);
}

function encodeJson(text: Buffer): Uint8Array {
  const foreign = foreignLine(text);
  if (foreign > 0)
    throw new UsageError(`the value is not JSON: line ${foreign} is not UTF-8. Please ${TO_UTF8}`);
  return asUsage(() => parseJson(text, 'the value'));
}

/** Reads stdin, but no more than a node would accept, because the input may never end. */
async function readStdin(): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of process.stdin as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length > Limits.maxFrameBytes)
      throw new CordwoodError(
        'TOO_LARGE',
        `stdin has more than the ${Limits.maxFrameBytes} bytes that a request can contain: send a smaller value`,
      );
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Advice for text in an old code page. */
export const TO_UTF8 = 'save it as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8';

/** Returns `bytes` as UTF-8 without a mark, if a mark identifies them as text; otherwise unchanged. */
export function unmarked(bytes: Buffer): Buffer {
  if (hasUtf8Mark(bytes)) return bytes.subarray(3);
  const encoding = markedUtf16(bytes);
  if (encoding === null) return bytes;
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
    // Other files may begin with these two bytes, too, but contain characters that no text has.
    return /[\0-\x08\x0e-\x1a]/.test(text) ? bytes : Buffer.from(text);
  } catch {
    return bytes;
  }
}

/** Returns the number of the first line that is not UTF-8, counted from 1; 0 if all lines are. */
export function foreignLine(bytes: Buffer): number {
  if (isUtf8(bytes)) return 0;
  let line = 1;
  // In UTF-8, a multi-byte character never contains a line feed.
  for (let start = 0; ; line++) {
    const end = bytes.indexOf(0x0a, start);
    if (end === -1 || !isUtf8(bytes.subarray(start, end))) return line;
    start = end + 1;
  }
}

/** Whether bytes that are not UTF-8 still look like text: nearly every other file has a control character. */
export function looksLikeText(bytes: Buffer): boolean {
  return !bytes.some((byte) => byte < 0x09 || (byte > 0x0d && byte < 0x20 && byte !== 0x1b));
}

/**
 * Converts commands that arrive in pieces to UTF-8 without a mark. Each command begins with a letter, so UTF-16 is
 * recognised even without a mark.
 */
export async function* inUtf8(input: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, undefined> {
  let decoder: TextDecoder | null = null;
  /** The first bytes, until there are enough for a mark. */
  let head: Buffer | null = Buffer.alloc(0);
  for await (let chunk of input) {
    if (head !== null) {
      chunk = head = Buffer.concat([head, chunk]);
      if (chunk.length < 3) continue;
      head = null;
      const encoding = utf16Of(chunk);
      if (encoding !== null) decoder = new TextDecoder(encoding);
      else if (hasUtf8Mark(chunk)) chunk = chunk.subarray(3);
    }
    yield decoder === null ? chunk : Buffer.from(decoder.decode(chunk, { stream: true }));
  }
  yield head ?? Buffer.from(decoder?.decode() ?? '');
}
