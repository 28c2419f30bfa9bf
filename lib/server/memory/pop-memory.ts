import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { CordwoodError } from '../../../protocol/errors.ts';
import { FREE_BYTES } from './input-memory.ts';
import { MemoryPool, type Reservation } from './memory-pool.ts';

/** Until a server has seen results, it expects values of about the largest size that a default node accepts. */
const FIRST_EXPECTED_BYTES = 4 << 20;
/** The part of the expected size that remains after a small result. */
const DECAY = 7 / 8;
/** A client that has closed its side may still read, as netcat does. After a wait this long, it may also have given up. */
const PATIENCE_MS = 1000;

/**
 * Limits the popped values and taken jobs that a server holds for its clients. Such a result is the only copy, so it can
 * neither be dropped nor wait for other clients. Therefore the pop waits before it starts.
 *
 * The size of a value is known only after its pop. While recent values were large, each pop in progress counts as one of
 * them. While they were small, pops reserve nothing.
 */
export class PopMemory {
  readonly pool: MemoryPool;
  #expectedBytes = FIRST_EXPECTED_BYTES;

  constructor(maxBytes: number) {
    this.pool = new MemoryPool(maxBytes / 2, maxBytes);
  }

  /** Returns null if a pop needs no turn. Otherwise the pop starts when this is granted, and releases it with its result. */
  turn(): Reservation | null {
    if (this.#expectedBytes <= FREE_BYTES && !this.pool.isFull) return null;
    return this.pool.reserve(this.#expectedBytes);
  }

  /** Called with the size of each result, and with 0 if there is none. */
  note(bytes: number): void {
    const isSmall = bytes <= FREE_BYTES && this.#expectedBytes <= FREE_BYTES;
    if (!isSmall) this.#expectedBytes = Math.max(bytes, Math.floor(DECAY * this.#expectedBytes));
  }
}

/** Whether a pop that has waited for its turn must not run, because nobody might receive its value. */
export function mayHaveLeft(socket: Socket, { sinceMs }: Reservation): boolean {
  return socket.readableEnded && performance.now() - sinceMs > PATIENCE_MS;
}

export function popRefusal(): CordwoodError {
  return new CordwoodError('BUSY', 'too many large values are being sent to other clients: retry later');
}
