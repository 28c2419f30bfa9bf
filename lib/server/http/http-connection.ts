import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import type { Duplex } from 'node:stream';
import { clearTimeout, setTimeout } from 'node:timers';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import { type AuthContext, LAST_ANSWERS_MS } from '../access/auth-context.ts';
import type { UnsentOutput } from '../memory/budget.ts';
import type { ServerState } from '../connections/server-state.ts';
import type { ArrivingRequest } from './http-body.ts';
import { rawReply, type Reply } from '../routes/http-reply.ts';
import { listedCaller, type ListedCaller, type ListedConnection } from '../overview/client-table.ts';
import { clientOf, remoteOf } from '../proxies.ts';

/** At this many unanswered requests, a connection is no longer read from. */
const MAX_UNANSWERED = 16;

/** A request, and the place for its reply. */
export interface Exchange {
  readonly connection: HttpConnection;
  readonly incoming: ArrivingRequest;
  readonly outgoing: ServerResponse;
}

/** Node's server names only the socket in its events. */
const bySocket = new WeakMap<Duplex, HttpConnection>();

export function connectionOf(socket: Duplex): HttpConnection {
  return bySocket.get(socket)!;
}

/**
 * An HTTP connection: its client, and its unanswered requests. They are executed one at a time: otherwise all
 * their replies would pile up in memory if a client reads none.
 *
 * Node parses everything it has read, and one read of 64 KiB holds over two thousand requests. So the connection is
 * paused while many are waiting: those from the last read wait here, the rest at the client.
 */
export class HttpConnection implements ListedConnection {
  readonly protocol = 'http';
  readonly isEncrypted: boolean;
  /** Null if identities are neither checked nor recorded. */
  readonly auth: AuthContext | null;
  readonly unsent: UnsentOutput;
  /** That of the latest request's client: a proxy sends the requests of many clients on one connection. */
  address: string;
  requests = 0;
  /** Set when a request is refused because the client sends too many. */
  isHeldBack = false;
  readonly #server: ServerState;
  readonly #socket: Socket;
  /** The address of the client or, behind HTTP proxies, of the last proxy. */
  readonly #peer: string;
  readonly #answer: (exchange: Exchange) => void;
  /** Requests without an answer. The first one is being executed. */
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

