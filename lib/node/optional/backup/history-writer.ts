import { messageOf } from '../../../../protocol/errors.ts';
import { Claims } from '../../../backup/claims.ts';
import { PART_BYTES, readBase } from '../../../backup/images.ts';
import { contentOfPiece, lastMarkIn, sealPiece } from '../../../backup/log-pieces.ts';
import {
  type Base,
  Bases,
  type History,
  type Mark,
  type Piece,
  type Writer,
  writeSign,
} from '../../../backup/object-names.ts';
import type { Repository, Sealed } from '../../../backup/repository.ts';
import { deleteExpired } from '../../../backup/retention.ts';
import type { Index } from '../../../core/types.ts';
import { isVersion, recordedIdentity } from '../../../machine/features.ts';
import { pause } from '../../../util/runtime.ts';
import { DAY_MS } from '../../../backup/backup-settings.ts';
import { Bell } from './bell.ts';
import type { Destination } from './find-history.ts';
import { checkRestorable, MIN_WEIGHT_FOR_BASE, weightOf } from './history-check.ts';
import { ImageShipper } from './image-shipper.ts';
import type { LeaderTerm } from './leader-term.ts';
import { shipClockReadings } from './clock-readings.ts';
import { describeOthers } from './lineage.ts';
import { layoutOfLeader } from './restore-advice.ts';

const MAX_PIECE_BYTES = 16 << 20;
/**
 * A piece takes at most this share of the memory. Two pieces are in progress at a time, each with its packed
 * and its encrypted copies.
 */
const PIECE_SHARE = 1 / 128;
/**
 * A piece that reaches this share of the maximum size counts as full, so the next one does not wait for the
 * interval. The share is below 1 because a read of the log ends early at the end of a segment.
 */
const FULL_SHARE = 1 / 4;
/**
 * A leader that has shipped nothing for this long writes one sign of life. Otherwise a restore would take its
 * silence for the end of the cluster.
 */
export const REST_MS = 15_000;
const HOUR_MS = 3_600_000;
/**
 * How often a busy leader checks that its base still exists. That costs one request; the full check is
 * hourly.
 */
export const LOOK_MS = 60_000;
/** Longest pauses between attempts. A base costs much more than a piece. */
const PIECE_RETRY_MS = 1_000;
const BASE_RETRY_MS = 60_000;

/**
 * The leader does not read objects back, so even an unchanged base is replaced after this time: it may have
 * been altered. The time is per GiB of the base, so that an idle cluster makes no more than three requests an
 * hour for it.
 */
export const OLDEST_BASE_MS: number = 7 * DAY_MS;
const IDENTITY_POLL_MS = 10;
/** Up to this size, a user's machine gets a base whenever its code may have changed. */
const CHEAP_BASE_BYTES = 64 << 20;
/**
 * The time limit for the final base at shutdown. A successor waits only a few seconds for the node that it
 * replaces.
 */
export const LAST_BASE_MS = 2_000;

/** A piece that is ready for its upload. It was cut at `cutMs`, when the log ended at `last`. */
interface Cut {
  readonly mark: Mark;
  readonly piece: Piece;
  readonly sealed: { readonly parts: readonly Sealed[]; readonly own: Sealed };
  readonly last: Index;
  readonly cutMs: number;
}

/** Writes to one history while this node leads: the log in pieces, a base when one is due, and the journal. */
export class HistoryWriter {
  readonly history: History;
  readonly claim: number;
  /** The last entry that has been shipped; null before the first base of a new history is taken. */
  head: Mark | null;
  /** The newest base; null until one has been written or found. */
  base: Base | null = null;
  /** See `describeOthers`. */
  others: string | null = null;
  shippedBytes = 0;
  readonly #leader: LeaderTerm;
  readonly #repository: Repository;
  readonly #writer: Writer;
  readonly #images: ImageShipper;
  readonly #left = new AbortController();
  /** Aborts when the term has ended, or this history is left. */
  readonly #ended = new AbortController();
  readonly #pieceBell: Bell;
  readonly #upkeepBell: Bell;
  #whyLeft: string | null = null;
  #hasBase: boolean;
  /**
   * Whether pieces are uploaded yet. They are useless before the first base, so they start early only if that
   * base is large: the log might be compacted before its upload ends.
   */
  #shipsPieces: boolean;
  /** Since when a committed entry has waited, on the cluster's clock; null if none does. */
  #waitingSinceMs: number | null;
  /** The piece after the one that is being uploaded, if the log is far ahead. */
  #next: Promise<Cut | null> | null = null;
  #weight = 0;
  #isUpkeepDue = false;
  #upkeepMs = -Infinity;
  #isLookDue = false;
  #lookMs = -Infinity;
  /** The versions of a user's machines in `base`, see `versionsIn`. */
  #baseVersions = '';

