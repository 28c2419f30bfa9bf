import type { IncomingMessage, ServerResponse } from 'node:http';
import { isUtf8 } from 'node:buffer';
import { Limits } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Client } from '../../client/client.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import { IS_TIMEOUT_GIVEN, type RunOptions } from '../../operations/run-options.ts';
import type { ServerLimits } from '../limits.ts';
import type { Scope } from '../../operations/scope.ts';
import type { RequestMemory } from '../memory/request-memory.ts';
import { type Form, formOf } from './content-types.ts';

/** The options for a command or query that a request contains. The gateway and routes may add to them. */
type RequestCallOptions = { -readonly [Name in keyof RunOptions]: RunOptions[Name] };

const NO_BODY = new Uint8Array(0);
const NO_QUERY = new URLSearchParams();

/** An HTTP request in the form that routes get. The gateway sets the mutable fields before it calls a route. */
export class Request {
  readonly incoming: IncomingMessage;
  /** Executes the request's commands and queries, within the caller's scope. */
  client!: Client;
  /** Null if the caller is not confined. */
  scope: Scope | null = null;
  /** Reserves memory for a large result, and converts it into the reply. */
  memory!: RequestMemory;
  /** Closes when the reply has been sent, or never will be. */
  outgoing!: ServerResponse;
  /** The node that serves the request, without the limits of the caller's scope. */
  node!: Requests;
  /** See `Waiter.ownClient`. */
  ownClient: (() => Client) | undefined;
  /** The namespace that the request names. */
  readonly namespace: string | undefined;
  /**
   * Complete, within its limits, and without compression. For a request under `/v1/admin/`, its parameters
   * are added before it is executed and recorded.
   */
  body: Uint8Array = NO_BODY;
  readonly query: URLSearchParams;
  /** Timeout and idempotency key from the headers. */
  readonly call: RequestCallOptions;
  /** Aborts when the node stops: a request that only waits is then answered with the reason. */
  readonly closing: AbortSignal;
  /** Aborts when the caller loses the permission to the request; null if permissions are not checked. */
  loss: AbortSignal | null = null;
  /** Whether the caller may see the state of the cluster. Pages that are open to everybody show less otherwise. */
  mayRead = true;
  readonly #limits: ServerLimits;
  readonly #path: string;
  #segments: readonly string[] | undefined;

  /** Reads the headers. Throws `MALFORMED`. */
  constructor(incoming: IncomingMessage, limits: ServerLimits, closing: AbortSignal) {
    const url = requestTarget(incoming);
    const mark = url.indexOf('?');
    this.incoming = incoming;
    this.#path = mark === -1 ? url : url.slice(0, mark);
    this.query = mark === -1 ? NO_QUERY : new URLSearchParams(url.slice(mark + 1));
    this.namespace = namespaceOf(incoming, this.query);
    this.call = callOptions(incoming, limits);
    this.#limits = limits;
    this.closing = closing;
  }

  /** The longest time for which a command may wait until there is something to take. */
  get maxWaitMs(): number {
    const { timeoutMs } = this.call;
    if (hasTimeout(this.incoming)) return timeoutMs;
    const longestMs = this.#limits.maxCommandTimeoutMs;
    // If only the longest timeout was lowered, the default one may leave no time for the wait.
    return longestMs > timeoutMs ? longestMs - timeoutMs : longestMs;
  }

  /** How long the request may wait for memory. It must get its refusal before Node's timeouts end the connection. */
  get maxMemoryWaitMs(): number {
    if (hasTimeout(this.incoming)) return this.call.timeoutMs;
    return (5 / 6) * Math.min(this.#limits.maxCommandTimeoutMs, this.#limits.requestTimeoutMs);
  }

  /** Path segments after the leading slash, still percent-encoded. */
  get segments(): readonly string[] {
    return (this.#segments ??= this.#path.slice(1).split('/'));
  }

  /** Returns the form that the request accepts. */
  form(otherwise: Form): Form {
    return formOf(this.incoming.headers.accept, otherwise);
  }
}

/**
 * Converts a target in absolute form, `GET http://host/path`, to the usual one. The host in it takes precedence over
 * the `Host` header (RFC 9112, 3.2.2).
 */
export function toOriginForm(incoming: IncomingMessage): void {
  if (incoming.url?.startsWith('/') === true) return;
  const host = /^https?:\/\/([^/?#]*)/i.exec(incoming.url ?? '')?.[1];
  if (host === undefined) return;
  incoming.headers.host = host;
  incoming.url = requestTarget(incoming);
}

/** Returns path and query as they were sent: after normalisation, resources named `.` and `..` could not be reached. */
export function requestTarget(incoming: IncomingMessage): string {
  const url = incoming.url ?? '/';
  if (url.startsWith('/')) return url;
  // Absolute form, as sent to proxies.
  const match = /^https?:\/\/[^/?#]*([^#]*)/i.exec(url);
  const target = match?.[1] ?? url;
  return target.startsWith('/') ? target : `/${target}`;
}

/**
 * Returns the namespace in the header, or in the parameter for browsers, which it removes from `query`. Throws
 * `MALFORMED`.
 */
export function namespaceOf({ headers }: IncomingMessage, query: URLSearchParams): string | undefined {
  const header = headers['cordwood-namespace'] as string | undefined;
  if (query === NO_QUERY || !query.has('namespace')) return header;
  const [first, ...others] = [...query.getAll('namespace'), ...(header === undefined ? [] : [header])];
  if (others.some((other) => other !== first))
    throw new CordwoodError('MALFORMED', 'the request names two namespaces: specify only one');
  query.delete('namespace');
  return first;
}

function callOptions(incoming: IncomingMessage, limits: ServerLimits): RequestCallOptions {
  const timeoutMs = timeoutOf(incoming, limits);
  const key = incoming.headers['idempotency-key'];
  const isTimeoutGiven = hasTimeout(incoming);
  if (key === undefined) return { timeoutMs, [IS_TIMEOUT_GIVEN]: isTimeoutGiven };
  // Node decodes headers as Latin-1; this restores the bytes that were sent.
  const bytes = Buffer.from(String(key), 'latin1');
  if (bytes.length === 0 || bytes.length > Limits.maxIdempotencyKeyBytes || !isUtf8(bytes)) {
    throw new CordwoodError(
      'MALFORMED',
      `Idempotency-Key must have 1 to ${Limits.maxIdempotencyKeyBytes} bytes of UTF-8`,
    );
  }
  return { timeoutMs, [IS_TIMEOUT_GIVEN]: isTimeoutGiven, idempotencyKey: bytes.toString('utf8') };
}

/** Whether the request itself says how long it may take. */
export function hasTimeout({ headers }: IncomingMessage): boolean {
  return headers['x-timeout-ms'] !== undefined || headers['request-timeout'] !== undefined;
}

/** Returns how long the request may take. Throws `MALFORMED`. */
function timeoutOf(incoming: IncomingMessage, limits: ServerLimits): number {
  const milliseconds = incoming.headers['x-timeout-ms'];
  const seconds = incoming.headers['request-timeout'];
  const given = milliseconds ?? seconds;
  if (given === undefined) return limits.commandTimeoutMs;
  const value = Number(given) * (milliseconds === undefined ? 1_000 : 1);
  if (typeof given !== 'string' || given.trim() === '' || !(value >= 1)) {
    throw new CordwoodError(
      'MALFORMED',
      'X-Timeout-Ms and Request-Timeout (seconds) must be positive numbers',
    );
  }
  return Math.min(Math.ceil(value), limits.maxCommandTimeoutMs);
}
