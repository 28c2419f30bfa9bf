import { PeerKind, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import {
  decodeRepairAnswer,
  decodeRepairNotice,
  decodeRepairQuestion,
} from '../../../../protocol/peer/peer-repair.ts';
import { awaitsDescriptor, type BadPage } from '../../../bytes/paging/bad-pages.ts';
import { isVoter } from '../../../core/quorum.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { PAGE_DIRECTORY } from '../../../log/directory-layout.ts';
import { PAGE_FILES_LEVEL } from '../../../machine/engine-levels.ts';
import { type Finding, problem } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { RepairConstraints } from '../../0-base/holds/repair-constraints.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import { BetterLeaders } from './better-leaders.ts';
import type { StateRepair } from '../../3-apply-writes/snapshots/state-repair.ts';
import { BlockedEntry, type BlockedEntryDeps } from './blocked-entry.ts';
import { AbsentVolume, NO_PAGE_FILES } from './pages/absent-volume.ts';
import { BulkRepair, type BulkRepairDeps } from './pages/bulk-repair.ts';
import { KnownDamage, type KnownDamageDeps } from './pages/known-damage.ts';
import { PageFetch, type PageFetchDeps } from './pages/page-fetch.ts';
import { PageSupply, type PageSupplyDeps } from './pages/page-supply.ts';
import { ReadFaults } from './pages/read-faults.ts';
import { Rewind, type RewindDeps } from './pages/rewind.ts';
import type { Amendments } from './loss/amendments.ts';
import type { AnsweredCommands } from './loss/answered-commands.ts';
import { type DamagedTransfersDeps, filesToSendDamaged } from './loss/damaged-transfers.ts';
import { damageFindings } from './loss/loss-reports.ts';
import { LostCommands, type LostCommandsDeps } from './loss/lost-commands.ts';
import { NOT_BLOCKED, RepairNotices, type RepairNoticesDeps } from './loss/repair-notices.ts';
import { waysOut } from './loss/ways-out.ts';
import { nextStep, type RepairFacts, type RepairState, type RepairStep, STATE_DURING } from './next-step.ts';
import type { SnapshotReceiver } from '../../3-apply-writes/snapshots/snapshot-receiver.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import { Cause, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

export const REPAIRING =
  'a page on disk cannot be read; this node will serve requests again once it has read or repaired the page';

/** How long a command that has hit a read error waits for the error to clear, before the node rewinds. */
const TRANSIENT_ERROR_TIMEOUTS = 2;
/** A leader that cannot rewind stops if no other node has taken over after this many election timeouts. */
const HAND_OVER_TIMEOUTS = 10;
/** A disk that damages all that is written would make a node rewind forever. */
const MAX_REWINDS = 5;

interface Queries {
  refuseAll(status: typeof Status.shuttingDown, reason: string, code: 'BUSY'): void;
}

type PartDeps = BlockedEntryDeps &
  BulkRepairDeps &
  DamagedTransfersDeps &
  KnownDamageDeps &
  LostCommandsDeps &
  PageFetchDeps &
  PageSupplyDeps &
  RepairNoticesDeps &
  RewindDeps;

export type PageRepairDeps = PartDeps &
  Pick<CommonDeps, 'failed' | 'holds'> & {
    readonly stateRepair: Pick<
      StateRepair,
      'beginForPage' | 'beginOptional' | 'end' | 'isForPage' | 'isOptional' | 'source'
    >;
    readonly receiver: Pick<SnapshotReceiver, 'isReceiving'>;
    readonly space: Pick<SpaceGuard, 'low'>;
    readonly reads: Queries;
    readonly waiting: Queries;
  };

/**
 * Repairs the damaged pages of a node, and helps its peers with theirs. In each turn it collects the facts, and takes the step that
 * `nextStep` returns. The comment in next-step.ts describes all stages. A restart forgets the repair's progress.
 */
export class PageRepair implements RepairConstraints {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.repairQuestion, PeerKind.repairAnswer, PeerKind.repairNotice],
    handle: this.#handleFrame.bind(this),
  };
  state: RepairState = 'healthy';
  /** Whether the state is partly changed, or older than what this node has shown to clients. */
  isOutOfService = false;
  /** Why the node is out of service, for clients and operators. */
  reason: string = REPAIRING;
  /** The voters that would do better as the leader. */
  successors: readonly NodeId[] = [];
  readonly amendments: Amendments;
  readonly answered: AnsweredCommands;
  readonly lostCommands: LostCommands;
  readonly blocked: BlockedEntry;
  readonly fetch: PageFetch;
  readonly notices: RepairNotices;
  readonly rewind: Rewind;
  readonly supply: PageSupply;
  readonly #deps: PageRepairDeps;
  readonly #faults: ReadFaults;
  readonly #bulk: BulkRepair;
  readonly #volume: AbsentVolume;
  readonly #known: KnownDamage;
  readonly #betterLeaders: BetterLeaders;
  /** Whether a state has been restored, and its bad pages are not all known yet. */
  #isSurveying: boolean;
  /** False while no repair is running here or on a peer, which lets `turn` return early. */
  #isActive: boolean;
  #rewinds = 0;
  #rereadMs = 0;
  #savingIndex: Index = 0;

  constructor(deps: PageRepairDeps, amendments: Amendments, answered: AnsweredCommands) {
    this.#deps = deps;
    this.amendments = amendments;
    this.answered = answered;
    this.lostCommands = new LostCommands(deps, this);
    this.rewind = new Rewind(deps);
    this.fetch = new PageFetch(deps, this.rewind.unchanged);
    this.supply = new PageSupply(deps, this);
    this.notices = new RepairNotices(deps, this.lostCommands);
    this.blocked = new BlockedEntry(deps, this);
    this.#faults = new ReadFaults(deps);
    this.#known = new KnownDamage(deps);
    this.#bulk = new BulkRepair(deps);
    this.#volume = new AbsentVolume(deps, this.fetch);
    this.#isSurveying = this.#isActive = deps.state.pager.bad.isSearching;
    this.#betterLeaders = new BetterLeaders(deps, this.notices);
    deps.holds.registerRepair(this);
    deps.holds.register({
      name: 'page repair',
      why: () =>
        this.state === 'healthy'
          ? 'a peer may need an earlier state for its repair; the hold ends when that repair has ended'
          : `page repair is in the state "${this.state}"; the hold ends when the pages are repaired or known to be lost`,
      applyLimit: () => this.#limit,
      stopsReads: () => this.isOutOfService,
      stopsSnapshots: () => this.forbidsSnapshots,
      // This status makes clients try another node.
      readRefusal: () =>
        this.isOutOfService ? { status: Status.shuttingDown, message: this.reason, code: 'BUSY' } : null,
      isOutOfService: () => this.isOutOfService,
      betterLeaders: () => this.successors,
      isPeerBlocked: (peer) => this.notices.indexOf(peer) !== 0,
    });
  }

  get applyLimit(): Index {
    return Math.min(this.#limit, this.amendments.limit);
  }

  /** The last entry that may be applied. Amendments have a separate hold. */
  get #limit(): Index {
    if (!this.#isActive) return Infinity;
    if (this.#isSurveying || this.rewind.kept.isBusy) return 0;
    return Math.min(this.blocked.index - 1, this.supply.limit, this.unsavedIndex);
  }

  get forbidsSnapshots(): boolean {
    const { blocked, fetch, notices, rewind, supply } = this;
    // Peers are still being asked for a damaged page, or the volume with the page files may yet be mounted.
    if ((!fetch.isDone && !this.#needsRoomFirst) || this.#volume.isAwaited) return true;
    if (!this.#isActive) return false;
    // A rewind needs the current snapshot, or a peer may need a state that only a rewind can reach.
    if (rewind.isWanted || rewind.kept.isBusy || notices.keepsSnapshot) return true;
    // A peer is fetching pages from the state at `supply.limit`, which a later snapshot would make unreachable. A limit at or after
    // `unsavedIndex` (normally `Infinity`) is no obstacle: this node applies nothing beyond that entry until a snapshot covers it.
    if (supply.limit < this.unsavedIndex) return true;
    // A refused command must be saved in any case: the leader may need this node to continue before it can send a snapshot.
    if (this.unsavedIndex < Infinity) return false;
    const { receiver, stateRepair } = this.#deps;
    // The snapshot that is arriving will replace the damaged state.
    if (stateRepair.isForPage && receiver.isReceiving) return true;
    // A node that is stuck at an entry keeps its files for the operator, unless a peer needs a snapshot to reach that entry.
    return (blocked.isStuck || this.#mayGetStuck) && notices.peerBefore(blocked.index) === undefined;
  }

  get awaitsEntries(): boolean {
    return this.blocked.index < Infinity || this.supply.limit < Infinity || this.fetch.awaitsEntries;
  }

  get isIdle(): boolean {
    return !this.#isActive && this.#deps.state.pager.bad.isEmpty;
  }

  get rewindIndex(): Index {
    return this.rewind.reach;
  }

  get cannotRewind(): boolean {
    return this.rewind.reach === Infinity || (this.blocked.obstacle?.times ?? 0) > MAX_REWINDS;
  }

  get unsavedIndex(): Index {
    return this.notices.unsavedIndex;
  }

  get counts(): Record<'damagedPages' | 'lostPages' | 'repairedPages' | 'repairedBytes' | 'rewinds', number> {
    const { bad, files } = this.#deps.state.pager;
    const { pages, bytes: repairedBytes } = this.fetch.counts;
    const repairedPages = pages + (files?.corrector.count ?? 0);
    const lostPages = [...bad.all()].filter(({ missing }) => missing?.isLost === true).length;
    return { damagedPages: bad.count, lostPages, repairedPages, repairedBytes, rewinds: this.#rewinds };
  }

  get awaitsCopy(): boolean {
    const { bad } = this.#deps.state.pager;
    return bad.count > 0 && [...bad.all()].some((page) => !this.fetch.isLackedBy(page));
  }

  get hasGaps(): boolean {
    return (this.#deps.state.pager.files?.void.liveBytes ?? 0) > 0;
  }

  /** Whether every damaged page of the current state has been found, and the peers have been asked for it. */
  get hasOutcomes(): boolean {
    return this.fetch.isDone && !this.isOutOfService;
  }

  rewindForSpace(): void {
    this.rewind.begin(false);
  }

  delaysTransferTo(peer: NodeId): boolean {
    return this.fetch.asksFirst(peer);
  }

  filesToSendDamaged(peer: NodeId, hasState: boolean): number[] {
    return filesToSendDamaged(this.#deps, this, peer, hasState);
  }

  findings(): Finding[] {
    const { state } = this.#deps;
    return [
      ...(this.isOutOfService
        ? [problem('node', 'QUARANTINED', this.reason, { data: { repair: this.state } })]
        : []),
      ...damageFindings(state, this.fetch),
      ...this.#faults.findings(),
    ];
  }

  #handleFrame(peer: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): void {
    if (kind === PeerKind.repairQuestion) this.supply.handle(peer, decodeRepairQuestion(bytes, start, end));
    else if (kind === PeerKind.repairAnswer) this.fetch.handle(peer, decodeRepairAnswer(bytes, start, end));
    else {
      const notice = decodeRepairNotice(bytes, start, end);
      if (notice.index === this.blocked.index && notice.index !== this.notices.indexOf(peer))
        this.fetch.askAgain(peer);
      this.notices.handle(peer, notice);
      if (notice.index === 0) this.supply.release(peer);
      else this.#bulk.peerIsBlocked();
    }
    if (kind === PeerKind.repairQuestion) this.#bulk.stopWaiting();
    this.#isActive = true;
    this.#deps.wake();
  }

  snapshotInstalled(isOwn: boolean, previousIndex: Index): void {
    if (!isOwn) {
      this.snapshotTaken();
      this.#bulk.end();
      this.#volume.isAwaited = false;
    }
    if (this.rewind.isWanted) this.#rewinds++;
    this.rewind.end();
    this.fetch.reset();
    const { answered } = this;
    answered.servedIndex = Math.max(answered.servedIndex, previousIndex);
    if (this.#deps.applier.applied < answered.servedIndex) this.#leaveService();
    this.#isSurveying = this.#isActive ||= this.isOutOfService || !this.#deps.state.pager.bad.isEmpty;
  }

  /** No rewind can reach the previous snapshot any more, so what was remembered for that is dropped. */
  snapshotTaken(): void {
    this.fetch.saved();
    this.rewind.unchanged.clear();
  }

  nextTurnMs(now: number): number {
    const isWaiting = this.isOutOfService || !this.notices.isQuiet || this.supply.limit < Infinity;
    const dueMs = Math.min(this.fetch.dueMs, isWaiting ? now + this.#deps.options.heartbeatMs / 2 : Infinity);
    // At least 1 ms ahead: while the state cannot be used, nothing is fetched, so an overdue fetch would make
    // the loop spin.
    return this.#isActive ? Math.max(dueMs, now + 1) : Infinity;
  }

  /** `KnownDamage` begins its record when the first page has been written. */
  get wakesOn(): Causes {
    return this.#deps.state.pager.files === null || this.#known.isNeeded ? NO_CAUSE : Cause.state;
  }

  nextVisitMs(): number {
    return this.#isActive || this.rewind.isWanted || this.#known.isUnsaved ? 0 : Infinity;
  }

  /** Called after entries were applied. */
  turn(now: number): void {
    const { core, state, wake } = this.#deps;
    const { bad, lost } = state.pager;
    const { blocked, fetch, notices, rewind } = this;
    if (fetch.isDone) this.#known.turn(now);
    this.#isActive ||= rewind.isWanted;
    if ((!this.#isActive && bad.isEmpty && lost === null) || core.installing) return;
    const [limit, isOutOfService] = [this.#limit, this.isOutOfService];
    this.#isActive = true;
    this.#observe(now);
    const step = nextStep(this.#facts(now));
    this.#take(step, now);
    this.#volume.turn(now);
    this.#enter(STATE_DURING[step]);
    this.#findSuccessors(now);
    rewind.turn(now, this.successors.length > 0);
    this.#isActive =
      step !== 'rest' ||
      this.isOutOfService ||
      blocked.obstacle !== null ||
      !notices.isQuiet ||
      !fetch.isIdle;
    if (this.#limit > limit || this.isOutOfService !== isOutOfService) wake();
  }

  /** Updates what is known about the damaged pages, and exchanges it with the peers. */
  #observe(now: number): void {
    const { applier, options, snapshots, state } = this.#deps;
    const { bad, lost } = state.pager;
    const { blocked, fetch, notices } = this;
    this.#faults.look(now);
    this.supply.turn(now);
    this.#bulk.turn(now, !fetch.isDone || fetch.peersMayHelp);
    if (lost !== null) {
      if (blocked.meet(lost, now))
        options.logger.error(
          { file: lost.file.number, position: lost.position, index: blocked.index },
          REPAIRING,
        );
      const needsPeer = lost.missing === null && !this.#mayPass(lost, now);
      if (needsPeer && !this.rewind.isWanted && !notices.hasBlockedPeers) this.#bulk.sparePeers(now);
      // A node that awaits the leader's snapshot does not report that it is blocked, because the leader would
      // then take no snapshot.
      notices.turn(now, this.#bulk.isAwaited ? NOT_BLOCKED : { index: blocked.index, lostAt: null });
      return;
    }
    blocked.forgetIfApplied();
    if (this.#bulk.isAwaited) return;
    // The snapshot at `unsavedIndex` waits for the fetched pages, so their content must not be from a later
    // entry.
    const last = Math.min(blocked.index - 1, this.unsavedIndex);
    fetch.turn(now, last < Infinity ? last : null, blocked.frozenPage, this.#isSurveying && bad.isListed);
    this.#isSurveying &&= !bad.isListed;
    blocked.turn(now);
    if (applier.applied === this.unsavedIndex && this.#savingIndex !== applier.applied) {
      this.#savingIndex = applier.applied;
      snapshots.renewPages(applier.applied);
    }
  }

  #facts(now: number): RepairFacts {
    const { bad, lost } = this.#deps.state.pager;
    const { blocked, fetch } = this;
    return {
      awaitsSnapshot: this.#bulk.isAwaited,
      isHalfChanged: lost !== null,
      mayPass: lost !== null && (awaitsDescriptor(lost) || this.#mayPass(lost, now)),
      canRewind: lost === null ? this.rewind.reach < Infinity : !this.cannotRewind,
      hasKeptState: blocked.isStuck && blocked.isInKeptState && fetch.isLackedBy(blocked.page!, []),
      logHasPage: fetch.needsRewind,
      snapshotHasPage: fetch.needsTransfer,
      isLeftBehind: blocked.isLeftBehind,
      hasNoWayPast: blocked.hasNoWayPast,
      badPages: bad.isEmpty ? 'none' : this.#bulk.isWanted ? 'many' : 'few',
      isSupplying: this.supply.limit < Infinity,
      isReplaying: this.#isReplaying,
    };
  }

  #take(step: RepairStep, now: number): void {
    const { options, stateRepair, state } = this.#deps;
    const { bad, lost } = state.pager;
    switch (step) {
      case 'read again':
        if (now < this.#rereadMs) break;
        this.#rereadMs = now + options.heartbeatMs;
        if (state.pager.reread(lost!)) this.rewind.begin();
        break;
      case 'rewind':
        this.rewind.begin();
        break;
      case 'return to the kept state':
        this.rewind.undo();
        break;
      case 'try a snapshot first':
      case 'fetch pages or a snapshot':
        stateRepair.beginOptional();
        break;
      case 'fetch a snapshot':
        stateRepair.beginForPage(null);
        break;
      case 'fetch a snapshot past the entry':
        stateRepair.beginForPage(null, 0, this.blocked.index);
        break;
      case 'fetch a snapshot or stop':
        this.#fetchSnapshot(lost ?? [...bad.all()][0]);
        break;
      case 'fetch pages':
      case 'replay':
      case 'supply':
      case 'wait for an operator':
      case 'rest':
        if (stateRepair.isForPage) stateRepair.end();
    }
    if (lost === null) this.#chooseSource(now);
  }

  #enter(state: RepairState): void {
    const isNews = state !== this.state;
    this.state = state;
    this.reason = this.#describe();
    if (isNews && state === 'needs an operator')
      this.#deps.options.logger.error({ needsOperator: true }, this.reason);
    const awaitsData = this.blocked.index < Infinity || this.#bulk.isAwaited || this.#volume.isAwaited;
    if (awaitsData || this.#isReplaying || this.unsavedIndex < Infinity) this.#leaveService();
    else this.isOutOfService = false;
  }

  #describe(): string {
    const { blocked, notices } = this;
    if (this.#volume.isAwaited) return NO_PAGE_FILES;
    if (!blocked.isStuck) return REPAIRING;
    const { index, membersDown, page } = blocked;
    if (this.state === 'needs an operator' || membersDown.length > 0)
      return waysOut(index, page!, membersDown, blocked.endsWithout(membersDown));
    const late = notices.peerBefore(index);
    const end =
      late === undefined
        ? 'until all members have looked for a copy'
        : `while node ${late} is blocked at an earlier entry: run cordwood explain ` +
          `on that node, or abandon its copy with cordwood member remove ${late}`;
    return `entry ${index} needs a damaged page that no node has supplied, and no later entry is applied ${end}`;
  }

  #findSuccessors(now: number): void {
    const { stateRepair } = this.#deps;
    // A peer that has denied the page may since have returned to a later state that it had kept.
    const needsSnapshot = (stateRepair.isForPage && !stateRepair.isOptional) || this.blocked.isStuck;
    const needs = needsSnapshot ? 'snapshot' : this.rewind.isWanted ? 'rewind' : 'time';
    const isHeldUp = this.isOutOfService || needsSnapshot || this.#bulk.isWanted;
    this.successors = this.#betterLeaders.find(
      now,
      isHeldUp ? { blockedIndex: this.blocked.index, needs } : null,
    );
  }

  /** If no voter is past the blocked entry, a learner may be. Learners take turns, since one may have nothing to send. */
  #chooseSource(now: number): void {
    const { core, options, receiver, stateRepair } = this.#deps;
    const { blocked, fetch } = this;
    if (!stateRepair.isForPage || !blocked.isStuck || this.successors.length > 0 || blocked.isInKeptState)
      stateRepair.source = 0;
    // An interrupted transfer from a former leader stays staged, and must not keep this node from choosing a source.
    else if (!receiver.isReceiving || stateRepair.source === 0) {
      const able = core.config.learners.filter((id) => fetch.needsSnapshotOf(blocked.page!, id));
      stateRepair.source =
        able[Math.floor(now / (HAND_OVER_TIMEOUTS * options.electionTimeoutMs)) % able.length] ?? 0;
    }
  }

  #mayPass({ absence, isCorrupt }: BadPage, now: number): boolean {
    const ageMs = now - this.blocked.obstacle!.sinceMs;
    return (
      !isCorrupt &&
      absence === null &&
      ageMs < TRANSIENT_ERROR_TIMEOUTS * this.#deps.options.electionTimeoutMs
    );
  }

  /**
   * Whether entries that were applied before are about to be replayed on a state with bad pages. False if
   * disk space is low, because the snapshot cannot wait then.
   */
  get #mayGetStuck(): boolean {
    const { applier, core, log, space, state } = this.#deps;
    const isStarting =
      core.leader !== 0 && applier.applied < Math.min(log.recovery.lastIndex, core.lastIndex);
    return state.pager.bad.count > 0 && !space.low && (isStarting || this.#isReplaying);
  }

  get #isReplaying(): boolean {
    return this.rewind.isWanted || this.#deps.applier.applied < this.answered.servedIndex;
  }

  /** Whether a nearly full disk needs a snapshot before the repair can continue, and the last one already has all the damage. */
  get #needsRoomFirst(): boolean {
    const { bad } = this.#deps.state.pager;
    if (
      !this.#deps.space.low ||
      this.blocked.index < Infinity ||
      bad.isSearching ||
      !this.fetch.awaitsEntries
    )
      return false;
    // `isRestored`: the file was loaded from a snapshot. Damage in any other file may still be undone by replaying the log.
    for (const { file } of bad.all()) if (!file.isRestored) return false;
    return true;
  }

  /** Called if the node cannot rewind. Then only the leader's snapshot or a restart helps. */
  #fetchSnapshot(page: BadPage | undefined): void {
    const { core, failed, options, stateRepair, state } = this.#deps;
    if (page === undefined) return;
    const text =
      `${PAGE_DIRECTORY}/${page.file.number}.pages cannot be read at byte ${page.position}. No data is lost: restart ` +
      'the node. If this happens again, replace its disk.';
    const failure = new CordwoodError('LOG_FAILED', text);
    const { config } = core;
    const hasOthers =
      config.members.length === 0 ||
      config.members.some(({ id }) => id !== options.id && isVoter(config, id));
    // Below that level, the leader may not support the request for a snapshot.
    if (!hasOthers || state.engineLevel < PAGE_FILES_LEVEL) failed(failure);
    else stateRepair.beginForPage(failure, HAND_OVER_TIMEOUTS * options.electionTimeoutMs);
  }

  #leaveService(): void {
    if (this.isOutOfService) return;
    this.isOutOfService = true;
    // Other nodes can answer now, and they still have the changes that watches wait for.
    for (const queries of [this.#deps.reads, this.#deps.waiting])
      queries.refuseAll(Status.shuttingDown, REPAIRING, 'BUSY');
  }
}
