import { CordwoodError } from '../../../protocol/errors.ts';
import type { PeerReport } from '../../../protocol/peer/peer-report.ts';
import { isVoter } from '../../core/quorum.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { EFFECTS_LEVEL, MACHINE_VERSIONS_LEVEL } from '../../machine/engine-levels.ts';
import { versionsOf } from '../../machine/questions.ts';
import { engineFeature, versionIn } from '../../machine/features.ts';
import { type Finding, warning } from '../../util/finding.ts';
import { setNewest } from '../../util/recently-used.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Difference, EffectsExchange } from './effects-exchange.ts';

/**
 * The sum of the answers is stored after each entry whose index is a multiple of this, and after the first entry of
 * each second. Multiples give nodes common entries to compare, however fast they are; seconds make a quiet cluster
 * compare, too. For a user's machine it is stored after every entry, so that the last one before a pause counts as well.
 */
const CHECK_EVERY = 256;
/** How many of its own sums a node remembers, to compare them with those of nodes that are behind. */
const MAX_CHECKS = 1024;

export interface AnswerCheckDeps extends Pick<
  CommonDeps,
  'core' | 'state' | 'registry' | 'reports' | 'logger' | 'failed' | 'wake'
> {
  readonly effectsExchange: Pick<EffectsExchange, 'ask'>;
  readonly repair: {
    readonly wantedIndex: Index;
    readonly isForPage: boolean;
    begin(failure: Error): void;
    end(): void;
  };
}

interface Dispute {
  /** The last report that differed. */
  report: PeerReport;
  /** Undefined while the nodes are looking for it; null if they have not found it. */
  difference?: Difference | null;
}

/**
 * Compares the sum of this node's answers to all commands so far with those of other nodes. Replicas that applied the
 * same entries gave the same answers and made the same writes. A node that differs from the others (because a bit flipped in memory, or its
 * machine is not deterministic) must not serve any longer, because it is unknown what its state contains.
 */
export class AnswerCheck {
  readonly #deps: AnswerCheckDeps;
  /** This node's own sums, oldest first. */
  readonly #sums = new Map<Index, number>();
  #lastIndex: Index = 0;
  /** The last index at which another node had the same sum. */
  #agreedIndex: Index = 0;
  /** Second of the cluster's clock, which is the same on all nodes, at the last entry. */
  #second = 0;
  /** Nodes whose sums differ from this node's. */
  readonly #differing = new Map<NodeId, Dispute>();
  /** The last entry that an earlier process has applied. */
  readonly #startIndex: Index;
  /** Whether this process has neither agreed with a leader (or as one) yet, nor been repaired. */
  #isCatchingUp: boolean;

  constructor(deps: AnswerCheckDeps) {
    this.#deps = deps;
    this.#startIndex = deps.state.appliedIndex;
    this.#isCatchingUp = Boolean(deps.state.effects);
  }

  /** Index at which the last sum was taken. */
  get lastIndex(): Index {
    return this.#lastIndex;
  }

  /** The last sum; 0 if there is none. */
  get lastSum(): number {
    return this.#sums.get(this.#lastIndex) ?? 0;
  }

  /** Whether the state of this node may be wrong, or half changed. */
  get isInDoubt(): boolean {
    return this.#deps.state.pager.lost !== null || this.mayDiffer;
  }

  /** Whether another node differs, and none has agreed since. */
  get mayDiffer(): boolean {
    return (
      this.#isWrong ||
      [...this.#differing.values()].some(
        ({ report, difference }) => report.checkIndex > this.#agreedIndex && difference?.answeredBy !== 'own',
      )
    );
  }

