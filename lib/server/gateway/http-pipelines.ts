import type { ServerResponse } from 'node:http';
import { performance } from 'node:perf_hooks';
import type { Duplex } from 'node:stream';
import { clearTimeout, setTimeout } from 'node:timers';
import type { ArrivingRequest } from '../http/http-body.ts';
import type { ServerLimits } from '../limits.ts';

/** At this many unanswered requests, a connection is no longer read from. */
const MAX_UNANSWERED = 16;

export type CarryOut = (incoming: ArrivingRequest, outgoing: ServerResponse) => void;

/** A request, and the place for its reply. */
export interface Exchange {
  readonly incoming: ArrivingRequest;
  readonly outgoing: ServerResponse;
}

/** The pipelines of all HTTP connections of a gateway. */
export class Pipelines {
  readonly carryOut: CarryOut;
  readonly limits: ServerLimits;
  /**
   * Number of requests that wait after the first one on their connection. Each has 25 bytes on the wire, but takes a
   * few KiB here.
   */
  waiting = 0;
  readonly #all = new WeakMap<Duplex, HttpPipeline>();

  constructor(carryOut: CarryOut, limits: ServerLimits) {
    this.carryOut = carryOut;
    this.limits = limits;
  }

  add(incoming: ArrivingRequest, outgoing: ServerResponse): void {
    this.of(incoming.socket).add(incoming, outgoing);
  }

  of(socket: Duplex): HttpPipeline {
    let pipeline = this.#all.get(socket);
    if (pipeline === undefined) {
      pipeline = new HttpPipeline(socket, this);
      this.#all.set(socket, pipeline);
    }
    return pipeline;
  }
}

/**
 * The unanswered requests of one HTTP connection. They are carried out one at a time: otherwise all their replies would
 * pile up in memory if a client reads none.
 *
 * Node parses everything it has read, and one read of 64 KiB holds over two thousand requests. So the connection is
 * paused while many are waiting: those from the last read wait here, the rest at the client.
 */
class HttpPipeline {
  readonly #socket: Duplex;
  readonly #all: Pipelines;
  /** Requests without an answer. The first one is being carried out. */
  readonly #unanswered: Exchange[] = [];
  #waiting = 0;
  #held = false;
  #readingSinceMs = -Infinity;
  /**
   * Number of requests so far, and the latest one. If something arrives too late, it is that request's body or the
   * headers of the next.
   */
  #seen = 0;
  #latest: ArrivingRequest | null = null;
  #finalReply: string | null = null;
  /** Takes over the connection after the last answer. */
  #successor: (() => void) | null = null;
  #timer: NodeJS.Timeout | undefined;

  constructor(socket: Duplex, all: Pipelines) {
    this.#socket = socket;
    this.#all = all;
    // Node resumes a connection whenever a body is requested or an answer has been sent.
    socket.on('resume', () => {
      if (this.#held) socket.pause();
    });
    // Once a CONNECT has arrived, Node no longer tells any answer when there is room again, and a backup before it
    // would wait forever.
    socket.on('drain', () => this.#unanswered[0]?.outgoing.emit('drain'));
    socket.once('close', () => {
      clearTimeout(this.#timer);
      this.#forget();
    });
  }

  /** Called when another protocol follows the requests. Calls `successor` when all answers have been sent. */
  handOver(successor: () => void): void {
    // The connection is about to end, because this request came too late.
    if (this.#finalReply !== null) return;
    if (this.#isIdle) successor();
    else this.#successor = successor;
  }

  get #isIdle(): boolean {
    return this.#unanswered.length === 0;
  }

  add(incoming: ArrivingRequest, outgoing: ServerResponse): void {
    this.#seen++;
    this.#latest = incoming;
    if (this.#finalReply !== null) return;
    // Node drops the bytes after such a request, even if the connection stays with HTTP: their client would wait
    // forever.
    if (incoming.headers.upgrade !== undefined) outgoing.shouldKeepAlive = false;
    this.#unanswered.push({ incoming, outgoing });
    this.#count();
    if (this.#unanswered.length === 1) this.#start();
    if (this.#all.waiting > this.#all.limits.maxWaitingRequests) this.#socket.destroy();
  }

  /**
   * Called when no further request can come. Sends the reason after the answers that are due, then closes. If the
   * reason were sent at once, the client would take it for the answer to a request in progress: "not_applied" for a
   * push that is being carried out.
   */
  fail(finalReply: string): void {
    if (this.#finalReply !== null) return;
    this.#finalReply = finalReply;
    if (this.#latest?.complete === false) {
      // The latest request cannot arrive completely. If it is still waiting for its turn or its body, it is not carried
      // out; if it did not need its body, it has already been answered.
      const last = this.#unanswered.at(-1);
      if (last?.incoming === this.#latest && !last.outgoing.headersSent) this.#unanswered.pop();
      else this.#finalReply = '';
      this.#count();
    }
    if (this.#isIdle) this.#end();
  }

  /** Like `fail`, unless the client is not to blame: Node's timeout also runs while the connection is not read. */
  late(finalReply: string): void {
    const { headersTimeoutMs, requestTimeoutMs } = this.#all.limits;
    if (!this.#held && performance.now() - this.#readingSinceMs >= headersTimeoutMs) {
      this.fail(finalReply);
      return;
    }
    // Node reports this only once for each request.
    const number = this.#latest?.complete === false ? this.#seen : this.#seen + 1;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      const arrived = this.#seen > number || (this.#seen === number && this.#latest!.complete);
      if (!arrived) this.late(finalReply);
    }, requestTimeoutMs);
  }

  #start(): void {
    const { incoming, outgoing } = this.#unanswered[0]!;
    outgoing.once('close', this.#next);
    this.#all.carryOut(incoming, outgoing);
  }

  readonly #next = (): void => {
    this.#unanswered.shift();
    this.#count();
    // The client has disconnected, or was told that this answer is the last one.
    if (!this.#socket.writable) this.#forget();
    else if (!this.#isIdle) this.#start();
    else if (this.#successor !== null) this.#successor();
    else if (this.#finalReply !== null) this.#end();
  };

  #count(): void {
    const waiting = Math.max(0, this.#unanswered.length - 1);
    this.#all.waiting += waiting - this.#waiting;
    this.#waiting = waiting;
    if (this.#held === this.#unanswered.length >= MAX_UNANSWERED) return;
    this.#held = !this.#held;
    if (this.#held) this.#socket.pause();
    else {
      this.#readingSinceMs = performance.now();
      this.#socket.resume();
    }
  }

  #forget(): void {
    this.#unanswered.length = 0;
    this.#count();
  }

  #end(): void {
    clearTimeout(this.#timer);
    this.#socket.end(this.#finalReply!);
    // Closing with unread bytes would send a reset, which can overtake the last reply. So the socket keeps reading and
    // ignores the data.
    this.#socket.resume();
    this.#timer = setTimeout(() => this.#socket.destroy(), this.#all.limits.closeGraceMs);
  }
}
