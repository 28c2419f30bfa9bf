import { basename } from 'node:path';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import type { Checkpoint } from '../../../bytes/paging/checkpoint.ts';
import type { Index, SnapshotMeta } from '../../../core/types.ts';
import { NOT_DELIVERED } from '../../../log/disk/disk-error.ts';
import type { LogDamage } from '../../../log/log-store.ts';
import { pageFileNumber } from '../../../log/pages/page-directory.ts';
import { versionsOf } from '../../../machine/lookups.ts';
import { versionIn } from '../../../machine/features.ts';
import { eventChannel } from '../../../util/diagnostics.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import { pause } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { HookGroup } from '../../0-base/hooks/hooks.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { Applier } from '../apply/applier.ts';
import { Evacuation } from './evacuation.ts';
import { type CompactionDeps, LogCompaction } from './log-compaction.ts';
import { type LastAttempt, LowDiskTimer } from './low-disk-timer.ts';
import { ParityWatch } from './parity-watch.ts';
import type { RecentChanges } from '../../0-base/opened/recent-changes.ts';
import { Renewal } from './renewal.ts';
import { type DraftSnapshot, draftSnapshot } from './snapshot-content.ts';
import { asError, codeOf, failedSnapshots, nextStep } from './snapshot-failure.ts';
import {
  freesPages,
  hasNewEntries,
  type RequestReason,
  type SnapshotFacts,
  type SnapshotReason,
  snapshotReason,
} from './snapshot-reason.ts';
import type { SnapshotPauses } from './snapshot-pauses.ts';
import type { SnapshotRounds } from './snapshot-rounds.ts';
import { SnapshotSchedule } from './snapshot-schedule.ts';
import { sizeOf } from '../../../machine/faults/callback-faults.ts';
import type { AnswerCheck } from '../answers/answer-check.ts';
import { ANY_BUT_READS, Cause, type Causes } from '../../0-base/loop/cause.ts';

const takenChannel = eventChannel('cordwood:snapshot:taken');
const failedChannel = eventChannel('cordwood:snapshot:failed');

/** A snapshot needs at least this share of the data's estimated size, which includes some overhead. */
const CERTAIN_SHARE = 0.9;
/** States from this size on are reported if the machine writes them in one piece. */
const LARGE_STATE_BYTES = 10_000_000;
/** The delay before a retry stops growing after this many consecutive failures. */
const MAX_PAUSES = 20;
/** A stalled snapshot stream delays a shutdown by this long. The next start then replays the log. */
const SHUTDOWN_CHUNK_TIMEOUT_MS = 10_000;
/** Snapshots for these reasons are written slowly, so that they do not delay the log's writes. */
const UNHURRIED: readonly SnapshotReason[] = [
  'first page files',
  'long log',
  'long replay',
  'with other nodes',
];

export interface SnapshotCounts {
  readonly taken: number;
  readonly failed: number;
  readonly running: boolean;
  /** How long the last snapshot took; 0 if there was none. */
  readonly lastDurationMs: number;
}

export interface SnapshotsDeps extends CompactionDeps, Pick<CommonDeps, 'state' | 'wake'> {
  readonly applier: Applier;
  readonly space: SpaceGuard;
  readonly rounds: SnapshotRounds;
  readonly environment: { readonly recentChanges?: Pick<RecentChanges, 'saveForSnapshot'> };
  readonly pauses: Pick<SnapshotPauses, 'allows' | 'begin' | 'end'>;
  readonly answers: Pick<AnswerCheck, 'isInDoubt'>;
  readonly components: Pick<HookGroup, 'snapshotTaken'>;
}

/**
 * Takes the snapshots of one node, one at a time. `snapshotReason` says when one is due. Committing a snapshot deletes the page
 * files that only the previous one needed; ../../0-base/holds/repair-constraints.ts says when that is allowed.
 */
