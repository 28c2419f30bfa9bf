import { PART_BYTES } from '../../backup/images.ts';
import { lastMarkIn } from '../../backup/log-pieces.ts';
import {
  type Base,
  Bases,
  type History,
  listHistories,
  type Mark,
  Pieces,
  type Writer,
} from '../../backup/object-names.ts';
import type { Repository } from '../../backup/repository.ts';
import { deleteExpired } from '../../backup/retention.ts';
import type { Index } from '../../core/types.ts';
import { pause } from '../../util/runtime.ts';
import { DAY_MS } from '../../backup/backup-settings.ts';
import { Bell } from './bell.ts';
import type { Destination } from './find-history.ts';
import { checkRestorable, weightOf } from './history-check.ts';
import { ImageShipper } from './image-shipper.ts';
import type { LeaderTerm } from './leader-term.ts';

const MAX_PIECE_BYTES = 8 << 20;
/** Pieces below this weight are replayed in seconds, however small the base is. */
const MIN_WEIGHT_FOR_BASE = 64 << 20;
const HOUR_MS = 3_600_000;
/** Longest pauses between attempts. A base costs much more than a piece. */
const PIECE_RETRY_MS = 1_000;
const BASE_RETRY_MS = 60_000;

/** Writes to one history while this node leads: the log in pieces, a base when one is due, and the journal. */
export class HistoryWriter {
  readonly history: History;
  readonly claim: number;
  /** The last entry that has been shipped; null before the first base of a new history is taken. */
  head: Mark | null;
  /** The newest base; null until one has been written or found. */
  base: Base | null = null;
  /** Other lines in the same place, which other clusters have written. */
  strangers: readonly string[] = [];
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
  /** Pieces are of no use before the first base. They go ahead only of a large one, which the log may not outlast. */
  #shipsPieces: boolean;
  /** Since when a committed entry has waited, on the cluster's clock; null if none does. */
  #waitingSinceMs: number | null;
  #weight = 0;
  #isUpkeepDue = false;
  #upkeepMs = -Infinity;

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