  /** Node's server must have the socket already: its own listener for `resume` has to come first. */
  constructor(server: ServerState, socket: Socket, answer: (exchange: Exchange) => void) {
    this.#server = server;
    this.#socket = socket;
    this.#answer = answer;
    this.address = this.#peer = remoteOf(socket).address;
    this.isEncrypted = isEncrypted(socket);
    this.auth = server.admit(socket);
    // Each request is identified again, so only a certificate, which belongs to the connection, can end it.
    if (this.auth !== null)
      this.auth.events = { onChange() {}, onRevoked() {}, onRetired: () => this.#retire() };
    this.unsent = server.memory.output.watch(socket, (why) => {
      server.log.warn('http CONNECTION_LOST', { code: 'CONNECTION_LOST' }, why);
      socket.destroy();
    });
    bySocket.set(socket, this);
    // Node resumes a connection whenever a body is requested or an answer has been sent.
    socket.on('resume', () => {
      if (this.#held) socket.pause();
    });
    // Once a CONNECT has arrived, Node no longer tells any answer when there is capacity again, and a backup before it
    // would wait forever.
    socket.on('drain', () => this.#unanswered[0]?.outgoing.emit('drain'));
    socket.once('close', () => {
      clearTimeout(this.#timer);
      this.#forget();
      this.auth?.close();
    });
  }

  get caller(): ListedCaller | null {
    return listedCaller(this.auth);
  }

  resetHeldBack(): boolean {
    const { isHeldBack } = this;
    this.isHeldBack = false;
    return isHeldBack;
  }

  /** Counts a request whose turn has come, and takes its client for that of the connection. */
  begin(headers: IncomingHttpHeaders): void {
    const { proxies } = this.#server;
    this.requests++;
    if (proxies === null) return;
    this.address = clientOf(this.#peer, headers, proxies);
    if (this.auth !== null) this.auth.origin.address = this.address;
  }

  /** Called when another protocol follows the requests. Calls `successor` when all answers have been sent. */
  handOver(successor: () => void): void {
    // The connection is about to end, because this request came too late.
    if (this.#finalReply !== null) return;
    if (this.#isIdle) successor();
    else this.#successor = successor;
  }

  /** Closes the connection, so that its client's next request comes with the certificate that the client has now. */
  #retire(): void {
    const last = this.#unanswered.at(-1);
    if (last === undefined) this.#socket.end();
    else last.outgoing.shouldKeepAlive = false;
    // A reply with popped values is sent whole, as long as it moves.
    const close = (): unknown =>
      this.unsent.holdsOnlyCopies ? this.#socket.destroySoon() : this.#socket.destroy();
    setTimeout(close, LAST_ANSWERS_MS).unref();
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
    this.#unanswered.push({ connection: this, incoming, outgoing });
    this.#count();
    if (this.#unanswered.length === 1) this.#start();
    if (this.#server.waitingRequests > this.#server.limits.maxWaitingRequests) this.#socket.destroy();
  }

  /**
   * Called when no further request can come. Sends the reason after the answers that are due, then closes. If
   * the reason were sent at once, the client would take it for the answer to a request in progress:
   * "not_applied" for a push that is being executed.
   */
  fail(finalReply: Reply): void {
    if (this.#finalReply !== null) return;
    this.#finalReply = rawReply(finalReply);
    if (this.#latest?.complete === false) {
      // The latest request cannot arrive completely. If it is still waiting for its turn or its body, it is
      // not executed; if it did not need its body, it has already been answered.
      const last = this.#unanswered.at(-1);
      if (last?.incoming === this.#latest && !last.outgoing.headersSent) this.#unanswered.pop();
      else this.#finalReply = '';
      this.#count();
    }
    if (this.#isIdle) this.#end();
  }

  /**
   * Like `fail`, unless the client is not to blame: Node's timeout also runs while the connection is not read, and while a
   * body advances over a slow link.
   *
   * @param bytesBefore how much of the body had arrived at the previous timeout
   */
  late(finalReply: Reply, bytesBefore: number = 0): void {
    const { headersTimeoutMs, requestTimeoutMs, minBodyBytesPerSecond = Infinity } = this.#server.limits;
    // The rest of a body that has been answered is only discarded, and has no size limit.
    const bytes = this.#latest?.complete === false && !this.#isIdle ? this.#latest.bodyBytes : 0;
    const advances = bytes - bytesBefore >= (minBodyBytesPerSecond * requestTimeoutMs) / 1000;
    if (!advances && !this.#held && performance.now() - this.#readingSinceMs >= headersTimeoutMs) {
      this.fail(finalReply);
      return;
    }
    // Node reports this only once for each request.
    const number = this.#latest?.complete === false ? this.#seen : this.#seen + 1;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      const arrived = this.#seen > number || (this.#seen === number && this.#latest?.complete !== false);
      if (!arrived) this.late(finalReply, bytes);
    }, requestTimeoutMs);
  }

  #start(): void {
    const exchange = this.#unanswered[0]!;
    exchange.outgoing.once('close', this.#next);
    this.#answer(exchange);
  }

  readonly #next = (): void => {
    this.unsent.holdsOnlyCopies = false;
    this.#unanswered.shift();
    // A request refers to its body, which an idle connection would keep for as long as it is open.
    if (this.#isIdle && this.#latest?.complete === true) this.#latest = null;
    this.#count();
    // The client has disconnected, or was told that this answer is the last one.
    if (!this.#socket.writable) this.#forget();
    else if (!this.#isIdle) this.#start();
    else if (this.#successor !== null) this.#successor();
    else if (this.#finalReply !== null) this.#end();
  };

  #count(): void {
    const waiting = Math.max(0, this.#unanswered.length - 1);
    this.#server.waitingRequests += waiting - this.#waiting;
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
    this.#timer = setTimeout(() => this.#socket.destroy(), this.#server.limits.closeGraceMs);
  }
}