export class Snapshots {
  readonly parity: ParityWatch;
  readonly #deps: SnapshotsDeps;
  readonly #schedule: SnapshotSchedule;
  readonly #compaction: LogCompaction;
  readonly #renewal: Renewal;
  readonly #evacuation: Evacuation;
  readonly #lowDisk: LowDiskTimer;
  readonly #counts = { taken: 0, failed: 0, lastDurationMs: 0 };
  #running: Promise<void> | null = null;
  #request: RequestReason | null = null;
  #triedIndex: Index = 0;
  #last: LastAttempt = { endedMs: -Infinity, tookMs: 0, failure: null };
  #isClosed = false;
  /** The files that the next snapshot for damage replaces. */
  readonly #damagedFiles = new Set<string>();
  #replacedFiles = 0;
  /** A large state is reported again when it has doubled, not with each snapshot. */
  #reportFromBytes = LARGE_STATE_BYTES;

  constructor(deps: SnapshotsDeps) {
    this.#deps = deps;
    this.#schedule = new SnapshotSchedule(deps);
    this.#compaction = new LogCompaction(deps, this.#schedule);
    this.#renewal = new Renewal(deps);
    this.#evacuation = new Evacuation(deps.state.pager);
    this.parity = new ParityWatch(deps.log.snapshots, 'the snapshot', deps.options);
    this.#lowDisk = new LowDiskTimer(deps.options);
  }

