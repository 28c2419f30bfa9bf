import { isUtf8 } from 'node:buffer';
import { TextDecoder } from 'node:util';
import { exactTextOf, markedEncoding, TO_UTF8 } from '../bytes/marked-text.ts';
import { textValue } from '../operations/encoded-value.ts';
import { malformed, parseJson } from '../operations/operation-request.ts';
import { asBuffer } from '../../protocol/byte-writer.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { Limits } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { asUsage, UsageError } from './exit-codes.ts';
import { printError } from './print.ts';

/**
 * Returns the encoded values of a push. `-` means all of stdin. With `json`, each value is parsed as JSON first. With `asBytes`, each is stored unchanged as bytes.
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
    const bytes = text === '-' ? await readStdin() : Buffer.from(text);
    if (asBytes) values.push(encodeValue(bytes));
    else if (json)
      values.push(asUsage(() => parseJson(Buffer.from(exactTextOf(bytes, 'the value')), 'the value')));
    else values.push(text === '-' ? encodeInput(bytes) : textValue(bytes));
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

/** Binary data can begin like UTF-16, so only valid UTF-8 is text. */
function encodeInput(bytes: Buffer): Uint8Array {
  if (isUtf8(bytes)) return textValue(exactTextOf(bytes, 'stdin'));
  const encoding = markedEncoding(bytes)?.startsWith('utf-16') === true ? 'UTF-16' : 'WINDOWS-1252';
  printError(
    'warning: stdin is not UTF-8, and is stored as bytes. If that is meant, add --bytes-value. ' +
      `If it is text, convert it, as with iconv -f ${encoding} -t UTF-8`,
  );
  return encodeValue(bytes);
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

/**
 * Converts lines that arrive in pieces to UTF-8 without a byte order mark. Unless they are UTF-16, their bytes stay unchanged.
 *
 * @throws CordwoodError `MALFORMED`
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
      const encoding = markedEncoding(chunk);
      if (encoding === 'utf-8') chunk = chunk.subarray(3);
      else if (encoding !== null) decoder = new TextDecoder(encoding, { fatal: true });
      else if (chunk.subarray(0, 2).includes(0))
        throw malformed(
          'the input begins with a zero byte, as UTF-16 without a byte order mark does: save it as UTF-8',
        );
    }
    yield decoder === null ? chunk : decodePiece(decoder, chunk);
  }
  if (head !== null) yield head;
  else if (decoder !== null) yield decodePiece(decoder);
}

/** Without `chunk`, the input has ended. */
function decodePiece(decoder: TextDecoder, chunk?: Buffer): Buffer {
  try {
    return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }));
  } catch {
    throw malformed(`the input has the byte order mark of UTF-16, but is not valid UTF-16: ${TO_UTF8}`);
  }
}
