import { isUtf8 } from 'node:buffer';
import { type ByteWriter, viewOf } from '../../../protocol/byte-writer.ts';
import { MAX_STACK_NAME_BYTES, StackOp } from './operations.ts';
import { writeBinary, writeTextHeader } from '../../../protocol/msgpack/msgpack-write.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { writeWideArrayHeader } from '../../bytes/msgpack-in-place.ts';
import { copyWords } from '../../bytes/short-copy.ts';
import type { Client } from '../../client/client.ts';
import { decodeAnswerValue } from '../../machine/shared/answer-value.ts';
import type { FastPath } from '../../server/resp/data-commands.ts';
import { isAscii, type RespParser } from '../../server/resp/resp-parser.ts';
import { failureLine, type RespReply } from '../../server/resp/reply.ts';

/** A command that is too large for the node would fail all others of its run. */
const MAX_VALUE_BYTES = 16 << 10;
/** The values of a command are shorter in msgpack than in RESP. This allows for the rest of its frame. */
const FRAME_OVERHEAD_BYTES = 2048;
/** A `#bounds` array that is longer than this is not reused for the next run. */
const KEPT_BOUNDS = 8192;
const LOWER_CASE = 0x20;
const MAX_HEADER_BYTES = 5;
const ARRAY_OF_THREE = 0x93;

/**
 * The fast path for pipelined pushes: those that arrive one after the other become one call of the client, and their bytes
 * go from the connection's input straight into its frames. Each still is a command of its own, with its own reply.
 */
export class PushRun implements FastPath {
  readonly #parser: RespParser;
  /** For each push: its number of values, and where its name and each value begin and end in the parser's buffer. */
  #bounds: number[] = [];
  #boundsEnd = 0;
  /** For each push, its place in `#bounds`. */
  #places: number[] = [];

  constructor(parser: RespParser) {
    this.#parser = parser;
  }

  get length(): number {
    return this.#places.length;
  }

  /** Adds the parser's command if it is `push` with one small value, or `LPUSH` also with several, and has a name in ASCII. */
  add(): boolean {
    const parser = this.#parser;
    const { count } = parser;
    if (count < 3 || parser.isTyped) return false;
    const { buffer } = parser;
    const name = parser.startOf(1);
    const nameEnd = parser.endOf(1);
    if (!isPush(buffer, parser.startOf(0), parser.endOf(0)) || !isAscii(buffer, name, nameEnd)) return false;
    // A name that begins with a dash may be an option.
    if (nameEnd === name || nameEnd - name > MAX_STACK_NAME_BYTES || buffer[name] === 0x2d) return false;
    if (count === 3) {
      if (parser.endOf(2) - parser.startOf(2) > MAX_VALUE_BYTES) return false;
    } else {
      // Further words of `push` may be options.
      const isLpush = parser.endOf(0) - parser.startOf(0) === 'lpush'.length;
      if (!isLpush || parser.bytes + FRAME_OVERHEAD_BYTES > parser.maxBytes) return false;
    }
    const bounds = this.#bounds;
    let at = this.#boundsEnd;
    this.#places.push(at);
    bounds[at++] = count - 2;
    for (let word = 1; word < count; word++) {
      bounds[at++] = parser.startOf(word);
      bounds[at++] = parser.endOf(word);
    }
    this.#boundsEnd = at;
    return true;
  }

  /** Forgets the pushes. */
  clear(): void {
    this.#places = [];
    this.#boundsEnd = 0;
    if (this.#bounds.length > KEPT_BOUNDS) this.#bounds = [];
  }

  send(client: Client, timeoutMs: number, onReplies: (replies: readonly RespReply[]) => void): void {
    const places = this.#places;
    if (places.length > 1 || timeoutMs !== client.defaultTimeoutMs)
      void this.#sendMany(client, timeoutMs, places).then(onReplies);
    else this.#sendOnly(client, onReplies);
    this.clear();
  }

  /** A push between other commands, as in a capped list, joins their batch. That requires a call without options. */
  #sendOnly(client: Client, onReplies: (replies: readonly RespReply[]) => void): void {
    const settle = (size: unknown): void => {
      if (size instanceof Promise) void size.catch(failureLine).then(settle);
      else onReplies([size as RespReply]);
    };
    const { maker, routes } = client.serviceCalls;
    maker.makeFor(
      settle,
      routes.command,
      this.#bounds[this.#boundsEnd - 1]! - this.#bounds[1]!,
      this.#writeOnly,
      decodeAnswerValue,
    );
  }

  #sendMany(client: Client, timeoutMs: number, places: readonly number[]): Promise<readonly RespReply[]> {
    const sizes = client.requestWriter.writeMany(
      places,
      { timeoutMs },
      decodeAnswerValue,
      this.#writePush,
    ) as Promise<RespReply[]>;
    return sizes.catch((error: unknown) => {
      const results = CordwoodError.is(error) ? error.results : undefined;
      if (results === undefined) return new Array<RespReply>(places.length).fill(failureLine(error));
      return results.map((one) =>
        one.status === 'fulfilled' ? (one.value as RespReply) : failureLine(one.reason),
      );
    });
  }

  readonly #writeOnly = (out: ByteWriter): void => this.#writePush(out, 0);

  readonly #writePush = (out: ByteWriter, place: number): void => {
    const { buffer } = this.#parser;
    const bounds = this.#bounds;
    const count = bounds[place]!;
    out.u8(ARRAY_OF_THREE).u8(count === 1 ? StackOp.push : StackOp.pushMany);
    writeText(out, buffer, bounds[place + 1]!, bounds[place + 2]!);
    if (count === 1) writeWord(out, buffer, bounds[place + 3]!, bounds[place + 4]!);
    else writeWords(out, buffer, bounds, place + 3, count);
  };
}

/** Writes the encoded list of `count` words, whose bounds begin at `first`. */
function writeWords(out: ByteWriter, bytes: Buffer, bounds: number[], first: number, count: number): void {
  const last = first + 2 * count - 1;
  const [start, end] = [bounds[first]!, bounds[last]!];
  // Only ASCII stands between the words, so one check covers them all.
  const isAllText = isUtf8(bytes.subarray(start, end));
  const view = viewOf(bytes);
  writeWideArrayHeader(out, count);
  out.ensure(end - start + MAX_HEADER_BYTES);
  for (let at = first; at < last; at += 2) {
    const from = bounds[at]!;
    const to = bounds[at + 1]!;
    if (isAllText) {
      writeTextHeader(out, to - from);
      copyWords(view, from, to, out.view, out.position);
      out.position += to - from;
    } else writeWord(out, bytes, from, to);
  }
}

function writeWord(out: ByteWriter, bytes: Buffer, start: number, end: number): void {
  const isText = (end - start <= 128 && isAscii(bytes, start, end)) || isUtf8(bytes.subarray(start, end));
  if (isText) writeText(out, bytes, start, end);
  else writeBinary(out, bytes.subarray(start, end));
}

function writeText(out: ByteWriter, bytes: Buffer, start: number, end: number): void {
  writeTextHeader(out, end - start);
  out.bytes(bytes, start, end);
}

function isPush(bytes: Buffer, start: number, end: number): boolean {
  const word = end - start === 5 ? 'lpush' : 'push';
  if (end - start !== word.length) return false;
  for (let i = 0; i < word.length; i++)
    if ((bytes[start + i]! | LOWER_CASE) !== word.charCodeAt(i)) return false;
  return true;
}