  /** `behindSinceMs`: see the getter. */
  constructor(leader: LeaderTerm, { history, head, claim }: Destination, behindSinceMs: number) {
    this.#leader = leader;
    this.history = history;
    this.claim = claim;
    this.head = head;
    this.#hasBase = this.#shipsPieces = head !== null;
    this.#waitingSinceMs = behindSinceMs;
    this.#repository = leader.repository.with({ signal: this.#left.signal });
    this.#writer = { claim, writer: leader.writer };
    this.#images = new ImageShipper(leader, history, this.#writer);
    this.#pieceBell = new Bell(leader.node.runtime);
    this.#upkeepBell = new Bell(leader.node.runtime);
  }

  /** Since when there has been data that a restore would lack, on the cluster's clock; null if there is none. */
  get behindSinceMs(): number | null {
    const sinceMs = Math.min(this.#waitingSinceMs ?? Infinity, this.#images.journalDueMs ?? Infinity);
    return sinceMs === Infinity ? null : sinceMs;
  }

  /** The last entry that can be restored; 0 if none can. */
  get restorableIndex(): Index {
    return this.#hasBase ? this.head!.index : 0;
  }

  turn(): void {
    if (this.head === null || this.#leader.lastIndex <= this.head.index) return;
    this.#waitingSinceMs ??= this.#leader.node.clock.read();
    if (this.#shipsPieces) this.#pieceBell.ring();
  }

  /** Resolves to why this history cannot be continued; to null when the term has ended. */
  async run(): Promise<string | null> {
    const { ended, signal } = this.#leader;
    const end = (): void => this.#end();
    const leave = (): void => this.#leave(null);
    ended.addEventListener('abort', end);
    signal.addEventListener('abort', leave);
    if (ended.aborted) end();
    if (signal.aborted) leave();
    const loops = [
      shipClockReadings(this.#leader, this.history, this.#left.signal, this.#ended.signal),
      this.#shipPieces(),
      this.#keepUp(),
      this.#images.shipJournals(this.#left.signal, this.#ended.signal),
    ];
    // The loops retry every failure, and reject only when they are stopped.
    await Promise.allSettled(loops);
    if (this.#leader.settings.restoreIfEmpty && this.#hasBase && !this.#left.signal.aborted)
      await this.#leaveRestorable().catch(() => undefined);
    ended.removeEventListener('abort', end);
    signal.removeEventListener('abort', leave);
    return this.#whyLeft;
  }

  /**
   * Checks before stopping that the backup can be restored, and uploads a base if not. A node on an ephemeral
   * disk takes the only other copy with it, so no later leader could replace lost objects.
   */
  async #leaveRestorable(): Promise<void> {
    const base = (await Bases.all(this.#repository, this.history)).at(-1);
    const why =
      base === undefined
        ? 'the backup store has no base snapshot'
        : await this.#inspect(this.#repository, base, this.head!.index);
    if (typeof why !== 'string') {
      if (why > 0 && this.#leader.node.state.effects !== null) await this.#tryLastBase(base!);
      return;
    }
    this.#hasBase = false;
    await this.#shipBase(why, this.#left.signal);
  }

  /**
   * Uploads a final base, so that a successor with changed code has nothing to replay. The snapshot at
   * shutdown does the same on a disk.
   */
  async #tryLastBase({ bytes }: Base): Promise<void> {
    const { logger, runtime } = this.#leader.node;
    const over = new AbortController();
    void pause(runtime, LAST_BASE_MS, over.signal).then(() => over.abort());
    try {
      if (bytes > CHEAP_BASE_BYTES) throw new Error('the data is too large');
      await this.#images.shipBase(over.signal, { taken: () => undefined, read: () => undefined });
      logger.info({ history: this.history.name }, 'backup: a final base snapshot was uploaded');
    } catch (error) {
      const reason = over.signal.aborted ? 'the backup store is slow' : messageOf(error);
      logger.warn(
        { reason },
        'backup: no final base snapshot was uploaded, so the node that restores ' +
          'this backup must replay the log with code that gives the same results',
      );
    } finally {
      over.abort();
    }
  }

  /** See `checkRestorable`. */
  async #inspect(repository: Repository, base: Base, lastIndex: Index): Promise<number | string> {
    if (await this.#isReported(repository, base)) return REPORTED;
    if (await this.#images.lacksCopy(repository, base)) return 'the last copy of the CRDTs is missing';
    return checkRestorable(repository, this.history, base, lastIndex);
  }

  /**
   * Whether the base is missing or reported as damaged. Uploads still succeed after somebody has emptied the
   * folder or bucket, but they are useless without a base.
   */
  async #lacksBase(repository: Repository): Promise<boolean> {
    const base = (await Bases.all(repository, this.history)).at(-1);
    return base === undefined || base.index < (this.base?.index ?? 0) || this.#isReported(repository, base);
  }

  /**
   * Whether another node has reported `base` as damaged. That node could not start, so this one may continue
   * to serve for a long time.
   */
  async #isReported(repository: Repository, base: Base): Promise<boolean> {
    if (!this.#leader.settings.restoreIfEmpty) return false;
    return new Claims(repository).hasDamageReport({ number: this.claim }, base);
  }

  #askForLook(): void {
    this.#isLookDue = true;
    this.#upkeepBell.ring();
  }

  #end(): void {
    this.#ended.abort();
    this.#pieceBell.ring();
    this.#upkeepBell.ring();
  }

  #leave(why: string | null): void {
    this.#whyLeft ??= why;
    this.#left.abort();
    this.#end();
  }

  /** Bases and signs of life come at least this often. */
  get #periodMs(): number {
    return Math.min(DAY_MS, this.#leader.settings.keepMs / 2);
  }

  async #shipPieces(): Promise<void> {
    const leader = this.#leader;
    const { clock, runtime } = leader.node;
    const { signal } = this.#left;
    let signMs = 0;
    const sign = (rests: number): Promise<void> =>
      writeSign(this.#repository, this.history, { timeMs: signMs, rests });
    let isResting = false;
    for (let lastMs = runtime.now(); !signal.aborted;) {
      const dueMs =
        lastMs + (isResting || !this.#hasBase ? this.#periodMs : Math.min(REST_MS, this.#periodMs));
      if (this.#shipsPieces && leader.lastIndex > this.head!.index) {
        lastMs = runtime.now();
        const isFull = await this.#shipPiece();
        isResting = false;
        const restMs = lastMs + leader.settings.intervalMs - runtime.now();
        if (!isFull && restMs > 0) await pause(runtime, restMs, this.#ended.signal);
      } else if (this.#shipsPieces && this.#ended.signal.aborted) {
        signMs = Math.max(clock.read(), signMs + 1);
        if (isResting) await sign(0);
        return;
      } else if (runtime.now() < dueMs) await this.#pieceBell.wait(dueMs - runtime.now());
      else if (runtime.now() < lastMs + this.#periodMs) {
        signMs = clock.read();
        await leader.persist('uploading the log', PIECE_RETRY_MS, signal, () => sign(1));
        isResting = true;
        this.#askForLook();
      } else {
        // An idle cluster learns from this entry that the store still works, and a restore that the cluster still lives.
        leader.proposeEmpty();
        lastMs = runtime.now();
      }
    }
  }

  get #maxPieceBytes(): number {
    const limitBytes = this.#leader.node.memory.status?.limitBytes ?? Infinity;
    return Math.min(MAX_PIECE_BYTES, Math.floor(PIECE_SHARE * limitBytes));
  }

  /** Reads and seals the entries after `before`. Resolves to null if the log no longer has them. */
  #cutAfter(before: Mark): Promise<Cut | null> {
    const leader = this.#leader;
    const [first, last, cutMs] = [before.index + 1, leader.lastIndex, leader.node.clock.read()];
    return leader.persist('reading the log', PIECE_RETRY_MS, this.#left.signal, async () => {
      const records = await leader.log.read(first, last, this.#maxPieceBytes);
      if (records === null) return null;
      const mark = lastMarkIn(records);
      const refused = leader.refusalsIn(first, mark.index);
      if (refused === null) return null;
      const answers = leader.node.answerRecorder?.between(first, mark.index) ?? [];
      const { content, sizes } = contentOfPiece(records, refused, answers);
      const piece = {
        ...mark,
        first,
        crcBefore: before.crc,
        ...sizes,
        journalMs: this.#images.lastCopyMs,
        ...this.#writer,
      };
      const sealed = await sealPiece(this.#repository, this.history, piece, content);
      return { mark, piece, sealed, last, cutMs };
    });
  }

  /** Resolves to whether more was committed than a piece holds. */
  async #shipPiece(): Promise<boolean> {
    const leader = this.#leader;
    const { runtime } = leader.node;
    const cut = await (this.#next ?? this.#cutAfter(this.head!));
    if (cut === null) {
      this.#leave(
        `this node no longer has entry ${this.head!.index + 1}, or the record of which of its commands were refused`,
      );
      return false;
    }
    const { mark, piece, sealed, last, cutMs } = cut;
    const isFull = mark.index < last && piece.bytes >= FULL_SHARE * this.#maxPieceBytes;
    // Pieces stay in order: a crash between two that overtake each other would leave a hole.
    this.#next = isFull ? this.#cutAfter(mark) : null;
    this.#next?.catch(() => undefined);
    const unsent = new Set(sealed.parts);
    const put = async (): Promise<void> => {
      const sending = Array.from(unsent, (part) =>
        this.#repository.putSealed(part, unsent.size).then(() => unsent.delete(part)),
      );
      await Promise.allSettled(sending);
      await Promise.all(sending);
      await this.#repository.putSealed(sealed.own);
    };
    await leader.persist('uploading the log', PIECE_RETRY_MS, this.#left.signal, put);
    this.head = mark;
    this.shippedBytes += piece.bytes;
    this.#weight += weightOf(piece);
    if (this.#hasBase)
      this.#waitingSinceMs = mark.index < last ? mark.timeMs : leader.lastIndex > last ? cutMs : null;
    if (this.#whyBase() !== null || runtime.now() - this.#upkeepMs >= Math.min(HOUR_MS, this.#periodMs)) {
      this.#isUpkeepDue = true;
      this.#upkeepBell.ring();
    } else if (runtime.now() - this.#lookMs >= LOOK_MS) this.#askForLook();
    return isFull;
  }

  /**
   * Whether the log has grown enough for a new base. Such a base only shortens a restore, so it waits while
   * pieces are backed up: it would take bandwidth from the uploads that prevent a gap.
   */
  get #isOutgrown(): boolean {
    return this.#next === null && this.#weight >= Math.max(this.base!.bytes, MIN_WEIGHT_FOR_BASE);
  }

  #whyBase(): string | null {
    const { base } = this;
    const { clock, log, state } = this.#leader.node;
    if (base === null) return null;
    const ageMs = clock.read() - base.takenMs;
    // Copies of the journal count as changes, because only a newer base lets them expire.
    if (this.#weight === 0 && this.#images.lastTakenMs <= base.takenMs)
      return ageMs >= OLDEST_BASE_MS * Math.max(1, base.bytes / 2 ** 30)
        ? 'the last base snapshot is old'
        : null;
    if (base.gaps && state.pager.bad.isEmpty)
      return 'the last base snapshot has gaps, and no data is lost now';
    // The program's next release may no longer be able to replay the entries of the old version.
    if (versionsIn(state.features) !== this.#baseVersions)
      return 'a new version of the state machine was activated, or the cluster has got its identity';
    // After a restart from a snapshot, code may differ without a new version. Then no code can replay the whole log.
    const isOfOtherCode = state.effects !== null && base.index < (log.recovery.snapshot?.index ?? 0);
    if (isOfOtherCode && base.bytes <= CHEAP_BASE_BYTES) return "the state machine's code may have changed";
    if (this.#isOutgrown) return 'the log has outgrown the last base snapshot';
    return ageMs >= this.#periodMs ? 'the last base snapshot is old' : null;
  }

  /**
   * Checks the backup, uploads bases and deletes expired objects. It runs only after a piece and when the
   * cluster falls idle, and then makes one request an hour.
   */
  async #keepUp(): Promise<void> {
    const leader = this.#leader;
    const { clock, runtime } = leader.node;
    // A new cluster gets its identity a moment after its first election. A base without it would be replaced at once.
    while (!this.#hasBase && this.#isIdentityPending && !this.#ended.signal.aborted)
      await pause(runtime, IDENTITY_POLL_MS, this.#ended.signal);
    // The upload of the first base may continue after the term. Otherwise a short-lived program would leave
    // no backup.
    if (!this.#hasBase) await this.#shipBase('this history has no base snapshot yet', this.#left.signal);
    const { signal } = this.#ended;
    const repository = leader.repository.with({ signal });
    await leader.persist(CHECKING, BASE_RETRY_MS, signal, () => this.#lookAtOthers(repository));
    while (!signal.aborted) {
      if (!this.#isUpkeepDue && !this.#isLookDue) {
        const sinceMs = runtime.now();
        await this.#upkeepBell.wait(HOUR_MS);
        // A timer may end a moment early.
        this.#isLookDue ||= runtime.now() - sinceMs > HOUR_MS - LOOK_MS;
        continue;
      }
      this.#isLookDue = false;
      this.#lookMs = runtime.now();
      const look = (): Promise<boolean> => this.#lacksBase(repository);
      if (!this.#isUpkeepDue && !(await leader.persist(CHECKING, BASE_RETRY_MS, signal, look))) continue;
      const why = await leader.persist(CHECKING, BASE_RETRY_MS, signal, () => this.#check(repository));
      if (why !== null) await this.#shipBase(why, signal);
      this.#upkeepMs = runtime.now();
      // The log may have outgrown this base during its upload, or a version begun, and no further piece may come.
      const hasNewVersion = versionsIn(leader.node.state.features) !== this.#baseVersions;
      this.#isUpkeepDue = why !== null && (this.#isOutgrown || hasNewVersion);
      const nowMs = Math.min(clock.read(), runtime.wallNow());
      // A failed deletion is not retried here: a bucket may forbid deletions, and that must not block new
      // bases.
      await deleteExpired(repository, this.history, nowMs, leader.settings.keepMs).then(
        () => leader.troubles.succeeded(DELETING),
        (error: unknown) => signal.aborted || leader.troubles.failed(DELETING, error),
      );
    }
  }

  get #isIdentityPending(): boolean {
    const { core, state } = this.#leader.node;
    return recordedIdentity(core.config.features ?? []) !== recordedIdentity(state.features);
  }

  async #lookAtOthers(repository: Repository): Promise<void> {
    this.others = await describeOthers(repository, this.history, layoutOfLeader(this.#leader));
  }

  /** Looks at what the store really has. Resolves to why a base is needed; to null if none is. */
  async #check(repository: Repository): Promise<string | null> {
    const leader = this.#leader;
    const { history } = this;
    const { index: shipped } = this.head!;
    await this.#lookAtOthers(repository);
    const bases = await Bases.all(repository, history);
    if (bases.length === 0) return 'the backup store has no base snapshot';
    const pieces = await leader.log.lastPieces(repository, history);
    if ((await leader.log.compare(pieces, bases, this.claim)).is === 'foreign') {
      await leader.confirm();
      this.#leave(SHARED);
      return null;
    }
    const base = bases.findLast(({ index }) => index <= leader.node.core.commitIndex);
    if (base === undefined) return 'the backup store has no base snapshot';
    const weight = await this.#inspect(repository, base, shipped);
    if (typeof weight === 'string') return weight;
    const isKnown = versionsIn(leader.node.state.features) === '' || base.takenMs === this.base?.takenMs;
    if (!isKnown)
      this.#baseVersions = versionsIn((await readBase(repository, history, base)).about.meta.config.features);
    this.base = base;
    this.#weight = weight;
    return this.#whyBase();
  }

  async #shipBase(why: string, signal: AbortSignal): Promise<void> {
    const leader = this.#leader;
    const beginPieces = (): void => {
      this.#shipsPieces = true;
      this.#pieceBell.ring();
    };
    let weightBefore = 0;
    let versions = '';
    const base = await leader.persist('uploading a base snapshot', BASE_RETRY_MS, signal, () =>
      this.#images.shipBase(signal, {
        taken: (mark, features) => {
          versions = versionsIn(features);
          weightBefore = this.#weight;
          if (!this.#shipsPieces) this.head = mark;
        },
        read: (bytes) => (bytes > PART_BYTES ? beginPieces() : undefined),
      }),
    );
    const { index, bytes } = (this.base = base);
    leader.node.logger.info(
      { history: this.history.name, index, bytes, why },
      'backup: a base snapshot was uploaded',
    );
    this.#baseVersions = versions;
    this.shippedBytes += bytes;
    this.#weight -= weightBefore;
    if (!this.#hasBase) this.#waitingSinceMs = leader.lastIndex > this.head!.index ? this.head!.timeMs : null;
    this.#hasBase = true;
    beginPieces();
  }
}

/** Includes the cluster's identity, because commands read it from the base to tell whose backup this is. */
function versionsIn(features: readonly string[] = []): string {
  return [...features.filter(isVersion).sort(), recordedIdentity(features) ?? []].flat().join();
}

/** The only reason for leaving a history after which another writer continues that history. */
export const SHARED = 'a copy of this cluster writes to the same backup history';
const REPORTED = 'another node could not read the backup';
const CHECKING = 'checking the backup';
const DELETING = 'deleting old objects';
