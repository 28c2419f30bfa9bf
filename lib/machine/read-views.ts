import type { ByteWriter } from '../../protocol/byte-writer.ts';

/** How long a view lasts at most, on the cluster's clock. */
export const MAX_VIEW_AGE_MS: number = 5 * 60_000;
/** How much replaced and deleted data all views of a node may hold back. It is paged like other data. */
export const MAX_HELD_BYTES: number = 256 << 20;
/** How many transactions of one connection may have a view. */
const MAX_READERS = 100_000;
/** An allowance for the objects of a view. */
const VIEW_BYTES = 2048;
/** The limits are checked so often that each entry costs about this many view checks on average. */
const REVIEWED_PER_ENTRY = 16;

/** The data of one part at one moment. It stays so when the part changes or is restored. */
export interface PartView {
  /** Like `StateMachine.query`. Returns null, and writes nothing, for a query that it does not serve or cannot read. */
  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null;
  /** Size of what is kept only for this view and older ones. */
  readonly heldBytes: number;
  /** Called exactly once. */
  release(): void;
}

/** The parts of one namespace after one entry. All transactions that begin before the next entry share it. */
export class ReadView {
  readonly index: number;
  readonly openedMs: number;
  /** What precedes its queries on the wire: the name of their namespace. */
  readonly scope: Uint8Array;
  /** Empty once it is closed. */
  readonly parts: PartView[];
  readers = 0;
  /**
   * The term in which a leader last gave this view to a reader without confirming its leadership; 0 if none
   * has.
   */
  provisionalTerm = 0;
  /** Why it was closed; null while it is open. */
  end: 'viewTooOld' | 'viewTooLarge' | 'viewLost' | null = null;

  constructor(index: number, openedMs: number, scope: Uint8Array, parts: PartView[]) {
    this.index = index;
    this.openedMs = openedMs;
    this.scope = scope;
    this.parts = parts;
  }

  get heldBytes(): number {
    let bytes = VIEW_BYTES;
    for (const { heldBytes } of this.parts) bytes += heldBytes;
    return bytes;
  }
}

/**
 * The views that transactions read from on this node. They are no part of the replicated state. A view is closed when its
 * last reader has released it or has lost its connection, and at the limits above.
 *
 * A connection is known by the writer that its answers go to, and it numbers its readers itself.
 */
export class ReadViews {
  maxHeldBytes: number = MAX_HELD_BYTES;
  /** Returns the node's term. */
  term: () => number = () => 0;
  /**
   * Set for a query of the level `lease` at a leader that has applied all that is committed. A query that sets `isTaken` is
   * answered even without a lease: its client confirms the term later, and need not if it commits.
   */
  readonly provisional: { term: number; isTaken: boolean } = { term: 0, isTaken: false };
  readonly #readers = new Map<ByteWriter, Map<number, ReadView>>();
  /** The open views, oldest first. */
  readonly #open = new Set<ReadView>();
  #unreviewed = 0;

  get count(): number {
    return this.#open.size;
  }

  get heldBytes(): number {
    let bytes = 0;
    for (const { heldBytes } of this.#open) bytes += heldBytes;
    return bytes;
  }

  /** Returns the view of a reader, which may have been closed. */
  of(connection: ByteWriter, reader: number, timeMs: number): ReadView | undefined {
    const view = this.#readers.get(connection)?.get(reader);
    // In an idle cluster, no entry calls `review`.
    if (view !== undefined && timeMs - view.openedMs > MAX_VIEW_AGE_MS) this.#close(view, 'viewTooOld');
    return view;
  }

  /** Gives a view to a reader that has none. */
  join(connection: ByteWriter, reader: number, view: ReadView): void {
    let readers = this.#readers.get(connection);
    if (readers === undefined) this.#readers.set(connection, (readers = new Map<number, ReadView>()));
    if (view.readers++ === 0) this.#open.add(view);
    readers.set(reader, view);
    if (readers.size > MAX_READERS) this.release(connection, readers.keys().next().value!);
  }

  release(connection: ByteWriter, reader: number): void {
    const readers = this.#readers.get(connection);
    const view = readers?.get(reader);
    if (view === undefined) return;
    readers!.delete(reader);
    if (--view.readers === 0) this.#close(view, 'viewLost');
  }

  /** Called when a connection has ended. */
  leave(connection: ByteWriter): void {
    for (const reader of this.#readers.get(connection)?.keys() ?? []) this.release(connection, reader);
    this.#readers.delete(connection);
  }

  closeAll(): void {
    for (const view of this.#open) this.#close(view, 'viewLost');
  }

  /** Enforces the limits. Called after each entry, because without entries a view holds nothing back. */
  review(timeMs: number): void {
    if (this.#open.size === 0 || (this.#unreviewed += REVIEWED_PER_ENTRY) < this.#open.size) return;
    this.#unreviewed = 0;
    for (const view of this.#open) {
      if (timeMs - view.openedMs <= MAX_VIEW_AGE_MS) break;
      this.#close(view, 'viewTooOld');
    }
    let excess = this.heldBytes - this.maxHeldBytes;
    if (excess <= 0) return;
    // The largest go first, so that a busy namespace does not end the views of a quiet one.
    const sizes = Array.from(this.#open, (view) => [view, view.heldBytes] as const);
    for (const [view, bytes] of sizes.sort((a, b) => b[1] - a[1])) {
      this.#close(view, 'viewTooLarge');
      if ((excess -= bytes) <= 0) return;
    }
  }

  #close(view: ReadView, end: NonNullable<ReadView['end']>): void {
    if (!this.#open.delete(view)) return;
    view.end = end;
    for (const part of view.parts.splice(0)) part.release();
  }
}
