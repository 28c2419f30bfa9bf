import { timeText } from '../../../backup/choose-history.ts';
import {
  type Base,
  Bases,
  clusterTagOf,
  type History,
  type Mark,
  listHistories,
} from '../../../backup/object-names.ts';
import { Repository } from '../../../backup/repository.ts';
import type { Index, Term } from '../../../core/types.ts';
import { type Finding, info, problem, warning } from '../../../util/finding.ts';
import { pause } from '../../../util/runtime.ts';
import type {
  BackupStatus,
  NodeService,
  ServiceDefinition,
  ServiceDeps,
} from '../../4-serve-requests/services/node-service.ts';
import type { ResolvedBackup } from '../../../backup/backup-settings.ts';
import { ClaimKeeper } from './claim-keeper.ts';
import {
  ancestryIn,
  beginHistory,
  type Destination,
  endRest,
  findHistory,
  markFollower,
} from './find-history.ts';
import { HistoryWriter, SHARED } from './history-writer.ts';
import { checkKeys, hasKeyOf } from './key-check.ts';
import { LagMemory } from './lag-memory.ts';
import { LeaderTerm } from './leader-term.ts';
import { OwnLog } from './own-log.ts';
import { Troubles } from './troubles.ts';

/**
 * How long data may stay unshipped before a warning (in addition to the interval), and before a problem is
 * reported.
 */
const LATE_MS = 10_000;
const STOPPED_MS = 300_000;
/** How often a leader records on its disk whether the backup is lagging. */
const NOTE_MS = 5_000;
/** How often a follower asks the store, while it keeps log that it could drop. */
const PEEK_MS = 10_000;
/**
 * Replaces `PEEK_MS` until the follower has found the history, which a new cluster creates within moments.
 */
const FIRST_PEEK_MS = 250;
/** A follower that finds no history after this long assumes that the leader ships to a different place. */
const UNSEEN_MS = 60_000;
const FINDING = 'finding the position at which to continue the backup';
const BESIDE_DATA =
  'backup: the backup directory is on the same file system as the data, and would be lost together ' +
  'with it. Check that the backup volume is mounted. To use a bucket, specify s3://bucket/path';

/** Ships the leader's state and log to a store (docs/backup.md). No write ever waits for it. */
export function backupService(settings: ResolvedBackup): ServiceDefinition {
  return { name: 'backup', create: (node) => new BackupService(node, settings) };
}

class BackupService implements NodeService {
  readonly #node: ServiceDeps;
  readonly #settings: ResolvedBackup;
  readonly #troubles: Troubles;
  readonly #repository: Repository;
  readonly #claims: ClaimKeeper | null;
  readonly #memory: LagMemory;
  readonly #stopped = new AbortController();
  /**
   * The shipments of this term, and of earlier terms that are finishing. Each resolves to whether everything
   * was shipped.
   */
  readonly #shipments = new Set<Promise<boolean>>();
  #leader: LeaderTerm | null = null;
  #writer: HistoryWriter | null = null;
  /** For a leader without a writer: see `HistoryWriter.behindSinceMs`. */
  #behindSinceMs = 0;
  /** The last entry that the store is known to have. */
  #knownIndex: Index = 0;
  /** The term of the last entry that this node has seen in the store as a follower. */
  #seenTerm: Term = 0;
  /**
   * The term of the leader that this node follows, and the time by which that leader must have shipped its
   * first entry.
   */
  #followed = { term: 0, dueMs: Infinity };
  #nextPeekMs = 0;
  /**
   * The pause between a follower's checks of the store. It grows while the backup makes no progress, as when
   * the leader has no backup configured.
   */
  #peekPauseMs = FIRST_PEEK_MS;
  /** The history that is known to have this node's `Source`. */
  #marked: string | null = null;
  /** The `takenMs` of the last base that this node is known to have the key of. */
  #readableMs = 0;
  readonly #startedMs: number;
  #earlierBytes = 0;
  #isBesideData = false;

