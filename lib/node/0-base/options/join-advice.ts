import { isLoopback, isSameAddress, parseAddress } from '../../../../protocol/address.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';
import type { Member, NodeId } from '../../../core/types.ts';
import { shellCommand } from '../../../util/text.ts';

/**
 * Builds the command that adds this node to the cluster it waits for, ready to be pasted. The command must name a
 * member.
 */
export class JoinAdvice {
  readonly #own: Member;
  #member: Introduction | null = null;

  constructor(id: NodeId, peerAddress: string) {
    this.#own = { id, peerAddress };
  }

  get isComplete(): boolean {
    return this.#member !== null;
  }

  /** Records the client address of a member. A member that clients on other hosts can reach is preferred. */
  met(member: Introduction): void {
    if (member.clientAddress === '' || member.config.voters.length === 0) return;
    if (this.#member === null || servesItsMachineOnly(this.#member)) this.#member = member;
  }

  get text(): string {
    const member = this.#member;
    if (member === null) return shellCommand(...joinCommand(this.#own, []));
    const command = shellCommand(
      ...joinCommand(this.#own, member.config.members),
      '--addr',
      member.clientAddress,
    );
    return servesItsMachineOnly(member) ? `${command} on the host of node ${member.nodeId}` : command;
  }
}

/**
 * Returns the words of the command that adds a node. If the node was started at the address of a former member, it
 * replaces that member.
 */
export function joinCommand(
  { id, peerAddress }: Member,
  members: readonly Member[],
): readonly (string | number)[] {
  const old = members.find((one) => one.id !== id && isSameAddress(one.peerAddress, peerAddress));
  return old === undefined
    ? ['cordwood', 'member', 'add', id, peerAddress]
    : ['cordwood', 'member', 'replace', old.id, id];
}

function servesItsMachineOnly({ clientAddress, peerAddress }: Introduction): boolean {
  return isLoopback(parseAddress(clientAddress).host) && !isLoopback(parseAddress(peerAddress).host);
}
