import { isSameAddress } from '../../../../protocol/address.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';
import { isMember, isVoter } from '../../../core/quorum.ts';
import type { Member, NodeId } from '../../../core/types.ts';
import { pause } from '../../../util/runtime.ts';
import { ANNOUNCE_MS } from '../../0-base/peers/joining-nodes.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { ReplicaSlot } from '../../0-base/options/node-options.ts';
import { ASK_TIMEOUT_MS } from '../../0-base/peers/introduce.ts';
import { type MemberLocator, removedReplicaMessage } from '../../0-base/peers/peer-registry.ts';
import { isPlaceholder, knowsAt } from './member-addresses.ts';

export type LocatorDeps = Pick<
  CommonDeps,
  'options' | 'incarnation' | 'core' | 'connected' | 'registry' | 'askMember' | 'failed'
>;

/** An address at which a member has not answered for so long is forgotten. */
const FORGET_MS = 5 * ANNOUNCE_MS;

/**
 * Finds the members of a replica by their ids, wherever they run now. The addresses in the configuration cannot do that:
 * changing them takes a leader, and there is none if a majority has moved. So a node that has moved, or knows no leader,
 * announces itself at every address in its settings, and each side learns where the other one is.
 *
 * A copy of a volume has the configuration of the original. So until the configuration has this node at its present
 * address, the node dials only what its settings name and what other members have told it.
 */
export class Locator implements MemberLocator {
  readonly #deps: LocatorDeps;
  readonly #slot: ReplicaSlot;
  readonly #found = new Map<NodeId, { readonly address: string; seenMs: number }>();
  /** The members that have stopped on purpose, and when this node learned of it. */
  readonly #stoppedMs = new Map<NodeId, number>();
  /**
   * Addresses that other members have reported. This is the only way for two replicas outside the list to
   * find each other.
   */
  #hearsay = new Set<string>();

  constructor(deps: LocatorDeps, slot: ReplicaSlot) {
    this.#deps = deps;
    this.#slot = slot;
    for (const { id } of deps.core.config.members) if (slot.hasStopped(id)) this.noteStop(id);
  }

  /** Whether the committed configuration has this node at its present address. */
  get isKnownHere(): boolean {
    const { core, options } = this.#deps;
    // An entry that is not committed may be lost with its leader, and the next one would never hear of this node.
    return core.configIndex <= core.commitIndex && knowsAt(core.config, options.id, options.peerAddress);
  }

  get stopped(): NodeId[] {
    return [...this.#stoppedMs.keys()];
  }

  /** The addresses of the members that this node is connected to. */
  get reached(): string[] {
    const { connected, core } = this.#deps;
    const members = core.config.members.filter(({ id }) => connected.has(id));
    return members.flatMap((member) => this.addressOf(member) ?? []);
  }

  addressOf(member: Member): string | null {
    return this.#found.get(member.id)?.address ?? this.#configured(member);
  }

  heardFrom(id: NodeId, address: string): void {
    const { connected, options, registry } = this.#deps;
    // A second process with the id of a member that answers runs on a copy of its directory.
    if (id === options.id || connected.has(id) || isSameAddress(address, options.peerAddress)) return;
    const isNews = this.#found.get(id)?.address !== address;
    this.#found.set(id, { address, seenMs: options.runtime.now() });
    if (isNews) registry.reconnect();
  }

  /** A voter is excused only for a while, because the cluster survives one failure less without it. */
  isExcused(id: NodeId): boolean {
    const { core, options } = this.#deps;
    const sinceMs = this.#stoppedMs.get(id);
    if (sinceMs === undefined) return false;
    return !isVoter(core.config, id) || options.runtime.now() - sinceMs < this.#slot.replaceAfterMs;
  }

  hasStopped(id: NodeId): boolean {
    return this.#stoppedMs.has(id);
  }

  noteStop(id: NodeId): void {
    const { core, options } = this.#deps;
    if (id !== options.id && isMember(core.config, id) && !this.#stoppedMs.has(id))
      this.#stoppedMs.set(id, options.runtime.now());
  }

  noteReturn(id: NodeId): void {
    this.#stoppedMs.delete(id);
  }

  /** Forgets what is out of date. Called at intervals. */
  sweep(): void {
    const { connected, options, registry } = this.#deps;
    const { members, retired = [] } = registry.config;
    const nowMs = options.runtime.now();
    const { size } = this.#found;
    for (const [id, found] of this.#found) {
      if (connected.has(id)) found.seenMs = nowMs;
      const member = members.find((one) => one.id === id);
      const isRecorded = member !== undefined && this.#configured(member) === found.address;
      if (isRecorded || nowMs - found.seenMs > FORGET_MS) this.#found.delete(id);
    }
    for (const id of this.#stoppedMs.keys()) if (retired.includes(id)) this.#stoppedMs.delete(id);
    if (this.#found.size < size) registry.reconnect();
  }

  /** Announces this node whenever that is needed, until `signal` aborts. */
  async announce(signal: AbortSignal): Promise<void> {
    const { core, options } = this.#deps;
    while (!signal.aborted) {
      // A member without a known address may be running at a listed address with no peer to contact, so the
      // leader searches for it.
      const isSearching =
        core.role === 'leader' && core.config.members.some((one) => isPlaceholder(one.peerAddress));
      if (core.leader === 0 || !this.isKnownHere || isSearching) {
        const members = core.config.members.flatMap((member) => this.addressOf(member) ?? []);
        const addresses = new Set([...(await this.#slot.addresses()), ...members, ...this.#hearsay]);
        addresses.delete(options.peerAddress);
        this.#hearsay = new Set();
        // An address that does not answer must not delay the next round.
        for (const address of addresses) this.#announceAt(address, signal).catch(this.#deps.failed);
      }
      await pause(options.runtime, ANNOUNCE_MS, signal);
    }
  }

  async #announceAt(address: string, signal: AbortSignal): Promise<void> {
    const { askMember, incarnation, options } = this.#deps;
    const waits = { id: options.id, incarnation, peerAddress: options.peerAddress };
    const answer = await askMember(address, ASK_TIMEOUT_MS, signal, { waits }).catch(() => null);
    if (answer !== null && !signal.aborted) this.#learn(address, answer);
  }

  #learn(address: string, answer: Introduction): void {
    const { connected, failed, options, registry } = this.#deps;
    const { config, incarnation, nodeId, reached = [], stopped = [] } = answer;
    if (nodeId === 0) return;
    if (config.retired?.includes(options.id) === true)
      failed(new CordwoodError('NODE_REMOVED', removedReplicaMessage(options.id)));
    if (registry.objectionTo(nodeId, incarnation) === null) this.heardFrom(nodeId, address);
    for (const id of stopped) if (!connected.has(id)) this.noteStop(id);
    for (const other of reached) this.#hearsay.add(other);
  }

  #configured({ peerAddress }: Member): string | null {
    const { options, registry } = this.#deps;
    // A replica would dial itself at an address that it has taken over.
    if (isPlaceholder(peerAddress) || isSameAddress(peerAddress, options.peerAddress)) return null;
    const isTrusted =
      this.#slot.isListed(peerAddress) || knowsAt(registry.config, options.id, options.peerAddress);
    return isTrusted ? peerAddress : null;
  }
}
