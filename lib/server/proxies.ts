import type { IncomingHttpHeaders } from 'node:http';
import { BlockList, isIP, isIPv4, isIPv6, type Socket } from 'node:net';
import { CordwoodError } from '../../protocol/errors.ts';
import { connectionBelow } from '../transport/tls/tls-acceptor.ts';

/** The client's end of a connection. */
export interface Remote {
  readonly address: string;
  readonly port: number;
}

/** The clients of connections that came through a proxy, as the proxy has named them. */
const named = new WeakMap<Socket, Remote>();

/** Sets the client for which a proxy has opened this connection. */
export function nameRemote(socket: Socket, remote: Remote): void {
  named.set(socket, remote);
}

/** Returns the address of the client. Behind a proxy, that is the one in its PROXY header, if there was one. */
export function remoteOf(socket: Socket): Remote {
  const raw = connectionBelow(socket);
  return (
    named.get(raw ?? socket) ?? {
      address: unmapped(socket.remoteAddress ?? ''),
      port: socket.remotePort ?? 0,
    }
  );
}

/** `address:port` for people. */
export function remoteText(socket: Socket): string {
  const { address, port } = remoteOf(socket);
  return `${address === '' ? '?' : address}:${port}`;
}

/**
 * A set of IP networks.
 *
 * @example
 * networksOf(['10.0.0.0/8', '2001:db8::1']).has('10.1.2.3'); // true
 */
export interface Networks {
  has(address: string): boolean;
}

/**
 * Parses networks (`10.0.0.0/8`, `fd00::/8`) and single addresses.
 *
 * @param option the option's name for errors
 * @throws CordwoodError `BAD_OPTION`
 */
export function networksOf(texts: readonly string[], option: string): Networks {
  const list = new BlockList();
  for (const text of texts) {
    const [address = '', prefix, ...more] = text.trim().split('/');
    const family = isIP(address);
    const bits = family === 4 ? 32 : 128;
    const length = prefix === undefined ? bits : /^\d{1,3}$/.test(prefix) ? Number(prefix) : NaN;
    if (family === 0 || more.length > 0 || !(length <= bits))
      throw new CordwoodError(
        'BAD_OPTION',
        `${option} must be a list of networks such as 10.0.0.0/8, not ${JSON.stringify(text)}`,
      );
    list.addSubnet(address, length, family === 4 ? 'ipv4' : 'ipv6');
  }
  return {
    has: (address) => {
      const plain = unmapped(address);
      const family = isIP(plain);
      return family !== 0 && list.check(plain, family === 4 ? 'ipv4' : 'ipv6');
    },
  };
}

/** Returns an IPv4-mapped IPv6 address in the usual IPv4 form, and other addresses without their zone. */
function unmapped(address: string): string {
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address)?.[1];
  return mapped ?? address.replace(/%.*$/, '');
}

/**
 * Returns the address of the client of an HTTP request that came from `peer`.
 *
 * Every proxy appends the address from which it got the request, but a client can send false entries. So only entries
 * that a listed proxy has appended are used: the result is the first one from the right that is not such a proxy
 * itself.
 */
export function clientOf(peer: string, headers: IncomingHttpHeaders, proxies: Networks): string {
  if (!proxies.has(peer)) return peer;
  const { forwarded, 'x-forwarded-for': plain } = headers;
  const both = [
    plain === undefined ? null : untrusted(peer, String(plain).split(',').map(addressOf), proxies),
    forwarded === undefined ? null : untrusted(peer, forwardedFor(forwarded), proxies),
  ].filter((address) => address !== null);
  // A proxy writes one of these headers, and may pass on the other with a value that the client has made up.
  return both.length === 2 && both[0] !== both[1] ? peer : (both[0] ?? peer);
}

function untrusted(peer: string, chain: readonly string[], proxies: Networks): string {
  let client = peer;
  for (const address of chain.toReversed()) {
    // The proxy hides the address, or does not know it.
    if (isIP(address) === 0) return client;
    client = address;
    if (!proxies.has(address)) return client;
  }
  return client;
}

/** Returns the addresses in a `Forwarded` header (RFC 7239). */
function forwardedFor(header: string): string[] {
  const elements = header.match(/(?:"(?:\\.|[^"\\])*"|[^,"])+/g) ?? [];
  return elements.map((element) => {
    const value = /(?:^|;)\s*for=("(?:\\.|[^"\\])*"|[^;\s]*)/i.exec(element)?.[1] ?? '';
    return addressOf(value.replace(/^"|"$/g, ''));
  });
}

