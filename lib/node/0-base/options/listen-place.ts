import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { setTimeout } from 'node:timers';
import { type Address, isLoopback, parseAddress } from '../../../../protocol/address.ts';

/** Longest wait for a name server. A server that does not answer must not prevent a node from starting. */
const LOOKUP_MS = 3_000;

/** Returns the addresses that a name stands for on this host. */
export type AddressesOf = (name: string) => Promise<readonly string[]>;

const systemAddresses: AddressesOf = async (name) =>
  (await lookup(name, { all: true })).map(({ address }) => address);

/**
 * Returns the address at which a node should listen if its peers know it by a name. If the name stands for the loopback
 * on this host while the peers are on others, that is all addresses of the host. Null if the name itself is
 * right.
 *
 * Debian and Ubuntu write a host's own name into its `/etc/hosts` as 127.0.1.1. The others know the name by another
 * address, so they could never reach a node that listened there.
 */
export async function listenEverywhere(
  own: string,
  peers: readonly string[],
  addressesOf: AddressesOf = systemAddresses,
): Promise<Address | null> {
  const { host, port } = parseAddress(own);
  if (isIP(host) !== 0 || isLoopback(host) || !(await isHere(host, addressesOf))) return null;
  const others = peers.map((peer) => parseAddress(peer).host).filter((other) => other !== host);
  const here = await Promise.all(others.map((other) => isHere(other, addressesOf)));
  return here.every(Boolean) ? null : { host: '', port };
}

/**
 * Whether `host` stands for loopback addresses only. A name that cannot be resolved yet is probably not one of this
 * host.
 */
async function isHere(host: string, addressesOf: AddressesOf): Promise<boolean> {
  if (isLoopback(host)) return true;
  const late = new Promise<null>((resolve) => setTimeout(resolve, LOOKUP_MS, null).unref());
  const found = await Promise.race([addressesOf(host).catch(() => null), late]);
  return found?.every(isLoopback) ?? false;
}
