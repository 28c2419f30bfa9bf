import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError, type Outcome } from '../../../protocol/errors.ts';
import { appendJson } from '../../../protocol/msgpack/json-writer.ts';
import type { Datum } from '../../../protocol/operations/operation.ts';
import { releaseBuffer, takeBuffer } from '../../../protocol/spare-buffers.ts';
import { copyWords } from '../../bytes/short-copy.ts';
import { oneLine } from '../../util/text.ts';
import {
  LARGE_VALUE_BYTES,
  listLength,
  type ListSyntax,
  SLICE_BYTES,
  writeList,
} from '../../operations/encoded-list.ts';
import { contentStart, valueBytes } from '../../operations/encoded-value.ts';
import { withReason } from '../../../protocol/refusal-reason.ts';
import { forRemoteCaller } from '../../util/remote-error.ts';
import { largeValueSteps, listSteps, weightOf } from '../conversions/conversion-steps.ts';
import type { Steps } from '../conversions/conversions.ts';
import { FREE_BYTES } from '../memory/input-memory.ts';

/** A reply of one line, with its first character: `+OK`, `-ERR …`. */
export class Line {
  readonly text: string;
  readonly bytes: Buffer;

  constructor(text: string) {
    this.text = `${oneLine(text)}\r\n`;
    this.bytes = Buffer.from(this.text);
  }
}

/** An array with the values of some encoded lists. */
export class ValueList {
  readonly parts: readonly Uint8Array[];
  readonly count: number;
  readonly bytes: number;
  /** Called between the slices of a large list and at its end, with the size of the reply so far. It may throw to refuse it. */
  readonly check: ((bytes: number, count: number) => void) | undefined;

  constructor(parts: readonly Uint8Array[], check?: ValueList['check']) {
    this.parts = parts;
    this.count = parts.reduce((sum, part) => sum + listLength(part), 0);
    this.bytes = parts.reduce((sum, part) => sum + part.length, 0);
    this.check = check;
  }
}

/** A reply that is already in RESP, except that the head of an array precedes it if `count` is set. */
export class Converted {
  readonly out: ByteWriter;
  count: number | null = null;

  constructor(expectedBytes: number) {
    this.out = new ByteWriter(expectedBytes, takeBuffer, releaseBuffer);
  }

  writeHead(out: ByteWriter): void {
    if (this.count !== null) writeHead(out, ARRAY, this.count);
  }
}

/** What a command is answered with. Bytes are a stored value, as in `Datum`. */
export type RespReply = Datum | Line | ValueList | Converted;

export const OK: Line = new Line('+OK');
/** In RESP2, a missing list differs from a missing value. */
export const NO_LIST: Line = new Line('*-1');
const NO_VALUE = { 2: new Line('$-1'), 3: new Line('_') };

/** Clients know these words, and stop connecting again when they see them. */
const REDIS_WORDS: Readonly<Record<string, string>> = { UNAUTHENTICATED: 'NOAUTH', UNAUTHORIZED: 'NOPERM' };

/** Returns `-CODE message (outcome)`, with `[reason]` before the message if there is one. */
export function errorLine(error: {
  code: string;
  message: string;
  outcome?: Outcome;
  reason?: string;
}): Line {
  const { code, outcome = 'not_applied' } = error;
  return new Line(`-${REDIS_WORDS[code] ?? code} ${withReason(error)} (${outcome})`);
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

/** Returns the size of a reply as `Conversions` counts it; 0 if writing it is only a small copy. */
export function replyWeightOf(reply: RespReply): number {
  if (typeof reply !== 'object' || reply === null || reply instanceof Line) return 0;
  if (reply instanceof ValueList) return reply.bytes;
  const bytes = reply instanceof Converted ? reply.out.position : weightOf(reply);
  return bytes <= FREE_BYTES && isCopy(reply) ? 0 : bytes;
}

/** Whether writing a reply only copies its bytes. */
export function isCopy(reply: RespReply): boolean {
  return reply instanceof Converted || (reply instanceof Uint8Array && contentStart(reply) > 0);
}

/** Converts a reply into a buffer of its own, in slices. */
export function* conversionSteps(reply: RespReply, bytes: number, version: 2 | 3): Steps<Converted> {
  if (reply instanceof Converted) return reply;
  const converted = new Converted(isCopy(reply) ? bytes + MAX_HEAD_BYTES : bytes + (bytes >> 1));
  yield* replySteps(converted.out, reply, version);
  return converted;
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
  } else if (reply instanceof ValueList) {
    writeHead(out, ARRAY, reply.count);
    for (const part of reply.parts) writeList(out, part, BULK_STRINGS);
  } else if (reply instanceof Converted) {
    reply.writeHead(out);
    out.bytes(reply.out.buffer, 0, reply.out.position);
  } else for (const item of open(out, reply, version)) writeReply(out, item, version);
}

