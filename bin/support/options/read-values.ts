import { isUtf8 } from 'node:buffer';
import { Limits } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { encodeJsonText } from '../../../protocol/msgpack/json-reader.ts';
import { UsageError } from './exit-codes.ts';
import { foreignLine, looksLikeText, TO_UTF8, unmarked } from '../input-text.ts';

/**
 * Returns the encoded values of a push. `-` means all of stdin, unchanged except for a byte order mark; with `json`,
 * each value is parsed as JSON first.
 */
export async function readValues(texts: readonly string[], json: boolean): Promise<Uint8Array[]> {
  if (texts.filter((text) => text === '-').length > 1)
    throw new UsageError('- (stdin) can be read only once');
  const values: Uint8Array[] = [];
  for (const text of texts) {
    const bytes = text === '-' ? unmarked(await readStdin()) : Buffer.from(text);
    if (json) {
      values.push(encodeText(bytes));
      continue;
    }
    const isText = isUtf8(bytes);
    if (!isText && looksLikeText(bytes))
      process.stderr.write(
        `cordwood: warning: line ${foreignLine(bytes)} is not UTF-8: stored as bytes. If it is text, ${TO_UTF8}\n`,
      );
    values.push(encodeValue(isText ? bytes.toString('utf8') : bytes));
  }
  return values;
}

function encodeText(text: Buffer): Uint8Array {
  const foreign = foreignLine(text);
  if (foreign > 0)
    throw new UsageError(`the value is not JSON: line ${foreign} is not UTF-8. Please ${TO_UTF8}`);
  try {
    return encodeJsonText(text);
  } catch (error) {
    const { message } = error as Error;
    const problem = error instanceof SyntaxError ? 'the value is not JSON' : 'not a value that can be stored';
    throw new UsageError(`${problem}: ${message}`);
  }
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
        `stdin has more than the ${Limits.maxFrameBytes} bytes of a request`,
      );
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
