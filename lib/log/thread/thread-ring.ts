// Imported because the global is a getter that is called on each access, and fake timers replace `process.hrtime`.
import { hrtime } from 'node:process';
import { asSmallInteger } from '../../util/small-integer.ts';

/**
 * Sends messages from the main thread to the log thread without a port: numbers in shared memory, and one word on which
 * the reader sleeps. A port costs a structured clone, an event and two system calls for each message (measured: a fifth
 * of all CPU at one push at a time); waking a sleeper costs one system call.
 *
 * ```
 * words:  | TAIL | HEAD | STARVED | DURABLE ACKED | WANTED |   Int32, a cache line each
 * slots:  | length | fields … | length | fields … |     Float64, used as a ring; length includes itself
 * times:  | when DURABLE moved |                        Float64, milliseconds of the clock that all threads share
 * ```
 * TAIL and HEAD count slots and wrap at 2^32. The writer publishes a message by moving TAIL, the reader frees its room
 * by moving HEAD. A message of length 1 stands for one that waits on the port, so that both kinds keep one order.
 * DURABLE holds the low 32 bits of the last durable ticket, and the main thread waits on it; ACKED holds those of the
 * last ticket whose ack has been sent. The main thread is woken for an ack that could not be sent, and while WANTED is
 * set. One side sets WANTED and then reads DURABLE, the other moves DURABLE and then reads WANTED, so at least one of
 * them sees what the other did.
 */
const TAIL = 0;
const HEAD = 16;
const STARVED = 32;
const DURABLE = 48;
const ACKED = 49;
const WANTED = 64;
const WORDS = 80;
const SLOTS = 8192;
const MASK: number = SLOTS - 1;

export interface RingMemory {
  readonly words: Int32Array<SharedArrayBuffer>;
  readonly slots: Float64Array<SharedArrayBuffer>;
  readonly times: Float64Array<SharedArrayBuffer>;
}

export function ringMemory(): RingMemory {
  return {
    words: new Int32Array(new SharedArrayBuffer(WORDS * 4)),
    slots: new Float64Array(new SharedArrayBuffer(SLOTS * 8)),
    times: new Float64Array(new SharedArrayBuffer(8)),
  };
}

/** The main thread's end of the ring. */
export class RingWriter {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #slots: Float64Array<SharedArrayBuffer>;
  readonly #times: Float64Array<SharedArrayBuffer>;
  #tail = 0;
  /** Messages that found no room, in order; null stands for one on the port. */
  readonly #backlog: (readonly number[] | null)[] = [];
  #durable = 0;

  constructor(memory: RingMemory) {
    this.#words = memory.words;
    this.#slots = memory.slots;
    this.#times = memory.times;
    this.wanted = true;
  }

  /** Sends `fields`; null means "the next message is on the port", where it must have been put before. */
  write(fields: readonly number[] | null): void {
    if (this.#backlog.length === 0 && this.#put(fields)) Atomics.notify(this.#words, TAIL);
    else {
      this.#backlog.push(fields);
      this.refill();
    }
  }

  /** Sends the messages that have waited, as far as there is room. Called when the reader reports room. */
  refill(): void {
    if (this.#backlog.length === 0) return;
    // Set before each attempt, so that the reader reports all room that it makes after it. The ring may be full again
    // when a report arrives, and without another report the backlog would wait for the next `write`.
    Atomics.store(this.#words, STARVED, 1);
    let done = 0;
    while (done < this.#backlog.length && this.#put(this.#backlog[done]!)) done++;
    this.#backlog.splice(0, done);
    Atomics.notify(this.#words, TAIL);
  }

  /** The last durable ticket. Tickets only grow, and by less than 2^32 between two reads. */
  get durable(): number {
    const low = Atomics.load(this.#words, DURABLE) >>> 0;
    this.#durable += (low - this.#durable) >>> 0;
    return this.#durable;
  }

  /** The last ticket whose ack has been sent; 0: none. Read after `durable`, it may be the newer of the two. */
  get acked(): number {
    const low = Atomics.load(this.#words, ACKED);
    return low === 0 ? 0 : this.#durable + ((low - this.#durable) | 0);
  }

  /** For how long the last durable ticket has been durable, in milliseconds. */
  get durableForMs(): number {
    return threadsNow() - this.#times[0]!;
  }

  /** Resolves when a ticket other than `ticket` is durable; null: one already is. */
  durableAfter(ticket: number): Promise<unknown> | null {
    const wait = Atomics.waitAsync(this.#words, DURABLE, ticket | 0);
    return wait.async ? wait.value : null;
  }

  /** Whether a new durable ticket ends the wait of `durableAfter`, as it does at first, or only `interrupt`. */
  set wanted(wanted: boolean) {
    Atomics.store(this.#words, WANTED, wanted ? 1 : 0);
  }

  /** Ends the wait of `durableAfter`. */
  interrupt(): void {
    Atomics.notify(this.#words, DURABLE);
  }

  #put(fields: readonly number[] | null): boolean {
    const length = fields === null ? 1 : fields.length + 1;
    const used = (this.#tail - (Atomics.load(this.#words, HEAD) >>> 0)) >>> 0;
    if (used + length > SLOTS) return false;
    const slots = this.#slots;
    let at = this.#tail;
    slots[at++ & MASK] = length;
    if (fields !== null) for (let i = 0; i < fields.length; i++) slots[at++ & MASK] = fields[i]!;
    this.#tail = at >>> 0;
    Atomics.store(this.#words, TAIL, this.#tail | 0);
    return true;
  }
}

/** The log thread's end of the ring. */
export class RingReader {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #slots: Float64Array<SharedArrayBuffer>;
  readonly #times: Float64Array<SharedArrayBuffer>;
  #head = 0;

  constructor(memory: RingMemory) {
    this.#words = memory.words;
    this.#slots = memory.slots;
    this.#times = memory.times;
  }

  /** Returns the fields of the next message, which are empty if it waits on the port; null: there is no message. */
  read(): number[] | null {
    const tail = Atomics.load(this.#words, TAIL) >>> 0;
    if (tail === this.#head) return null;
    const slots = this.#slots;
    let at = this.#head;
    const fields: number[] = [];
    for (let left = slots[at++ & MASK]! - 1; left > 0; left--)
      fields.push(asSmallInteger(slots[at++ & MASK]!));
    this.#head = at >>> 0;
    Atomics.store(this.#words, HEAD, this.#head | 0);
    return fields;
  }

  /** Whether the writer had to hold messages back. Check it once everything has been read. */
  get starved(): boolean {
    return Atomics.load(this.#words, STARVED) === 1 && Atomics.exchange(this.#words, STARVED, 0) === 1;
  }

  /** Sleeps until there is a message or the time is up; returns whether the time was up. */
  sleep(timeoutMs: number): boolean {
    return Atomics.wait(this.#words, TAIL, this.#head | 0, timeoutMs) === 'timed-out';
  }

  durable(ticket: number, acked: number, owed: boolean): void {
    this.#times[0] = threadsNow();
    Atomics.store(this.#words, ACKED, acked | 0);
    Atomics.store(this.#words, DURABLE, ticket | 0);
    if (owed || Atomics.load(this.#words, WANTED) === 1) Atomics.notify(this.#words, DURABLE);
  }
}

/** A clock that all threads share; `performance.now()` counts from the start of each thread. */
function threadsNow(): number {
  const [s, ns] = hrtime();
  return s * 1000 + ns / 1e6;
}
