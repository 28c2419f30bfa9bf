import { MAX_PACKED_BYTES } from '../../../bytes/keyed/tree-packer.ts';
import { poolsOf, type SlabPool } from '../../../bytes/slab-pool.ts';
import type { Index } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { EarlyReclaim, type EarlyReclaimDeps } from './early-reclaim.ts';
import { Overdraft, type OverdraftDeps } from './overdraft.ts';
import { HYSTERESIS, type SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { BatchSize } from '../../2-batch-writes/batcher.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';
import { ANY_CAUSE, Cause, type Causes } from '../../0-base/loop/cause.ts';

/* Amounts of spare space, in multiples of the low mark. */
/** Below this, a turn applies one entry: a few milliseconds of deletions can make tens of megabytes unsaved. */
const CAREFUL = 4;
/** Below this, entries wait while space can still be freed. The rest holds the copy of one file, and what one entry changes. */
const FLOOR = 5 / 8;
/** Any garbage is cleaned until there is this much more. */
const URGENT = 1 / 8;
/** The cleaner leaves `CLEANER_FLOOR` unused if a snapshot could already free some files, and otherwise `LAST_FLOOR`. */
const CLEANER_FLOOR = 1 / 3;
const LAST_FLOOR = 1 / 32;
/** Freeing this much is worth a snapshot of its own. */
const WORTH = 1 / 4;

/** For so many election timeouts, entries wait for a snapshot that has failed or that a repair holds back. */
const SNAPSHOT_WAIT_TIMEOUTS = 60;

/** A follower whose entries wait stores no more than this many. */
const MAX_BACKLOG = 16;
/** The number of packing steps in one turn. Each step frees at most one page, and reads a few. */
const PACKING_STEPS = 8;
/** How many bytes of pages a byte of log can make unsaved: a deletion of 32 bytes changes a page. */
const AMPLIFICATION = 128;
/** A batch may use up this share of the spare space. */
const BATCH_SHARE = 1 / 4;

export interface SpaceReclaimerDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'holds' | 'log' | 'options' | 'reports' | 'state' | 'wake'
> {
  readonly batchSize: Pick<BatchSize, 'limitBytes'>;
  readonly applier: Pick<Applier, 'applied' | 'appliedBytes'>;
  readonly space: SpaceGuard;
  readonly snapshots: OverdraftDeps['snapshots'] &
    EarlyReclaimDeps['snapshots'] &
    Pick<Snapshots, 'hasFailed' | 'retryMs' | 'mayFree'>;
}

/**
 * Turns removed data into free space on a nearly full disk (docs/internals/paging.md). A removal first takes
 * space: its page is rewritten, and the old copy is deleted only when the cleaner has emptied its file and a
 * snapshot has unpinned that file. So entries wait whenever they would use up the room that the cleaner and
 * the snapshot need.
 */
export class SpaceReclaimer {
  readonly #deps: SpaceReclaimerDeps;
  /** Whether entries wait for space that is about to be freed. */
  #awaitsSpace = false;
  #limit: Index = Infinity;
  /** The applied entry at the last turn. */
  #applied: Index = -1;
  /** What the log has been told to leave free. */
  #neededBytes = 0;
  /** The count of removed files and snapshots at the last measurement. */
  #measuredAfter = 0;
  /** Deadlines for a measurement and for a requested snapshot, so that neither delays entries permanently. */
  #measuringUntilMs = 0;
  #asked = { after: -1, untilMs: 0 };
  #awaitedSinceMs = Infinity;
  readonly #overdraft: Overdraft;
  readonly #early: EarlyReclaim;
  /** After a rewind, the old state's files take a moment to go. */
  #settledMs = 0;
  /** The pools that may have something to pack, as of an entry. */
  #packing: { index: Index; pools: SlabPool[] } = { index: -1, pools: [] };

  constructor(deps: SpaceReclaimerDeps) {
    this.#deps = deps;
    this.#overdraft = new Overdraft(deps);
    this.#early = new EarlyReclaim(deps);
    deps.holds.register({
      name: 'disk space',
      why: () => 'the disk is nearly full; the hold ends when a snapshot or an operator has freed space',
      applyLimit: () => this.limit,
      // The log would take the space that is being reclaimed.
      stopsProposals: () => this.#awaitsSpace,
    });
  }

  /** The last entry that may be applied. A limit from before a rewind would let the whole log run at once. */
  get limit(): Index {
    return this.#deps.applier.applied < this.#applied ? 0 : this.#limit;
  }

  /** With page files, the spare space also changes between entries, as the disk completes its writes. */
  get wakesOn(): Causes {
    return this.#deps.state.savesByReference ? ANY_CAUSE : Cause.state;
  }

  nextTurnMs(now: number): number {
    return this.#awaitsSpace ? now + this.#deps.options.heartbeatMs : Infinity;
  }

  /** Called when the log has reported the free space. */
  measured(): void {
    this.#measuringUntilMs = 0;
    if (this.#limit < Infinity) this.#deps.wake();
  }

  /** Near the end of the disk, nothing sleeps. */
  nextVisitMs(): number {
    return this.#limit < Infinity ? 0 : this.#early.releaseEndMs;
  }

  /** Called after `SpaceGuard.review`. */
  turn(now: number): void {
    const { applier, core, holds, space, state, wake } = this.#deps;
    const { room } = state.pager;
    const [awaitedSpace, limit] = [this.#awaitsSpace, this.#limit];
    if (applier.applied < this.#applied) {
      this.#settledMs = now + this.#deps.options.electionTimeoutMs;
      wake();
    }
    this.#applied = applier.applied;
    const isPaged = space.known && state.savesByReference;
    if (space.known) this.#keepLogAway(isPaged, this.#early.turn(now));
    if (isPaged) this.#limitBatches();
    if (!isPaged || space.spareBytes >= CAREFUL * space.markBytes) {
      if (limit === Infinity) return;
      this.#limit = this.#awaitedSinceMs = Infinity;
      this.#awaitsSpace = space.isBacklogged = room.isUrgent = false;
      space.returningBytes = room.keptBytes = 0;
    } else {
      const floorBytes = this.#floorBytes;
      const isShort = space.spareBytes < floorBytes;
      const isReclaiming = this.#reclaim(now, floorBytes + URGENT * space.markBytes);
      this.#awaitsSpace =
        this.#awaitsSnapshot(now, isShort) || (isShort && (isReclaiming || now < this.#settledMs));
      // Avoid a deadlock: the snapshot may be waiting for a repair, and the repair for these entries.
      const waits = this.#awaitsSpace && !(holds.repair.forbidsSnapshots && holds.repair.awaitsEntries);
      this.#limit = applier.applied + (waits ? 0 : 1);
      space.isBacklogged = waits && core.commitIndex > applier.applied + MAX_BACKLOG;
      this.#overdraft.turn(now, this.#awaitsSpace);
      if (space.low && !this.#awaitsSpace) this.#pack();
    }
    if ((awaitedSpace && !this.#awaitsSpace) || (this.#limit > limit && limit < core.commitIndex)) wake();
  }

  /** The spare space that the next entry should find. */
  get #floorBytes(): number {
    const { applier, core, space, state } = this.#deps;
    const next = applier.applied + 1;
    const entryBytes = next > core.prevIndex && next <= core.commitIndex ? core.sizeAt(next) : 0;
    const worstBytes = state.pager.files!.maxFileBytes + AMPLIFICATION * entryBytes;
    return Math.max(FLOOR * space.markBytes, Math.min(worstBytes, space.markBytes));
  }

  /**
   * Limits the batch size by the fullest disk, because an entry is applied whole, even by a follower with
   * less space than this node.
   */
  #limitBatches(): void {
    const { batchSize, reports, space } = this.#deps;
    let bytes = space.spareBytes;
    if (reports.someLow)
      for (const [, { low, freeBytes }] of reports.all()) if (low) bytes = Math.min(bytes, freeBytes);
    batchSize.limitBytes = (BATCH_SHARE * bytes) / AMPLIFICATION;
  }

  /** Spare segments would take the space that the next snapshot needs. */
  #keepLogAway(isPaged: boolean, releasesSpares: boolean): void {
    const { log, space, state } = this.#deps;
    const snapshotBytes = isPaged ? state.pager.room.freeBytes - space.spareBytes + space.markBytes / 2 : 0;
    const neededBytes = releasesSpares ? Number.MAX_SAFE_INTEGER : space.sharers * snapshotBytes;
    if (Math.abs(neededBytes - this.#neededBytes) <= space.markBytes / 4) return;
    log.checkSpace((this.#neededBytes = neededBytes));
  }

  /** Takes the next step of cleaning, snapshot, removal and measurement. Returns whether one of them is under way. */
  #reclaim(now: number, urgentBytes: number): boolean {
    const { log, options, snapshots, space, state, wake } = this.#deps;
    const { pager } = state;
    const { room } = pager;
    const { garbageBytes, maxFileBytes, removedFiles } = state.pager.files!;
    const { low, markBytes, spareBytes } = space;
    const { freedBytes, isRunning } = snapshots;
    const { taken } = snapshots.counts;
    const soonBytes = spareBytes + freedBytes;
    const wantedBytes = HYSTERESIS * markBytes - soonBytes;

    const wasCleaning = pager.isCleaning;
    room.isUrgent = low && (soonBytes < urgentBytes || (wantedBytes > 0 && garbageBytes >= wantedBytes));
    // Until the next snapshot, the cleaner only takes space, which a repair needs.
    const floor =
      !low || this.#deps.holds.repair.forbidsSnapshots ? 1 : freedBytes > 0 ? CLEANER_FLOOR : LAST_FLOOR;
    room.keptBytes = room.freeBytes - pager.unsavedBytes - spareBytes + floor * markBytes;
    const { isCleaning } = pager;
    if (isCleaning && !wasCleaning) wake();

    if (removedFiles + taken !== this.#measuredAfter && !isCleaning) {
      this.#measuredAfter = removedFiles + taken;
      this.#measuringUntilMs = now + options.electionTimeoutMs;
      log.checkSpace(this.#neededBytes);
    }
    const isWorthIt =
      freedBytes >= WORTH * markBytes || (low && (wantedBytes <= 0 || spareBytes < urgentBytes));
    const isDue = snapshots.hasFailed
      ? spareBytes > 0 && now >= Math.max(snapshots.retryMs, this.#asked.untilMs)
      : this.#asked.after !== taken;
    const mayAsk = !isCleaning && !isRunning && isDue;
    if (freedBytes > 0 && isWorthIt && mayAsk && room.level !== 'ample') {
      this.#asked = { after: taken, untilMs: now + options.electionTimeoutMs };
      snapshots.ask('disk nearly full');
    }
    const isAsked = this.#asked.after === taken && !snapshots.hasFailed && now < this.#asked.untilMs;
    const isBusy = isCleaning || isRunning || isAsked || now < this.#measuringUntilMs;
    space.returningBytes = isBusy ? freedBytes + maxFileBytes : 0;
    return isBusy;
  }

  /**
   * Whether entries must wait for a snapshot that frees space. Otherwise they would change pages until that
   * snapshot no longer fits.
   */
  #awaitsSnapshot(now: number, isShort: boolean): boolean {
    const { holds, options, snapshots, space } = this.#deps;
    // If the snapshot does not fit even now, only further removals can help, so entries must not wait.
    const isAwaited =
      isShort && ((space.spareBytes > 0 && snapshots.mayFree) || holds.repair.forbidsSnapshots);
    this.#awaitedSinceMs = isAwaited ? Math.min(this.#awaitedSinceMs, now) : Infinity;
    return isAwaited && now - this.#awaitedSinceMs < SNAPSHOT_WAIT_TIMEOUTS * options.electionTimeoutMs;
  }

  #pack(): void {
    const { applier, core, holds, state, wake } = this.#deps;
    const { pager } = state;
    const isUsable = !core.installing && !holds.repair.isOutOfService && pager.failure === null;
    if (!isUsable || pager.isBehind) return;
    const hasRoom = (): boolean => pager.room.spareBytes >= pager.files!.maxFileBytes + MAX_PACKED_BYTES;
    if (this.#packing.index !== applier.applied)
      this.#packing = { index: applier.applied, pools: poolsOf(state.machine) };
    const { pools } = this.#packing;
    let steps = 0;
    while (steps < PACKING_STEPS && pools.length > 0 && hasRoom()) {
      const pool = pools.at(-1)!;
      if (!pool.isRetired && pool.packer?.step() === true) steps++;
      else pools.pop();
    }
    // The next turn starts the cleaner, or continues packing.
    if (steps > 0) wake();
  }
}
