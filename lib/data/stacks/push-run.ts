import { isUtf8 } from 'node:buffer';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { MAX_STACK_NAME_BYTES, StackOp } from './operations.ts';
import { writeBinary, writeTextHeader } from '../../../protocol/msgpack/msgpack-write.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Client } from '../../client/client.ts';
import { decodeAnswerValue } from '../../machine/shared/answer-value.ts';
import type { FastPath } from '../../server/resp/data-commands.ts';
import { isAscii, type RespParser } from '../../server/resp/resp-parser.ts';
import { failureLine, type RespReply } from '../../server/resp/reply.ts';

/** A command that is too large for the node would fail all others of its run. */
const MAX_VALUE_BYTES = 16 << 10;
const LOWER_CASE = 0x20;
const ARRAY_OF_THREE = 0x93;

/**
 * The fast path for pipelined pushes: those that arrive one after the other become one call of the client, and their bytes
 * go from the connection's input straight into its frames. Each still is a command of its own, with its own reply.
 */
export class PushRun implements FastPath {
  readonly #parser: RespParser;
  /** For each push: where its name begins and ends in the parser's buffer, and the same for its value. */
  readonly #bounds: number[] = [];
  /** For each push, its place in `#bounds`. */
  #places: number[] = [];

  constructor(parser: RespParser) {
    this.#parser = parser;
  }

  get length(): number {
    return this.#places.length;
  }

  /** Adds the parser's command if it is `push` or `LPUSH` with a name in ASCII and one small value. */
  add(): boolean {
    const parser = this.#parser;
    if (parser.count !== 3 || parser.isTyped) return false;
    const { buffer } = parser;
    const name = parser.startOf(1);
    const nameEnd = parser.endOf(1);
    if (!isPush(buffer, parser.startOf(0), parser.endOf(0)) || !isAscii(buffer, name, nameEnd)) return false;
    // A name that begins with a dash may be an option.
    if (nameEnd === name || nameEnd - name > MAX_STACK_NAME_BYTES || buffer[name] === 0x2d) return false;
    if (parser.endOf(2) - parser.startOf(2) > MAX_VALUE_BYTES) return false;
    const place = 4 * this.#places.length;
    this.#places.push(place);
    this.#bounds[place] = name;
    this.#bounds[place + 1] = nameEnd;
    this.#bounds[place + 2] = parser.startOf(2);
    this.#bounds[place + 3] = parser.endOf(2);
    return true;
  }

  /** Forgets the pushes. */
  clear(): void {
    this.#places = [];
  }

  send(client: Client, timeoutMs: number, onReplies: (replies: readonly RespReply[]) => void): void {
    const places = this.#places;
    this.clear();
    if (places.length > 1 || timeoutMs !== client.defaultTimeoutMs) {
      void this.#sendMany(client, timeoutMs, places).then(onReplies);
      return;
    }
    // A push between other commands, as in a capped list, joins their batch. That requires a call without options.
    const settle = (size: unknown): void => {
      if (size instanceof Promise) void size.catch(failureLine).then(settle);
      else onReplies([size as RespReply]);
    };
    const { maker, routes } = client.serviceCalls;
    maker.makeFor(
      settle,
      routes.command,
      this.#bounds[3]! - this.#bounds[0]!,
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
    const value = bounds[place + 2]!;
    const valueEnd = bounds[place + 3]!;
    out.u8(ARRAY_OF_THREE).u8(StackOp.push);
    writeText(out, buffer, bounds[place]!, bounds[place + 1]!);
    const isText =
      (valueEnd - value <= 128 && isAscii(buffer, value, valueEnd)) ||
      isUtf8(buffer.subarray(value, valueEnd));
    if (isText) writeText(out, buffer, value, valueEnd);
    else writeBinary(out, buffer.subarray(value, valueEnd));
  };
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
