import type { Socket } from 'node:net';
// Imported because the global is a getter that is called on each access.
import { performance } from 'node:perf_hooks';
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { readShared } from '../transport/read-buffer.ts';

/** A turn of the event loop should not take longer, so that other nodes, timers and new clients are served soon. */
const TURN_MS = 10;
/**
 * The first round is small, because code that has not been optimized yet is slow, and so is the first use of
 * memory.
 */
const FIRST = 8;
const LEAST = 4;
const MOST = 32;
/** The most that is discarded of one connection in a turn of the event loop. */
const DISCARDED_BYTES = 32 << 10;

/**
 * Limits how many connections continue to read in one turn of the event loop. What they have sent is read in the next
 * turn, without interruption. So their number depends on how long the last turns took: a thousand connections may be
 * new, send large pieces, or have vanished, and the memory that they need may be new, too.
 */
export class RoundSize {
  readonly #now: () => number;
  #count = FIRST;
  #isWatching = false;

  /** @param now monotonic milliseconds */
  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Maximum number of connections that may continue to read now. */
  get count(): number {
    return this.#count;
  }

  /**
   * Called in a `setImmediate` callback that has let `connections` continue to read. It measures how long they take.
   */
  watch(connections: number): void {
    if (connections === 0 || this.#isWatching) return;
    this.#isWatching = true;
    const sinceMs = this.#now();
    setImmediate(() => {
      this.#isWatching = false;
      const tookMs = this.#now() - sinceMs;
      if (tookMs > TURN_MS) this.#count = Math.max(LEAST, connections >> 1);
      else if (connections >= this.#count && tookMs < TURN_MS / 2)
        this.#count = Math.min(MOST, 2 * this.#count);
    });
  }
}

/**
 * Connections that wait until they are served, for example because they are new. Only some of them get their turn in
 * each round of the event loop: a thousand clients that connect at once must not delay the existing ones.
 */
export class RoundQueue {
  readonly #size: RoundSize;
  #waiting: (() => void)[] = [];
  #isRoundDue = false;

  constructor(size: RoundSize = new RoundSize()) {
    this.#size = size;
  }

  /** Number of connections that wait. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** Calls `serve` when it is the connection's turn: before the next I/O, if no others wait. */
  add(serve: () => void): void {
    this.#waiting.push(serve);
    this.#plan();
  }

  #plan(): void {
    if (this.#isRoundDue) return;
    this.#isRoundDue = true;
    setImmediate(this.#round);
  }

  readonly #round = (): void => {
    this.#isRoundDue = false;
    const next = this.#waiting.splice(0, this.#size.count);
    for (const serve of next) serve();
    this.#size.watch(next.length);
    if (this.#waiting.length > 0) this.#plan();
  };
}

/**
 * Reads what a client still sends on a connection that this node has ended, and discards it, until the socket is closed.
 * To close it with unread bytes would send a reset, which can overtake the message that says why it ends.
 *
 * @param queue lets such connections take turns: each may bring megabytes, and hundreds may end at once
 */
export function discardInput(socket: Socket, queue: RoundQueue): void {
  let isWaiting = false;
  const resume = (): void => {
    isWaiting = false;
    if (!socket.destroyed) socket.resume();
  };
  const onBytes = (): void => {
    socket.pause();
    // Node may read once more after a socket was paused.
    if (isWaiting) return;
    isWaiting = true;
    queue.add(resume);
  };
  readShared(socket, onBytes, DISCARDED_BYTES);
  resume();
}

/**
 * Calls `onLate` when `ms` have passed, but first lets the event loop read the data that has arrived. After this
 * process has stalled, timers run before the sockets are read, so a plain timer would blame clients whose bytes came in
 * time.
 *
 * @returns a function that ends the wait
 */
export function inputDeadline(ms: number, onLate: () => void): () => void {
  let immediate: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => {
    immediate = setImmediate(onLate);
  }, ms);
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
  };
}
