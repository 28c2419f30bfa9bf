import { copyBytes, copyOf, readU32, readU64 } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';

export function damaged(what: string): CordwoodError {
  return new CordwoodError('SNAPSHOT_DAMAGED', `The snapshot is damaged: ${what}.`);
}

/** For each result of `ownedChunks`, the stream that it copies from. */
const borrowedSources = new WeakMap<object, AsyncIterable<Uint8Array>>();

/**
 * Turns chunks from a reused buffer into chunks that the receiver may keep, modify or transfer. A `ChunkReader` makes its
 * own copy, so it reads `borrowed` directly, and the built-in data types do not pay for a second one.
 */
export function ownedChunks(borrowed: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const owned = (async function* () {
    for await (const chunk of borrowed) yield copyOf(chunk);
  })();
  borrowedSources.set(owned, borrowed);
  return owned;
}

/**
 * Reads a stream of chunks of any size as one run of bytes. The bytes requested with `fill` are contiguous in
 * `buffer[at, end)`. The caller advances `at` as it reads.
 *
 * Memory use is limited to the requested bytes and one chunk. No memory is allocated for an announced length before the
 * bytes have arrived.
 */
export class ChunkReader {
  buffer: Buffer = Buffer.alloc(0);
  at = 0;
  end = 0;
  readonly #chunks: AsyncIterator<Uint8Array>;
  #ended = false;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = (borrowedSources.get(chunks) ?? chunks)[Symbol.asyncIterator]();
  }

  get available(): number {
    return this.end - this.at;
  }

  /** Waits until at least `bytes` bytes are available. Throws `SNAPSHOT_DAMAGED` if the stream ends before. */
  async fill(bytes: number): Promise<void> {
    while (this.available < bytes) {
      if (!(await this.#pull())) throw damaged('it ends too early');
    }
  }

  /** Whether the stream has ended and all bytes have been read. */
  async atEnd(): Promise<boolean> {
    while (this.available === 0) if (!(await this.#pull())) return true;
    return false;
  }

  /** Reads one more chunk, whatever its size. Returns false if there is none. */
  async more(): Promise<boolean> {
    return this.#pull();
  }

  async u32(): Promise<number> {
    await this.fill(4);
    const value = readU32(this.buffer, this.at);
    this.at += 4;
    return value;
  }

  /** Reads a u64 that must be a safe integer. */
  async u64(): Promise<number> {
    await this.fill(8);
    const value = readU64(this.buffer, this.at);
    if (!Number.isSafeInteger(value)) throw damaged('a number is out of range');
    this.at += 8;
    return value;
  }

  /** Lets the source clean up when reading ends early. */
  async close(): Promise<void> {
    this.#ended = true;
    await this.#chunks.return?.();
  }

  async #pull(): Promise<boolean> {
    if (this.#ended) return false;
    const next = await this.#chunks.next();
    if (next.done === true) {
      this.#ended = true;
      return false;
    }
    const chunk = next.value;
    const rest = this.available;
    if (this.end + chunk.length > this.buffer.length) {
      const size = rest + chunk.length;
      const target = size > this.buffer.length ? Buffer.allocUnsafeSlow(size + (size >>> 1)) : this.buffer;
      this.buffer.copy(target, 0, this.at, this.end);
      this.buffer = target;
      this.at = 0;
      this.end = rest;
    }
    copyBytes(chunk, 0, chunk.length, this.buffer, this.end);
    this.end += chunk.length;
    return true;
  }
}
