import type { Standing } from '../../../../protocol/peer/peer-effects.ts';
import { isVoter } from '../../../core/quorum.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { versionIn } from '../../../machine/features.ts';
import { versionsOf } from '../../../machine/lookups.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { ConfirmedEntries } from './confirmed-entries.ts';
import type { Dispute } from './dispute.ts';
import type { EffectsExchange } from './effects-exchange.ts';

interface DisputeFactsDeps extends Pick<
  CommonDeps,
  'id' | 'core' | 'state' | 'registry' | 'reports' | 'connected'
> {
  readonly effectsExchange: Pick<EffectsExchange, 'agreed'>;
}

export interface Tally {
  /** How many voters have the peer's result. */
  readonly against: number;
  /** This node follows a leader that it has no dispute with. */
  readonly isBacked: boolean;
  readonly isOutvoted: boolean;
  /** There is a third result, and no majority against this node. */
  readonly allDiffer: boolean;
}

/**
 * Derives facts from the disputes of an `AnswerCheck`: who agrees, who may have answered clients, and whose
 * reply is missing. It changes nothing.
 */
export class DisputeFacts {
  readonly #deps: DisputeFactsDeps;
  readonly #differing: ReadonlyMap<NodeId, Dispute>;
  readonly #corrected: ReadonlySet<NodeId>;
  readonly #confirmed: ConfirmedEntries | null;

  constructor(
    deps: DisputeFactsDeps,
    differing: ReadonlyMap<NodeId, Dispute>,
    corrected: ReadonlySet<NodeId>,
    confirmed: ConfirmedEntries | null,
  ) {
    this.#deps = deps;
    this.#differing = differing;
    this.#corrected = corrected;
    this.#confirmed = confirmed;
  }

  /** A peer that this node has corrected casts no doubt on it. It abstains from then on, so asking it would show nothing. */
  someDispute(matters: (dispute: Dispute) => boolean): boolean {
    if (this.#differing.size === 0) return false;
    return [...this.#differing].some(
      ([peer, dispute]) => !(this.#corrected.has(peer) && !dispute.difference) && matters(dispute),
    );
  }

  /** Whether no two nodes agree. With a clock in a command, no state is better than another. */
  get allDiffer(): boolean {
    return this.someDispute(({ isOfMachine }) => isOfMachine === true);
  }

  /** Whether this node runs a version of the machine that has not begun. */
  get isAhead(): boolean {
    const { features, machine } = this.#deps.state;
    return versionsOf(machine).some(({ prefix, version }) => versionIn(features, prefix) < version);
  }

  runsSameVersion(id: NodeId): boolean {
    const { registry, state } = this.#deps;
    const versions = versionsOf(state.machine);
    if (versions.length === 0 || registry.factsOf(id) === undefined) return true;
    const { features } = registry.factsOf(id)!;
    return versions.every(({ prefix, version }) => versionIn(features, prefix) === Math.max(1, version));
  }

  /** Counts who is for and against this node in a dispute. */
  tally(dispute: Dispute, isContradicted: boolean): Tally {
    const { core, state } = this.#deps;
    const { difference } = dispute;
    const others = (dispute.others ?? []).filter(({ index }) => index > 0 && index === difference?.index);
    const alike = others.filter(
      ({ digest, outcome }) =>
        outcome === difference!.outcome || (digest !== null && digest === difference!.digest),
    );
    const against = Math.max(this.#votesAgainst(dispute), 1 + alike.length);
    const isLeader = core.role === 'leader';
    const isBacked = !isLeader && core.leader !== 0 && !this.#differing.has(core.leader);
    const { voters } = core.config;
    // With two voters, the leader decides. A difference from any other node must not stop a voter, which may
    // be the healthy node.
    const hasMajority = (votes: number): boolean =>
      2 * votes > voters.length || (voters.length === 2 && this.#differing.has(core.leader));
    const isOutvoted = isContradicted
      ? hasMajority(against)
      : hasMajority(this.#votesAgainst(dispute)) && !(isBacked && state.effects !== null);
    const allDiffer = !isOutvoted && others.length > alike.length;
    return { against, isBacked, isOutvoted, allDiffer };
  }

  /** Counts the voters that have reported the same as the peer of this dispute. */
  #votesAgainst({ report, difference }: Dispute): number {
    const { core, reports } = this.#deps;
    // If the other nodes also differ from each other, they are not a majority against this one.
    const agrees = (id: NodeId): boolean => {
      const theirs = this.#differing.get(id)!.difference;
      if (theirs === undefined) return false;
      if (theirs !== null && theirs.index > 0 && theirs.index === difference?.index)
        return theirs.outcome === difference.outcome;
      const other = reports.of(id);
      return other?.checkIndex !== report.checkIndex || other.answersHash === report.answersHash;
    };
    return [...this.#differing.keys()].filter(
      (id) => isVoter(core.config, id) && !this.#corrected.has(id) && this.runsSameVersion(id) && agrees(id),
    ).length;
  }

  standingOf(index: Index): Standing {
    if (this.allDiffer) return 'allDiffer';
    return this.#confirmed?.has(index) === true ? 'confirmed' : 'unconfirmed';
  }

  /** Returns the voters that have yet to say what they have done with the entry of a dispute. */
  unheardIn(peer: NodeId, { difference, awaited }: Dispute): NodeId[] {
    const { core, id: own } = this.#deps;
    // If all nodes differ (for example, because a command reads a clock), no voter's reply would help.
    if (difference?.answeredBy !== null || (difference.standing ?? 'allDiffer') === 'allDiffer') return [];
    if (this.standingOf(difference.index) !== 'unconfirmed' || !isVoter(core.config, peer)) return [];
    if (awaited !== undefined) return core.config.voters.filter((id) => awaited.has(id));
    // The leader of the current term reports its result without being asked.
    if (!this.runsSameVersion(peer) || core.termAt(difference.index) === core.term) return [];
    return core.config.voters.filter((id) => id !== own && id !== peer);
  }

  /**
   * Returns the voters whose reply this node needs before it serves again. A voter that is down counts only
   * if it may have answered a client.
   */
  awaitedAmong(unheard: NodeId[], { difference }: Dispute): NodeId[] {
    const { connected, core } = this.#deps;
    if (unheard.length === 0 || core.leader === 0 || difference!.standing === 'confirmed') return unheard;
    const leaders = this.#confirmed?.leadersSince(difference!.index) ?? difference!.leaders ?? unheard;
    return unheard.filter((id) => leaders.includes(id) || connected.has(id));
  }

  mayYieldTo(peer: NodeId): boolean {
    return !this.#hasUncheckedAnswers(peer) && !this.allDiffer;
  }

  /**
   * Whether a difference that could not be located may concern a result that this node gave a client. A
   * majority cannot overrule such a result.
   */
  mayHaveAnswered(peer: NodeId, { isUnanswered = false }: Dispute): boolean {
    return this.#corrected.has(peer) || (isUnanswered && this.#hasUncheckedAnswers(peer));
  }

  #hasUncheckedAnswers(peer: NodeId): boolean {
    const { effectsExchange, state } = this.#deps;
    return (state.effects?.answeredIndex ?? 0) > (effectsExchange.agreed.get(peer) ?? 0);
  }
}
