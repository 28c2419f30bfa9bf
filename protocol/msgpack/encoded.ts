import { decodeValue, encodeValue } from './msgpack.ts';

/** A msgpack array or map that has not been decoded, because its objects could take a hundred times its size. */
export class Encoded {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.start = start;
    this.end = end;
  }

  /** Lets code that does not know this class encode the right value. */
  toJSON(): unknown {
    return decodeValue(this.bytes, this.start, this.end);
  }
}

/** Like `encodeValue`, but returns a view on the bytes of an `Encoded`. */
export function bytesOfValue(value: unknown): Uint8Array {
  return value instanceof Encoded ? value.bytes.subarray(value.start, value.end) : encodeValue(value);
}