/** Returns the address in `192.0.2.1`, `192.0.2.1:80`, `2001:db8::1` or `[2001:db8::1]:80`. */
function addressOf(text: string): string {
  const node = text.trim();
  const bracketed = /^\[([^\]]*)\]/.exec(node)?.[1];
  return unmapped(bracketed ?? node.replace(/^([\d.]+):\d+$/, '$1'));
}

/** The header that a proxy sends at the beginning of a connection (PROXY protocol, versions 1 and 2). */
export interface ProxyHeader {
  /** Length of the header. The bytes after it come from the client. */
  readonly length: number;
  /** Null if the proxy has opened the connection for itself, as for health checks, or does not know the client. */
  readonly client: Remote | null;
}

const V1 = Buffer.from('PROXY ', 'latin1');
const V1_MAX_BYTES = 107;
const V2 = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
const V2_FIXED_BYTES = 16;
/** Further fields may follow the addresses. Proxies send some hundred bytes of them, or a client's certificate. */
const V2_MAX_BYTES = 16 << 10;

/**
 * Looks for a header at the beginning of a connection. Returns `more` if the bytes may be an incomplete header, `none`
 * if they are something else, and `bad` for an invalid header.
 */
export function readProxyHeader(bytes: Buffer): ProxyHeader | 'more' | 'none' | 'bad' {
  if (begins(bytes, V1)) return bytes.length < V1.length ? 'more' : readV1(bytes);
  if (begins(bytes, V2)) return bytes.length < V2_FIXED_BYTES ? 'more' : readV2(bytes);
  return 'none';
}

/** Whether the shorter of both is the beginning of the longer. */
function begins(bytes: Buffer, signature: Buffer): boolean {
  const length = Math.min(bytes.length, signature.length);
  return bytes.compare(signature, 0, length, 0, length) === 0;
}

function readV1(bytes: Buffer): ProxyHeader | 'more' | 'bad' {
  const end = bytes.subarray(0, V1_MAX_BYTES).indexOf('\r\n');
  if (end === -1) return bytes.length < V1_MAX_BYTES ? 'more' : 'bad';
  const [, family, address = '', , port = ''] = bytes.toString('latin1', 0, end).split(' ');
  const length = end + 2;
  if (family === 'UNKNOWN') return { length, client: null };
  const isAddress = family === 'TCP4' ? isIPv4(address) : family === 'TCP6' && isIPv6(address);
  if (!isAddress || !/^\d{1,5}$/.test(port) || Number(port) > 65_535) return 'bad';
  return { length, client: { address, port: Number(port) } };
}

function readV2(bytes: Buffer): ProxyHeader | 'more' | 'bad' {
  const version = bytes[12]! >> 4;
  const command = bytes[12]! & 0xf;
  const family = bytes[13]! >> 4;
  const size = bytes.readUInt16BE(14);
  const length = V2_FIXED_BYTES + size;
  if (version !== 2 || command > 1 || length > V2_MAX_BYTES) return 'bad';
  if (bytes.length < length) return 'more';
  if (command === 0 || (family !== 1 && family !== 2)) return { length, client: null };
  const addressBytes = family === 1 ? 4 : 16;
  if (size < 2 * addressBytes + 4) return 'bad';
  const address = bytes.subarray(V2_FIXED_BYTES, V2_FIXED_BYTES + addressBytes);
  const port = bytes.readUInt16BE(V2_FIXED_BYTES + 2 * addressBytes);
  return { length, client: { address: family === 1 ? address.join('.') : ipv6(address), port } };
}

/** The beginning of an IPv4-mapped IPv6 address. */
const MAPPED = Buffer.from('00000000000000000000ffff', 'hex');

/** Formats an address as Node does, so that the same client has the same address with and without a proxy. */
function ipv6(bytes: Buffer): string {
  if (bytes.subarray(0, MAPPED.length).equals(MAPPED)) return bytes.subarray(MAPPED.length).join('.');
  const groups = Array.from({ length: 8 }, (_, i) => bytes.readUInt16BE(2 * i).toString(16));
  return new URL(`http://[${groups.join(':')}]`).hostname.slice(1, -1);
}