/** Like `writeReply`, in slices. */
export function* replySteps(out: ByteWriter, reply: RespReply, version: 2 | 3): Steps {
  if (reply instanceof ValueList) {
    writeHead(out, ARRAY, reply.count);
    const start = out.position;
    for (const part of reply.parts)
      for (const step of listSteps(out, part, BULK_STRINGS)) {
        reply.check?.(out.position - start, reply.count);
        yield step;
      }
    reply.check?.(out.position - start, reply.count);
  } else if (replyWeightOf(reply) <= (reply instanceof Uint8Array ? LARGE_VALUE_BYTES : SLICE_BYTES))
    writeReply(out, reply, version);
  else if (reply instanceof Uint8Array) yield* largeValueSteps(out, reply, BULK_STRINGS);
  else yield* itemSteps(out, open(out, reply as Container, version), version);
}

/** Writes the items of an array whose head is written separately. */
export function* itemSteps(out: ByteWriter, items: readonly Datum[], version: 2 | 3): Steps {
  for (const item of items) {
    yield* replySteps(out, item, version);
    yield;
  }
}

type Container = Exclude<Extract<Datum, object>, Uint8Array>;

/** Writes the head of an array or record, and returns what must follow it. */
function open(out: ByteWriter, container: Container, version: 2 | 3): readonly Datum[] {
  if (Array.isArray(container)) {
    writeHead(out, ARRAY, container.length);
    return container as Datum[];
  }
  const items: Datum[] = [];
  for (const [name, member] of Object.entries<Datum | undefined>(container as Record<string, Datum>))
    // A field without a value, such as the progress of a new job, is stored as nil.
    if (member !== undefined)
      items.push(name, member instanceof Uint8Array && member[0] === NIL ? null : member);
  if (version === 3) writeHead(out, MAP, items.length / 2);
  else writeHead(out, ARRAY, items.length);
  return items;
}

/** The head of a bulk string with a length of two digits, and the longest head. */
const [USUAL_HEAD_BYTES, MAX_HEAD_BYTES] = [5, 13];

/** A bulk string for each value: its text or bytes, or else its JSON. */
const BULK_STRINGS: ListSyntax = {
  separator: null,
  isJson: false,
  write(out, { bytes, view }, start, end) {
    const content = contentStart(bytes, start);
    if (content === start) {
      writeJsonBulk(out, bytes, start);
      return;
    }
    const length = end - content;
    out.ensure(MAX_HEAD_BYTES + length + 2);
    const to = out.view;
    let at = out.position;
    if (length >= 10 && length < 100) {
      const tens = (length / 10) | 0;
      to.setUint8(at, BULK);
      to.setInt32(at + 1, (CRLF << 16) | 0x3030 | tens | ((length - 10 * tens) << 8), true);
      at += USUAL_HEAD_BYTES;
    } else {
      writeHead(out, BULK, length);
      at = out.position;
    }
    copyWords(view, content, end, to, at);
    to.setUint16(at + length, CRLF, true);
    out.position = at + length + 2;
  },
  writeLarge(out, content) {
    writeBulk(out, content);
    return undefined;
  },
};

/** The length precedes the JSON, so the JSON is moved if its length has another number of digits than expected. */
function writeJsonBulk(out: ByteWriter, bytes: Buffer, start: number): void {
  const head = out.position;
  out.ensure(USUAL_HEAD_BYTES);
  const json = (out.position += USUAL_HEAD_BYTES);
  appendJson(out, bytes, start);
  const length = out.position - json;
  const content = head + 3 + digitsOf(length);
  out.ensure(MAX_HEAD_BYTES);
  const { buffer } = out;
  if (content < json) for (let i = 0; i < length; i++) buffer[content + i] = buffer[json + i]!;
  else if (content > json) buffer.copyWithin(content, json, json + length);
  out.position = head;
  writeHead(out, BULK, length);
  out.position += length;
  out.u16(CRLF);
}

function digitsOf(number: number): number {
  let digits = 1;
  for (let power = 10; power <= number; power *= 10) digits++;
  return digits;
}

const [INTEGER, BULK, ARRAY, MAP] = [0x3a, 0x24, 0x2a, 0x25];
const NIL = 0xc0;
const CRLF = 0x0a0d;

/** Writes the digits by hand: a string for each would be a quarter of what a pipelined push costs here. */
function writeHead(out: ByteWriter, type: number, number: number): void {
  out.u8(type);
  if (number >>> 0 !== number) writeText(out, String(number));
  else {
    const digits = digitsOf(number);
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
