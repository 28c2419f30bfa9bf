import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError, type Outcome } from '../../../protocol/errors.ts';
import type { Datum } from '../../../protocol/operations/operation.ts';
import { oneLine } from '../../util/text.ts';
import { contentStart, valueBytes } from '../../operations/encoded-value.ts';
import { forRemoteCaller } from '../../util/remote-error.ts';

/** A reply of one line, with its first character: `+OK`, `-ERR …`. */
export class Line {
  readonly text: string;
  readonly bytes: Buffer;

  constructor(text: string) {
    this.text = `${oneLine(text)}\r\n`;
    this.bytes = Buffer.from(this.text);
  }
}

/** What a command is answered with. Bytes are a stored value, as in `Datum`. */
export type RespReply = Datum | Line;

export const OK: Line = new Line('+OK');
/** In RESP2, a missing list differs from a missing value. */
export const NO_LIST: Line = new Line('*-1');
const NO_VALUE = { 2: new Line('$-1'), 3: new Line('_') };

/** Clients know these words, and stop connecting again when they see them. */
const REDIS_WORDS: Readonly<Record<string, string>> = { UNAUTHENTICATED: 'NOAUTH', UNAUTHORIZED: 'NOPERM' };

/** Returns `-CODE message (outcome)`. */
export function errorLine(error: { code: string; message: string; outcome?: Outcome }): Line {
  const { code, message, outcome = 'not_applied' } = error;
  return new Line(`-${REDIS_WORDS[code] ?? code} ${message} (${outcome})`);
}

/** Like `errorLine`, for whatever was thrown. */
export function failureLine(error: unknown): Line {
  if (CordwoodError.is(error)) return errorLine(forRemoteCaller(error));
  // The client library refuses wrong arguments with these, before it sends anything.
  if (error instanceof TypeError || error instanceof RangeError)
    return errorLine({ code: 'MALFORMED', message: error.message });
  return errorLine({
    code: 'PROTOCOL_ERROR',
    message: `this node could not execute the command: ${String(error)}`,
    outcome: 'unknown',
  });
}

/** Writes a reply in RESP2 or RESP3. They differ in nil, and in RESP2 a record is a list of names and values. */
export function writeReply(out: ByteWriter, reply: RespReply, version: 2 | 3): void {
  if (typeof reply === 'number' || typeof reply === 'boolean') writeHead(out, INTEGER, Number(reply));
  else if (reply === null || (reply === NO_LIST && version === 3)) out.bytes(NO_VALUE[version].bytes);
  else if (reply instanceof Line) out.bytes(reply.bytes);
  else if (typeof reply === 'string') writeBulk(out, Buffer.from(reply));
  else if (reply instanceof Uint8Array) {
    const start = contentStart(reply);
    writeBulk(out, start === 0 ? valueBytes(reply) : reply, start);
  } else if (Array.isArray(reply)) {
    writeHead(out, ARRAY, reply.length);
    for (const item of reply as Datum[]) writeReply(out, item, version);
  } else {
    const members = Object.entries<Datum | undefined>(reply as Record<string, Datum>).filter(
      ([, one]) => one !== undefined,
    );
    if (version === 3) writeHead(out, MAP, members.length);
    else writeHead(out, ARRAY, 2 * members.length);
    for (const [name, member] of members) {
      writeReply(out, name, version);
      // A field without a value, such as the progress of a new job, is stored as nil.
      writeReply(out, member instanceof Uint8Array && member[0] === NIL ? null : member!, version);
    }
  }
}

const [INTEGER, BULK, ARRAY, MAP] = [0x3a, 0x24, 0x2a, 0x25];
const NIL = 0xc0;
const CRLF = 0x0a0d;

/** Writes the digits by hand: a string for each would be a quarter of what a pipelined push costs here. */
function writeHead(out: ByteWriter, type: number, number: number): void {
  out.u8(type);
  if (number >>> 0 !== number) writeText(out, String(number));
  else {
    let digits = 1;
    for (let power = 10; power <= number; power *= 10) digits++;
    out.ensure(digits);
    const { buffer, position } = out;
    for (let i = digits - 1, rest = number; i >= 0; i--, rest = (rest / 10) >>> 0)
      buffer[position + i] = 0x30 + (rest % 10);
    out.position += digits;
  }
  out.u16(CRLF);
}

function writeBulk(out: ByteWriter, bytes: Uint8Array, start = 0): void {
  writeHead(out, BULK, bytes.length - start);
  out.bytes(bytes, start).u16(CRLF);
}

function writeText(out: ByteWriter, text: string): void {
  out.bytes(Buffer.from(text));
}
