import type { RepairAnswer } from '../../../../../protocol/peer/peer-repair.ts';
import { awaitsDescriptor, type BadPage } from '../../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import { LOSS } from '../../../../machine/abilities.ts';
import { LAST_COPY_LEVEL } from '../../../../machine/engine-levels.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { GIVE_UP_ALL, isCutShort } from '../../files/absent-files.ts';
import { LossReports } from '../loss/loss-reports.ts';
import { MAX_CONTENT_BYTES, PageJob } from './page-job.ts';
import { PageQueries, type PageQueriesDeps } from './page-queries.ts';
import { holds, type Store, storesOf } from '../stores.ts';
import type { UnchangedSlabs } from './unchanged-slabs.ts';
import { isPartOf, refillValue, wholeBytesFor } from './value-parts.ts';
import type { Applier } from '../../../3-apply-writes/apply/applier.ts';
import type { Snapshots } from '../../../3-apply-writes/snapshots/snapshots.ts';

/** A read error counts as damage once it has lasted this many election timeouts. Until then it may be transient. */
const TRANSIENT_ERROR_TIMEOUTS = 2;
/**
 * The longest wait for a silent member or a failing read before a page is given up, in election timeouts. Afterwards, the page
 * is requested and read again at this interval.
 */
const GIVE_UP_TIMEOUTS = 10;
/** The most pages that are read again in one turn. */
const REREADS = 32;
/** The limit for fetched content that stays in memory until a snapshot contains it. */
const MAX_REMEMBERED_BYTES = 32 << 20;

/**
 * With more than `BATCH_JOBS` jobs, a pass over all jobs is repeated only after `LOOK_FACTOR` times its
 * duration.
 */
const BATCH_JOBS = 512;
const LOOK_FACTOR = 3;

const HAS_LAST_COPY = `The other nodes lack a value that is stored in that file, so the file may hold the last copy. ${GIVE_UP_ALL}`;

export interface PageFetchDeps extends PageQueriesDeps, Pick<CommonDeps, 'liveness' | 'state'> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly snapshots: Pick<Snapshots, 'isRunning' | 'renewPages'>;
}

export interface LostPage {
  readonly page: BadPage;
  readonly store: Store;
  readonly place: Place;
  /** Whether other members may be able to read much of the page's content. */
  readonly mayBePartial: boolean;
  readonly awaited: PageJob['awaited'];
}

/** What takes the place of a bad page: its content as peers copy it, or the whole value of which it is a part. */
interface Replacement {
  readonly place: Place;
  readonly content: Uint8Array;
  readonly kind: 'content' | 'value';
}

interface Search {
  readonly steps: Generator<void, boolean, undefined>;
  /** Empty for a sweep. */
  readonly jobs: readonly PageJob[];
  readonly store: Store;
}

/** Replaces the bad pages of this node with what its peers have, and finds out which of them none has. */
export class PageFetch {
  readonly counts = { pages: 0, bytes: 0 };
  /** Whether some bad page has no outcome yet: it has been neither repaired nor given up. */
  isPending = false;
  /**
   * `needsRewind`: only a replay of the log can rebuild some bad page. `needsTransfer`: a peer may have some
   * bad page, but can supply it only in a snapshot.
   */
  needsRewind = false;
  needsTransfer = false;
  /** Whether peers may have much more than they have supplied. */
  peersMayHelp = false;
  /**
   * Whether a page has been given up since there were last no bad pages. Unlike `BadPage.missing`, this
   * survives a rewind.
   */
  hasFailed = false;
  readonly #deps: PageFetchDeps;
  readonly #queries: PageQueries;
  readonly #unchanged: Pick<UnchangedSlabs, 'exclude' | 'until'>;
  readonly #jobs = new Map<BadPage, PageJob>();
  readonly #hidden = new Set<PageJob>();
  #search: Search | null = null;
  /**
   * The stores in which a tree page has been replaced. The slabs below the old page are unreferenced until a
   * sweep frees them.
   */
  readonly #unswept = new Map<Store['pool'], Store>();
  /**
   * Fetched content, by `recordOf`. A rewind reintroduces the damaged records, so without this cache two
   * nodes would keep undoing each other's repairs.
   */
  readonly #remembered = new Map<string, Replacement>();
  #rememberedBytes = 0;
  readonly #reports: LossReports;
  /** With very many jobs, only these are looked at until `#batchUntilMs`. */
  #batch: PageJob[] = [];
  #queued: PageJob[] = [];
  #batchUntilMs = 0;
  readonly #stores = new Map<BadPage['pool'], Store | null>();
  #awaitedIndex: Index = 0;
  #dueMs = Infinity;
  /** `BadPages.changes` at the last look. */
  #seen = -1;