  /** Whether nothing may be applied or read, because the state is being replaced, or may have to be. */
  get holdsState(): boolean {
    if (this.#isWrong || this.#deps.state.pager.lost !== null) return true;
    if (!this.#isCatchingUp || this.#differing.size === 0) return false;
    return [...this.#differing.values()].some(({ difference }) => difference === undefined);
  }

  /** Whether a member runs another version of the machine. */
  get isRollingOut(): boolean {
    const { core, state } = this.#deps;
    return state.effects !== null && core.config.members.some(({ id }) => !this.#runsSameVersion(id));
  }

  /** Called when a snapshot has replaced the state. */
  installed(): void {
    this.#deps.repair.end();
    this.#sums.clear();
    this.#differing.clear();
    this.#lastIndex = 0;
  }

  /** Called when the entry at `index` has been applied. */
  applied(index: Index): void {
    const { reports, state } = this.#deps;
    const second = Math.floor(state.timeMs / 1000);
    // Earlier releases have sums of only those two kinds, and must find the one that is reported to them.
    const keepsAll = state.effects !== null && state.engineLevel >= EFFECTS_LEVEL;
    if (second === this.#second && index % CHECK_EVERY !== 0 && !keepsAll) return;
    this.#second = second;
    setNewest(this.#sums, index, state.answersHash, MAX_CHECKS);
    this.#lastIndex = index;
    for (const [id, report] of reports.all()) if (report.checkIndex === index) this.compare(id, report);
  }

  /** Names the members whose answers differ, as long as no majority has decided who is faulty. */
  findings(): Finding[] {
    const members = this.#deps.core.config.members.filter(({ id }) => this.#differing.has(id));
    return members.map(({ id }) => {
      const { report, difference } = this.#differing.get(id)!;
      const text = `the answers of this node and of node ${id} differ at entry ${report.checkIndex}: one of the two is faulty`;
      return warning('peer', 'ANSWERS_DIFFER', text + detailOf(difference), { peer: id });
    });
  }

  /** Compares this node's sum with what node `from` has reported. */
  compare(from: NodeId, report: PeerReport): void {
    const own = this.#sums.get(report.checkIndex);
    if (own === undefined || this.#isWrong) return;
    if (own === report.answersHash) {
      this.#differing.delete(from);
      const { leader, role } = this.#deps.core;
      if (from === leader || role === 'leader') this.#isCatchingUp = false;
      this.#agreedIndex = Math.max(this.#agreedIndex, report.checkIndex);
      return;
    }
    const known = this.#differing.get(from);
    if (known !== undefined) {
      known.report = report;
      this.#judge(from, known);
      return;
    }
    const dispute: Dispute = { report };
    this.#differing.set(from, dispute);
    this.#deps.effectsExchange.ask(from, report.checkIndex, (difference) => {
      dispute.difference = difference;
      const text = 'the answers of this node and of another differ: one of the two is faulty';
      this.#deps.logger.error({ peer: from, index: report.checkIndex }, text + detailOf(difference));
      if (this.#differing.get(from) === dispute) this.#judge(from, dispute);
      this.#deps.wake();
    });
  }

  /**
   * Stops this node if it is the one that is wrong. But a node that was down for an upgrade cannot help meeting entries
   * of the old code, so it gets the leader's state once.
   */
  #judge(peer: NodeId, dispute: Dispute): void {
    const { core, failed, logger, repair } = this.#deps;
    const { difference } = dispute;
    if (difference === undefined || this.#isWrong) return;
    const text = this.#runsSameVersion(peer)
      ? this.#byMajority(dispute)
      : this.#betweenVersions(peer, difference);
    if (text === null) return;
    const failure = new CordwoodError('STATE_DIVERGED', text + detailOf(difference));
    const wasMissed = difference === null ? this.#isAhead : difference.index > this.#startIndex;
    if (!this.#isCatchingUp || !wasMissed || core.role === 'leader') {
      failed(failure);
      return;
    }
    this.#isCatchingUp = false;
    const notice =
      "this node's code treats entries that it has missed differently, so it fetches the leader's state";
    logger.warn({ peer }, notice + detailOf(difference));
    repair.begin(failure);
  }

  get #isWrong(): boolean {
    const { isForPage, wantedIndex } = this.#deps.repair;
    return wantedIndex > 0 && !isForPage;
  }

  /** Whether this node runs a version of the machine that has not begun. */
  get #isAhead(): boolean {
    const { features, machine } = this.#deps.state;
    return versionsOf(machine).some(({ prefix, version }) => versionIn(features, prefix) < version);
  }

  #byMajority({ report, difference }: Dispute): string | null {
    const { core, reports } = this.#deps;
    const { voters } = core.config;
    // If the other nodes also differ from each other, they are not a majority against this one.
    const agrees = (id: NodeId): boolean => {
      const theirs = this.#differing.get(id)!.difference;
      if (theirs === undefined) return false;
      if (theirs !== null && theirs.index === difference?.index) return theirs.outcome === difference.outcome;
      const other = reports.of(id);
      return other?.checkIndex !== report.checkIndex || other.answersHash === report.answersHash;
    };
    const against = [...this.#differing.keys()].filter(
      (id) => isVoter(core.config, id) && this.#runsSameVersion(id) && agrees(id),
    ).length;
    // Of two voters, the leader decides. A difference from any other node must not stop one: it may be the healthy one.
    const outvoted = 2 * against > voters.length || (voters.length === 2 && this.#differing.has(core.leader));
    if (!outvoted) return null;
    return (
      `the answers of this node differ from those of ${against} others at entry ${report.checkIndex}: its memory is faulty, or ` +
      'its machine does not do the same on every node; start it again, and if it stops again, fix the machine, or replace ' +
      'the member with a new one'
    );
  }

  /**
   * Between two versions of a machine, a majority proves nothing: it only shows how far the roll-out has come. What a
   * client was told must stay true, so the node that answered is right. If neither did, the version in force is, unless
   * the leader does as this node does.
   */
  #betweenVersions(peer: NodeId, difference: Difference | null): string | null {
    const { core } = this.#deps;
    const byRole = peer === core.leader ? 'other' : core.role === 'leader' ? 'own' : null;
    const answeredBy = difference === null ? byRole : difference.answeredBy;
    if (answeredBy === 'own') return null;
    if (answeredBy === null) {
      const isBacked =
        core.role !== 'leader' && !this.#differing.has(core.leader) && this.#runsSameVersion(core.leader);
      if (!this.#isAhead || isBacked) return null;
    }
    return (
      `this node and node ${peer} run different versions of the machine, which did different things before the new one had ` +
      `begun. Start this node with the code of node ${peer}. Then let the new code do as the old one did while meta.version ` +
      'is the old one, and roll it out again'
    );
  }

  /** Earlier releases announce no versions. */
  #runsSameVersion(id: NodeId): boolean {
    const { registry, state } = this.#deps;
    const versions = versionsOf(state.machine);
    if (versions.length === 0 || !registry.supports(id, engineFeature(MACHINE_VERSIONS_LEVEL))) return true;
    const { features } = registry.factsOf(id)!;
    return versions.every(({ prefix, version }) => versionIn(features, prefix) === Math.max(1, version));
  }
}

function detailOf(difference: Difference | null | undefined): string {
  return difference ? `. First, ${difference.text}` : '';
}