  /** Called in each turn. */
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
      this.#shipPieces(),
      this.#keepUp(),
      this.#images.shipJournals(this.#left.signal, this.#ended.signal),
    ];
    // They repeat whatever fails, and reject only when they are stopped.
    await Promise.allSettled(loops);
    ended.removeEventListener('abort', end);
    signal.removeEventListener('abort', leave);
    return this.#whyLeft;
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
    const { runtime } = leader.node;
    for (let lastMs = runtime.now(); !this.#left.signal.aborted;) {
      if (this.#shipsPieces && leader.lastIndex > this.head!.index) {
        lastMs = runtime.now();
        const isFull = await this.#shipPiece();
        const restMs = lastMs + leader.settings.intervalMs - runtime.now();
        if (!isFull && restMs > 0) await pause(runtime, restMs, this.#ended.signal);
      } else if (this.#shipsPieces && this.#ended.signal.aborted) return;
      else if (runtime.now() < lastMs + this.#periodMs)
        await this.#pieceBell.wait(lastMs + this.#periodMs - runtime.now());
      else {
        // An idle cluster learns from this entry that the store still works, and a restore that the cluster still lives.
        leader.proposeEmpty();
        lastMs = runtime.now();
      }
    }
  }

  /** Resolves to whether more was committed than a piece holds. */
  async #shipPiece(): Promise<boolean> {
    const leader = this.#leader;
    const { clock, runtime } = leader.node;
    const { signal } = this.#left;
    const before = this.head!;
    const [first, last, cutMs] = [before.index + 1, leader.lastIndex, clock.read()];
    const read = (): Promise<Uint8Array | null> => leader.log.read(first, last, MAX_PIECE_BYTES);
    const records = await leader.persist('reading the log', PIECE_RETRY_MS, signal, read);
    if (records === null) {
      this.#leave(`the log no longer has entry ${first}`);
      return false;
    }
    const mark = lastMarkIn(records);
    const piece = { ...mark, first, crcBefore: before.crc, bytes: records.length, ...this.#writer };
    const put = (): Promise<void> => this.#repository.put(Pieces.nameOf(this.history, piece), records);
    await leader.persist('shipping the log', PIECE_RETRY_MS, signal, put);
    this.head = mark;
    this.shippedBytes += piece.bytes;
    this.#weight += weightOf(piece);
    const isFull = mark.index < last && records.length >= MAX_PIECE_BYTES / 2;
    if (this.#hasBase)
      this.#waitingSinceMs = mark.index < last ? mark.timeMs : leader.lastIndex > last ? cutMs : null;
    if (this.#whyBase() !== null || runtime.now() - this.#upkeepMs >= Math.min(HOUR_MS, this.#periodMs)) {
      this.#isUpkeepDue = true;
      this.#upkeepBell.ring();
    }
    return isFull;
  }

  #whyBase(): string | null {
    const { base } = this;
    // Copies of the journal count as changes, because only a newer base lets them expire.
    if (base === null || (this.#weight === 0 && this.#images.lastTakenMs <= base.takenMs)) return null;
    if (this.#weight >= Math.max(base.bytes, MIN_WEIGHT_FOR_BASE)) return 'the log has outgrown the last one';
    return this.#leader.node.clock.read() - base.takenMs >= this.#periodMs ? 'the last one is old' : null;
  }

  /** It runs only after a piece, so an idle cluster makes no requests. */
  async #keepUp(): Promise<void> {
    const leader = this.#leader;
    const { clock, runtime } = leader.node;
    // The first base may go on after the term, or a program that runs for a moment would leave no backup.
    if (!this.#hasBase) await this.#shipBase('it is the first', this.#left.signal);
    const { signal } = this.#ended;
    const repository = leader.repository.with({ signal });
    while (!signal.aborted) {
      if (!this.#isUpkeepDue) {
        await this.#upkeepBell.wait(DAY_MS);
        continue;
      }
      const why = await leader.persist('checking the backup', BASE_RETRY_MS, signal, () =>
        this.#check(repository),
      );
      if (why !== null) await this.#shipBase(why, signal);
      this.#upkeepMs = runtime.now();
      this.#isUpkeepDue = false;
      const nowMs = Math.min(clock.read(), runtime.wallNow());
      // Not repeated until it works: a bucket may forbid deletions, and bases must go on.
      await deleteExpired(repository, this.history, nowMs, leader.settings.keepMs).then(
        () => leader.troubles.succeeded(DELETING),
        (error: unknown) => signal.aborted || leader.troubles.failed(DELETING, error),
      );
    }
  }

  /** Looks at what the store really has. Resolves to why a base is needed; to null if none is. */
  async #check(repository: Repository): Promise<string | null> {
    const leader = this.#leader;
    const { history } = this;
    const { index: shipped } = this.head!;
    const others = (await listHistories(repository)).filter(({ line }) => line !== history.line);
    this.strangers = others.map(({ name }) => name);
    const bases = await Bases.all(repository, history);
    if (bases.length === 0) return 'the store has none';
    const pieces = await leader.log.lastPieces(repository, history);
    if ((await leader.log.compare(pieces, bases, this.claim)).is === 'foreign') {
      await leader.confirm();
      this.#leave('a copy of this cluster writes to it');
      return null;
    }
    const base = bases.findLast(({ index }) => index <= leader.lastIndex);
    if (base === undefined) return 'the store has none';
    const weight = await checkRestorable(repository, history, base, shipped);
    if (typeof weight === 'string') return weight;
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
    const base = await leader.persist('shipping a base', BASE_RETRY_MS, signal, () =>
      this.#images.shipBase(signal, {
        taken: (mark) => {
          weightBefore = this.#weight;
          if (!this.#shipsPieces) this.head = mark;
        },
        read: (bytes) => (bytes > PART_BYTES ? beginPieces() : undefined),
      }),
    );
    const { index, bytes } = (this.base = base);
    leader.node.logger.info({ history: this.history.name, index, bytes, why }, 'backup: a base was shipped');
    this.shippedBytes += bytes;
    this.#weight -= weightBefore;
    if (!this.#hasBase) this.#waitingSinceMs = leader.lastIndex > this.head!.index ? this.head!.timeMs : null;
    this.#hasBase = true;
    beginPieces();
  }
}

const DELETING = 'deleting old objects';
