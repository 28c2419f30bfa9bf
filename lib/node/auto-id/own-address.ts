import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { parseAddress } from '../../../protocol/address.ts';
import { isLoopback } from '../../../protocol/loopback.ts';

/** The properties of this machine that help to find its own address. */
export interface OwnMachine {
  /** Returns the IP addresses of a name; rejects if the name is not known. */
  lookUp(name: string): Promise<readonly string[]>;
  /** IP addresses of its network interfaces. */
  readonly addresses: readonly string[];
}

export const ownMachine: OwnMachine = {
  lookUp: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
  get addresses() {
    try {
      return Object.values(networkInterfaces()).flatMap((all) => (all ?? []).map(({ address }) => address));
    } catch {
      // A service may not be allowed to list the interfaces.
      return [];
    }
  },
};

/** The address of this machine in a list, or why it cannot be determined. */
export type OwnAddress =
  | { readonly address: string }
  | {
      readonly address: null;
      readonly why: string;
      /** Whether it may be known later. */ readonly isOpen: boolean;
    };

const REMEDY = 'say which is this node’s with --peer-address';

/** Finds the one peer address in `list` at which this machine can be reached. */
export async function findOwnAddress(list: readonly string[], machine: OwnMachine): Promise<OwnAddress> {
  const own = new Set(machine.addresses);
  const places = await Promise.all(
    list.map(async (address) => {
      const { host } = parseAddress(address);
      try {
        const found = isIP(host) === 0 ? await machine.lookUp(host) : [host];
        return { address, isOwn: found.some((each) => own.has(each) || isLoopback(each)) };
      } catch (error) {
        return { address, isOwn: null, why: (error as Error).message };
      }
    }),
  );
  const found = places.filter(({ isOwn }) => isOwn === true).map(({ address }) => address);
  const unknown = places.filter(({ isOwn }) => isOwn === null);
  if (found.length > 1)
    return {
      address: null,
      isOpen: false,
      why: `${found.join(' and ')} are both on this machine: ${REMEDY}`,
    };
  // Names that cannot be resolved yet are those of other machines, because a machine always knows its own.
  if (found.length === 1) return { address: found[0]! };
  if (unknown.length > 0)
    return { address: null, isOpen: true, why: unknown.map(({ why }) => why).join('; ') };
  // The address may still come, by DHCP or as a floating one.
  return {
    address: null,
    isOpen: true,
    why: `none of ${list.join(', ')} is this machine: if that is final, ${REMEDY}`,
  };
}
