import type { ContentRange, EntryStub, RepairPiece } from '../../../../../protocol/peer/peer-repair.ts';
import { entryWithoutValue } from '../../../../bytes/keyed/subtree.ts';
import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import type { Store } from '../stores.ts';

/** The content of one page is collected in memory. For more, as below a page near a tree's root, a snapshot is fetched. */
export const MAX_CONTENT_BYTES: number = 64 << 20;

/**
 * Why a peer has not supplied the next piece: it cannot read it either (`lacks`), it cannot be queried for it
 * (`unable`), or it has not answered (`silent`).
 */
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
  /** Whether a search has failed to find the page, because it lies below another bad page. */
  isHidden = false;
  /** Whether the page's value has moved, and peers have yet to be asked for it at its new place. */
  isMoving = false;
  /**
   * The page has been in its place since the entry `placedAt` or earlier, and the peers have answered as of
   * the entry `readAt` or earlier. If the page is still there after `readAt`, no command in between has
   * changed its content, because that command would have had to read the page.
   */
  placedAt: Index = 0;
  readAt: Index = 0;
  /**
   * The earliest entry for which peers are asked. It precedes `placedAt` only for a peer that cannot advance
   * that far.
   */
  askedFrom: Index = 0;
  /** What is still to be fetched; null if nothing is, or the place is unknown. */
  rest: ContentRange | null = null;
  readonly denials: Map<NodeId, Denial> = new Map();
  /**
   * The peers that lack `rest` only because they cannot open a page file, each with the number of that file.
   */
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

  /**
   * Whether no peer has reported that it lacks the content, or a peer lacks only one value below this inner
   * page.
   */
  get mayBeElsewhere(): boolean {
    return !this.isHidden && (!this.wasTold('lacks') || (this.stub !== null && this.place!.height > 0));
  }

  get isLeftToTransfer(): boolean {
    return this.page.missing !== null && this.wasTold('unable');
  }

  /**
   * Whether this node can tell if the page was still in its place at the entry as of which the peers
   * answered.
   */
  isCheckable(applied: Index): boolean {
    return this.readAt <= Math.max(applied, this.unchangedUntil);
  }

  get content(): Uint8Array {
    return Buffer.concat(this.#pieces);
  }

  /** Restarts the job, with the place that the page has as of the entry `index`. */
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
    // Silence does not overrule the peer's earlier report that it lacks the content.
    if (denial !== 'silent' || this.denials.get(peer) !== 'lacks') this.denials.set(peer, denial);
  }

  /** Gives up fetching in pieces, because the fetched content is too large or does not fit the place. */
  abandon(peers: Iterable<NodeId>): void {
    this.locate(this.place, this.placedAt);
    for (const peer of peers) this.deny(peer, 'unable');
  }

  /**
   * Drops what has been fetched, excludes the last supplier for this round, and continues with the other
   * peers.
   */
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

  /** Uses `stub` in place of the entry whose value no peer can read, and continues with the next key. */
  skipValue(): void {
    const rest = this.rest!;
    this.#pieces.push(entryWithoutValue(rest.key, this.stub!));
    this.#bytes += this.stub!.valueBytes;
    this.rest = { ...rest, key: Buffer.concat([rest.key, Uint8Array.of(0)]) };
    this.#forgetAnswers();
  }

  /**
   * Adds a piece that `peer` copied from its state at the entry `index`. Returns false if the content exceeds
   * `MAX_CONTENT_BYTES`.
   */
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
    // Peers that lacked the previous piece may have the next one.
    if (content.length > 0 || rest === null || Buffer.compare(rest.key, this.rest!.key) > 0)
      this.#forgetAnswers();
    this.awaited = this.awaited.filter((each) => each.peer !== peer);
    if (awaitedFile !== undefined) this.awaited = [...this.awaited, { peer, number: awaitedFile }];
    this.stub = stub ?? this.stub;
    // Empty pieces would pile up, because a lost page is denied in every round for as long as the node runs.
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
