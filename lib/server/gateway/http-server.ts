import { createServer, type Server, type ServerResponse } from 'node:http';
import { performance } from 'node:perf_hooks';
import type { Duplex } from 'node:stream';
import { clearTimeout, setTimeout } from 'node:timers';
import { errorReply, rawReply, type Reply } from '../http/http-reply.ts';
import { ArrivingRequest } from '../http/http-body.ts';
import { METHODS } from '../http/http-routes.ts';
import type { ServerLimits } from '../limits.ts';
import { isLiveStream } from './live-stream.ts';

/**
 * Creates Node's HTTP server for connections that a `startServer` port has accepted. Every request goes to its
 * connection's pipeline.
 */
export function createHttpServer(limits: ServerLimits, maxBodyBytes: number, pipelines: Pipelines): Server {
  const server = createServer({
    maxHeaderSize: limits.maxHeaderBytes,
    headersTimeout: Math.min(limits.headersTimeoutMs, limits.requestTimeoutMs),
    requestTimeout: limits.requestTimeoutMs,
    keepAliveTimeout: limits.keepAliveTimeoutMs,
    connectionsCheckingInterval: Math.max(50, Math.min(1_000, limits.headersTimeoutMs / 4)),
    // Replies that Node sends by itself would not wait for their turn, so the gateway sends this one.
    requireHostHeader: false,
    IncomingMessage: ClientRequest,
  });
  // Node would ignore headers after the hundredth; if that is an Idempotency-Key, a push runs twice. Their size is
  // limited anyway.
  server.maxHeadersCount = 0;
  // If nothing moves on a connection for longer than any command may take, either it is dead or the client does not
  // read its reply.
  server.timeout = limits.maxCommandTimeoutMs + 5_000;
  // A client that has finished sending (`nc -N`) still waits for its answers.
  (server as { httpAllowHalfOpen?: boolean }).httpAllowHalfOpen = true;
  // Node checks request timeouts only on servers that listen, but this one's sockets come from elsewhere.
  server.emit('listening');
  server.on('clientError', (error: NodeJS.ErrnoException, socket) => {
    if (error.code === 'ECONNRESET' || !socket.writable) socket.destroy();
    else if (error.code === 'ERR_HTTP_REQUEST_TIMEOUT') pipelines.of(socket).late(rawReply(TIMEOUT));
    else pipelines.of(socket).fail(rawReply(replyTo(error, limits)));
  });
  const serve = pipelines.add.bind(pipelines);
  server.on('request', serve);
  server.on('checkExpectation', serve);
  server.on('checkContinue', (incoming: ArrivingRequest, outgoing) => {
    // A body that will be refused for its size need not be sent at all.
    if (Number(incoming.headers['content-length'] ?? 0) <= maxBodyBytes) outgoing.writeContinue();
    serve(incoming, outgoing);
  });
  // Without this listener, Node would close the connection, and answers that are due would be lost.
  server.on('connect', (_incoming, socket) => pipelines.of(socket).fail(rawReply(NO_TUNNEL)));
  return server;
}

/**
 * Node asks its server only once whether it accepts upgrades, and then accepts all of them, including those to HTTP/2
 * that some clients offer with every request and expect to be ignored. So each request object decides itself whether it
 * is an upgrade.
 */
class ClientRequest extends ArrivingRequest {
  declare private asked: boolean | null;

  get upgrade(): boolean {
    return this.asked === true && (this.method === 'CONNECT' || isLiveStream(this));
  }

  set upgrade(asked: boolean | null) {
    this.asked = asked;
  }
}

/** The reply to a request that Node could not parse, with the reason. */
function replyTo(error: NodeJS.ErrnoException, { maxHeaderBytes }: ServerLimits): Reply {
  if (error.code === 'HPE_HEADER_OVERFLOW') {
    const limit = maxHeaderBytes % 1024 === 0 ? `${maxHeaderBytes / 1024} KiB` : `${maxHeaderBytes} bytes`;
    return errorReply(431, 'TOO_LARGE', `the headers are larger than ${limit}`);
  }
  const { rawPacket, bytesParsed = 0 } = error as { rawPacket?: Buffer; bytesParsed?: number };
  const text = rawPacket?.toString('latin1') ?? '';
  const line = text.slice(text.lastIndexOf('\n', bytesParsed - 1) + 1);
  // People type requests into nc.
  if (/[^\r\n]\n/.test(text.slice(Math.max(0, bytesParsed - 2), bytesParsed + 1))) return NO_RETURN;
  if (/\r\r/.test(text.slice(Math.max(0, bytesParsed - 2), bytesParsed + 2))) return TWO_RETURNS;
  if (!REQUEST_LINE.test(line)) return MALFORMED;
  if (error.code === 'HPE_INVALID_METHOD') return NO_METHOD;
  return error.code === 'HPE_INVALID_VERSION' ? NO_VERSION : MALFORMED;
}

const REQUEST_LINE = /^[\w!#$%&'*+.^`|~-]+ \S+ HTTP\/\d\.\d\r?\n/;
const ALLOW = { allow: METHODS.join(', ') };
const TIMEOUT = errorReply(408, 'TIMEOUT', 'the request took too long to arrive');
const MALFORMED = errorReply(
  400,
  'MALFORMED',
  'this is not valid HTTP: a request begins with a line such as GET / HTTP/1.1, and an empty line ends its headers',
);
const NO_RETURN = errorReply(
  400,
  'MALFORMED',
  'the lines of a request end with CR and LF, and this one with LF alone: nc -C sends both',
);
const TWO_RETURNS = errorReply(
  400,
  'MALFORMED',
  "a header ends with a carriage return: it came from a file with Windows line ends, perhaps that of a token. Remove them: tr -d '\\r'",
);
const NO_METHOD = errorReply(501, 'UNSUPPORTED', 'this method is not known', 'not_applied', ALLOW);
const NO_VERSION = errorReply(505, 'UNSUPPORTED', 'this version of HTTP is not supported: use HTTP/1.1');
const NO_TUNNEL = errorReply(405, 'UNSUPPORTED', 'this server is not a proxy', 'not_applied', ALLOW);

/** At this many unanswered requests, a connection is no longer read from. */
const MAX_UNANSWERED = 16;

export type CarryOut = (incoming: ArrivingRequest, outgoing: ServerResponse) => void;

interface Exchange {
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
  readonly #all = new WeakMap<Duplex, Pipeline>();

  constructor(carryOut: CarryOut, limits: ServerLimits) {
    this.carryOut = carryOut;
    this.limits = limits;
  }

  add(incoming: ArrivingRequest, outgoing: ServerResponse): void {
    this.of(incoming.socket).add(incoming, outgoing);
  }

  of(socket: Duplex): Pipeline {
    let pipeline = this.#all.get(socket);
    if (pipeline === undefined) {
      pipeline = new Pipeline(socket, this);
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
class Pipeline {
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
