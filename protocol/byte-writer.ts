// Imported because the global `Buffer` is a getter, which would run at each use.
import { Buffer } from 'node:buffer';

/**
 * A growing byte buffer with a write position. A whole batch of frames can be encoded into one of these and sent with a
 * single write.
 *
 * The buffer belongs to the writer until `take()` hands it over.
 *
 * @example
 * const out = new ByteWriter(64);
 * out.u32(5).u8(1);
 * socket.write(out.take());
 */
export class ByteWriter {
  position = 0;
  #buffer: Buffer;
  #view: DataView;
  readonly #allocate: (bytes: number) => Buffer;
  readonly #onOutgrown: ((buffer: Buffer) => void) | undefined;

  /** `memory` allocates buffers of at least the given size. `onOutgrown` receives each buffer that has become too small. */
  constructor(
    initialBytes = 4096,
    memory: (bytes: number) => Buffer = allocate,
    onOutgrown?: (buffer: Buffer) => void,
  ) {
    this.#onOutgrown = onOutgrown;
    this.#allocate = memory;
    this.#buffer = memory(initialBytes);
    this.#view = viewOf(this.#buffer);
  }

  /** The current buffer. Any call that makes room may replace it. */
  get buffer(): Buffer {
    return this.#buffer;
  }

  /** A view of `buffer` for whole words: one store each, where bytes would take four. */
  get view(): DataView {
    return this.#view;
  }