  get counts(): SnapshotCounts {
    // This is read after every entry. A spread that adds a property would make V8 create a new hidden class each time.
    const { taken, failed, lastDurationMs } = this.#counts;
    return { taken, failed, lastDurationMs, running: this.#running !== null };
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  /** Whether a hold forbids starting a snapshot, or committing one that has waited for the peers. */
  get isHeld(): boolean {
    return this.#deps.holds.stopsSnapshots;
  }

  /** Whether this node may take a snapshot merely to have one at the same entry as its peers. */
  get mayJoin(): boolean {
    return this.#deps.state.savesByReference && !this.hasFailed && this.allowsOptional;
  }

  /**
   * Whether a snapshot may be taken that the node could do without. Such a snapshot must not use the last free space,
   * prevent a rollback, or replace the log of a state that is in doubt.
   */
  get allowsOptional(): boolean {
    const { answers, space } = this.#deps;
    return !space.low && !answers.isInDoubt && !this.#preventsRollback;
  }

  /** Whether the next snapshot would give space back. */
  get mayFree(): boolean {
    const { due } = this.#renewal;
    const isForDamage =
      (due?.reason === 'damage' && due.through <= this.#deps.applier.applied) ||
      (due === null && this.#evacuation.isDue);
    return isForDamage || (this.freedBytes > 0 && !this.#schedule.isWasteful);
  }

  /** When a snapshot that is urgently needed may be tried again; 0 unless the last one has failed. */
  get retryMs(): number {
    const { endedMs, failure, tookMs } = this.#last;
    const pauseMs = Math.max(tookMs, this.#deps.options.electionTimeoutMs);
    return failure === null ? 0 : endedMs + Math.min(failure.inARow, MAX_PAUSES) * pauseMs;
  }

  /** Whether a file is damaged, so that the current state may be the only copy of some data. */
  get dependsOnMemory(): boolean {
    return this.#damagedFiles.size > 0;
  }

  /** The numbers of the damaged page files that stay in use, because there is no space to move their intact records. */
  get stuckFiles(): number[] {
    return this.#evacuation.stuckFiles;
  }

  /** See `SnapshotSchedule.encodingMs`. */
  get encodingMs(): number {
    return this.#schedule.encodingMs;
  }

  /** See `SnapshotSchedule.rewoundBytes`. */
  get rewoundBytes(): number {
    return this.#schedule.rewoundBytes;
  }

  /** What the next snapshot would give back: page files, and on a nearly full disk a long log. */
  get freedBytes(): number {
    const { freedBytes, logBytes } = this.#schedule;
    const { low, markBytes } = this.#deps.space;
    return freedBytes + (low && logBytes >= markBytes / 2 ? logBytes : 0);
  }

  /** How many damaged files have been replaced. */
  get replacedFiles(): number {
    return this.#replacedFiles;
  }

  /** The error of the last attempt; undefined if it succeeded. */
  get lastError(): Error | undefined {
    return this.#last.failure?.error;
  }

  get hasFailed(): boolean {
    return this.#last.failure !== null;
  }

  /** The reason why the log cannot be shortened; null if it can. */
  get trouble(): Finding | null {
    const { failure } = this.#last;
    if (failure !== null) return failedSnapshots(failure.error, failure.inARow);
    return this.#running !== null && !this.#deps.rounds.isWaiting && this.#schedule.isGrown
      ? warning('node', 'SNAPSHOT_SLOW', TOO_SLOW)
      : null;
  }

  /** Takes a snapshot as soon as one can be taken. */
  ask(reason: RequestReason = 'requested'): void {
    this.#request = reason;
    this.#deps.wake();
  }

  /** Drops the entries up to `index` and returns null, or names whatever still needs them. */
  dropLogThrough(index: Index): string | null {
    return this.#compaction.dropThrough(index);
  }

  /** Replaces data that was found damaged on disk. A new snapshot makes the old files unnecessary. */
  renew(damage: LogDamage): void {
    const text = 'damage at rest: data on the disk is damaged, so a new snapshot is taken to replace it';
    const { logger } = this.#deps.options;
    if (damage.reason === NOT_DELIVERED) logger.warn({ ...damage }, READS_FAIL);
    else logger.error({ ...damage }, text);
    this.#damagedFiles.add(basename(damage.file));
    this.renewPages(pageFileNumber(damage.file) === null ? (damage.coveredBy ?? 0) : undefined);
  }

  /**
   * Makes the outcome of a repair durable. With `through`, the snapshot is of that entry or a later one, and replaces the log, too.
   * Otherwise the log stays, or a member that is away for a second would need all data.
   */
  renewPages(through?: Index): void {
    this.#renewal.need('damage', through, through !== undefined);
    this.#deps.wake();
  }

  get wakesOn(): Causes {
    const isAhead = this.#deps.applier.applied > this.#deps.core.durableIndex;
    return isAhead || this.#compaction.isWaiting ? ANY_BUT_READS : Cause.state;
  }

  nextVisitMs(): number {
    return this.isRunning || this.#isPressed || this.#deps.space.low ? 0 : Infinity;
  }

  turn(): void {
    this.maybeTake();
  }

  get #isPressed(): boolean {
    return this.#renewal.due !== null || this.#request !== null || this.#last.failure !== null;
  }

  /** Takes a snapshot if one is due. */
  maybeTake(): void {
    const { core, applier, rounds, space, state } = this.#deps;
    if (this.#running !== null || this.#isClosed) return;
    if (this.isHeld) {
      rounds.withdraw();
      return;
    }
    this.#compaction.turn();
    const index = applier.applied;
    // Entries that are applied but not durable here must not come back as a snapshot that is ahead of the log. The term
    // in which they were known to be committed must be durable, too: without it, the node would follow an older leader
    // whose entries differ there.
    if (index > core.durableIndex || !core.hardStateDurable) return;
    this.#renewal.noteVersion(state.versionIndex);
    if (this.#evacuation.isDue && !this.hasFailed) this.#renewal.need('damage', 0, false);
    // Most turns end here.
    if (!this.#isPressed && !space.low && !rounds.isWanted && !rounds.isDue && !this.#schedule.hasChanged())
      return;

    const reason = snapshotReason(this.#factsAt(index));
    if (reason !== null) {
      if (rounds.admits(reason === 'with other nodes')) this.#begin(reason);
      return;
    }
    rounds.withdraw();
    if (!this.#lowDisk.isSet && this.#mayMakeRoom(index))
      this.#lowDisk.set(this.#last, () => {
        if (!this.#mayMakeRoom(index)) return false;
        this.ask('disk nearly full');
        return true;
      });
  }

  /** Writes a snapshot that refers to page files, without committing it. No other snapshot may be running. */
  async draft(): Promise<DraftSnapshot | null> {
    const { applier, core, log, options, state } = this.#deps;
    this.#checkRoom();
    const meta = core.snapshotMetaAt(applier.applied);
    const checkpoint = this.#checkpoint(true);
    const writing = draftSnapshot(log.snapshots, meta, state.snapshotByReference(checkpoint), {
      runtime: options.runtime,
      checkpoint,
      isCancelled: () => this.#isClosed,
    });
    const end = (): void => this.#end(false);
    this.#running = writing.then(end, end);
    return writing;
  }

  /** Cancels a running snapshot and waits for its end. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#renewal.close();
    this.parity.close();
    this.#lowDisk.close();
    await this.#running;
  }

  /**
   * Takes a snapshot after `close`, so that the next start has nothing to replay: if a user's code has run since the last
   * one, because that start may have other code, and if the snapshot is quicker than the replay, as one by reference
   * always is. With `replacesFiles`, the state in memory may be the only copy.
   */
  async takeLast(replacesFiles = false): Promise<void> {
    const { applier, core, log, options, state } = this.#deps;
    const { appliedIndex: index, effects } = state;
    const isQuicker = state.savesByReference || this.#schedule.shortensRestart;
    const hasNews = (isQuicker ? index : (effects?.changedIndex ?? 0)) > this.#storedIndex;
    if (replacesFiles ? index === 0 : !hasNews) return;
    if (core.installing || index !== applier.applied || this.#deps.holds.repair.forbidsSnapshots) return;
    if (!replacesFiles && (this.#preventsRollback || this.#schedule.isWasteful)) return;
    const { electionTimeoutMs, runtime } = options;
    const untilMs = runtime.now() + electionTimeoutMs;
    // See `maybeTake` for why the log must have the entries first.
    log.poll();
    while (index > core.durableIndex || !core.hardStateDurable) {
      if (runtime.now() > untilMs) return;
      await pause(runtime, 1);
      log.poll();
    }
    const meta = core.snapshotMetaAt(index);
    try {
      await this.#write(
        meta,
        runtime.now(),
        'shutdown',
        replacesFiles ? Infinity : SHUTDOWN_CHUNK_TIMEOUT_MS,
      );
      this.#compaction.compact(this.#renewal.replacesLog ? 'all' : 'old');
    } catch (error) {
      options.logger.warn(
        { err: error },
        'no snapshot could be taken at shutdown, so the next start replays the log',
      );
    }
  }

  /** Whether the version of the machine that is in force could not read a snapshot of this code. */
  get #preventsRollback(): boolean {
    const { features, machine } = this.#deps.state;
    return versionsOf(machine).some(
      (own) => !own.savesEarlier && versionIn(features, own.prefix) < own.version,
    );
  }

  get #lacksBase(): boolean {
    const { log, options, state } = this.#deps;
    if (log.snapshots.latest !== null || !state.pager.isBeyondCache || !state.savesByReference) return false;
    return options.runtime.now() >= this.retryMs && !this.#preventsRollback;
  }

  get #isReplayLong(): boolean {
    const { options, pauses } = this.#deps;
    if (!this.#schedule.isReplayLong || options.runtime.now() < this.retryMs) return false;
    return this.allowsOptional && pauses.allows(this.#schedule.replayMs);
  }

  get #storedIndex(): Index {
    return this.#deps.log.snapshots.latest?.meta.index ?? 0;
  }

  #factsAt(index: Index): SnapshotFacts {
    const { due } = this.#renewal;
    // Repair applies no later entry until a snapshot covers this one, so the snapshot cannot wait for a later entry.
    const isHeldUp = index === this.#deps.holds.repair.unsavedIndex;
    return {
      index,
      storedIndex: this.#storedIndex,
      triedIndex: this.#triedIndex,
      hasFailed: this.#last.failure !== null,
      renewal: due !== null && isHeldUp ? { ...due, through: index } : due,
      request: this.#request,
      lacksBase: this.#lacksBase,
      isReplayLong: this.#isReplayLong,
      isDueForPeers: this.#deps.rounds.isDue,
      costs: this.#schedule,
    };
  }

  /**
   * Whether a snapshot at `index` may free disk space. Clients remove data to make room, but the disk has that space back
   * only after the next snapshot, and their few short commands would never make the log long enough for one.
   */
  #mayMakeRoom(index: Index): boolean {
    const facts = this.#factsAt(index);
    // Without new commands, the same snapshot would find no space again.
    if (this.#deps.space.low) return hasNewEntries(facts) || freesPages(facts);
    return this.#last.failure !== null && codeOf(this.#last.failure.error) === 'DISK_FULL';
  }

  #begin(reason: SnapshotReason): void {
    const { core, applier, options, state } = this.#deps;
    if (reason === this.#renewal.due?.reason) this.#renewal.begun(reason);
    else if (reason === this.#request) this.#request = null;
    const index = applier.applied;
    const meta = core.snapshotMetaAt(index);
    this.#triedIndex = index;
    this.#schedule.begun();
    this.#deps.rounds.begun(index);
    if (state.topics.announceSnapshot(state.revision)) this.#deps.wake();
    this.#deps.pauses.begin();
    const startedMs = options.runtime.now();
    const end = (isWritten: boolean, report: () => void): void => {
      const endedMs = options.runtime.now();
      this.#end(isWritten);
      this.#deps.pauses.end(this.#schedule.pauseMs);
      this.#last = { ...this.#last, endedMs, tookMs: endedMs - startedMs };
      if (!this.#isClosed) report();
      this.#deps.rounds.ended();
      if (this.#deps.space.low) this.#deps.wake();
    };
    this.#running = this.#write(meta, startedMs, reason).then(
      (isWritten) =>
        end(isWritten, () => (isWritten ? this.#onWritten(meta, reason) : this.#onPostponed(reason))),
      (error: unknown) => end(false, () => this.#onFailed(asError(error), reason)),
    );
  }

  #checkpoint(isDraft: boolean): Checkpoint {
    const { log, state } = this.#deps;
    const checkpoint = state.pager.checkpoint((...args) => log.snapshots.syncPages(...args));
    checkpoint.isDraft = isDraft;
    this.#evacuation.begin(checkpoint);
    return checkpoint;
  }

  #end(isInForce: boolean): void {
    this.#running = null;
    this.#evacuation.end(isInForce);
  }

  async #write(
    meta: SnapshotMeta,
    startedMs: number,
    reason: SnapshotReason,
    chunkTimeoutMs?: number,
  ): Promise<boolean> {
    const { holds, log, rounds, space, state } = this.#deps;
    const { logger, runtime } = this.#deps.options;
    this.#checkRoom();
    // Take the view before anything is awaited, because it must show exactly `meta.index`.
    const checkpoint = state.savesByReference ? this.#checkpoint(false) : undefined;
    const { bad } = state.pager;
    const schedule = this.#schedule;
    const [view, missed] = bad.watch(() => {
      try {
        return checkpoint === undefined ? state.snapshot() : state.snapshotByReference(checkpoint);
      } finally {
        schedule.pauseMs = runtime.now() - startedMs;
      }
    });
    const viewMs = runtime.now() - startedMs;
    // The lock data type writes its newest claims to pages when a view is taken (`LockTable.saveFresh`). If a page is damaged, it
    // saves them in a format that skips the page. So the snapshot is postponed while that page may yet be repaired.
    const isPremature = missed?.missing === null && bad.has(missed);
    const { bytesAtOnce: bytes = 0 } = view;
    if (bytes >= this.#reportFromBytes) {
      this.#reportFromBytes = 2 * bytes;
      const forMs = Math.round(viewMs);
      logger.warn({ machine: state.machine.name, bytes, forMs }, TOO_LARGE);
    }
    const isCancelled = (): boolean =>
      isPremature || (reason !== 'shutdown' && (this.#isClosed || holds.repair.forbidsSnapshots));
    const hasTime = checkpoint !== undefined && UNHURRIED.includes(reason) && !space.low;
    const pace = hasTime ? this.#schedule.pace() : undefined;
    const replaced = log.snapshots.latest?.digest;
    const recent = this.#deps.environment.recentChanges?.saveForSnapshot(state, meta, !space.low);
    const draft = await draftSnapshot(log.snapshots, meta, view, {
      runtime,
      checkpoint,
      pauseMs: pace && ((savedBytes) => (rounds.isAwaited ? 0 : pace(savedBytes))),
      isCancelled,
      onStep: (tookMs) => (schedule.pauseMs = Math.max(schedule.pauseMs, tookMs)),
      chunkTimeoutMs,
    }).finally(() => recent);
    if (draft === null) return false;
    if (checkpoint !== undefined && reason !== 'shutdown') {
      // A peer may yet meet a bad page before this entry, and need an earlier state of this node.
      await rounds.written();
      // The leader's snapshot may have arrived, and this one would replace it if both are of the same entry.
      if (this.#isClosed || this.isHeld || log.snapshots.latest?.digest !== replaced)
        return draft.abort().then(() => false);
    }
    // This unpins the previous snapshot's page files, and the pager deletes those that are no longer in use.
    await draft.commit();
    this.#schedule.written(checkpoint?.savedBytes ?? 0, viewMs + draft.encodingMs);
    return true;
  }

  /**
   * Refuses a large snapshot that cannot fit. It would fill the disk for as long as it takes to fail, and meanwhile the
   * commands that make room would be refused, too.
   */
  #checkRoom(): void {
    const { space, state } = this.#deps;
    const { cacheBytes, liveBytes } = state.pager.status;
    if ((liveBytes === 0 && !state.savesByReference) || !space.known) return;
    const bytes = state.savesByReference
      ? state.pager.unsavedBytes
      : Math.min(sizeOf(state.machine, 'storedBytes') ?? 0, liveBytes + cacheBytes);
    if (CERTAIN_SHARE * bytes <= space.freeBytes) return;
    const mib = (count: number): number => Math.round(count / 2 ** 20);
    throw new CordwoodError(
      'DISK_FULL',
      `the snapshot needs about ${mib(bytes)} MiB, and ${mib(space.freeBytes)} MiB are free`,
    );
  }

  #onWritten({ index, term }: SnapshotMeta, reason: SnapshotReason): void {
    const { id, logger } = this.#deps.options;
    this.#last = { ...this.#last, failure: null };
    this.#counts.taken++;
    this.#counts.lastDurationMs = this.#last.tookMs;
    // A busy node with a small state takes one every second.
    logger[reason === 'long replay' ? 'debug' : 'info']({ index, reason }, 'snapshot taken');
    if (takenChannel.hasSubscribers) takenChannel.publish({ node: id, index, term });
    this.#compaction.compact(this.#renewal.begunFor !== null && this.#renewal.replacesLog ? 'all' : 'old');
    this.#renewal.succeeded(index);
    if (this.#renewal.due === null) {
      this.#replacedFiles += this.#damagedFiles.size;
      this.#damagedFiles.clear();
    }
    this.#deps.components.snapshotTaken();
  }

  /** Called when a snapshot was abandoned, usually for a repair. It is requested again. */
  #onPostponed(reason: SnapshotReason): void {
    this.#triedIndex = 0;
    if (reason === this.#renewal.begunFor) this.#renewal.repeat();
    else if (reason !== 'with other nodes') this.#request ??= 'requested';
    this.#deps.wake();
  }

  /** The log keeps all entries that the snapshot would cover. The next attempt comes on request, or with the next full log. */
  #onFailed(error: Error, reason: SnapshotReason): void {
    const { id, logger } = this.#deps.options;
    if (this.#deps.state.pager.lost !== null || error instanceof UnreadablePage) {
      this.#onPostponed(reason);
      return;
    }
    this.#last = { ...this.#last, failure: { error, inARow: 1 + (this.#last.failure?.inARow ?? 0) } };
    this.#counts.failed++;
    logger.error(
      { err: error, reason },
      `snapshot failed, and the log grows until one can be taken: ${nextStep(error)}`,
    );
    if (failedChannel.hasSubscribers) failedChannel.publish({ node: id, error });
    this.#renewal.failed();
  }
}

const READS_FAIL =
  'reads of a page file keep failing. Its data may be intact, and is being moved ' +
  'to another file as a precaution: check the disk and the open file limit';
const TOO_SLOW =
  'the log grows faster than a snapshot is written: check the disk ' +
  'of this node and what else uses it, or reduce the write rate';
const TOO_LARGE =
  'the state is large for defineMachine: each snapshot encodes the whole state in one step, which ' +
  'blocks the node. Keep less data in the state, or use collections (docs/embedding.md)';
