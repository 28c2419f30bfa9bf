import { ByteWriter } from '../../../protocol/byte-writer.ts';

const CHUNK_BYTES = 128 << 10;
/** Size of the first chunk. Most queues of a client carry few calls or none. */
const FIRST_CHUNK_BYTES = 4 << 10;
/** A chunk takes another frame if it has this much room left. A frame that needs more makes the chunk grow. */
const MIN_ROOM_BYTES = 1024;
const SPARE_CHUNKS = 16;

/** Frames of many calls, one after the other. */
export class Chunk {
  readonly writer: ByteWriter;
  /** Number of calls whose frame lies here and may still be sent. */
  frames = 0;

  constructor(bytes: number = CHUNK_BYTES) {
    this.writer = new ByteWriter(bytes);
  }
}

/**
 * The memory for the frames of unanswered calls. A frame is written once, when the call is made, and is sent from
 * there, also if it has to be sent again.
 *
 * Frames of successive calls are one after the other, so that a burst of them is one write.
 */
export class FrameStore {
  #chunk: Chunk = new Chunk(FIRST_CHUNK_BYTES);
  readonly #spare: Chunk[] = [];

  /**
   * Returns the chunk for the next frame. The caller appends exactly one frame to its writer, or restores `position`.
   */
  chunkFor(bytes: number): Chunk {
    const { writer } = this.#chunk;
    const room = writer.buffer.length - writer.position;
    // Not every caller knows how long its frame will be. After a long one has made the chunk grow, the next may do so
    // again. If some calls are always in flight, the chunk would double until there is no memory left.
    const hasGrown = writer.buffer.length > CHUNK_BYTES;
    if (writer.position > 0 && (hasGrown || room < Math.max(bytes, MIN_ROOM_BYTES)))
      this.#chunk = this.#spare.pop() ?? new Chunk();
    return this.#chunk;
  }

  /**
   * Reuses a chunk when none of its frames is needed any more and none of its bytes waits in a socket. (A chunk with
   * bytes that still wait is not returned; the garbage collector frees it.)
   */
  recycle(chunk: Chunk): void {
    if (chunk.writer.buffer.length > CHUNK_BYTES) {
      if (chunk === this.#chunk) this.shed();
    } else if (chunk === this.#chunk) chunk.writer.clear();
    else if (chunk.writer.buffer.length === CHUNK_BYTES && this.#spare.length < SPARE_CHUNKS) {
      chunk.writer.clear();
      this.#spare.push(chunk);
    }
  }

  /**
   * Switches to another chunk if a large frame has made this one grow. The old chunk lives as long as calls need their
   * frames in it.
   */
  shed(): void {
    if (this.#chunk.writer.buffer.length > CHUNK_BYTES) this.#chunk = this.#spare.pop() ?? new Chunk();
  }
}
