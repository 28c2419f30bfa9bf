import type { ContentRange, EntryStub, RepairPiece } from '../../../../protocol/peer/peer-repair.ts';
import { entryWithoutValue } from '../../../bytes/keyed/subtree.ts';
import type { BadPage } from '../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../bytes/paging/pool-content.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { Store } from '../stores.ts';

/** The content of one page is collected in memory. For more, as below a page near a tree's root, a snapshot is fetched. */
export const MAX_CONTENT_BYTES: number = 64 << 20;

/** Why a peer has not supplied the next piece: it cannot read it either, it cannot be asked for it, or it did not say. */
export type Denial = 'lacks' | 'unable' | 'silent';

/** The repair of one bad page. */
export class PageJob {
  readonly page: BadPage;
  /** When the page was found bad, or when it last awaited a file descriptor. */
  sinceMs: number;
  /** See `UnchangedSlabs.until`. */
  readonly unchangedUntil: Index;
  /** Undefined until it has been looked up; null if other nodes cannot find the pool. */
  store: Store | null | undefined;
  place: Place | null = null;
  /** Whether a search has not found it, because it lies below another bad page. */
  isHidden = false;
  /** Whether peers have yet to be asked for it at a new place. */
  isMoving = false;
  /**
   * The page has been in its place since `placedAt` at least, and peers have answered as of `readAt` at the latest. If it
   * is still there after that entry, no command in between has changed what it holds: that would have had to read it.
   */
  placedAt: Index = 0;
  readAt: Index = 0;
  /** The earliest entry for which peers are asked. It is before `placedAt` only for one that can get no further. */
  askedFrom: Index = 0;
  /** What is still to be fetched; null if nothing is, or the place is unknown. */
  rest: ContentRange | null = null;
  readonly denials: Map<NodeId, Denial> = new Map();
  /** The peers that lack `rest` only because they cannot open a page file, and its number. */
  awaited: readonly { readonly peer: NodeId; readonly number: number }[] = [];
  /** The peers that have been asked for `rest` in this round. */
  readonly asked: Set<NodeId> = new Set();
  /** The peers whose states were too old for an answer. */
  readonly outdated: Set<NodeId> = new Set();
  /** When the next round begins; `Infinity` during one. */
  roundMs: number = Infinity;
  rereadMs = 0;
  /** The first entry of `rest`, if a peer has all of it but its value. */
  stub: EntryStub | null = null;
  /** Whether peers are asked for the whole value of which the page is a part. */
  isWidened = false;
  #supplier: NodeId = 0;
  /** The peers whose pieces have not fitted in this round. */
  readonly rejected: Map<NodeId, Denial> = new Map();
  #pieces: Uint8Array[] = [];
  #bytes = 0;

  constructor(page: BadPage, nowMs: number, unchangedUntil: Index) {
    this.unchangedUntil = unchangedUntil;
    this.page = page;
    this.sinceMs = nowMs;
  }

  get isComplete(): boolean {
    return this.place !== null && this.rest === null;
  }

  get isWanting(): boolean {
    return this.rest !== null && this.roundMs === Infinity;
  }

  /** Whether no peer has denied it, or one lacks only a value below this inner page. */
  get mayBeElsewhere(): boolean {
    return !this.isHidden && (!this.wasTold('lacks') || (this.stub !== null && this.place!.height > 0));
  }

  get isLeftToTransfer(): boolean {
    return this.page.missing !== null && this.wasTold('unable');
  }

  /** Whether what peers have answered is as of an entry up to which this node knows the page. */
  isCheckable(applied: Index): boolean {
    return this.readAt <= Math.max(applied, this.unchangedUntil);
  }

  get content(): Uint8Array {
    return Buffer.concat(this.#pieces);
  }

  /** Begins again, with what is known as of the entry `index`. */
  locate(place: Place | null, index: Index): void {
    this.place = this.rest = place;
    this.placedAt = this.readAt = this.askedFrom = index;
    this.isHidden = this.isWidened = false;
    this.#pieces = [];
    this.#bytes = 0;
    this.#forgetAnswers();
  }

  wasTold(denial: Denial): boolean {
    return [...this.denials.values()].includes(denial);
  }

  deny(peer: NodeId, denial: Denial): void {
    this.asked.add(peer);
    // What it has said last still stands.
    if (denial !== 'silent' || this.denials.get(peer) !== 'lacks') this.denials.set(peer, denial);
  }

  /** Gives up on pieces: what was fetched is too much, or does not fit the place. */
  abandon(peers: Iterable<NodeId>): void {
    this.locate(this.place, this.placedAt);
    for (const peer of peers) this.deny(peer, 'unable');
  }

  /** Drops what the last peer has supplied, and goes on with the others. */
  reject(denial: Denial): void {
    this.rejected.set(this.#supplier, denial);
    this.locate(this.place, this.placedAt);
    for (const [peer, each] of this.rejected) this.deny(peer, each);
  }

  /** Drops what has been supplied, and asks for the whole value instead. */
  widen(valueBytes: number): void {
    this.rest = { ...this.place!, span: { offset: 0, bytes: valueBytes } };
    this.isWidened = true;
    this.#pieces = [];
    this.#bytes = 0;
    for (const [peer, each] of this.rejected) this.deny(peer, each);
  }

  /** Takes the `stub` for its entry, and goes on with the next key. */
  skipValue(): void {
    const rest = this.rest!;
    this.#pieces.push(entryWithoutValue(rest.key, this.stub!));
    this.#bytes += this.stub!.valueBytes;
    this.rest = { ...rest, key: Buffer.concat([rest.key, Uint8Array.of(0)]) };
    this.#forgetAnswers();
  }

  /** Takes what `peer` has copied after the entry `index`. Returns false if it is too much. */
  take(peer: NodeId, index: Index, { content, end, rest, stub, awaitedFile }: RepairPiece): boolean {
    this.readAt = Math.max(this.readAt, index);
    this.#supplier = peer;
    // The next peer may have a part that verifies.
    if (this.isWidened && end !== 'all') {
      this.reject(end === 'absent' ? 'unable' : 'lacks');
      return true;
    }
    if (end === 'absent') {
      this.deny(peer, 'unable');
      return true;
    }
    // Those that lacked the last piece may have the next.
    if (content.length > 0 || rest === null || Buffer.compare(rest.key, this.rest!.key) > 0)
      this.#forgetAnswers();
    this.awaited = this.awaited.filter((each) => each.peer !== peer);
    if (awaitedFile !== undefined) this.awaited = [...this.awaited, { peer, number: awaitedFile }];
    this.stub = stub ?? this.stub;
    // A lost page is denied in every round, for as long as the node runs.
    if (content.length > 0) this.#pieces.push(content);
    this.rest = rest;
    if (end === 'unreadable') this.deny(peer, 'lacks');
    return (this.#bytes += content.length) <= MAX_CONTENT_BYTES;
  }

  /** What peers have said holds only for the `rest` that they were asked for. */
  #forgetAnswers(): void {
    this.stub = null;
    this.denials.clear();
    this.awaited = [];
    this.asked.clear();
  }
}
