import { isSameAddress } from '../../../../protocol/address.ts';
import type { Config, NodeId } from '../../../core/types.ts';

/** Returns the address of a member whose address is not known. Nobody dials it. */
export function placeholderOf(id: NodeId): string {
  return `node-${id}.unknown.invalid:1`;
}

export function isPlaceholder(address: string): boolean {
  return address.endsWith('.unknown.invalid:1');
}

/**
 * Whether `config` has the node `id` at `address`. If a node runs elsewhere than its own configuration says, it has
 * moved or runs on a copy, and all other addresses in that configuration may be those of the original cluster.
 */
export function knowsAt({ members }: Config, id: NodeId, address: string): boolean {
  return members.some((member) => member.id === id && isSameAddress(member.peerAddress, address));
}
