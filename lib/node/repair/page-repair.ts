import { PeerKind, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import {
  decodeRepairAnswer,
  decodeRepairNotice,
  decodeRepairQuestion,
  type LoggedCommand,
  type RepairNotice,
} from '../../../protocol/peer/peer-repair.ts';
import { type BadPage, isGoneForGood } from '../../bytes/paging/bad-pages.ts';
import { isVoter } from '../../core/quorum.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { PAGE_DIRECTORY } from '../../log/directory-layout.ts';
import { LAST_COPY_LEVEL, PAGE_FILES_LEVEL, REFUSALS_LEVEL } from '../../machine/engine-levels.ts';
import { type Finding, problem } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';
import { Successors } from '../members/successors.ts';
import type { StateRepair } from '../snapshots/state-repair.ts';
import type { Amendments } from './amendments.ts';
import { InheritedLog } from './inherited-log.ts';
import { KnownDamage, type KnownDamageDeps } from './known-damage.ts';
import { hasLostMajority } from '../members/minority.ts';
import { AbsentVolume, NO_PAGE_FILES } from './missing/absent-volume.ts';
import { BulkRepair, type BulkRepairDeps } from './missing/bulk-repair.ts';
import { damageFindings } from './missing/loss-reports.ts';
import { PageFetch, type PageFetchDeps } from './page-fetch.ts';
import { PageSupply, type PageSupplyDeps } from './page-supply.ts';
import { ReadFaults } from './read-faults.ts';
import { positionOf, RepairNotices, type RepairNoticesDeps } from './repair-notices.ts';
import { Rewind, type RewindDeps } from './rewind.ts';

export const REPAIRING =
  'a page on the disk cannot be read, and this node answers again when it can, or has repaired it';

/** In election timeouts: how long a command that has met an error of the disk waits for it to pass, before the rewind. */
const PASSING = 2;
/** A leader that cannot rewind stops if no other node has taken over after this many. */
const HAND_OVER = 10;
/** A disk that damages all that is written would make a node rewind forever. */
const MAX_REWINDS = 5;

interface Queries {
  refuseAll(status: typeof Status.shuttingDown, reason: string, code: 'BUSY'): void;
}

type OfParts = BulkRepairDeps &
  KnownDamageDeps &
  PageFetchDeps &
  PageSupplyDeps &
  RepairNoticesDeps &
  RewindDeps;

export type PageRepairDeps = OfParts &
  Pick<CommonDeps, 'failed'> & {
    readonly repair: Pick<
      StateRepair,
      'beginForPage' | 'beginOptional' | 'end' | 'isForPage' | 'isOptional' | 'source'
    >;
    readonly amendments: Pick<Amendments, 'consentTo' | 'limit'>;
    readonly receiver: { readonly isReceiving: boolean };
    readonly lastCopy: { findings(): Finding[] };
    readonly undoneCommands: { findings(): Finding[] };
    readonly snapshots: { readonly stuckFiles: readonly number[] };
    readonly space: { readonly low: boolean };
    readonly reads: Queries;
    readonly waiting: Queries;
  };

/** An entry that could not be applied, because it needed a bad page. */
interface Obstacle {
  readonly index: Index;
  /** See `ReplicatedState.failedOffset`. */
  readonly offset: number;
  readonly page: BadPage;
  readonly sinceMs: number;
  /** How often in a row this command has failed although the rewind should have helped. */
  readonly times: number;
  /** See `RepairNotice.canSkip`. Undefined until the page's place is known. */
  canSkip: boolean | undefined;
  /** Whether the entry skips lost values, and has met the page before it counted as lost. */
  readonly isEarly: boolean;
}

/**
 * Repairs the damaged pages of a node, and helps its peers with theirs (docs/internals/paging.md). It decides meanwhile
 * how far entries may be applied, and whether the node may answer or take a snapshot. A node that restarts
 * begins again.
 */
export class PageRepair {
  /** Whether the state is half changed, or older than what this node has shown to clients. */
  isOutOfService = false;
  /** The voters that would do better as the leader. */
  successors: readonly NodeId[] = [];
  readonly rewind: Rewind;
  readonly #deps: PageRepairDeps;
  readonly #fetch: PageFetch;
  readonly #supply: PageSupply;
  readonly #notices: RepairNotices;
  readonly #faults: ReadFaults;
  readonly #inherited: InheritedLog;
  readonly #bulk: BulkRepair;
  readonly #volume: AbsentVolume;
  readonly #known: KnownDamage;
  readonly #successors: Successors;
  #obstacle: Obstacle | null = null;
  /** Whether the obstacle's entry must still wait. */
  #isBlocked = false;
  /** The last entry that had been applied before a rewind. */
  #servedIndex: Index = 0;
  /** The place of the obstacle that was furthest in the log. */
  #furthest: LoggedCommand = { index: 0, offset: 0 };
  /** The last obstacle in an entry whose clients waited on this node. */
  #answered: LoggedCommand = { index: 0, offset: 0 };
  /** Whether a state has been restored, and its bad pages are not all known yet. */
  #isSurveying = false;
  #rewinds = 0;
  #isActive = false;
  #rereadMs = 0;
  #savingIndex: Index = 0;

  constructor(deps: PageRepairDeps) {
    this.#deps = deps;
    this.rewind = new Rewind(deps);
    this.#fetch = new PageFetch(deps, this.rewind.unchanged);
    this.#supply = new PageSupply(deps, this);
    this.#notices = new RepairNotices(deps);
    this.#faults = new ReadFaults(deps);
    this.#inherited = new InheritedLog(deps);
    this.#known = new KnownDamage(deps);
    this.#bulk = new BulkRepair(deps);
    this.#volume = new AbsentVolume(deps, this.#fetch);
    this.#isSurveying = this.#isActive = deps.state.pager.bad.isSearching;
    this.#successors = new Successors(deps, this.#notices);
  }

  /** The last entry that may be applied. */
  get limit(): Index {
    const { limit } = this.#deps.amendments;
    if (!this.#isActive) return limit;
    if (this.#isSurveying || this.rewind.kept.isBusy) return 0;
    const own = this.#isBlocked ? this.#obstacle!.index - 1 : Infinity;
    return Math.min(limit, own, this.#supply.limit, this.#notices.unsavedIndex);
  }

  /**
   * Whether no snapshot may be taken, and one that is being written must be given up. It would make a bad page permanent
   * that the log still has, or take away the way back to a state that a peer needs.
   */
  get holdsSnapshots(): boolean {
    if ((!this.#fetch.isDone && !this.#needsRoomFirst) || this.#volume.isAwaited) return true;
    if (!this.#isActive) return false;
    const { receiver, repair } = this.#deps;
    const isNeeded =
      this.rewind.isWanted ||
      this.rewind.kept.isBusy ||
      this.#supply.limit < this.#notices.unsavedIndex ||
      this.#notices.keepsSnapshot;
    // The leader's may break off again and again at a page for which it needs this node to go on.
    return isNeeded || (repair.isForPage && receiver.isReceiving && this.unsavedIndex === Infinity);
  }

  /** Whether this node must apply more entries before its own repair, or that of a peer, can go on. */
  get awaitsEntries(): boolean {
    return this.#isBlocked || this.#supply.limit < Infinity || this.#fetch.awaitsEntries;
  }

  /** Whether this node has no bad page, and nothing is left to do after a repair. */
  get isIdle(): boolean {
    return !this.#isActive && this.#deps.state.pager.bad.isEmpty;
  }

  /** Whether this node had come further than `command` before a rewind. */
  hasRunBeyond({ index, offset }: LoggedCommand): boolean {
    const furthest = this.#furthest;
    return (
      index <= this.#servedIndex ||
      (index === furthest.index && positionOf(offset) < positionOf(furthest.offset))
    );
  }

  /** The entry that waits for a page; `Infinity` if none does. */
  get blockedIndex(): Index {
    return (this.#isBlocked ? this.#obstacle?.index : null) ?? Infinity;
  }

  get cannotRewind(): boolean {
    return this.rewind.reach === Infinity || (this.#obstacle?.times ?? 0) > MAX_REWINDS;
  }

  /** See `RepairNotices.unsavedIndex`. */
  get unsavedIndex(): Index {
    return this.#notices.unsavedIndex;
  }

  /** See `RepairNotices.undoneIndex`. */
  get undoneIndex(): Index {
    return this.#notices.undoneIndex;
  }

  get undoneTerm(): number {
    return this.#notices.undoneTerm;
  }

  /** See `OwnRepair`. */
  get isStuck(): boolean {
    return this.#isBlocked && (this.#culprit?.missing ?? null) !== null;
  }

  get counts(): Record<'damagedPages' | 'lostPages' | 'repairedPages' | 'repairedBytes' | 'rewinds', number> {
    const { bad, files } = this.#deps.state.pager;
    const { pages, bytes: repairedBytes } = this.#fetch.counts;
    const repairedPages = pages + (files?.corrector.count ?? 0);
    const lostPages = [...bad.all()].filter(({ missing }) => missing?.isLost === true).length;
    return { damagedPages: bad.count, lostPages, repairedPages, repairedBytes, rewinds: this.#rewinds };
  }

  /** Whether a member that has not said so yet may have what a bad page held. */
  get awaitsCopy(): boolean {
    const { bad } = this.#deps.state.pager;
    return bad.count > 0 && [...bad.all()].some((page) => !this.#fetch.isLackedBy(page));
  }

  /** Whether the state has lost slabs that are in no file (`PageFiles.void`). */
  get hasGaps(): boolean {
    return (this.#deps.state.pager.files?.void.liveBytes ?? 0) > 0;
  }

  /** Whether each bad page has been found and asked for. */
  get hasAsked(): boolean {
    return this.#fetch.isDone;
  }

  /** The same, in a state that is current. */
  get hasOutcomes(): boolean {
    return this.hasAsked && !this.isOutOfService;
  }

  lost(): ReturnType<PageFetch['lost']> {
    return this.#fetch.lost();
  }

  missing(): ReturnType<PageFetch['missing']> {
    return this.#fetch.missing();
  }

  noticeOf(member: NodeId): ReturnType<RepairNotices['of']> {
    return this.#notices.of(member);
  }

  isOfJob(page: BadPage): boolean {
    return this.#fetch.isOfJob(page);
  }

  asksFirst(peer: NodeId): boolean {
    return this.#fetch.asksFirst(peer);
  }

  isSettled(page: BadPage): boolean {
    return this.#fetch.isSettled(page);
  }

  /**
   * Returns the damaged files that may be sent to a peer as they are: nothing is wrong with them but pages that no node
   * has supplied. A peer that `hasState` would give up its own for them, so it must have said that it lacks these. One that is
   * held up before this node's snapshot can never say so, and saves its state instead (`LastCopy`).
   */
  filesToSendDamaged(peer: NodeId, hasState: boolean): number[] {
    const { connected, core, log, state } = this.#deps;
    const pages = [...state.pager.bad.all()];
    const isBehind = (id: NodeId): boolean =>
      (this.#notices.indexOf(id) || Infinity) <= (log.snapshots.latest?.meta.index ?? 0);
    const saves = isBehind(peer) && state.engineLevel >= LAST_COPY_LEVEL;
    const witnesses = saves
      ? core.config.members.map(({ id }) => id).filter((id) => connected.has(id) && !isBehind(id))
      : [peer];
    const mayReplace = (page: BadPage): boolean =>
      !hasState || this.#fetch.isHidden(page) || this.#fetch.isLackedBy(page, witnesses);
    const { bad, files } = state.pager;
    // The peer has not been asked for the pages that are not listed.
    if (!this.#fetch.isDone || !pages.every(mayReplace) || (bad.isFull && hasState && !saves)) return [];
    // A member with a larger disk must be able to join.
    const stuck = hasState ? [] : this.#deps.snapshots.stuckFiles;
    return [
      ...(bad.isPartial ? files!.byNumber.keys() : new Set(pages.map(({ file }) => file.number))),
      ...stuck,
    ];
  }

  findings(): Finding[] {
    const findings = damageFindings(this.#deps.state, (page) => this.#fetch.isHidden(page));
    findings.push(
      ...this.#faults.findings(),
      ...this.#deps.lastCopy.findings(),
      ...this.#deps.undoneCommands.findings(),
    );
    if (!this.isOutOfService) return findings;
    if (this.#volume.isAwaited) return [problem('node', 'QUARANTINED', NO_PAGE_FILES), ...findings];
    const text = this.isStuck
      ? `entry ${this.#obstacle!.index} needs a damaged page that no node has supplied, and nothing after it is applied${this.#wayOut}`
      : REPAIRING;
    return [problem('node', 'QUARANTINED', text), ...findings];
  }

  /** Returns false if the frame is not about repairs. */
  handleFrame(peer: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind === PeerKind.repairQuestion) this.#supply.handle(peer, decodeRepairQuestion(bytes, start, end));
    else if (kind === PeerKind.repairAnswer) this.#fetch.handle(peer, decodeRepairAnswer(bytes, start, end));
    else if (kind === PeerKind.repairNotice) {
      const notice = decodeRepairNotice(bytes, start, end);
      if (notice.index === this.blockedIndex && notice.index !== this.#notices.indexOf(peer))
        this.#fetch.askAgain(peer);
      this.#notices.handle(peer, notice);
      if (notice.index === 0) this.#supply.release(peer);
    } else return false;
    if (kind === PeerKind.repairQuestion) this.#bulk.stopWaiting();
    this.#isActive = true;
    this.#deps.wake();
    return true;
  }

  /** Called when a snapshot has replaced the state, which had reached the entry `before`. */
  installed(before: Index, isOwn: boolean): void {
    if (!isOwn) {
      this.saved();
      this.#bulk.end();
      this.#volume.isAwaited = false;
    }
    if (this.rewind.isWanted) this.#rewinds++;
    this.rewind.end();
    this.#fetch.reset();
    this.#servedIndex = Math.max(this.#servedIndex, before);
    if (this.#deps.applier.applied < this.#servedIndex) this.#leaveService();
    this.#isSurveying = this.#isActive ||= this.isOutOfService || !this.#deps.state.pager.bad.isEmpty;
  }

  /** Called when this node has taken a snapshot, or got that of another. */
  saved(): void {
    this.#fetch.saved();
    this.rewind.unchanged.clear();
  }

  nextTurnMs(now: number): number {
    const isWaiting = this.isOutOfService || !this.#notices.isQuiet || this.#supply.limit < Infinity;
    const dueMs = Math.min(
      this.#fetch.dueMs,
      isWaiting ? now + this.#deps.options.heartbeatMs / 2 : Infinity,
    );
    // While the state cannot be used, nothing is fetched, however long that has been due.
    return this.#isActive ? Math.max(dueMs, now + 1) : Infinity;
  }

  /** Called in each turn, after entries were applied. */
  turn(now: number): void {
    const { applier, core, repair, state } = this.#deps;
    const { bad, lost } = state.pager;
    if (this.#fetch.isDone) this.#known.turn(now);
    this.#isActive ||= this.rewind.isWanted;
    if ((!this.#isActive && bad.isEmpty && lost === null) || core.installing) return;
    const { limit, isOutOfService } = this;
    this.#faults.look(now);
    this.#isActive = true;
    if (applier.applied >= (this.#obstacle?.index ?? Infinity) && lost === null) this.#obstacle = null;
    this.#supply.turn(now);
    this.#bulk.turn(now, !this.#fetch.isDone || this.#fetch.peersMayHelp);
    if (this.#bulk.isAwaited) repair.beginOptional();
    else if (lost === null) this.#repair(now);
    else this.#recover(lost, now);

    this.#volume.turn(now);
    const { rewind } = this;
    const awaitsData = this.#bulk.isAwaited || this.#volume.isAwaited;
    const isBehind = applier.applied < this.#servedIndex || this.#notices.unsavedIndex < Infinity;
    if (lost !== null || this.#isBlocked || rewind.isWanted || isBehind || awaitsData) this.#leaveService();
    else this.isOutOfService = false;
    // A peer that has denied the page may since have returned to a later state that it had kept.
    const needs =
      (repair.isForPage && !repair.isOptional) || this.isStuck
        ? 'snapshot'
        : rewind.isWanted
          ? 'rewind'
          : 'time';
    const isHeldUp = this.isOutOfService || needs === 'snapshot' || this.#bulk.isWanted;
    this.successors = this.#successors.find(
      now,
      isHeldUp ? { blockedIndex: this.blockedIndex, needs } : null,
    );
    rewind.turn(now, this.successors.length > 0);
    const isIdle =
      bad.isEmpty && this.#obstacle === null && this.#notices.isQuiet && this.#supply.limit === Infinity;
    this.#isActive = !isIdle || this.isOutOfService || !this.#fetch.isIdle;
    if (this.limit > limit || this.isOutOfService !== isOutOfService) this.#deps.wake();
  }

  /** Whether the entries that a repair waits for may need snapshots, which would name no bad page that the last one does not. */
  get #needsRoomFirst(): boolean {
    const { bad } = this.#deps.state.pager;
    if (!this.#deps.space.low || this.#isBlocked || bad.isSearching || !this.#fetch.awaitsEntries)
      return false;
    for (const { file } of bad.all()) if (!file.isRestored) return false;
    return true;
  }

  get #down(): NodeId[] {
    const { connected, core, options } = this.#deps;
    return core.config.members.map(({ id }) => id).filter((id) => id !== options.id && !connected.has(id));
  }

  get #wayOut(): string {
    if (this.#deniedObstacle() !== null && this.#lostAt() === null)
      return `. It may have been acknowledged, so it is not dropped. Put ${PAGE_DIRECTORY}/${this.#culprit!.file.number}.pages back, restore a backup, or stop all nodes and run cordwood recover`;
    const down = this.#down;
    const late = this.#notices.peerBefore(this.blockedIndex);
    if (late !== undefined && down.length === 0)
      return ` while node ${late} is held up at an earlier one: see cordwood explain there, or give up its copy with cordwood member remove ${late}`;
    if (down.length === 0 || this.#deps.amendments.consentTo(this.#obstacle!, down) !== undefined)
      return ' until the running members agree to refuse it';
    const commands = down.map((id) => `cordwood member remove ${id}`).join(', ');
    return `: start the members that are down, which may have a copy, or give that up with ${commands}`;
  }

  /** The obstacle's page in the present state; null if it is no longer bad. */
  get #culprit(): BadPage | null {
    const { address, file } = this.#obstacle!.page;
    const page = this.#deps.state.pager.bad.at(address);
    return page?.file === file ? page : null;
  }

  /** A command has met a bad page, and has left the state half changed. */
  #recover(page: BadPage, now: number): void {
    const { applier, core, options, state } = this.#deps;
    const before = this.#obstacle;
    if (before?.page !== page) {
      const place = { index: applier.applied + 1, offset: state.failedOffset };
      const isOther = page.file.isRestored && page.address !== before?.page.address;
      const times =
        before?.index === place.index && before.offset === place.offset && !isOther ? before.times + 1 : 1;
      if (core.role === 'leader' && place.index > core.termStartIndex) this.#answered = place;
      if (!this.hasRunBeyond(place)) this.#furthest = place;
      const canSkip = state.losses.skipsLostValues || state.engineLevel < REFUSALS_LEVEL ? false : undefined;
      const isEarly = state.losses.skipsLostValues && !isGoneForGood(page);
      this.#obstacle = { ...place, page, sinceMs: now, times, canSkip, isEarly };
      options.logger.error(
        { file: page.file.number, position: page.position, index: place.index },
        REPAIRING,
      );
    }
    const { index, sinceMs } = this.#obstacle!;
    this.#isBlocked = true;
    this.#notices.turn(now, index, null);
    if (this.cannotRewind) this.#fetchSnapshot(page);
    else if (page.isCorrupt || page.absence !== null || now - sinceMs >= PASSING * options.electionTimeoutMs)
      this.rewind.begin();
    else if (now >= this.#rereadMs) {
      this.#rereadMs = now + options.heartbeatMs;
      if (state.pager.reread(page)) this.rewind.begin();
    }
  }

  #repair(now: number): void {
    const { applier, core, repair, snapshots, state } = this.#deps;
    const { bad } = state.pager;
    const [fetch, notices, obstacle] = [this.#fetch, this.#notices, this.#obstacle];
    // The snapshot of a decision waits for the peers' answers, so these must not be for a later entry.
    const limit = Math.min(this.blockedIndex - 1, notices.unsavedIndex);
    const last = limit < Infinity ? limit : null;
    let lostAt = this.#lostAt();
    // Having said that a page is lost, the node must not run the command after all: the others may be refusing it.
    fetch.turn(now, last, lostAt === null ? null : this.#culprit, this.#isSurveying && bad.isListed);
    this.#isSurveying &&= !bad.isListed;
    lostAt = this.#lostAt();
    if (obstacle !== null && this.isStuck) obstacle.canSkip ??= fetch.isOfJob(this.#culprit!);
    if (this.#deniedObstacle([]) !== null) this.#deps.lostCommands?.standsBefore(obstacle!, this.#culprit!);
    const standing =
      this.#isBlocked && obstacle !== null
        ? { consent: this.#consent(), answeredBefore: this.#answeredBefore(obstacle) }
        : {};
    if (lostAt !== null)
      notices.turn(now, obstacle!.index, lostAt, {
        canSkip: obstacle!.canSkip === true,
        isGivenUp: this.#isGivenUp,
        ...standing,
      });
    this.#isBlocked &&=
      obstacle !== null && (!fetch.isDone || (this.#culprit !== null && !this.#mayPass(obstacle)));
    if (lostAt === null || !this.#isBlocked)
      notices.turn(now, this.#isBlocked ? obstacle!.index : 0, null, standing);
    if (applier.applied === notices.unsavedIndex && this.#savingIndex !== applier.applied) {
      this.#savingIndex = applier.applied;
      snapshots.renewPages(applier.applied);
    }

    const isLeftBehind = this.isStuck && !this.#mayPass(obstacle!) && this.#hasGoneOn(obstacle!.index);
    if (this.isStuck && this.#hasKept(obstacle!) && fetch.isLackedBy(this.#culprit!, [])) this.rewind.undo();
    else if (fetch.needsRewind && this.rewind.reach < Infinity) this.rewind.begin();
    else if (fetch.needsRewind) this.#fetchSnapshot([...bad.all()][0]);
    else if (fetch.needsTransfer) repair.beginForPage(null);
    // A leader that has yet to reach the entry would send the same damage.
    else if (isLeftBehind) repair.beginForPage(null, 0, obstacle!.index);
    else if (this.#bulk.isWanted && !bad.isEmpty) repair.beginOptional();
    else if (repair.isForPage) repair.end();
    const isAlone = repair.isForPage && hasLostMajority(this.#deps);
    const needsSource =
      repair.isForPage &&
      this.isStuck &&
      (isAlone || this.successors.length === 0) &&
      !this.#hasKept(obstacle!);
    // They take turns, since one may have nothing to send.
    if (!needsSource) repair.source = 0;
    else if (!this.#deps.receiver.isReceiving) {
      const able = (isAlone ? [...this.#deps.connected] : core.config.learners).filter((id) =>
        fetch.needsSnapshotOf(this.#culprit!, id),
      );
      repair.source =
        able[Math.floor(now / (HAND_OVER * this.#deps.options.electionTimeoutMs)) % able.length] ?? 0;
    }
  }

  /** Returns the offset of the command that this node stands before, if no member can read its data. */
  #lostAt(): number | null {
    const obstacle = this.#deniedObstacle();
    if (obstacle === null) return null;
    const mayBeAnswered = this.#deps.lostCommands?.unansweredThrough(obstacle) === 0;
    const skips = obstacle.canSkip === true && this.#culprit!.isCorrupt;
    return mayBeAnswered && !skips && !this.#isGivenUp ? null : obstacle.offset;
  }

  get #isGivenUp(): boolean {
    return this.#inherited.isGivenUp(this.#obstacle!.index, this.#culprit!) === true;
  }

  #answeredBefore(obstacle: Obstacle): number | undefined {
    const { index, offset } =
      this.#deps.lostCommands?.unansweredThrough(obstacle) === 0 ? obstacle : this.#answered;
    return index === obstacle.index && positionOf(offset) > 0 ? offset : undefined;
  }

  #consent(): RepairNotice['consent'] {
    const { amendments, connected, core } = this.#deps;
    const down = this.#down;
    const obstacle = this.#deniedObstacle(
      core.config.members.map(({ id }) => id).filter((id) => connected.has(id)),
    );
    return down.length === 0 || obstacle === null || this.#mayPass(obstacle)
      ? undefined
      : amendments.consentTo(obstacle, down);
  }

  /** Returns the command that this node stands before, if none of `peers` can read its data. By default, those are all. */
  #deniedObstacle(peers?: readonly NodeId[]): Obstacle | null {
    const obstacle = this.#obstacle;
    if (obstacle === null || !this.#isBlocked || obstacle.offset < 0 || this.#hasKept(obstacle)) return null;
    const page = this.#culprit;
    const isBefore = this.#deps.applier.applied === obstacle.index - 1;
    if (page === null || !isBefore || !this.#fetch.isLackedBy(page, peers)) return null;
    return this.#deservesRetry(obstacle) ? null : obstacle;
  }

  /** Whether the entry may run although its page is still bad. */
  #mayPass(obstacle: Obstacle): boolean {
    return (
      this.#notices.isDecided(obstacle) || (this.#deservesRetry(obstacle) && isGoneForGood(this.#culprit!))
    );
  }

  /** A job that fails gets a new body, and may give up the old one only once that counts as lost. */
  #deservesRetry({ isEarly, page }: Obstacle): boolean {
    return isEarly && page.isCorrupt && this.#fetch.isOfJob(this.#culprit!);
  }

  /** Whether this node can get to a state in which that entry has run. */
  #hasKept({ index }: Obstacle): boolean {
    const { kept, reach } = this.rewind;
    return reach < Infinity && index <= Math.max(kept.index, reach);
  }

  /** Whether a leader stands neither before this entry nor an earlier one, so that its snapshot would help. */
  #hasGoneOn(index: Index): boolean {
    const { amendments, connected, core } = this.#deps;
    // The leader is the first to learn that an amendment is committed.
    if (amendments.limit < index) return false;
    return connected.has(core.leader) && (this.#notices.indexOf(core.leader) || Infinity) > index;
  }

  /** Without a rewind, only the leader's snapshot helps, or a restart. */
  #fetchSnapshot(page: BadPage | undefined): void {
    const { core, failed, options, repair, state } = this.#deps;
    if (page === undefined) return;
    const text =
      `${PAGE_DIRECTORY}/${page.file.number}.pages cannot be read at byte ${page.position}. No data is lost: restart ` +
      'the node. If this happens again, replace its disk.';
    const failure = new CordwoodError('LOG_FAILED', text);
    const { config } = core;
    const hasOthers =
      config.members.length === 0 ||
      config.members.some(({ id }) => id !== options.id && isVoter(config, id));
    // Below that level, the leader may not know the request.
    if (!hasOthers || state.engineLevel < PAGE_FILES_LEVEL) failed(failure);
    else repair.beginForPage(failure, HAND_OVER * options.electionTimeoutMs);
  }

  #leaveService(): void {
    if (this.isOutOfService) return;
    this.isOutOfService = true;
    // Other nodes can answer now, and they still have the changes that watches wait for.
    for (const queries of [this.#deps.reads, this.#deps.waiting])
      queries.refuseAll(Status.shuttingDown, REPAIRING, 'BUSY');
  }
}