  constructor(deps: PageFetchDeps, unchanged: Pick<UnchangedSlabs, 'exclude' | 'until'>) {
    this.#unchanged = unchanged;
    this.#deps = deps;
    this.#queries = new PageQueries(deps);
    this.#reports = new LossReports(deps);
  }

  get dueMs(): number {
    return Math.min(this.#dueMs, this.#queries.dueMs);
  }

  /** Whether all pages that have been found have an outcome. */
  get isDone(): boolean {
    const { bad } = this.#deps.state.pager;
    return !this.isPending && (bad.isEmpty || (bad.isListed && this.#seen === bad.changes));
  }

  /** Whether a page gets its outcome only when more entries have been applied. */
  get awaitsEntries(): boolean {
    return this.#jobs.size > 0 && this.#deps.applier.applied < this.#awaitedIndex;
  }

  get isIdle(): boolean {
    return this.#jobs.size === 0 && this.#search === null && this.#unswept.size === 0;
  }

  isSettled(page: BadPage): boolean {
    return page.isCorrupt || this.#ageOf(page) >= TRANSIENT_ERROR_TIMEOUTS;
  }

  /**
   * Whether each of `peers` has reported that it cannot read this page's content either, and the local fault
   * is not transient.
   */
  isLackedBy(page: BadPage, peers: readonly NodeId[] = this.#queries.peers): boolean {
    const denials = this.#jobs.get(page)?.denials;
    const isLasting = page.missing !== null && (page.isCorrupt || this.#ageOf(page) >= GIVE_UP_TIMEOUTS);
    return isLasting && peers.every((peer) => denials?.get(peer) === 'lacks');
  }

  /** Whether a peer may have what this page holds, but can only send its whole snapshot. */
  needsSnapshotOf(page: BadPage, peer: NodeId): boolean {
    return this.#jobs.get(page)?.denials.get(peer) === 'unable';
  }

  /**
   * Whether a page lies below another bad page. Peers cannot be asked for it, so it shares the outcome of the
   * page above.
   */
  isHidden(page: BadPage): boolean {
    return this.#jobs.get(page)?.isHidden === true;
  }

  /** Whether a page holds a long value that its part can do without, such as a job's body. */
  isOfJob(page: BadPage): boolean {
    const job = this.#jobs.get(page);
    if (!job?.place?.span || !job.store) return false;
    return job.store.part.machine[LOSS]?.skipsValues?.(job.place.owner) === true;
  }

  /** Returns the pages whose place is known, and that no other member can supply in full. */
  lost(): LostPage[] {
    return [...this.#jobs.values()].flatMap(({ awaited, page, place, rest, store }) => {
      if (place === null || !store || !this.#deps.state.pager.bad.has(page) || !this.isLackedBy(page))
        return [];
      const isSupplied =
        rest !== null &&
        (Buffer.compare(rest.key, place.key) !== 0 || rest.span?.offset !== place.span?.offset);
      // Peers are not asked beyond the first key that they lack. A gap from a backup (file 0) is the same on
      // all peers.
      const isUnasked = place.height > 0 && this.#queries.peers.length > 0 && page.file.number !== 0;
      return {
        page,
        store,
        place,
        awaited: awaited.filter(({ peer }) => this.#queries.peers.includes(peer)),
        mayBePartial: isSupplied || isUnasked,
      };
    });
  }

  /** Returns the pages whose place is known, and that no member has supplied. One that is down may still have them. */
  missing(): Pick<LostPage, 'place' | 'store'>[] {
    return [...this.#jobs.values()].flatMap(({ page, place, store }) =>
      this.isLackedBy(page, []) && place !== null && store ? { store, place } : [],
    );
  }

  handle(peer: NodeId, answer: RepairAnswer): void {
    if (this.#queries.handle(peer, answer)) this.#dueMs = 0;
  }

  /** Called when a peer has caught up, so that it can answer now. */
  askAgain(peer: NodeId): void {
    for (const job of this.#jobs.values())
      if (job.roundMs < Infinity && job.denials.get(peer) === 'silent') job.roundMs = this.#dueMs = 0;
  }

  /**
   * Called before a snapshot replaces the state of `peer`. Returns whether the transfer must wait, because
   * that peer may have the last copy of a bad page and has not answered for it yet.
   */
  asksFirst(peer: NodeId): boolean {
    const mayHave = ({ denials, outdated, page, rest }: PageJob): boolean =>
      page.missing !== null &&
      rest !== null &&
      (denials.get(peer) ?? 'silent') === 'silent' &&
      !outdated.has(peer);
    if (!this.#queries.peers.includes(peer) || !this.#current().some(mayHave)) return false;
    if (this.#deps.connected.has(peer)) this.askAgain(peer);
    return true;
  }

  /** Called when the state has been replaced. */
  reset(): void {
    this.#search?.steps.return(false);
    this.#search = null;
    this.#reports.tell();
    this.#batchUntilMs = 0;
    this.#queries.cancel();
    this.#jobs.clear();
    this.#hidden.clear();
    this.#unswept.clear();
    this.#dueMs = 0;
    this.isPending = this.needsRewind = this.needsTransfer = false;
  }

  /**
   * Called when a snapshot has been taken. It references none of the replaced records, so no rewind can
   * reintroduce them.
   */
  saved(): void {
    this.#remembered.clear();
    this.#rememberedBytes = 0;
  }

  /** `last` is the entry beyond which this node cannot go, if there is one. The page `frozen` is left as it is. */
  turn(now: number, last: Index | null, frozen: BadPage | null, looksAtAll: boolean): void {
    const { options, state } = this.#deps;
    const { bad } = state.pager;
    this.hasFailed &&= !bad.isEmpty;
    if (this.#search !== null) this.#stepSearch(this.#search);
    if (now < this.dueMs && this.#seen === bad.changes) return;
    const { peers } = this.#queries;
    if (now < this.#batchUntilMs && !looksAtAll) {
      this.#batch.push(...this.#queued.splice(0, BATCH_JOBS - this.#batch.length));
      for (const job of this.#batch.filter(({ page }) => page !== frozen && bad.has(page)))
        if (job.isComplete) this.#refill(job, frozen);
        // An inner page may have thousands of lost values below it, which are skipped one by one.
        else if (job.isWanting && job.stub !== null && this.#ageOf(job.page) >= GIVE_UP_TIMEOUTS)
          this.#judge(job, now, last !== null);
      this.#batch = this.#batch.filter(
        (job) => job.isWanting && bad.has(job.page) && job.asked.size < peers.length,
      );
      this.#queries.turn(now, this.#batch, last);
      this.#dueMs = this.#batchUntilMs;
      return;
    }
    for (const page of bad.all())
      if (!this.#jobs.has(page)) this.#jobs.set(page, new PageJob(page, now, this.#unchanged.until(page)));
    this.#reread(now, frozen);
    // A missing file is not a transient read error, so peers are asked at once.
    const due = this.#current().filter(
      ({ page }) => page !== frozen && (page.absence !== null || this.isSettled(page)),
    );
    for (const job of due) if (bad.has(job.page)) this.#prepare(job, now, last, frozen);
    this.#stores.clear();
    for (const job of due) if (job.isComplete) this.#refill(job, frozen);
    // Pages with a known key come first, because a client is waiting for them.
    const wanting = this.#current()
      .filter((job) => job.isWanting)
      .sort((a, b) => Number(a.page.key === null) - Number(b.page.key === null));
    this.#queries.turn(now, wanting, last);
    this.#judgeAll(due, now, last !== null);
    [this.#batch, this.#queued] = [[], wanting.filter(({ asked }) => asked.size < peers.length)];
    if (this.#search === null && bad.isListed) this.#beginSearch();

    const jobs = this.#current();
    this.isPending = jobs.some(({ page, isMoving }) => page.missing === null || isMoving);
    this.needsTransfer = jobs.some((job) => job.isLeftToTransfer);
    this.peersMayHelp = jobs.some((job) => job.mayBeElsewhere);
    this.#awaitedIndex = jobs.reduce((most, job) => (job.isCheckable(most) ? most : job.readAt), 0);
    // Pages that were found in this very turn have no job yet.
    this.#seen = jobs.length === bad.count ? bad.changes : -1;
    if (this.isDone || bad.isFull) this.#reports.tell();
    this.needsRewind &&= jobs.length > 0;
    this.#dueMs = this.isIdle ? Infinity : now + options.heartbeatMs * (this.isPending ? 1 / 4 : 5);
    if (jobs.length > BATCH_JOBS) this.#batchUntilMs = now + LOOK_FACTOR * (options.runtime.now() - now);
  }

  #current(): PageJob[] {
    const { bad } = this.#deps.state.pager;
    for (const [page, job] of this.#jobs) {
      if (bad.has(page)) continue;
      this.#jobs.delete(page);
      this.#hidden.delete(job);
      // The last snapshot still references a damaged file for this page, which is no longer bad.
      if (page.missing !== null) this.#deps.snapshots.renewPages();
    }
    return [...this.#jobs.values()];
  }

  /** For how many election timeouts the disk has failed to read this page. */
  #ageOf(page: BadPage): number {
    if (awaitsDescriptor(page)) return 0;
    const { electionTimeoutMs, runtime } = this.#deps.options;
    return (runtime.now() - (this.#jobs.get(page)?.sinceMs ?? Infinity)) / electionTimeoutMs;
  }

  #reread(now: number, frozen: BadPage | null): void {
    const { options, state, wake } = this.#deps;
    const due = this.#current().filter(
      ({ page, rereadMs }) => page !== frozen && !page.isCorrupt && now >= rereadMs,
    );
    for (const job of due) if (awaitsDescriptor(job.page)) job.sinceMs = now;
    // Only another read ends the wait for a descriptor, so such pages must not queue behind those that keep failing.
    due.sort((a, b) => Number(awaitsDescriptor(b.page)) - Number(awaitsDescriptor(a.page)));
    for (const job of due.slice(0, REREADS)) {
      // A disk may take seconds to give up on a bad sector.
      const timeouts = this.#ageOf(job.page) < GIVE_UP_TIMEOUTS ? 1 : GIVE_UP_TIMEOUTS;
      job.rereadMs =
        now + (this.isSettled(job.page) ? timeouts * options.electionTimeoutMs : options.heartbeatMs);
      if (!state.pager.reread(job.page)) return;
      wake();
    }
  }

  #prepare(job: PageJob, now: number, last: Index | null, frozen: BadPage | null): void {
    const { applier, state } = this.#deps;
    const { page } = job;
    if (page.hasMoved === true) {
      page.hasMoved = false;
      job.locate(null, 0);
      job.roundMs = Infinity;
      job.isMoving = true;
    }
    if (last !== null && !job.isCheckable(Math.max(last, applier.applied))) job.locate(null, 0);
    if (job.store === undefined) {
      state.pager.markDamaged(page.file.number, page.position);
      job.store = this.#storeOf(page);
    }
    if (job.store === null || this.#recall(job, job.store, frozen)) return;
    if (now >= job.roundMs) {
      job.roundMs = Infinity;
      // While the list of bad pages is full, each search would list other tree pages in place of the known
      // ones.
      job.isHidden &&= state.pager.bad.isFull;
      job.rejected.clear();
      // To answer for an earlier entry, a peer rewinds and loses its cache. A peer that lacks the page is
      // spared repeating that.
      for (const [peer, denial] of job.denials)
        if (last === null || denial !== 'lacks') job.asked.delete(peer);
    }
    const place = job.place === null ? job.store.content.find(page) : null;
    if (place !== null) job.locate(place, applier.applied);
  }

  #storeOf({ pool }: BadPage): Store | null {
    if (!this.#stores.has(pool)) {
      const known = [...this.#jobs.values()].find(({ store }) => store?.pool === pool)?.store;
      this.#stores.set(
        pool,
        known ?? storesOf(this.#deps.state.machine).find((store) => store.pool === pool) ?? null,
      );
    }
    return this.#stores.get(pool) ?? null;
  }

  /** Repeats a repair that a rewind has undone. Returns whether it did. */
  #recall({ page }: PageJob, store: Store, frozen: BadPage | null): boolean {
    const known = this.#remembered.get(recordOf(page));
    if (known === undefined || this.#deps.snapshots.isRunning) return false;
    // The remembered content may not fit: more of a stack's slab may have been in use at the time of the
    // snapshot, and an address without a file may now belong to another slab.
    if ((known.place.span !== null || page.file.number === 0) && holds(store, page, known.place) !== true)
      return false;
    if (known.kind === 'value' && isPartOf(store, known.place, frozen)) return false;
    return this.#replace(store, page, known);
  }

  #refill(job: PageJob, frozen: BadPage | null): void {
    const { applier, options, snapshots, state } = this.#deps;
    const { page, place, store } = job;
    // A snapshot that is being written has listed its slabs, and would lack those that the new page refers to.
    if (!job.isCheckable(applier.applied) || snapshots.isRunning || !state.pager.bad.has(page)) return;
    const isThere = holds(store!, page, place!);
    if (isThere === false) job.locate(null, 0);
    if (isThere !== true) return;
    const wholeBytes = wholeBytesFor(state.pager, job);
    if (wholeBytes > 0) {
      job.widen(wholeBytes);
      return;
    }
    const { content } = job;
    const kind = job.isWidened ? 'value' : 'content';
    const replacement: Replacement = { place: place!, content, kind };
    const isFrozen = kind === 'value' && isPartOf(store!, place!, frozen);
    if (isFrozen || !this.#replace(store!, page, replacement)) {
      if (kind === 'value') job.reject(isFrozen ? 'lacks' : 'unable');
      else job.abandon(this.#queries.peers);
      return;
    }
    // A page that blocked a command may exceed the limit, or the next replay would stop at that command
    // again.
    const moreBytes = state.pager.bad.isObstacle(page) ? MAX_CONTENT_BYTES : 0;
    if (this.#rememberedBytes + content.length <= MAX_REMEMBERED_BYTES + moreBytes) {
      this.#remembered.set(recordOf(page), replacement);
      this.#rememberedBytes += content.length;
    }
    this.counts.pages++;
    this.counts.bytes += content.length;
    if (state.pager.bad.count === 0)
      options.logger.info({ ...this.counts }, 'the damaged pages have been repaired from other nodes');
  }

  #replace(store: Store, page: BadPage, { place, content, kind }: Replacement): boolean {
    const { bad, files } = this.#deps.state.pager;
    const { voids } = files!;
    if (kind === 'value') {
      if (!refillValue(store, page, place, content)) return false;
    } else if (!store.content.refill(page.slab, place, content)) return false;
    if (files!.voids > voids) bad.check(files!.void);
    if (place.span === null) {
      this.#unswept.set(store.pool, store);
      // After a rewind, the old page may be readable again, and lead to the slabs that were below it.
      if (!page.isCorrupt) this.#unchanged.exclude(store.pool);
      // A running search has missed the old slabs, and would mistake the new slabs for unreferenced ones.
      this.#search?.steps.return(false);
      this.#search = null;
      for (const job of this.#hidden) job.isHidden = false;
      this.#hidden.clear();
    }
    this.#deps.snapshots.renewPages();
    return true;
  }

  /**
   * Searches one store for the bad pages whose place is unknown. If there are no such pages, sweeps one
   * store.
   */
  #beginSearch(): void {
    const { applier, wake } = this.#deps;
    const all = this.#current();
    // Each tree page that arrives would abort the search.
    if (all.length > BATCH_JOBS && all.some((job) => job.isWanting && job.place!.span === null)) return;
    const unplaced = all.filter(({ store, place, isHidden }) => store && place === null && !isHidden);
    const isIdle = all.every(({ page }) => page.missing !== null);
    const store = unplaced[0]?.store ?? (isIdle ? this.#unswept.values().next().value : undefined);
    if (store === undefined) return;
    const jobs = unplaced.filter((job) => job.store!.pool === store.pool);
    const bySlab = new Map(jobs.map((job) => [job.page.slab, job]));
    const index = applier.applied;
    const found = (slab: number, place: Place): void => {
      if (bySlab.get(slab)!.place === null) bySlab.get(slab)!.locate(place, index);
      this.#dueMs = 0;
    };
    this.#search = {
      steps: store.content.search(new Set(bySlab.keys()), found, jobs.length === 0),
      jobs,
      store,
    };
    // The first step of the search must see the state at `index`.
    this.#stepSearch(this.#search);
    wake();
  }

  #stepSearch({ steps, jobs, store }: Search): void {
    const { snapshots, state, wake } = this.#deps;
    const { bad } = state.pager;
    const isNeeded = jobs.length === 0 || jobs.some(({ page, place }) => place === null && bad.has(page));
    const step = isNeeded ? steps.next() : steps.return(false);
    wake();
    if (step.done !== true) return;
    this.#search = null;
    this.#dueMs = 0;
    if (jobs.length === 0) {
      this.#unswept.delete(store.pool);
      // The snapshot after a repair does not wait for the sweep, so a state that is loaded from it would keep
      // the old slabs.
      if (step.value) snapshots.renewPages();
    }
    for (const job of jobs)
      if (job.place !== null) continue;
      // A complete search has not found the page, so only a view still refers to it.
      else if (step.value) bad.forget(job.page.address, job.page.pool);
      else {
        job.isHidden = true;
        this.#hidden.add(job);
      }
  }

  #judgeAll(jobs: readonly PageJob[], now: number, isHeldUp: boolean): void {
    // A missing file may reappear in a moment, here or on a peer, so only a corrupt page is judged at once.
    const isDue = ({ awaited, page, roundMs }: PageJob): boolean =>
      roundMs === Infinity &&
      this.#deps.state.pager.bad.has(page) &&
      ((page.isCorrupt && awaited.length === 0) || this.#ageOf(page) >= TRANSIENT_ERROR_TIMEOUTS);
    for (const job of jobs) if (!job.isHidden && isDue(job)) this.#judge(job, now, isHeldUp);
    // Hidden pages share the outcome of the others.
    const all = this.#current();
    if (all.some(({ isHidden, page }) => !isHidden && page.missing === null)) return;
    this.needsTransfer = all.some((job) => job.isLeftToTransfer);
    for (const job of jobs) if (job.isHidden && isDue(job)) this.#judge(job, now, isHeldUp);
    const { pager } = this.#deps.state;
    // Dropping hidden pages resumes the search for bad pages, and a blocked entry would have to wait for its
    // end.
    if (!pager.bad.isPartial || isHeldUp) return;
    pager.bad.dropHidden(all.flatMap(({ isHidden, page }) => (isHidden && page.missing ? page : [])));
    if (pager.bad.count < all.length) pager.onWork();
  }

  /** Ends a round in which no peer has supplied the next piece. */
  #judge(job: PageJob, now: number, isHeldUp: boolean): void {
    const { applier, liveness, options } = this.#deps;
    const { page, place, store, denials } = job;
    const { peers } = this.#queries;
    if (store === null) for (const peer of peers) job.deny(peer, 'unable');
    else if (!job.isHidden) {
      if (
        job.rest === null ||
        !job.isCheckable(applier.applied) ||
        peers.some((peer) => !job.asked.has(peer))
      )
        return;
      // The peers may have denied the content only because it has been deleted meanwhile.
      if (holds(store!, page, place!) === false) {
        job.locate(null, 0);
        return;
      }
      if (this.#skipValue(job, now)) return;
    }
    const silent = peers.filter((peer) => denials.get(peer) === 'silent');
    // While an entry waits for the page, all clients wait too, so silent peers get less time.
    const patienceMs = (isHeldUp ? TRANSIENT_ERROR_TIMEOUTS : GIVE_UP_TIMEOUTS) * options.electionTimeoutMs;
    const isExpected = (peer: NodeId): boolean => liveness.downMs(peer) < patienceMs;
    const mayWait = silent.some(isExpected) && this.#ageOf(page) < GIVE_UP_TIMEOUTS;
    job.roundMs = now + (mayWait ? options.heartbeatMs : GIVE_UP_TIMEOUTS * options.electionTimeoutMs);
    if (!page.file.isRestored) this.needsRewind = true;
    else if (!mayWait) this.#giveUp(job, silent, now);
  }

  /**
   * Lets a tree page be rebuilt without a long value that no peer can read. The value becomes a separate bad
   * page. Returns whether the value has been skipped, or is about to be. This node may still have the value,
   * and only the old page says where, so the old page must be permanently lost.
   */
  #skipValue(job: PageJob, now: number): boolean {
    const { options, state } = this.#deps;
    const { absence, file, isCorrupt } = job.page;
    // Snapshots below that level have no form for such a value.
    if (job.stub === null || !file.isRestored || state.engineLevel < LAST_COPY_LEVEL) return false;
    if (this.#queries.peers.some((peer) => job.denials.get(peer) !== 'lacks')) return false;
    // A peer has the value again once its file is back.
    if (job.awaited.length > 0) return false;
    // A missing, empty or truncated file may reappear, however long that takes.
    if (!isCorrupt && absence !== 'given up') return false;
    // The peers may be about to repair that value.
    if (this.#ageOf(job.page) < GIVE_UP_TIMEOUTS) job.roundMs = now + options.electionTimeoutMs;
    else job.skipValue();
    return true;
  }

  #giveUp(job: PageJob, silent: readonly NodeId[], now: number): void {
    const { page, isHidden } = job;
    job.isMoving = false;
    this.hasFailed = true;
    const { electionTimeoutMs } = this.#deps.options;
    // A client that is told that a value is lost will overwrite it, so a fault that may be transient is not
    // reported as a loss.
    const mayPass = !page.isCorrupt && this.#ageOf(page) < GIVE_UP_TIMEOUTS;
    if (mayPass) job.roundMs = now + (GIVE_UP_TIMEOUTS - this.#ageOf(page)) * electionTimeoutMs + 1;
    const awaitsTransfer = isHidden ? this.needsTransfer : job.wasTold('unable');
    // The peers may have all other keys of the page, so clients must be sent to the peers instead of failing
    // here.
    const awaitsFile = job.stub !== null && isCutShort(page);
    const isLost =
      !awaitsTransfer && !awaitsFile && (isHidden || silent.length === 0 || job.wasTold('lacks'));
    const cause = awaitsFile ? HAS_LAST_COPY : this.#queries.describe(job, silent, isLost);
    const others = mayPass ? null : cause;
    page.missing = { text: this.#reports.note(job, others), isLost: isLost && !mayPass };
  }
}

function recordOf({ file, position }: BadPage): string {
  return `${file.number} ${position}`;
}
