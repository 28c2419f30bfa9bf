import { CordwoodError } from '../../../../protocol/errors.ts';
import { isMember, isVoter } from '../../../core/quorum.ts';
import type { Index, Member, NodeId } from '../../../core/types.ts';
import { shellCommand } from '../../../util/text.ts';
import { ANNOUNCE_MS } from '../../0-base/peers/joining-nodes.ts';
import type { ReplicaSlot } from '../../0-base/options/node-options.ts';
import type { ServiceDeps } from '../../4-serve-requests/services/node-service.ts';
import type { Locator } from './locator.ts';
import { isPlaceholder } from './member-addresses.ts';
import { type AutopilotChange, nextChanges, type SeenMember, type Situation } from './next-changes.ts';

/** The times below are counted in election timeouts. */
const CHANGE_LIMIT = 10;
/** A change that was refused is not tried again for so long, so that it does not hold up the others. */
const REFUSED_FOR = 3;
/** Replicas that are stopped together say so within this time of each other. */
const LEAVERS_KNOWN_AFTER = 0.5;
/** The longest that a member takes to leave. Handing over several votes may take an election between any two. */
export const LEAVE_LIMIT = 10;

interface SteeringOptions {
  readonly slot: ReplicaSlot;
  readonly locator: Locator;
  /** Aborts when the node stops. */
  readonly signal: AbortSignal;
}

/**
 * The autopilot on the leader. It makes the changes of `nextChanges`, as ordinary changes of the members with all their
 * checks, and tells replicas that start or stop whether such a change still concerns them.
 */
export class Steering {
  readonly #deps: ServiceDeps;
  readonly #options: SteeringOptions;
  readonly #silentSinceMs = new Map<NodeId, number>();
  readonly #leavingUntilMs = new Map<NodeId, number>();
  /** Nodes that have asked for an id, or to be added, and until when they count as coming. */
  readonly #expectedUntilMs = new Map<NodeId, number>();
  readonly #refused = new Map<string, { readonly untilMs: number; readonly message: string }>();
  /** A member that has this entry keeps up: it was committed when the leader last looked. */
  #recentIndex: Index = Infinity;
  #isHalted = false;
  /** When a member last began to leave. */
  #lastLeaverMs = -Infinity;

