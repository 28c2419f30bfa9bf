import {
  checkOptions,
  givenOf,
  positive,
  positiveOrInfinite,
  timeMs,
  type Rules,
} from '../util/check-options.ts';

/**
 * Resource limits of one server. Sizes in bytes, times in milliseconds. The default sizes are those of a node with 4 GiB of
 * memory or more. On a smaller node, large requests wait at a proportional part of each total that is not set.
 */
export interface ServerLimits {
  /**
   * Open client connections, HTTP and binary together. Beyond the limit, the server accepts a few more, but answers
   * only health, metrics and cluster status requests on them. Default 10,000, and never more than the process may
   * open (`ulimit -n`) minus 320 files, which are reserved for the node and for those few connections. Of a limit
   * above 10,320, the node takes up to an eighth of the rest for its page files.
   */
  readonly maxConnections: number;
  /** Open client connections from one IP address (for IPv6: from one /64 network). Default: unlimited. */
  readonly maxConnectionsPerAddress: number;
  /**
   * Requests that clients without a login may send from one IP address (for IPv6: from one /64 network) in a second.
   * Binary connections that send more are read more slowly; HTTP requests beyond the limit get 429. Node and cluster
   * status requests are not limited. `anonymous` in the `auth` file can have another limit. Default: unlimited.
   */
  readonly requestsPerSecondPerAddress: number;
  /** Bytes that clients without a login may send from one address in a second. Default: unlimited. */
  readonly bytesPerSecondPerAddress: number;
  /** Time from connecting to the end of the preamble (or of the first bytes of an HTTP request). Default 5,000. */
  readonly handshakeTimeoutMs: number;
  /**
   * Additional time for the first byte of an unencrypted connection from this host, which may be a person with netcat. Default 600,000,
   * or none if `handshakeTimeoutMs` is given.
   */
  readonly loopbackSilenceMs?: number | undefined;
  /**
   * Bytes held for incomplete frames on all binary connections. Above the limit, the server closes the connections that
   * have held the most for the longest. Default 256 MiB.
   */
  readonly maxTotalInputBytes: number;
  /**
   * Unanswered requests on all binary connections. At the limit, connections take turns, and the server does not read
   * from those whose turn it is not. Default 65,536.
   */
  readonly maxUnansweredRequests: number;

  /** The server stops reading requests from a connection that has this many bytes of unsent replies. Default 8 MiB. */
  readonly pauseOutputBytes: number;
  /**
   * A connection that accepts none of its unsent replies for this long is closed. Kernel buffers hold megabytes and
   * drain in large steps: a client that reads 400 KB a second can seem to read nothing for 10 s. Default 60,000.
   */
  readonly stallTimeoutMs: number;
  /**
   * A connection with this many bytes of unsent replies is closed at once, unless they include popped values. Read
   * requests are small and their replies are not, so requests already read can still produce far more than
   * `pauseOutputBytes`. Default 128 MiB.
   */
  readonly maxOutputBytes: number;
  /**
   * Unsent replies on all connections. Large reads wait before the limit is reached. Above it, the connections that have
   * held the most for the longest are closed, except those with popped values. Default 512 MiB.
   */
  readonly maxTotalOutputBytes: number;

  /**
   * Time from the start of an HTTP request to the end of its headers. A large body that stops arriving for this long is
   * abandoned if other requests are waiting for its capacity. Default 10,000.
   */
  readonly headersTimeoutMs: number;
  /** Time from the start of an HTTP request to the end of its body, but see `minBodyBytesPerSecond`. Default 60,000. */
  readonly requestTimeoutMs: number;
  /**
   * An HTTP body gets another `requestTimeoutMs` whenever it has arrived at this average rate during the last one.
   * Default 8 KiB, or no extension if `requestTimeoutMs` is given.
   */
  readonly minBodyBytesPerSecond?: number | undefined;
  /**
   * An HTTP connection that has been idle for this long is closed. A load balancer must close it first: it would answer
   * 502 for a request that it sends while the node closes the connection. Most keep idle connections for 60 s. Default
   * 75,000.
   */
  readonly keepAliveTimeoutMs: number;
  /** Total size of an HTTP request's headers. Default 16 KiB. */
  readonly maxHeaderBytes: number;
  /** Bodies of all HTTP requests in progress. Beyond the limit, bodies above 64 KiB wait. Default 64 MiB. */
  readonly maxTotalBodyBytes: number;
  /**
   * HTTP requests, on all connections, that wait for earlier ones on the same connection. A connection that sends
   * one more is closed. Default 32,768.
   */
  readonly maxWaitingRequests: number;
  /** How long the gateway tries to complete an HTTP request that sets no timeout of its own. Default 5,000. */
  readonly commandTimeoutMs: number;
  /** The longest timeout an HTTP request may set. Default 60,000. */
  readonly maxCommandTimeoutMs: number;

  /**
   * How long `close` waits for replies that are in progress. Default 2,000. If it is not set, HTTP and Redis commands that
   * have started also get their normal timeout, and so do unsent replies. If it is set, commands fail after half of this time.
   */
  readonly closeGraceMs: number;
}

/** Some of the limits; a limit that is undefined keeps its default. */
export type GivenLimits = { readonly [Name in keyof ServerLimits]?: ServerLimits[Name] | undefined };

// The type is not derived from these values, because editors show its comments to users of the package.
/** The limits that apply where `ServerOptions.limits` sets none. */
export const defaultLimits: ServerLimits = {
  maxConnections: 10_000,
  maxConnectionsPerAddress: Infinity,
  requestsPerSecondPerAddress: Infinity,
  bytesPerSecondPerAddress: Infinity,
  handshakeTimeoutMs: 5_000,
  maxTotalInputBytes: 256 << 20,
  maxUnansweredRequests: 65_536,
  pauseOutputBytes: 8 << 20,
  stallTimeoutMs: 60_000,
  maxOutputBytes: 128 << 20,
  maxTotalOutputBytes: 512 << 20,
  headersTimeoutMs: 10_000,
  requestTimeoutMs: 60_000,
  keepAliveTimeoutMs: 75_000,
  maxHeaderBytes: 16 << 10,
  maxTotalBodyBytes: 64 << 20,
  maxWaitingRequests: 32_768,
  commandTimeoutMs: 5_000,
  maxCommandTimeoutMs: 60_000,
  closeGraceMs: 2_000,
};

/** A time must suit a timer. Other limits may be infinite, except for one that Node's HTTP parser gets. */
const RULES = {
  ...Object.fromEntries(
    [...Object.keys(defaultLimits), 'loopbackSilenceMs', 'minBodyBytesPerSecond'].map((name) => [
      name,
      name.endsWith('Ms') ? timeMs : positiveOrInfinite,
    ]),
  ),
  maxHeaderBytes: positive,
} as Rules<ServerLimits>;

/**
 * Returns the defaults, overridden by `given`.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function resolveLimits(given: GivenLimits = {}): ServerLimits {
  checkOptions<GivenLimits>(given, RULES, 'limits.');
  // Not in `defaultLimits`: a program that copies those and sets its own handshake timeout must get just that timeout.
  const silence = given.handshakeTimeoutMs === undefined && { loopbackSilenceMs: 600_000 };
  const rate = given.requestTimeoutMs === undefined && { minBodyBytesPerSecond: 8 << 10 };
  return { ...defaultLimits, ...silence, ...rate, ...givenOf(given) };
}
