import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import { formatAddress, isLoopback, parseAddress } from '../../../../protocol/address.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';

/** The properties of this host that help to find its own address. */
export interface OwnHost {
  /** Returns the IP addresses of a name; rejects if the name is not known. */
  lookUp(name: string): Promise<readonly string[]>;
  /** Its host name. */
  readonly name?: string;
  /** IP addresses of its network interfaces. Those of bridges for containers and virtual hosts come last. */
  readonly addresses: readonly string[];
}

const BRIDGE =
  /^(docker|br-|virbr|veth|cni|flannel|kube-|nodelocaldns|cali|cilium|lx[cd]br|podman|vmnet|vboxnet)/i;
const LINK_LOCAL = /^(169\.254\.|fe[89ab][\da-f]:)/i;

export const ownHost: OwnHost = {
  lookUp: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
  get name() {
    return hostname();
  },
  get addresses() {
    try {
      return Object.entries(networkInterfaces())
        .sort(([a], [b]) => Number(BRIDGE.test(a)) - Number(BRIDGE.test(b)))
        .flatMap(([, all]) => (all ?? []).map(({ address }) => address));
    } catch {
      // A service may not be allowed to list the interfaces.
      return [];
    }
  },
};

const REMEDY = 'specify this node’s address with --peer-address';
const WAITING = 'waiting for the address of this host';

/**
 * Returns the one peer address in `list` at which this host can be reached. Returns a text that says why
 * if none is known yet.
 *
 * @throws CordwoodError `BAD_OPTION` if there are several
 */
export async function findOwnAddress(
  list: readonly string[],
  own: OwnHost,
): Promise<{ readonly address: string } | string> {
  const { found, unknown } = await lookFor(list, own);
  if (found.length > 1)
    throw new CordwoodError('BAD_OPTION', `${found.join(' and ')} are both on this host: ${REMEDY}`);
  // Names that cannot be resolved yet are those of other hosts, because a host always knows its own.
  if (found.length === 1) return { address: found[0]! };
  if (unknown.length > 0) return `${WAITING}: ${unknown.join('; ')}`;
  // The address may still come, by DHCP or as a floating one.
  return `${WAITING}: none of ${list.join(', ')} is an address of this host: if that is not going to change, ${REMEDY}`;
}

/**
 * Returns the addresses that replicas on this host may have: all in `list` that are its own, or else the one that
 * continues the list, as `app-5.app` continues `app-0.app` and `app-1.app` in a StatefulSet. Returns a text that says
 * why if none is known yet.
 */
export async function findReplicaAddresses(
  list: readonly string[],
  own: OwnHost,
): Promise<readonly string[] | string> {
  const labelOf = (host: string): string => host.split('.', 1)[0]!;
  const hostOf = (address: string): string => parseAddress(address).host.toLowerCase();
  const name = (own.name ?? '').toLowerCase();
  const fits = (host: string): boolean => (isIP(host) === 0 ? mayBeSameHost(host, name) : host === name);
  // The name servers learn of a new pod later than the pod itself. They decide only if the name fits several hosts.
  const named = list.filter((address) => fits(hostOf(address)));
  if (new Set(named.map(hostOf)).size === 1) return named;
  const { found, unknown } = await lookFor(list, own);
  if (found.length > 0) return found;
  const first = hostOf(list[0]!);
  const stemOf = (host: string): string | undefined => /^(.+)-\d+$/.exec(labelOf(host))?.[1];
  const continued = labelOf(name) + first.slice(labelOf(first).length);
  if (named.length === 0 && stemOf(name) !== undefined && stemOf(name) === stemOf(first) && fits(continued))
    return [formatAddress(continued, parseAddress(list[0]!).port)];
  const none =
    `${WAITING}: none of ${list.join(', ')} is an address of this ` +
    'host: if that is not going to change, set peerAddress (--peer-address)';
  return [none, ...unknown].join('; ');
}

/**
 * Whether two names may be those of one host: one is the other, or a shortened form of it. `db` may be `db.eu`, but
 * `db.us` is not.
 */
function mayBeSameHost(a: string, b: string): boolean {
  return `${a}.`.startsWith(`${b}.`) || `${b}.`.startsWith(`${a}.`);
}

/**
 * Returns the address at which others reach a process that listens on `all` (`0.0.0.0` or `::`). A link-local address
 * is the last choice: every task on ECS has the same one, and would find itself there.
 */
export function outerAddress(all: string, { addresses }: OwnHost): string {
  const outer = addresses.filter((one) => !isLoopback(one));
  const [v4, v6] = [
    outer.filter((one) => isIP(one) === 4),
    all === '::' ? outer.filter((one) => isIP(one) === 6) : [],
  ];
  return [...v4, ...v6].find((one) => !LINK_LOCAL.test(one)) ?? v4[0] ?? '127.0.0.1';
}

/** Returns the addresses in `list` that are on this host, and why some names could not be resolved. */
async function lookFor(
  list: readonly string[],
  own: OwnHost,
): Promise<{ found: string[]; unknown: string[] }> {
  const mine = new Set(own.addresses);
  const looked = await Promise.all(
    list.map(async (address) => {
      const { host } = parseAddress(address);
      try {
        const found = isIP(host) === 0 ? await own.lookUp(host) : [host];
        return { address, isOwn: found.some((each) => mine.has(each) || isLoopback(each)) };
      } catch (error) {
        return { address, isOwn: null, why: (error as Error).message };
      }
    }),
  );
  const found = looked.filter(({ isOwn }) => isOwn === true).map(({ address }) => address);
  return { found, unknown: looked.flatMap(({ why }) => why ?? []) };
}
