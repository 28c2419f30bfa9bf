import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { DirectAckTarget } from '../../lib/log/log-store.ts';
import { type RingMemory, ringMemory, RingWriter } from '../../lib/log/thread/thread-ring.ts';
import { copyBytes } from '../../protocol/byte-writer.ts';
import { MAX_BATCH_BYTES } from './frames.ts';

/** Fewer than the ring has room for, so that it never holds a message back. */
const MAX_UNWRITTEN_BATCHES = 1024;
const BACKPRESSURE_MS = 0.1;
const sleeper = new Int32Array(new SharedArrayBuffer(4));

export interface LogThreadData {
  readonly file: string;
  /** Each message has the number of the last batch of an append, and where the append begins and ends in the arena. */
  readonly ring: RingMemory;
  /** The batches that are not durable yet lie in it in order, without a gap. */
  readonly arena: Uint8Array;
  /** The socket on which the thread acknowledges each write; null if it sends no acks. */
  readonly acks: DirectAckTarget | null;
}

/** The main thread's side of a log. It hands batches to the log thread in shared memory, and wakes it as the product does. */
export class Log {
  readonly #ring: RingWriter;
  readonly #arena: Uint8Array;
  #arenaEnd = 0;
  #appended = 0;
  #waiters = 0;

  private constructor({ ring, arena }: LogThreadData) {
    this.#ring = new RingWriter(ring);
    this.#ring.wanted = false;
    this.#arena = arena;
  }

  /** Resolves when the file is preallocated. An error of the thread ends the process. */
  static async open(file: string, acks: DirectAckTarget | null): Promise<Log> {
    const arena = Buffer.from(new SharedArrayBuffer(MAX_BATCH_BYTES));
    const workerData: LogThreadData = { file, ring: ringMemory(), arena, acks };
    await once(new Worker(new URL('log-thread.js', import.meta.url), { workerData }), 'message');
    return new Log(workerData);
  }

  /** Appends a copy of the batches in `bytes[start, end)`, of which `last` is the last number. */
  append(bytes: Uint8Array, start: number, end: number, last: number): void {
    // A follower that is far behind stops reading, which holds the leader back.
    if (
      this.#arenaEnd + end - start > this.#arena.length ||
      this.#appended - this.#ring.durable >= MAX_UNWRITTEN_BATCHES
    )
      while (!this.isDurable(this.#appended)) Atomics.wait(sleeper, 0, 0, BACKPRESSURE_MS);
    const at = this.isDurable(this.#appended) ? 0 : this.#arenaEnd;
    copyBytes(bytes, start, end, this.#arena, at);
    this.#arenaEnd = at + end - start;
    this.#appended = last;
    this.#ring.write([last, at, this.#arenaEnd]);
  }

  isDurable(number: number): boolean {
    return this.#ring.durable >= number;
  }

  /** The log thread wakes the main thread only while such a call waits. */
  async untilDurable(number: number): Promise<void> {
    const ring = this.#ring;
    this.#waiters++;
    ring.wanted = true;
    for (let { durable } = ring; durable < number; { durable } = ring) await ring.durableAfter(durable);
    ring.wanted = --this.#waiters > 0;
  }
}