  constructor(deps: ServiceDeps, options: SteeringOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Why changes have to wait. */
  get refusals(): string[] {
    return [...this.#refused.values()].map(({ message }) => message);
  }

  /** Whether a node is on its way to becoming a learner. */
  get expectsLearner(): boolean {
    const nowMs = this.#deps.runtime.now();
    return [...this.#expectedUntilMs.values()].some((untilMs) => untilMs > nowMs);
  }

  /** Whether as many members leave as there are to be voters, and a connected one stays. */
  get isMemberLeftBehind(): boolean {
    const { connected, core, runtime } = this.#deps;
    const nowMs = runtime.now();
    const staying = core.config.members.filter(({ id }) => !this.#leaves(id, nowMs));
    const leaving = core.config.members.length - staying.length;
    return leaving >= this.#options.slot.voters && staying.some(({ id }) => connected.has(id));
  }

  expect(id: NodeId): void {
    const { core, runtime } = this.#deps;
    if (!isMember(core.config, id)) this.#expectedUntilMs.set(id, runtime.now() + 2 * ANNOUNCE_MS);
  }

  /** Starts no further changes, because a leader that is about to stop could not complete them. */
  halt(): void {
    this.#isHalted = true;
  }

  noteLeaving(id: NodeId): void {
    const { electionTimeoutMs, runtime } = this.#deps;
    if (!this.#leavingUntilMs.has(id)) this.#lastLeaverMs = runtime.now();
    this.#leavingUntilMs.set(id, runtime.now() + LEAVE_LIMIT * electionTimeoutMs);
  }

  noteReturn(id: NodeId): void {
    this.#expectedUntilMs.delete(id);
    this.#leavingUntilMs.delete(id);
  }

  /** Called at intervals, on every node. */
  look(): void {
    const { core, runtime } = this.#deps;
    for (const known of [this.#expectedUntilMs, this.#leavingUntilMs])
      for (const [id, untilMs] of known) if (untilMs <= runtime.now()) known.delete(id);
    if (core.role === 'leader') {
      this.#steer();
      this.#recentIndex = core.commitIndex;
    } else {
      this.#silentSinceMs.clear();
      this.#refused.clear();
      this.#recentIndex = Infinity;
    }
  }

  /** Notes that a member wants to stop. Returns whether this node leads, and has no more use for it. */
  mayLeave(id: NodeId): boolean {
    const { core, membership } = this.#deps;
    if (!isMember(core.config, id)) return core.role === 'leader';
    this.noteLeaving(id);
    if (core.role !== 'leader') return false;
    this.#steer();
    if (membership.pending) return false;
    if (!isVoter(core.config, id)) return true;
    // The vote of this member may be needed to hand over that of another.
    return !this.expectsLearner && !this.#comingChanges(this.#situation()).some(({ isUrgent }) => isUrgent);
  }

  /** Returns whether this node leads, and is not going to give that learner a vote. */
  isSettled(id: NodeId): boolean {
    const { core, membership } = this.#deps;
    if (core.role !== 'leader') return false;
    this.#steer();
    if (membership.pending) return false;
    // A voter that is silent now may lose its vote later.
    const changes = this.#comingChanges({ ...this.#situation(), replaceAfterMs: 0 });
    return !changes.some(({ target }) => target.voters.includes(id));
  }

  /** The changes to be expected: a learner that answers is worth waiting for, even if it is behind at this moment. */
  #comingChanges(situation: Situation): AutopilotChange[] {
    const members = situation.members.map((one) => ({ ...one, isReady: one.silentMs === null }));
    return nextChanges({ ...situation, members, areLeaversKnown: true }).filter(
      ({ text }) => !this.#isRefused(text),
    );
  }

  #leaves(id: NodeId, nowMs: number): boolean {
    return (this.#leavingUntilMs.get(id) ?? -Infinity) > nowMs;
  }

  #isRefused(text: string): boolean {
    return (this.#refused.get(text)?.untilMs ?? 0) > this.#deps.runtime.now();
  }

  /** Begins the next change, if there is one. */
  #steer(): void {
    const { failed, membership } = this.#deps;
    const changes = nextChanges(this.#situation());
    if (membership.pending || this.#isHalted || this.#options.signal.aborted) return;
    for (const text of this.#refused.keys())
      if (!changes.some((change) => change.text === text)) this.#refused.delete(text);
    const change = changes.find(({ text }) => !this.#isRefused(text));
    if (change !== undefined) this.#execute(change).catch(failed);
  }

  #situation(): Situation {
    const { core, electionTimeoutMs, id: leader, joiningNodes, runtime } = this.#deps;
    const { slot } = this.#options;
    for (const id of this.#silentSinceMs.keys())
      if (!isMember(core.config, id)) this.#silentSinceMs.delete(id);
    const nowMs = runtime.now();
    return {
      leader,
      members: core.config.members.map((member) => this.#see(member, nowMs)),
      joining: joiningNodes.waiting,
      voters: slot.voters,
      replaceAfterMs: slot.replaceAfterMs,
      areLeaversKnown: nowMs - this.#lastLeaverMs >= LEAVERS_KNOWN_AFTER * electionTimeoutMs,
      soleVoter: slot.soleVoter(),
    };
  }

  #see(member: Member, nowMs: number): SeenMember {
    const { connected, core, liveness, options } = this.#deps;
    const { locator, slot } = this.#options;
    const { id, peerAddress } = member;
    // A member that has said that it stops may still be connected for a moment.
    if (liveness.isLive(id) && !locator.hasStopped(id)) this.#silentSinceMs.delete(id);
    else if (!this.#silentSinceMs.has(id)) this.#silentSinceMs.set(id, nowMs);
    const sinceMs = this.#silentSinceMs.get(id);
    const isListed = slot.isListed(peerAddress);
    const match = id === options.id ? core.lastIndex : (core.progressOf(id)?.match ?? 0);
    return {
      id,
      peerAddress,
      foundAt: id === options.id ? options.peerAddress : connected.has(id) ? locator.addressOf(member) : null,
      votes: isVoter(core.config, id),
      silentMs: sinceMs === undefined ? null : nowMs - sinceMs,
      isReady:
        sinceMs === undefined &&
        liveness.canVote(id) &&
        match >= Math.min(this.#recentIndex, core.commitIndex),
      leaves: this.#leaves(id, nowMs),
      isListed,
      // A member without an address is in no majority, and its address in the list has gone to another node.
      isNoticed: isListed || isPlaceholder(peerAddress) || slot.sharesVolume(peerAddress),
    };
  }

  async #execute({ text, target, removes, readdresses }: AutopilotChange): Promise<void> {
    const { core, electionTimeoutMs, logger, membership, runtime } = this.#deps;
    const { signal } = this.#options;
    try {
      await membership.reconfigure(target, {
        expectedConfigIndex: core.configIndex,
        timeoutMs: CHANGE_LIMIT * electionTimeoutMs,
        signal,
        // Force the change, because a placeholder address cannot be probed. The roles stay the same, so no
        // other check is skipped.
        force: readdresses,
      });
      logger.info({ voters: target.voters.join(',') }, text);
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      const isOvertaken = ['CHANGE_PENDING', 'CONFIG_MISMATCH', 'NOT_LEADER'].includes(error.code);
      if (isOvertaken || signal.aborted) return;
      const command =
        removes === undefined ? '' : `: ${shellCommand('cordwood', 'member', 'remove', removes, '--force')}`;
      const message = `this membership change is postponed: ${text}. ${error.message}${command}`;
      if (this.#refused.get(text)?.message !== message) logger.warn({ code: error.code }, message);
      this.#refused.set(text, { untilMs: runtime.now() + REFUSED_FOR * electionTimeoutMs, message });
    }
  }
}
