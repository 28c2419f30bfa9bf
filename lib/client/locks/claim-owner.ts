import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { WrittenText } from './lock-codec.ts';
import type { Runtime } from '../../util/runtime.ts';

/**
 * Number of digits, of five bits each, in a claim's number. When the numbers are used up, the process takes a new
 * random text.
 */
const DIGITS = 6;
const MAX_NUMBER: number = 32 ** DIGITS - 1;
const ZERO = 0x30;
const LETTER_A = 0x61;

interface Owners {
  /** The beginning of all owners, as msgpack. It is random, so that no other process has it. */
  readonly start: Buffer;
  count: number;
}

const ofRuntime = new WeakMap<Runtime, Owners>();

/**
 * A text that identifies one claim to a lock: a random text for the process, and a number. The two are never joined to
 * a string, because that would take V8 longer than all other work on them.
 */
export class ClaimOwner implements WrittenText {
  readonly #start: Buffer;
  readonly #number: number;

  constructor(runtime: Runtime) {
    let owners = ofRuntime.get(runtime);
    if (owners === undefined || owners.count === MAX_NUMBER) {
      owners = { start: randomStart(runtime), count: 0 };
      ofRuntime.set(runtime, owners);
    }
    this.#start = owners.start;
    this.#number = ++owners.count;
  }

  write(out: ByteWriter): void {
    out.bytes(this.#start).ensure(DIGITS);
    const { buffer, position } = out;
    out.position = position + DIGITS;
    for (let at = out.position, rest = this.#number; at > position; rest >>>= 5) {
      const digit = rest & 31;
      buffer[--at] = digit < 10 ? ZERO + digit : LETTER_A - 10 + digit;
    }
  }

  toString(): string {
    return this.#start.toString('latin1', 1) + this.#number.toString(32).padStart(DIGITS, '0');
  }
}

function randomStart(runtime: Runtime): Buffer {
  const words = Array.from({ length: 2 }, () => runtime.random().toString(36).padStart(7, '0'));
  const text = `${words.join('')}_`;
  return Buffer.from([0xa0 | (text.length + DIGITS), ...Buffer.from(text)]);
}
