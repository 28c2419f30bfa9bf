import { setImmediate } from 'node:timers';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import { RoundSize } from '../rounds.ts';

/**
 * A connection may send this much without waiting for its turn, however much others have sent. So a client with one
 * request at a time is answered as soon as the node can. Even all connections together cannot use more memory this way
 * than the node's own limit allows, see `NodeOptions.maxUncommittedBytes`.
 */
const FREE_BYTES = 4 << 10;
/**
 * The estimated number of requests that a connection sends in one turn, used while its input is still in the
 * socket.
 */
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
  /** How many of them wait for something to take, or for a change. */
  #parked = 0;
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

  /** Adds requests, among those counted, that wait for something to take or to change. A negative number: they no longer do. */
  countParked(requests: number): void {
    this.#parked += requests;
    if (requests > 0 && this.waiting > 0) this.#plan();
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

  /**
   * Parked requests are no work, and may stay for hours. If they counted, the idle consumers and watches of
   * one app could keep the node from reading anybody's larger requests. They have a separate limit of the
   * same size.
   */
  #room(): number {
    return this.#maxUnanswered - this.#unanswered + Math.min(this.#parked, this.#maxUnanswered);
  }

  #hasRoom(): boolean {
    return this.#room() > 0 && !this.#node.saturated;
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
    let room = this.#room();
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
    // If there is capacity at once, the callback runs before `onRoom` has returned a function that ends the wait.
    this.#stopAwaitingNode = nothing;
    const stop = this.#node.onRoom(() => {
      this.#stopAwaitingNode = null;
      this.#plan();
    });
    this.#stopAwaitingNode &&= stop;
  }
}

const nothing = (): void => undefined;
