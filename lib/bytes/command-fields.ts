import { isUtf8 } from 'node:buffer';
import { Limits } from '../../protocol/constants.ts';
import {
  arrayLength,
  headerBytes,
  isOneByte,
  msgpackEnd,
  readInteger,
  readUint,
  strLength,
} from './msgpack-in-place.ts';
import { LastView } from './short-copy.ts';

const NIL = 0xc0;
/** Longer texts are copied word by word. For shorter ones, that gains less than looking up the two views costs. */
const MAX_LOOP_BYTES = 16;
/** The highest bits of four bytes. Those of ASCII characters are 0. */
const NOT_ASCII = 0x80808080;
const NOTHING = new Uint8Array(0);

/**
 * Reads the fields of a command or query `[op, …]` in place, one after the other. After the first error, `problem`
 * describes it, and further fields are not read. One instance is used for all commands of a machine.
 *
 * @example
 * const op = fields.begin(bytes, start, end);
 * const nameEnd = fields.text('name', 255, key, 0);
 * const by = fields.integer('number to add', 1);
 * if (!fields.end()) return refuse(fields.problem);
 */
export class CommandFields {
  problem = '';
  /** The value that `value` read last: `bytes[valueStart, valueEnd)`. */
  valueStart = 0;
  valueEnd = 0;
  readonly #sources = new LastView();
  readonly #targets = new LastView();
  #bytes: Uint8Array = NOTHING;
  #at = 0;
  #end = 0;
  #left = 0;

  /** Returns the operation; −1: there is none. */
  begin(bytes: Uint8Array, start: number, end: number): number {
    if (this.open(bytes, start, end) < 1) return this.#fail('A command is an array [op, …].');
    const op = readUint(bytes, this.#at, end);
    if (op < 0) return this.#fail('The operation is not a number.');
    this.#skipScalar();
    return op;
  }

  /** Begins to read an array within a command. Returns the number of its elements; negative if it is no array. */
  open(bytes: Uint8Array, start: number, end: number): number {
    this.problem = '';
    this.#bytes = bytes;
    this.#at = start + headerBytes(bytes[start]!);
    this.#end = end;
    return (this.#left = arrayLength(bytes, start, end));
  }

  /** Where the next field begins. */
  get position(): number {
    return this.#at;
  }

  /** Whether the next field is there and not nil. Skips a nil. */
  has(): boolean {
    if (this.problem !== '' || this.#left === 0) return false;
    if (this.#at >= this.#end || this.#bytes[this.#at] !== NIL) return true;
    this.#skipByte();
    return false;
  }

  /** Copies a text to `target` at `at`. Returns where the copy ends. */
  text(what: string, maxBytes: number, target: Uint8Array, at: number, minBytes = 1): number {
    if (!this.#isThere(what)) return at;
    const bytes = this.#bytes;
    const length = strLength(bytes, this.#at, this.#end);
    if (length < 0) return this.#fail(`The ${what} is not a string, or cut off.`, at);
    if (length < minBytes || length > maxBytes)
      return this.#fail(`The ${what} must have ${minBytes} to ${maxBytes} bytes.`, at);
    const start = this.#at + headerBytes(bytes[this.#at]!);
    let all = 0;
    let i = 0;
    if (length > MAX_LOOP_BYTES) {
      const from = this.#sources.of(bytes);
      const to = this.#targets.of(target);
      for (; i + 4 <= length; i += 4) {
        const word = from.getInt32(start + i, true);
        to.setInt32(at + i, word, true);
        all |= word;
      }
    }
    for (; i < length; i++) all |= target[at + i] = bytes[start + i]!;
    if ((all & NOT_ASCII) !== 0 && !isUtf8(target.subarray(at, at + length)))
      return this.#fail(`The ${what} is not UTF-8.`, at);
    this.#at = start + length;
    this.#left--;
    return at + length;
  }

  /** Reads a whole number from `least` to `most`. */
  uint(what: string, least: number, most: number): number {
    if (!this.#isThere(what)) return least;
    const number = readUint(this.#bytes, this.#at, this.#end);
    if (number < least || number > most)
      return this.#fail(`The ${what} must be a whole number from ${least} to ${most}.`, least);
    this.#skipScalar();
    return number;
  }

  /** Reads a whole number, which may be negative. */
  integer(what: string): number {
    if (!this.#isThere(what)) return 0;
    const number = readInteger(this.#bytes, this.#at, this.#end);
    if (!Number.isSafeInteger(number))
      return this.#fail(`The ${what} must be a whole number up to 2^53 - 1.`, 0);
    this.#skipScalar();
    return number;
  }

  flag(what: string): boolean {
    if (!this.#isThere(what)) return false;
    const byte = this.#at < this.#end ? this.#bytes[this.#at] : NIL;
    if (byte !== 0xc2 && byte !== 0xc3) this.#fail(`The ${what} must be true or false.`);
    else this.#skipByte();
    return byte === 0xc3;
  }

  /** Reads a value of any type without decoding it. */
  value(what: string, maxBytes: number): void {
    if (!this.#isThere(what)) return;
    const next = msgpackEnd(this.#bytes, this.#at, this.#end, Limits.maxValueDepth);
    if (next < 0) this.#fail(`The ${what} is cut off, not msgpack, or nested too deeply.`);
    else if (next - this.#at > maxBytes) this.#fail(`The ${what} has more than ${maxBytes} bytes.`);
    else {
      this.valueStart = this.#at;
      this.valueEnd = this.#at = next;
      this.#left--;
    }
  }

  /** Returns whether the command is valid and has no more fields. */
  end(): boolean {
    if (this.problem === '' && this.#left > 0) this.#fail('The command has too many fields.');
    if (this.problem === '' && this.#at !== this.#end) this.#fail('Unexpected bytes after the command.');
    this.#bytes = NOTHING;
    return this.problem === '';
  }

  #isThere(what: string): boolean {
    if (this.problem !== '') return false;
    if (this.#left === 0) this.#fail(`The ${what} is missing.`);
    return this.#left > 0;
  }

  #skipByte(): void {
    this.#at++;
    this.#left--;
  }

  /** Skips a number, which has already been read and so is complete. */
  #skipScalar(): void {
    const type = this.#bytes[this.#at]!;
    this.#at = isOneByte(type) ? this.#at + 1 : msgpackEnd(this.#bytes, this.#at, this.#end, 0);
    this.#left--;
  }

  #fail(problem: string, result = -1): number {
    this.problem = problem;
    return result;
  }
}