  constructor(node: ServiceDeps, settings: ResolvedBackup) {
    this.#node = node;
    this.#settings = settings;
    this.#startedMs = node.runtime.now();
    this.#troubles = new Troubles(node.logger);
    this.#repository = new Repository({
      ...settings,
      runtime: node.runtime,
      onFailure: this.#troubles.requestFailed,
    });
    this.#memory = new LagMemory(node.environment.lagFile);
    if (node.answerRecorder !== null) node.answerRecorder.keepsAfter = () => node.core.prevIndex;
    this.#claims = settings.restoreIfEmpty ? new ClaimKeeper(node, this.#repository, this.#troubles) : null;
  }

  async start(): Promise<void> {
    const { mayBeMistyped, shown } = this.#settings;
    if (mayBeMistyped)
      this.#node.logger.warn(
        { needsOperator: true },
        `backup: the destination is the local directory ${shown}, which looks like a mistyped ` +
          'URL. Specify a bucket as s3://bucket/path, or this directory as a file:// URL',
      );
    // Not awaited: a network file system may hang.
    void this.#settings.isBesideData().then((isBeside) => {
      this.#isBesideData = isBeside;
      if (isBeside && !this.#stopped.signal.aborted)
        this.#node.logger.warn({ to: shown, needsOperator: true }, BESIDE_DATA);
    });
    await this.#claims?.start();
  }

  turn(nowMs: number): void {
    const { core, log } = this.#node;
    const term = core.role === 'leader' && core.termCommitted ? core.term : 0;
    if (term !== (this.#leader?.term ?? 0) && !this.#stopped.signal.aborted) {
      this.#endTerm();
      if (term !== 0) this.#beginTerm();
    }
    if (term !== 0) this.#writer?.turn();
    else if (this.#isLeaderOverdue(nowMs)) {
      this.#followed.dueMs = Infinity;
      void this.#peek();
    } else if (nowMs >= this.#nextPeekMs) {
      const isNew = this.#marked === null && core.role === 'follower' && core.commitIndex > 0;
      const wasBehind = this.#memory.lag !== null && this.#shipments.size === 0;
      if (
        isNew ||
        wasBehind ||
        this.#troubles.first !== null ||
        (log.snapshots.latest?.meta.index ?? 0) > this.#knownIndex
      )
        void this.#peek();
    }
  }

  /**
   * Whether a follower should check that its leader ships at all: a leader with different backup settings
   * reports no fault. Settings change only with a restart, so one check in each term is enough.
   */
  #isLeaderOverdue(nowMs: number): boolean {
    const { leader, role, term } = this.#node.core;
    if (role === 'leader' || leader === 0 || term <= this.#seenTerm) return false;
    if (term !== this.#followed.term)
      this.#followed = { term, dueMs: nowMs + STOPPED_MS + this.#settings.intervalMs + LATE_MS };
    return nowMs >= this.#followed.dueMs && this.#nextPeekMs < Infinity;
  }

  keepsLogAfter(): Index {
    // The last entry that was shipped stays, too: it proves that the history is that of this log.
    return Math.max(0, Math.max(this.#knownIndex, this.#writer?.head?.index ?? 0) - 1);
  }

  backupStatus(): BackupStatus {
    const writer = this.#writer;
    const sinceMs = this.#lagsSinceMs;
    return {
      isShipping: this.#leader !== null,
      lagMs: sinceMs === null ? 0 : Math.max(0, this.#node.clock.read() - sinceMs),
      history: writer?.history.name ?? null,
      shippedIndex: writer?.restorableIndex ?? 0,
      baseMs: writer?.base?.takenMs ?? null,
      isFailing: this.#troubles.first !== null,
      shippedBytes: this.#earlierBytes + (writer?.shippedBytes ?? 0),
      failedRequests: this.#troubles.failedRequests,
    };
  }

  get #lagsSinceMs(): number | null {
    if (this.#leader === null) return this.#memory.lag?.sinceMs ?? null;
    return this.#writer === null ? this.#behindSinceMs : this.#writer.behindSinceMs;
  }

  *findings(): Generator<Finding> {
    const { intervalMs, shown } = this.#settings;
    const { isShipping, lagMs, shippedIndex } = this.backupStatus();
    const trouble = this.#troubles.first;
    const where = this.#isBesideData ? ', but on the same file system as the data' : '';
    const data = { lagMs, shippedIndex };
    if (lagMs > intervalMs + LATE_MS) {
      // Without a writer, a new leader has yet to learn from the store whether there is a base.
      const slow =
        this.#writer !== null && shippedIndex === 0
          ? 'the first base snapshot is not complete yet'
          : 'the backup store is slow';
      const other = isShipping
        ? slow
        : 'this node could not upload those entries while it was the leader, and no later leader has uploaded them';
      const why = trouble ?? this.#troubles.lastReason ?? other;
      const message = `the backup lacks the last ${Math.round(lagMs / 1000)} s of writes: ${why}`;
      yield (lagMs > STOPPED_MS ? problem : warning)('backup', 'BACKUP_BEHIND', message, { data });
    } else if (trouble !== null) yield warning('backup', 'BACKUP_FAILING', `backup: ${trouble}`, { data });
    else if (isShipping && shippedIndex > 0)
      yield info('backup', 'BACKUP_CURRENT', `${shown} has a backup up to entry ${shippedIndex}${where}`, {
        data,
      });
    const { base, others = null } = this.#writer ?? {};
    if (base?.gaps) {
      const message =
        'the newest base snapshot in the backup lacks data that no node can read. ' +
        'Until that data is restored, overwritten or removed, the last base snapshot ' +
        'that contains it and the log after that snapshot do not expire';
      yield warning('backup', 'DATA_LOST', message);
    }
    if (others !== null) yield warning('backup', 'BACKUP_SHARED', others);
  }

  stop(): void {
    this.#stopped.abort();
    this.#endTerm();
  }

  /** Ships the rest, within a time limit. */
  async close(): Promise<void> {
    const isShipped = (await Promise.all(this.#shipments)).every(Boolean);
    if (!isShipped) {
      const reason = this.#troubles.lastReason ?? 'the backup store is slow';
      this.#node.logger.warn(
        { reason, needsOperator: true },
        'backup: this node is stopping before it has uploaded its last log entries',
      );
    }
    await this.#claims?.close(isShipped);
  }

  #beginTerm(): void {
    const leader = new LeaderTerm(this.#node, this.#settings, this.#repository, this.#troubles);
    this.#leader = leader;
    this.#behindSinceMs = this.#memory.lag?.sinceMs ?? this.#node.clock.read();
    void this.#noteLags(leader);
    // `#ship` retries every failure, and rejects only when the term is over.
    const shipment = this.#ship(leader)
      .catch(() => false)
      .then((isShipped) => {
        if (isShipped && (this.#memory.lag?.index ?? 0) <= leader.lastIndex) this.#memory.clear();
        else if (this.#leader === null) this.#memory.save();
        return isShipped;
      })
      .finally(() => {
        leader.stop();
        this.#shipments.delete(shipment);
      });
    this.#shipments.add(shipment);
  }

  async #noteLags({ ended }: LeaderTerm): Promise<void> {
    const { applier, clock, runtime } = this.#node;
    for (;;) {
      await pause(runtime, NOTE_MS, ended);
      if (ended.aborted) return;
      const sinceMs = this.#lagsSinceMs ?? Infinity;
      const isLate = clock.read() - sinceMs >= this.#settings.intervalMs + NOTE_MS;
      this.#memory.lag = isLate ? { sinceMs, index: applier.applied } : null;
      this.#memory.save();
    }
  }

  #endTerm(): void {
    if (this.#leader !== null) {
      const sinceMs = this.#lagsSinceMs;
      this.#memory.lag = sinceMs === null ? null : { sinceMs, index: this.#leader.lastIndex };
      this.#peekPauseMs = FIRST_PEEK_MS;
      if (this.#nextPeekMs < Infinity) this.#nextPeekMs = 0;
    }
    this.#writeWith(null);
    this.#leader?.end();
    this.#leader = null;
    this.#troubles.clear();
  }

  async #ship(leader: LeaderTerm): Promise<boolean> {
    const { logger, runtime } = this.#node;
    const { signal } = leader;
    const claim = this.#claims === null ? 0 : await Promise.race([this.#claims.held, aborted(signal)]);
    const noteLag = async (head: Mark): Promise<void> => {
      const sinceMs = await this.#unshippedSinceMs(leader, head);
      if (leader === this.#leader) this.#behindSinceMs = sinceMs;
    };
    let find = (): Promise<Destination> => findHistory(leader, claim, noteLag);
    for (;;) {
      const destination = await leader.persist(FINDING, 5_000, signal, find);
      const { history, head } = destination;
      const writer = new HistoryWriter(leader, destination, await this.#unshippedSinceMs(leader, head));
      this.#marked = history.name;
      logger.info(
        { to: this.#settings.shown, history: history.name, after: head?.index },
        'backup: shipping',
      );
      if (leader === this.#leader) this.#writeWith(writer);
      const why = await writer.run();
      if (why === null) return writer.restorableIndex >= leader.lastIndex && !signal.aborted;
      logger.warn(
        { history: history.name, why },
        'backup: the current backup history cannot be continued, so a new history starts with a base snapshot',
      );
      if (leader === this.#leader) this.#writeWith(null);
      // Pause, so that two clusters that share a history cannot force each other to start new histories in a
      // tight loop.
      await pause(runtime, leader.settings.intervalMs, leader.ended);
      find = async () => {
        if (why !== SHARED) await endRest(leader, history);
        return beginHistory(leader, history, writer.claim, { parent: history, isChosen: false });
      };
    }
  }

  /** Returns the time of the oldest entry that is not shipped, which may be of an earlier leader. */
  async #unshippedSinceMs({ lastIndex, log }: LeaderTerm, head: Mark | null): Promise<number> {
    if (head === null || head.index >= lastIndex) return this.#behindSinceMs;
    const waiting = await log.markOf(head.index + 1).catch(() => null);
    // A node that has restored itself begins a term with entries that have the time of the last old one.
    const isReal = waiting !== null && (waiting.term === head.term || waiting.timeMs > head.timeMs);
    return isReal ? waiting.timeMs : this.#behindSinceMs;
  }

  #writeWith(next: HistoryWriter | null): void {
    const last = this.#writer;
    this.#writer = next;
    if (last === null) return;
    this.#knownIndex = last.head?.index ?? this.#knownIndex;
    this.#earlierBytes += last.shippedBytes;
    this.#behindSinceMs = last.behindSinceMs ?? this.#node.clock.read();
  }

  async #differenceIn(
    repository: Repository,
    history: History,
    base: Base,
    shipped: Index,
    log: OwnLog,
  ): Promise<string | null> {
    const { clock, core } = this.#node;
    if (history.isEncrypted && base.takenMs !== this.#readableMs) {
      if (!(await hasKeyOf(repository, history, base)))
        return (
          'this node lacks the encryption key of the newest base snapshot. ' +
          'Give all nodes the same key file, and restart this node'
        );
      this.#readableMs = base.takenMs;
    }
    const waiting = shipped < core.commitIndex ? await log.markOf(shipped + 1) : null;
    if (waiting === null || clock.read() - waiting.timeMs <= STOPPED_MS + this.#settings.intervalMs)
      return null;
    return this.#unseen(`nothing since ${timeText(waiting.timeMs)}`);
  }

  #unseen(what: string): string {
    return (
      `the leader has uploaded ${what} to ${this.#settings.shown}. If the ` +
      'leader reports no backup error, give all nodes the same --backup-to'
    );
  }

  /** A follower may lead next, so it keeps its log until the store has it. Only the store can say how far that is. */
  async #peek(): Promise<void> {
    const { clusterId, runtime, wake } = this.#node;
    const { signal } = this.#stopped;
    const repository = this.#repository.with({ signal });
    const log = new OwnLog(this.#node, signal);
    const task = 'reading the backup';
    this.#nextPeekMs = Infinity;
    let pauseMs = PEEK_MS;
    try {
      const before = this.#knownIndex;
      const all = await listHistories(repository);
      await checkKeys(repository, ancestryIn(all, this.#node));
      const histories = all.filter(({ cluster }) => cluster === clusterTagOf(clusterId));
      /** Why this node and the leader seem to have different settings; null if they do not. */
      let difference =
        histories.length === 0 && runtime.now() - this.#startedMs > UNSEEN_MS
          ? this.#unseen('nothing')
          : null;
      for (const history of histories.reverse()) {
        const bases = await Bases.all(repository, history);
        if (bases.length === 0) continue;
        const pieces = await log.lastPieces(repository, history);
        const committed = pieces.filter(({ index }) => index <= this.#node.core.commitIndex);
        const standing = await log.compare(committed, bases, 0);
        if (standing.is !== 'own') continue;
        this.#knownIndex = Math.max(this.#knownIndex, standing.head.index);
        this.#seenTerm = standing.head.term;
        // Include pieces beyond this node's commit index: the node may be cut off from the leader.
        const shipped = Math.max(standing.head.index, pieces.at(-1)?.index ?? 0);
        if (this.#leader === null && shipped >= (this.#memory.lag?.index ?? Infinity)) this.#memory.clear();
        if (this.#marked !== history.name) await markFollower(repository, history, this.#node);
        this.#marked = history.name;
        difference = await this.#differenceIn(repository, history, bases.at(-1)!, shipped, log);
        break;
      }
      if (difference !== null) throw new Error(difference);
      if (this.#knownIndex === before)
        pauseMs = this.#peekPauseMs = Math.min(2 * this.#peekPauseMs, (this.#memory.lag ? 1 : 360) * PEEK_MS);
      else this.#peekPauseMs = PEEK_MS;
      this.#troubles.succeeded(task);
    } catch (error) {
      if (!signal.aborted && this.#leader === null) this.#troubles.failed(task, error);
    }
    this.#nextPeekMs = runtime.now() + pauseMs;
    wake();
  }
}

function aborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason as Error)));
}
