import { isIP, type Socket } from 'node:net';
import { formatAddress, type Address } from '../../protocol/address.ts';
import type { NodeId } from '../core/types.ts';

/** Why the last attempt to reach a peer failed. */
export interface DialFault {
  /** `host:port` as configured. */
  readonly address: string;
  /** The IP addresses to which the name resolved; empty if it has none. */
  readonly tried: readonly string[];
  /** The operating system's error code. */
  readonly code: string;
}

/** Errors that mean there is no route from here to this kind of address, whether or not a peer is there. */
const NO_ROUTE: ReadonlySet<string | undefined> = new Set(['ENETUNREACH', 'EADDRNOTAVAIL', 'EAFNOSUPPORT']);

/**
 * Errors of a peer that is not running yet or no longer running. All other errors (an unknown host name, no route) are
 * reported to the operator.
 */
export const TRANSIENT_FAULTS: ReadonlySet<string> = new Set([
  'ECONNREFUSED',
  'ECONNRESET',
  'EPIPE',
  'ETIMEDOUT',
]);

const NOT_ENCRYPTED = 'the peer does not encrypt its connections: start that node with --certs, too';
const MEANINGS: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'nothing listens there',
  ETIMEDOUT: 'no answer',
  ENOTFOUND: 'host name not found',
  EAI_AGAIN: 'the DNS servers do not answer',
  EHOSTUNREACH: 'host unreachable',
  ENETUNREACH: 'no route to that network',
  ECONNRESET: 'connection reset by peer',
  // Which of the two it is depends on the version of OpenSSL.
  ERR_SSL_WRONG_VERSION_NUMBER: NOT_ENCRYPTED,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: NOT_ENCRYPTED,
};

type SystemError = NodeJS.ErrnoException & { readonly address?: string };

/** Returns the error for a dial that takes too long. */
export function noAnswer(): Error {
  return Object.assign(new Error('no answer in time'), { code: 'ETIMEDOUT' });
}

/** Describes a failed dial. `error` is null if the other side closed the connection normally. */
export function dialFault({ host, port }: Address, error: SystemError | null): DialFault {
  const errors =
    error instanceof AggregateError ? (error.errors as SystemError[]) : error === null ? [] : [error];
  const tried = errors.flatMap(({ address }) => (address === undefined || address === host ? [] : [address]));
  const code = error === null ? 'ECONNRESET' : (faultCode(error) ?? error.message);
  return { address: formatAddress(host, port), tried, code };
}

/** The fault as text for people: `w1:12379 (127.0.1.1): ECONNREFUSED, nothing listens there`. */
export function faultText({ address, tried, code }: DialFault): string {
  const meaning = MEANINGS[code];
  const places = tried.length === 0 ? '' : ` (${tried.join(', ')})`;
  return `${address}${places}: ${code}${meaning === undefined ? '' : `, ${meaning}`}`;
}

export function unreachedText(peer: NodeId, fault: DialFault): string {
  return `node ${peer} cannot be reached at ${faultText(fault)}`;
}

/**
 * Returns the error code that says most about the peer. A name may stand for several addresses, and the error only
 * describes the first, which is usually an IPv6 address on a host without IPv6. Addresses without a route say
 * nothing about the peer; it is gone if all the others refuse.
 */
export function faultCode(error: NodeJS.ErrnoException): string | undefined {
  const first = error.code;
  if (!(error instanceof AggregateError)) return first;
  const codes = (error.errors as NodeJS.ErrnoException[]).map(({ code }) => code);
  const told = codes.filter((code) => !NO_ROUTE.has(code));
  return told.find((code) => code !== 'ECONNREFUSED') ?? told[0] ?? first;
}

/**
 * Time limit for looking up a host name, which may take long: if the first of two name servers is down, each lookup
 * takes five seconds. With a limit for the whole dial that was shorter than a lookup, no connection could ever be made
 * again, and abandoned lookups delayed the next ones.
 */
const LOOKUP_MS = 60_000;

/**
 * Calls `late` if the peer dialled at `host` has not answered within `answerMs`, counted from when its address is
 * known. Returns a function that ends the wait.
 */
export function limitAnswer(
  socket: Socket,
  host: string,
  answerMs: number,
  setTimer: (delayMs: number, callback: () => void) => () => void,
  late: () => void,
): () => void {
  const isNamed = isIP(host) === 0;
  let cancel = setTimer(isNamed ? LOOKUP_MS : answerMs, late);
  const onLookup = (): void => {
    cancel();
    cancel = setTimer(answerMs, late);
  };
  if (isNamed) socket.once('lookup', onLookup);
  return () => {
    // This event may still arrive: a lookup cannot be cancelled.
    socket.off('lookup', onLookup);
    cancel();
  };
}

/** Longest part of another program's answer that is shown. */
const SHOWN = 60;

/**
 * Describes what answers where a node was expected; null unless it is text, as other programs send it. The most
 * common mistake in a list of nodes is the port for clients.
 */
export function foreignAnswer(bytes: Uint8Array): string | null {
  const [line = ''] = Buffer.from(bytes.subarray(0, SHOWN))
    .toString('latin1')
    .split(/[\r\n]/, 1);
  if (line.startsWith('cordwood: '))
    return "that port is a node's client port; use the node's peer port instead";
  return /^[\x20-\x7e]{4,}$/.test(line) ? `another program answers there: ${JSON.stringify(line)}` : null;
}
