import { BlockList, isIP } from 'node:net';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { IncomingHttpHeaders } from 'node:http';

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
export function unmapped(address: string): string {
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
