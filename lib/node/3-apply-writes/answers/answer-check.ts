import { PeerKind } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeEffectsQuestion, type EffectsQuestion } from '../../../../protocol/peer/peer-effects.ts';
import type { PeerReport } from '../../../../protocol/peer/peer-report.ts';
import type { SnapshotManifest } from '../../../../protocol/peer/peer-transfer.ts';
import type { TermTail } from '../../../../protocol/peer/term-tails.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { Divergence } from '../../../log/directory/answer-files.ts';
import { EFFECTS_LEVEL } from '../../../machine/engine-levels.ts';
import { type Finding, problem, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { AnswerRecorder } from '../../0-base/opened/answer-recorder.ts';
import { answersHold } from './answers-hold.ts';
import { ConfirmedEntries } from './confirmed-entries.ts';
import { detailOf, type Dispute, isContradiction, isOpen, isPaused } from './dispute.ts';
import { DisputeFacts, type Tally } from './dispute-facts.ts';
import { advice, verdictOf } from './divergence.ts';
import type { Difference, EffectsExchange } from './effects-exchange.ts';
import { OwnSums } from './own-sums.ts';
import { TakeOverCheck } from './take-over-check.ts';
import { UncheckedTails } from './unchecked-tails.ts';

/**
 * How often a peer is queried. A query is lost if the data lane of a peer that has just started is not
 * connected yet.
 */
const MAX_QUERIES = 5;

const FETCHING =
  "this node's state does not match the answers that clients received, so it is fetching the leader's state";

export interface AnswerCheckDeps extends Pick<
  CommonDeps,
  | 'id'
  | 'core'
  | 'holds'
  | 'log'
  | 'loop'
  | 'machine'
  | 'state'
  | 'registry'
  | 'reports'
  | 'connected'
  | 'options'
  | 'logger'
  | 'failed'
  | 'wake'
> {
  readonly effectsExchange: Pick<
    EffectsExchange,
    | 'ask'
    | 'askOnceApplied'
    | 'askOnceReported'
    | 'testify'
    | 'refuseSnapshot'
    | 'showHistory'
    | 'handleQuery'
    | 'agreed'
  >;
  readonly stateRepair: {
    readonly wantedIndex: Index;
    readonly isForPage: boolean;
    begin(failure: Error, index: Index, beforeAsking: (leader: NodeId) => unknown): void;
    end(): void;
  };
  readonly answerRecorder: AnswerRecorder | null;
}

/**
 * Compares the sum of this node's answers to all commands so far with those of other nodes. Replicas that applied the
 * same entries gave the same answers and made the same writes. If two differ (because a bit flipped in memory, or their
 * code does not do the same), this class gathers the facts for `verdictOf`. A node whose state is wrong serves nothing,
 * takes no snapshot and reports no sums until it has another's, also after a restart.
 */
export class AnswerCheck {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.effectsQuestion],
    handle: (from, _kind, ...frame) => this.handleQuery(from, decodeEffectsQuestion(...frame)),
  };
  readonly #deps: AnswerCheckDeps;
  readonly #sums = new OwnSums();
  /** The last index at which another node had the same sum. */
  #agreedIndex: Index = 0;
  /** Nodes whose sums differ from this node's. */
  readonly #differing = new Map<NodeId, Dispute>();
  /** Peers that were told that their result differs from an answer that this node gave a client. */
  readonly #corrected = new Set<NodeId>();
  /** The last entry that an earlier process has applied. */
  readonly #startIndex: Index;
  /** Whether this process has neither agreed with a leader (or as one) yet, nor been repaired. */
  #isCatchingUp: boolean;
  #hasStopped = false;
  readonly #takeOver: TakeOverCheck;
  /** Null unless the machine is a user's. */
  readonly #confirmed: ConfirmedEntries | null;
  readonly #tails: UncheckedTails | null;
  readonly #facts: DisputeFacts;
  /** The term in which all disputes were last judged. */
  #judgedTerm = 0;
  #cancelInquiry: (() => void) | null = null;

  constructor(deps: AnswerCheckDeps) {
    this.#deps = deps;
    this.#takeOver = new TakeOverCheck(deps, {
      hasCompared: (peer, index) =>
        this.#differing.has(peer) || (deps.effectsExchange.agreed.get(peer) ?? -1) >= index,
      isDisputed: () => this.#facts.someDispute(isOpen),
    });
    this.#confirmed = deps.state.effects ? new ConfirmedEntries(deps) : null;
    this.#tails = deps.state.effects ? new UncheckedTails(deps) : null;
    this.#facts = new DisputeFacts(deps, this.#differing, this.#corrected, this.#confirmed);
    this.#startIndex = deps.state.appliedIndex;
    this.#isCatchingUp = Boolean(deps.state.effects);
    const divergence = deps.answerRecorder?.divergence;
    if (divergence) this.#fetchState(divergence, '');
    deps.holds.register(answersHold(this, deps));
  }

  /** Index at which the last sum was taken; 0 if there is none, or it is wrong. */
  get lastIndex(): Index {
    return this.isWrong ? 0 : this.#sums.lastIndex;
  }

  /** The sum at `lastIndex`; 0 if there is none. */
  get lastSum(): number {
    return this.#sums.at(this.lastIndex) ?? 0;
  }

  /** Whether the machine runs a user's code, which may differ between nodes. */
  get isOfUser(): boolean {
    return this.#deps.state.effects !== null;
  }

  /** Whether this node knows that its state is not the cluster's. */
  get isWrong(): boolean {
    const { isForPage, wantedIndex } = this.#deps.stateRepair;
    return this.#hasStopped || (wantedIndex > 0 && !isForPage);
  }

  /** Whether the state of this node may be wrong, or half changed. */
  get isInDoubt(): boolean {
    return this.#deps.state.pager.lost !== null || this.mayDiffer;
  }

  /** Whether another node differs, and none has agreed since. */
  get mayDiffer(): boolean {
    return (
      this.holdsSnapshots ||
      this.#facts.someDispute(
        ({ report, difference }) =>
          // With a user's machine, another node's agreement proves nothing: it may run the same wrong code.
          (difference === null && this.isOfUser) ||
          (report.checkIndex > this.#agreedIndex && difference?.answeredBy !== 'own'),
      )
    );
  }

  /** The node whose state an operator has chosen over this one's, until it has arrived. */
  get chosenNode(): NodeId | undefined {
    const divergence = this.#deps.answerRecorder?.divergence;
    return divergence?.isSettled === true ? divergence.peer : undefined;
  }

  /** Whether the commands of a user's machine must be refused, because a member that runs has another state. */
  get refusesCommands(): boolean {
    const { connected } = this.#deps;
    return this.#differing.size > 0 && [...this.#differing.keys()].some((peer) => connected.has(peer));
  }

  /** Whether the state is wrong, or the nodes are finding out whether it is. */
  get holdsSnapshots(): boolean {
    return this.isWrong || this.#facts.someDispute(isOpen);
  }

  /** Whether nothing may be applied or read, because the state is being replaced, or may have to be. */
  get holdsState(): boolean {
    if (this.isWrong || this.#takeOver.isWaiting) return true;
    if (this.#differing.size === 0) return false;
    // A peer that is slow to answer must not hold up the leader, which is nearly always right.
    const mayWait = this.#isCatchingUp || this.#deps.core.role !== 'leader';
    return this.#facts.someDispute(
      (dispute) =>
        (dispute.difference === undefined && (mayWait || dispute.isWithLeader === true)) ||
        dispute.others === null ||
        dispute.awaitsLaterEntries === true ||
        isPaused(dispute),
    );
  }

  /** The last entry that may be applied. */
  get limit(): Index {
    return this.#takeOver.limit;
  }

  /** Whether each voter that runs has checked the answers that this node has given, or knows that its own differ. */
  get isConfirmed(): boolean {
    const { connected, core, effectsExchange, reports, state } = this.#deps;
    const answeredIndex = state.engineLevel < EFFECTS_LEVEL ? 0 : (state.effects?.answeredIndex ?? 0);
    const isPending = (id: NodeId): boolean =>
      (effectsExchange.agreed.get(id) ?? 0) < answeredIndex &&
      connected.has(id) &&
      !this.#corrected.has(id) &&
      reports.of(id)?.checkIndex !== 0;
    return !core.config.voters.some((id) => id !== this.#deps.id && isPending(id));
  }

  /** Whether this leader has yet to compare with `peer` what earlier leaders have answered, or to judge a difference. */
  awaitsComparison(peer: NodeId): boolean {
    const { core, effectsExchange, registry, state } = this.#deps;
    if (!this.isOfUser || state.engineLevel < EFFECTS_LEVEL) return false;
    if (registry.factsOf(peer) === undefined) return false;
    if (this.holdsSnapshots) return true;
    return !this.#differing.has(peer) && (effectsExchange.agreed.get(peer) ?? 0) < core.termStartIndex - 1;
  }

  close(): void {
    this.#takeOver.close();
    this.#cancelInquiry?.();
  }

  /** See `SnapshotManifest.tails`. */
  tailsThrough(index: Index): TermTail[] {
    return this.#facts.allDiffer ? [] : (this.#tails?.through(index) ?? []);
  }

  /** Whether a snapshot may replace the state. If it would take back an answer, this node and its sender stop. */
  admits(from: NodeId, { tails = [] }: SnapshotManifest): boolean {
    // Refuse snapshots from any node but the chosen one: the operator may have forgotten to settle the
    // sender's directory.
    if (this.#hasStopped || (this.chosenNode ?? from) !== from) return false;
    const entry = this.#tails?.offered(tails);
    if (entry === undefined || this.isWrong || this.#facts.allDiffer) return true;
    const { effectsExchange, failed, id } = this.#deps;
    const error = this.#noteLateReturn(from, id, entry.index);
    effectsExchange.refuseSnapshot(from, entry.index, () => failed(error));
    return false;
  }

  /** No node can run the later entries on the state of `lateNode`, so only an operator can choose. */
  #noteLateReturn(peer: NodeId, lateNode: NodeId, index: Index): CordwoodError {
    const divergence = { index, term: 0, digest: null, peer, isUndecidable: true, lateNode };
    this.#hasStopped = true;
    this.#deps.answerRecorder?.noteDivergence(divergence);
    const text = advice.undecidable(divergence);
    return new CordwoodError('STATE_DIVERGED', `${text}. First, entry ${index} differs`);
  }

  /** Only another node's snapshot corrects a wrong state: the node's own snapshot may have the same fault. */
  snapshotInstalled(isOwn: boolean): void {
    if (isOwn && this.isWrong) return;
    this.#deps.answerRecorder?.installed(isOwn);
    this.#tails?.installed(isOwn);
    this.#deps.stateRepair.end();
    this.#sums.clear();
    this.#differing.clear();
    this.#takeOver.review();
  }

  /** Called when the entry at `index` has been applied. */
  applied(index: Index): void {
    this.#confirmed?.applied(index);
    if (!this.#facts.allDiffer) this.#tails?.applied(index);
    this.#takeSum(index);
    // Judge again in a new term: the leader that a dispute waits for may be gone, and its successor must not
    // answer clients before the verdict.
    if (this.#differing.size > 0 && this.isOfUser && this.#judgedTerm !== this.#deps.core.term) {
      this.#judgedTerm = this.#deps.core.term;
      for (const [peer, dispute] of this.#differing) this.#judge(peer, dispute);
    }
    this.#takeOver.review();
  }

  #takeSum(index: Index): void {
    const { reports, state } = this.#deps;
    if (!this.#sums.take(index, state)) return;
    for (const [id, report] of reports.all()) if (report.checkIndex === index) this.compare(id, report);
  }

  /** Names the members whose answers differ, as long as it is not decided who is faulty. */
  findings(): Finding[] {
    if (this.chosenNode !== undefined)
      return [problem('node', 'ANSWERS_DIFFER', advice.settled(this.chosenNode))];
    if (this.isWrong) return this.#hasStopped ? [] : [problem('node', 'ANSWERS_DIFFER', FETCHING)];
    const members = this.#deps.core.config.members.filter(({ id }) => this.#differing.has(id));
    return members.map(({ id }) => {
      const dispute = this.#differing.get(id)!;
      const { report, difference, isOfMachine = false } = dispute;
      if (isPaused(dispute))
        return problem('node', 'ANSWERS_DIFFER', this.#whyPaused(id, dispute), { peer: id });
      const cause = isOfMachine ? advice.allDiffer() : 'one of the two nodes is faulty';
      const text = `the answers of this node and of node ${id} differ at entry ${report.checkIndex}: ${cause}`;
      return warning('peer', 'ANSWERS_DIFFER', text + detailOf(difference), { peer: id });
    });
  }

  /** Compares this node's sum with what node `from` has reported. */
  compare(from: NodeId, report: PeerReport): void {
    const earlier = this.#differing.get(from);
    // A restart of the peer settles nothing.
    if (earlier !== undefined && isPaused(earlier) && report.checkIndex < earlier.difference!.index) return;
    // The peer reports no sum: it has discarded its state, or has only just started.
    if (report.checkIndex === 0 && !isContradiction(earlier?.difference?.answeredBy)) {
      // A former leader may have restarted before its answer arrived. It can still show what it has told its clients.
      if (earlier?.isWithLeader === true && earlier.difference === undefined) earlier.isSumWithdrawn = true;
      else this.#differing.delete(from);
    }
    const own = this.#sums.at(report.checkIndex);
    if (own === undefined || this.isWrong) return;
    if (own === report.answersHash) {
      this.#differing.delete(from);
      this.#corrected.delete(from);
      const { leader, role } = this.#deps.core;
      if (from === leader || role === 'leader') this.#isCatchingUp = false;
      this.#agreedIndex = Math.max(this.#agreedIndex, report.checkIndex);
      this.#deps.effectsExchange.agreed.set(from, report.checkIndex);
      this.#confirmed?.agreed(from, report.checkIndex);
      this.#tails?.agreed();
      this.#takeOver.review();
      return;
    }
    const known = this.#differing.get(from);
    if (known !== undefined && known.isUnanswered !== true && known.isSumWithdrawn !== true) {
      known.report = report;
      this.#judge(from, known);
      return;
    }
    const hasLed = this.#confirmed?.wasLedBy(from, report.checkIndex) === true;
    const dispute: Dispute = { report, isWithLeader: hasLed && this.#facts.mayYieldTo(from) };
    this.#differing.set(from, dispute);
    if (dispute.isWithLeader === true && !this.#deps.connected.has(from)) this.#judgeSilent(from, dispute);
    else this.#ask(from, dispute, MAX_QUERIES);
  }

  #judgeSilent(peer: NodeId, dispute: Dispute): void {
    dispute.difference = null;
    dispute.isUnanswered = true;
    this.#judge(peer, dispute);
  }

  /** Called when a witness has passed on the sum of a leader that went silent. */
  #heedSum(answerer: NodeId, checkIndex: Index, answersHash: number): void {
    const isEqual = (this.#sums.at(checkIndex) ?? answersHash) === answersHash;
    if (isEqual || this.#differing.get(answerer)?.difference || !this.#facts.mayYieldTo(answerer)) return;
    const dispute: Dispute = { report: { checkIndex, answersHash }, isWithLeader: true };
    this.#differing.set(answerer, dispute);
    this.#judgeSilent(answerer, dispute);
  }

  #ask(peer: NodeId, dispute: Dispute, tries: number): void {
    const { connected, effectsExchange, logger, wake } = this.#deps;
    const index = dispute.report.checkIndex;
    effectsExchange.ask(peer, index, (difference, gap) => {
      if (gap === 'unanswered' && tries > 1 && connected.has(peer)) {
        this.#ask(peer, dispute, tries - 1);
        return;
      }
      dispute.difference ??= difference;
      dispute.askedIndex = index;
      dispute.isUnanswered = gap !== undefined;
      // A peer that abstains knows that its own state is wrong.
      if (gap !== 'unanswered') dispute.isWithLeader = false;
      const text =
        'the answers of this node and of another differ: the same commands ' +
        'gave different results, so one of the two nodes is faulty';
      logger.error({ peer, index }, text + detailOf(difference));
      const isMoot = dispute.isSumWithdrawn === true && !isContradiction(dispute.difference?.answeredBy);
      if (isMoot && this.#differing.get(peer) === dispute) this.#differing.delete(peer);
      this.#judge(peer, dispute);
      wake();
    });
  }

  handleQuery(from: NodeId, query: EffectsQuestion): void {
    if (query.refusesSnapshot === true) {
      if (!this.#hasStopped) this.#deps.failed(this.#noteLateReturn(from, from, query.first));
      return;
    }
    if (this.isWrong && query.isWitness === true) return;
    if (query.sum !== undefined) this.#heedSum(query.answerer ?? from, query.first, query.sum);
    const difference = this.#deps.effectsExchange.handleQuery(from, query, this.isWrong, (index) => ({
      standing: this.#facts.standingOf(index),
      leaders: this.#confirmed?.leadersSince(index),
    }));
    if (difference?.answeredBy === 'own') this.#corrected.add(from);
    if (difference === null) return;
    if (query.isWitness === true) this.#heed(from, query.answerer ?? from, difference);
    // Normally this node queries the peer in turn, to learn the command and the key. If both have answered
    // clients, the peer is about to stop, so its query is the only evidence.
    else if (difference.answeredBy === 'both') this.#learn(from, difference);
    else if (query.isPaused === true && !this.#differing.has(from)) {
      const dispute: Dispute = { report: { checkIndex: difference.index, answersHash: 0 } };
      this.#differing.set(from, dispute);
      this.#ask(from, dispute, MAX_QUERIES);
    }
  }

  #whyPaused(peer: NodeId, { awaited, difference }: Dispute): string {
    return advice.paused(peer, [...awaited!]) + detailOf(difference);
  }

  /** Asks with each heartbeat while this node pauses: it applies nothing, so there are no new sums to compare. */
  #inquire(): void {
    const { connected, options, wake } = this.#deps;
    this.#cancelInquiry = null;
    if (this.isWrong || !this.#facts.someDispute(isPaused)) return;
    this.#cancelInquiry = options.runtime.timer(options.heartbeatMs, () => {
      for (const [peer, dispute] of this.#differing) {
        // Members may have changed.
        if (isPaused(dispute)) this.#judge(peer, dispute);
        if (!isPaused(dispute) || dispute.isLogged === true) continue;
        dispute.isLogged = true;
        this.#deps.logger.error({ peer }, this.#whyPaused(peer, dispute));
      }
      this.#inquire();
      wake();
    });
    for (const [peer, dispute] of this.#differing) {
      if (!isPaused(dispute)) continue;
      for (const id of [peer, ...dispute.awaited!]) if (connected.has(id)) this.#inquireOf(id, peer, dispute);
    }
  }

  /** Asks node `id` about the entry of the dispute with `peer`. */
  #inquireOf(id: NodeId, peer: NodeId, dispute: Dispute): void {
    const { effectsExchange, reports, state, wake } = this.#deps;
    const hasApplied = (reports.of(id)?.checkIndex ?? 0) >= dispute.difference!.index;
    const done = (difference: Difference | null, gap?: string): void => {
      if (gap === 'unanswered' || !isPaused(dispute) || this.#differing.get(peer) !== dispute) return;
      if (id !== peer) {
        // A node replays what it has answered before it connects, so its first reply is final.
        if (difference !== null && isContradiction(difference.answeredBy)) this.#learn(id, difference);
        dispute.awaited!.delete(id);
      } else if (difference !== null) {
        // The peer has run the entry again, with a third result.
        const { index, outcome } = dispute.difference!;
        if (difference.index === index && difference.outcome !== outcome) dispute.isOfMachine = true;
        dispute.difference = difference;
      } else if (gap === 'abstains' || hasApplied) this.#differing.delete(peer);
      this.#judge(peer, dispute);
      wake();
    };
    effectsExchange.ask(id, state.appliedIndex, done, id === peer || undefined);
  }

  /**
   * Handles a witness's report of what `answerer` told a client. The dispute is recorded against the
   * answerer, so that the witness does not count as a second vote, and no message tells the operator to start
   * the witness.
   */
  #heed(witness: NodeId, answerer: NodeId, difference: Difference): void {
    const { connected, id, state } = this.#deps;
    const peer = answerer === id ? witness : answerer;
    // The witness knows of one entry. Whether later answers of this node rest on it, only the answerer can tell.
    if (state.effects!.answeredIndex < difference.index) this.#learn(peer, difference);
    else if (peer === witness) this.#learn(peer, { ...difference, answeredBy: 'both' });
    // A connected answerer may have reached the witness first, so wait for it. If this node stopped now,
    // those two would continue and never learn of this node's answers.
    else if (!connected.has(peer)) this.#learn(peer, { ...difference, answeredBy: 'other' });
  }

  #learn(peer: NodeId, difference: Difference): void {
    const dispute: Dispute = this.#differing.get(peer) ?? {
      report: { checkIndex: difference.index, answersHash: 0 },
    };
    const known = dispute.difference?.answeredBy;
    if (known !== 'both' && known !== difference.answeredBy) dispute.difference = difference;
    this.#differing.set(peer, dispute);
    this.#judge(peer, dispute);
  }

  #judge(peer: NodeId, dispute: Dispute): void {
    // A verdict may follow from an ordinary entry, and changes the holds.
    this.#deps.loop.notice();
    const { connected, core, id: own } = this.#deps;
    const { difference } = dispute;
    if (difference === undefined || this.isWrong || this.#differing.get(peer) !== dispute) return;
    if (difference === null && this.#facts.mayHaveAnswered(peer, dispute)) return;
    if (this.#awaitsLaterEntries(peer, dispute)) return;
    const runsSameVersion = this.#facts.runsSameVersion(peer);
    // Between versions, a difference that was not found is most likely one that the leader has answered.
    const byRole = peer === core.leader ? 'other' : core.role === 'leader' ? 'own' : null;
    const answeredBy = difference !== null ? difference.answeredBy : runsSameVersion ? null : byRole;
    const isContradicted = isContradiction(answeredBy);
    const needsOthers = runsSameVersion && isContradicted && dispute.others === undefined;
    if (needsOthers ? this.#askOthers(peer, dispute) : dispute.others === null) return;

    const tally = this.#facts.tally(dispute, isContradicted);
    const { isBacked, isOutvoted, allDiffer } = tally;
    const isLeader = core.role === 'leader';
    const { voters } = core.config;
    const isFound = difference !== null && difference.index > 0;
    if (allDiffer && runsSameVersion && dispute.isOfMachine !== true) {
      dispute.isOfMachine = true;
      this.#tails?.clear();
      this.#deps.logger.error({ peer }, advice.allDiffer() + detailOf(difference));
    }
    const unheard = this.#facts.unheardIn(peer, dispute);
    const awaited = this.#facts.awaitedAmong(unheard, dispute);
    const differsFromSilentLeader = difference === null && dispute.isWithLeader === true;
    const verdict = verdictOf({
      answeredBy,
      differsFromSilentLeader,
      runsSameVersion,
      isAheadAlone: this.#facts.isAhead && !(isBacked && this.#facts.runsSameVersion(core.leader)),
      isOutvoted,
      allDiffer,
      wasMissed: this.#isCatchingUp && (isFound ? difference.index > this.#startIndex : this.#facts.isAhead),
      isLeaderOnlyWitness:
        isFound && peer === core.leader && voters.some((id) => id !== own && !connected.has(id)),
      awaitsVoter: awaited.length > 0,
      isPeerConfirmed: difference?.standing === 'confirmed' && awaited.some((id) => !connected.has(id)),
      isLeaderUnopposed: peer === core.leader && awaited.length < unheard.length,
      isLeader: isLeader && !this.#takeOver.isPending,
    });
    this.#updatePause(dispute, verdict === 'pause', awaited);
    if (verdict === 'stay' || verdict === 'pause') return;

    const isProven = isFound && answeredBy === 'other';
    const index = isProven ? difference.index : dispute.report.checkIndex;
    const divergence = {
      index,
      term: core.termAt(index),
      digest: isProven ? difference.digest : null,
      sum: differsFromSilentLeader ? dispute.report.answersHash : undefined,
      peer,
      isUndecidable: verdict === 'undecidable',
    };
    this.#noteDivergence(divergence, difference);
    if (verdict === 'repair') this.#fetchState(divergence, detailOf(difference));
    else this.#stop(divergence, adviceOn(divergence, dispute, tally, runsSameVersion) + detailOf(difference));
  }

  /** Begins, continues or ends the pause in which this node waits for the `awaited` voters. */
  #updatePause(dispute: Dispute, pauses: boolean, awaited: readonly NodeId[]): void {
    const isNewPause = pauses && !isPaused(dispute);
    if (pauses || dispute.awaited !== undefined) dispute.awaited = new Set(pauses ? awaited : []);
    // The next heartbeat of an earlier pause would report this one before anybody has been asked.
    if (isNewPause) this.#cancelInquiry?.();
    if (isNewPause || (pauses && this.#cancelInquiry === null)) this.#inquire();
  }

  #noteDivergence(divergence: Divergence, difference: Difference | null): void {
    const { answerRecorder, state } = this.#deps;
    // Below `EFFECTS_LEVEL`, there may be no leader that can send its state.
    if (difference !== null || state.engineLevel >= EFFECTS_LEVEL) answerRecorder?.noteDivergence(divergence);
  }

  #stop({ isUndecidable, peer }: Divergence, message: string): void {
    const { effectsExchange, failed } = this.#deps;
    this.#hasStopped = true;
    const stop = (): void => failed(new CordwoodError('STATE_DIVERGED', message));
    // Send the history first. Otherwise the peer might continue with the others, as if its history had been
    // chosen.
    if (isUndecidable) effectsExchange.showHistory(peer, stop);
    else stop();
  }

  /**
   * A leader that returns reports its sum before it has caught up, so it seems to be the only one that has
   * answered. This node yields only if its own later answers hold in that history, too. Returns true while
   * that check is pending.
   */
  #awaitsLaterEntries(peer: NodeId, dispute: Dispute): boolean {
    const { effectsExchange, state, wake } = this.#deps;
    const { difference, askedIndex = 0, isOfMachine = false } = dispute;
    if (difference?.answeredBy !== 'other' || difference.index === 0 || isOfMachine) return false;
    if (dispute.awaitsLaterEntries === true) return true;
    const { answeredIndex } = state.effects!;
    if (answeredIndex <= askedIndex || answeredIndex < difference.index) return false;
    dispute.awaitsLaterEntries = true;
    effectsExchange.askOnceReported(peer, answeredIndex, (later) => {
      dispute.awaitsLaterEntries = false;
      dispute.askedIndex = answeredIndex;
      if (later?.answeredBy !== 'other') dispute.difference = { ...difference, answeredBy: 'both' };
      this.#judge(peer, dispute);
      wake();
    });
    return true;
  }

  /**
   * Finds out whether this node is the odd one out, one of many, or whether no two nodes agree, and then judges. Returns
   * false if there is nobody to ask.
   */
  #askOthers(peer: NodeId, dispute: Dispute): boolean {
    const { connected, core, effectsExchange, id: own, wake } = this.#deps;
    const asked = core.config.voters.filter((id) => id !== own && id !== peer && connected.has(id));
    const found: (Difference | null)[] = [];
    dispute.others = asked.length === 0 ? [] : null;
    for (const id of asked)
      effectsExchange.askOnceApplied(id, dispute.report.checkIndex, (difference) => {
        if (found.push(difference) < asked.length) return;
        dispute.others = found.filter((one) => one !== null);
        this.#judge(peer, dispute);
        wake();
      });
    return asked.length > 0;
  }

  #fetchState(divergence: Divergence, detail: string): void {
    const { index, peer } = divergence;
    const { effectsExchange, logger, stateRepair } = this.#deps;
    this.#isCatchingUp = false;
    logger.warn({ peer }, FETCHING + detail);
    const failure = new CordwoodError('STATE_DIVERGED', advice.noSource(peer, this.#deps.id) + detail);
    // The leader may have done the same as this node, and not know that it is wrong.
    stateRepair.begin(failure, index, (leader) => effectsExchange.testify(leader, divergence));
  }
}

/** Returns the message with which a node stops. */
function adviceOn(
  divergence: Divergence,
  { report }: Dispute,
  tally: Tally,
  runsSameVersion: boolean,
): string {
  if (divergence.isUndecidable) return advice.undecidable(divergence);
  if (!runsSameVersion) return advice.betweenVersions(divergence.peer);
  return tally.isOutvoted
    ? advice.outvoted(tally.against, report.checkIndex)
    : advice.contradicted(divergence.peer);
}