  /** Makes room for `bytes` more. Everything written so far keeps its position relative to the start. */
  ensure(bytes: number): void {
    // Every write checks this, so it is kept short enough for V8 to inline it.
    if (this.position + bytes > this.#buffer.length) this.#grow(this.position + bytes);
  }

  u8(value: number): this {
    this.ensure(1);
    this.#buffer[this.position++] = value;
    return this;
  }

  u16(value: number): this {
    this.ensure(2);
    const b = this.#buffer;
    b[this.position++] = value;
    b[this.position++] = value >>> 8;
    return this;
  }

  u32(value: number): this {
    this.ensure(4);
    this.#view.setUint32(this.position, value, true);
    this.position += 4;
    return this;
  }

  /** Writes a safe integer as two words, low first. */
  u64(value: number): this {
    this.ensure(8);
    setU64(this.#view, this.position, value);
    this.position += 8;
    return this;
  }

  /** Appends `source[start, end)`. */
  bytes(source: Uint8Array, start = 0, end: number = source.length): this {
    const length = end - start;
    this.ensure(length);
    copyBytes(source, start, end, this.#buffer, this.position);
    this.position += length;
    return this;
  }

  /** Overwrites earlier bytes, typically with a length that is only known afterwards. */
  patchU32(at: number, value: number): void {
    this.#view.setUint32(at, value, true);
  }

  /** Returns what was written, as a view on a buffer that the writer no longer touches. */
  take(): Buffer {
    const taken = this.#buffer.subarray(0, this.position);
    this.leave(this.#buffer.length);
    return taken;
  }

  /** Leaves the buffer to code that still reads it, and continues with an empty one of `bytes`. */
  leave(bytes: number): void {
    this.#renew(bytes);
    this.position = 0;
  }

  /** Discards the written bytes and keeps the buffer. */
  clear(): void {
    this.position = 0;
  }

  #grow(needed: number): void {
    let size = Math.max(1, this.#buffer.length * 2);
    while (size < needed) size *= 2;
    const full = this.#buffer;
    this.#renew(size);
    full.copy(this.#buffer, 0, 0, this.position);
    this.#onOutgrown?.(full);
  }

  #renew(bytes: number): void {
    this.#buffer = this.#allocate(bytes);
    this.#view = viewOf(this.#buffer);
  }
}

function allocate(bytes: number): Buffer {
  return Buffer.allocUnsafeSlow(bytes);
}

/** Returns a view on the same bytes for access to whole words. */
export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Below this size, a loop is faster than a call into the runtime (measured). */
const LOOP_COPY_BYTES = 24;

/**
 * From this size on, bytes are copied by `fill`, which uses the C library's `memcpy`. If one side is shared memory,
 * `set` and `copy` use a loop instead, which goes byte by byte unless both sides begin at the same offset within a
 * word: ten times slower (measured: 4 bytes a nanosecond).
 */
const FILL_COPY_BYTES = 512;

/** Copies `source[start, end)` to `target` at `at`. The two ranges must not overlap. */
export function copyBytes(
  source: Uint8Array,
  start: number,
  end: number,
  target: Uint8Array,
  at: number,
): void {
  if (end - start <= LOOP_COPY_BYTES) {
    for (let i = start; i < end; i++) target[at++] = source[i]!;
  } else if (end - start >= FILL_COPY_BYTES) {
    const bytes = start === 0 && end === source.length ? source : source.subarray(start, end);
    asBuffer(target).fill(bytes, at, at + bytes.length);
  } else if (start === 0 && end === source.length) {
    target.set(source, at);
  } else if (source instanceof Buffer) {
    source.copy(target, at, start, end);
  } else {
    target.set(source.subarray(start, end), at);
  }
}

/** Up to this size, an array of bytes needs no separate memory, and a loop is faster than a call into the runtime. */
export const SMALL_BYTES = 64;

/** `Uint8Array<ArrayBuffer>`, written so that TypeScript before 5.7 can read it too. */
type OwnBytes = ReturnType<Uint8ArrayConstructor['of']>;

/**
 * Copies `bytes[start, end)` to separate memory, always as a plain `Uint8Array`. `slice` would not do: if a value
 * declared as `Uint8Array` is in fact a Buffer, its `slice` is a view, whose content changes with the next read of a
 * socket.
 */
export function copyOf(bytes: Uint8Array, start = 0, end: number = bytes.length): OwnBytes {
  const copy = new Uint8Array(end - start);
  if (end - start > SMALL_BYTES) copy.set(bytes.subarray(start, end));
  else for (let i = start; i < end; i++) copy[i - start] = bytes[i]!;
  return copy;
}

/** Returns a Buffer on the same memory. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function readU16(b: Uint8Array, at: number): number {
  return b[at]! | (b[at + 1]! << 8);
}

export function readU32(b: Uint8Array, at: number): number {
  return (b[at]! | (b[at + 1]! << 8) | (b[at + 2]! << 16) | (b[at + 3]! << 24)) >>> 0;
}

/** Reads a u64 below 2^53. A larger one is returned above `Number.MAX_SAFE_INTEGER`, for the caller to refuse. */
export function readU64(b: Uint8Array, at: number): number {
  return joined(readU32(b, at), readU32(b, at + 4));
}

export function writeU32(b: Uint8Array, at: number, value: number): void {
  b[at] = value;
  b[at + 1] = value >>> 8;
  b[at + 2] = value >>> 16;
  b[at + 3] = value >>> 24;
}

export function writeU64(b: Uint8Array, at: number, value: number): void {
  writeU32(b, at, value >>> 0);
  writeU32(b, at + 4, highWord(value));
}

/** Same as `readU64`, on a `DataView`. */
export function getU64(view: DataView, at: number): number {
  return joined(view.getUint32(at, true), view.getUint32(at + 4, true));
}

/** Even 0 times 2^32 is a float to V8, and so would be all that is computed from it, and every field that stores it. */
function joined(low: number, high: number): number {
  return high === 0 ? low : low + high * 4294967296;
}

/** Same as `writeU64`, on a `DataView`. */
export function setU64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true);
  view.setUint32(at + 4, highWord(value), true);
}

/** The high word is nearly always 0, and a division would cost as much as everything else. */
function highWord(value: number): number {
  return value < 4294967296 ? 0 : Math.floor(value / 4294967296);
}
