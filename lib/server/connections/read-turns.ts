import { clearImmediate, clearTimeout, setImmediate, setTimeout } from 'node:timers';
import type { Socket } from 'node:net';
// Imported because the global is a getter that is called on each access.
import { performance } from 'node:perf_hooks';
import type { Requests } from '../../node/api/requests.ts';
import { readShared } from '../../transport/read-buffer.ts';

/**
 * A connection may send this much without waiting for its turn, however much others have sent. So a client with one
 * request at a time is answered as soon as the node can. Even all connections together cannot use more memory this way
 * than the node's own limit allows, see `NodeOptions.maxUncommittedBytes`.
 */
const FREE_BYTES = 4 << 10;
/** Estimated number of requests in such a piece, if it has yet to be read from the socket. */
const CALLS_EACH = 1_024;

/** Lets the connection continue to read. */
type Resume = () => void;

/**
 * Decides which connections may send more requests when the node has as many as it can handle. The others are not read:
 * their sockets fill up, and their senders wait. They take turns, one piece each, so that a thousand clients without a
 * limit of their own get equal shares, and a new client need not wait until the others are done.
 *
 * Requests of a client that has vanished are also discovered only in its turn, so that a thousand such clients at once
 * do not delay the others.
 */
export class ReadTurns {
  readonly #node: Pick<Requests, 'saturated' | 'onRoom'>;
  readonly #maxUnanswered: number;
  readonly #size: RoundSize;
  /** Number of unanswered requests, except those of clients that do not read their answers. */
  #unanswered = 0;
  /** Connections that have unanswered requests. */
  readonly #busy = new Set<Resume>();
  /** Connections whose earlier requests are answered, or that are in the middle of a large one. */
  readonly #idle = new Set<Resume>();
  #idleIsNext = true;
  #roundDue = false;
  /** Set while the node is saturated and a connection is waiting. */
  #stopAwaitingNode: (() => void) | null = null;

  /** @param size limits how many connections continue to read in one turn of the event loop, one piece each */
  constructor(
    node: Pick<Requests, 'saturated' | 'onRoom'>,
    maxUnanswered: number,
    size: RoundSize = new RoundSize(),
  ) {
    this.#node = node;
    this.#maxUnanswered = maxUnanswered;
    this.#size = size;
  }

  /** Number of connections waiting for their turn. */
  get waiting(): number {
    return this.#busy.size + this.#idle.size;
  }

  /**
   * Adds requests that have arrived. A negative number means that they were answered, or that their answers now wait
   * for the client.
   */
  count(requests: number): void {
    this.#unanswered += requests;
    if (requests < 0 && this.waiting > 0) this.#plan();
  }

  /** Whether a connection that has sent this much since its last turn must wait for the next. */
  mustWait(bytes: number): boolean {
    if (bytes < FREE_BYTES) return false;
    return this.waiting > 0 || !this.#hasRoom();
  }

  /** Calls `resume` when it is the connection's turn. Returns a function that ends the wait. */
  wait(resume: Resume, isIdle: boolean): () => void {
    const queue = isIdle ? this.#idle : this.#busy;
    queue.add(resume);
    this.#plan();
    return () => {
      queue.delete(resume);
      if (this.waiting > 0) return;
      this.#stopAwaitingNode?.();
      this.#stopAwaitingNode = null;
    };
  }

  #hasRoom(): boolean {
    return this.#unanswered < this.#maxUnanswered && !this.#node.saturated;
  }

  #plan(): void {
    if (this.#roundDue) return;
    this.#roundDue = true;
    setImmediate(this.#round);
  }

  readonly #round = (): void => {
    this.#roundDue = false;
    if (this.waiting === 0) return;
    if (this.#node.saturated) {
      this.#awaitNode();
      return;
    }
    const hadRoom = this.#hasRoom();
    let room = this.#maxUnanswered - this.#unanswered;
    let resumed = 0;
    for (; resumed < this.#size.count && room > 0 && this.waiting > 0 && this.#hasRoom(); resumed++) {
      const before = this.#unanswered;
      this.#next()();
      room -= Math.max(CALLS_EACH, this.#unanswered - before);
    }
    this.#size.watch(resumed);
    // The connections whose turn it was may have had no data. Otherwise their answers start the next round.
    if (hadRoom && this.waiting > 0) this.#plan();
  };

  #next(): Resume {
    const [first, second] = this.#idleIsNext ? [this.#idle, this.#busy] : [this.#busy, this.#idle];
    this.#idleIsNext = !this.#idleIsNext;
    const queue = first.size > 0 ? first : second;
    const [resume] = queue;
    queue.delete(resume!);
    return resume!;
  }

  #awaitNode(): void {
    if (this.#stopAwaitingNode !== null) return;
    // If there is room at once, the callback runs before `onRoom` has returned a function that ends the wait.
    this.#stopAwaitingNode = nothing;
    const stop = this.#node.onRoom(() => {
      this.#stopAwaitingNode = null;
      this.#plan();
    });
    this.#stopAwaitingNode &&= stop;
  }
}

const nothing = (): void => undefined;

/** A turn of the event loop should not take longer, so that other nodes, timers and new clients are served soon. */
const TURN_MS = 10;
/** New code is slow, and so is the first use of memory. */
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
