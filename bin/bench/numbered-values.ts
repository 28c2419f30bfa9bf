import { randomBytes } from 'node:crypto';
import { readU32, writeU32 } from '../../protocol/byte-writer.ts';

/** The size of the sequence number with which every value begins. */
export const MIN_VALUE_BYTES = 8;

/** Creates distinct values of one size, and recognizes them when they are read back. */
export class NumberedValues {
  /** The latest value. The buffer is reused, because the client copies its arguments. */
  readonly bytes: Buffer;
  #lastNumber = 0;

  constructor(valueBytes: number) {
    this.bytes = randomBytes(valueBytes);
  }

  /** Writes the next value to `bytes`, and returns its number. The first number is 1. */
  next(): number {
    const number = ++this.#lastNumber;
    writeU32(this.bytes, 0, number >>> 0);
    writeU32(this.bytes, 4, Math.floor(number / 2 ** 32));
    return number;
  }

  /** Returns the number of a value, or -1 if the value is corrupt or was not created here. */
  numberOf(value: unknown): number {
    const { bytes } = this;
    if (!(value instanceof Uint8Array) || value.length !== bytes.length) return -1;
    if (bytes.compare(value, MIN_VALUE_BYTES, value.length, MIN_VALUE_BYTES) !== 0) return -1;
    return readU32(value, 0) + readU32(value, 4) * 2 ** 32;
  }
}
