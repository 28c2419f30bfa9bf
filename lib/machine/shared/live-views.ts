/*
 * Snapshots of tables that continue to change, taken in constant time. Opening a view copies nothing. Instead, code
 * that is about to change or remove an item must pass it to `beforeChange` first, and the view keeps a capture of the
 * unchanged item. All other items are captured when the reader reaches them.
 */

import { OpenViews } from '../../bytes/open-views.ts';

/** The part of the interface of `Map` that is needed to iterate over items while they change. */
export interface Items<Item> {
  readonly size: number;
  values(): IterableIterator<Item>;
}

/** An item of a table that can be viewed. */
export interface Tracked {
  /** Increases with each item that is created, and is never reused. The table lists its items in this order. */
  readonly id: number;
  /** The newest view that needs no capture of this item. Managed by `LiveViews`; starts as `lastId`. */
  mark: number;
}

export class LiveViews<Item extends Tracked, Capture> {
  /** Number of the newest view ever opened; an item whose `mark` equals it may change freely. */
  lastId = 0;
  readonly #ids = new OpenViews();
  readonly #capture: (item: Item) => Capture;
  readonly #onClose: (id: number) => void;
  /** For each open view, what it does before an item changes for the first time since it was opened. */
  readonly #preservers = new Map<number, (item: Item) => void>();

  /**
   * `capture` records the state of an item, so that later changes of the item do not affect it. `onClose` is called
   * when a view has been closed, and its captures are no longer in use.
   */
  constructor(capture: (item: Item) => Capture, onClose: (id: number) => void = () => {}) {
    this.#capture = capture;
    this.#onClose = onClose;
    // V8 takes a field for a constant until its second assignment, and would discard the code of commands at the first snapshot.
    this.lastId = 0;
  }

  /** Opens a view of `items` as they are now. `nextId` is the id that the next new item will get. */
  open(items: Items<Item>, nextId: number): LiveView<Item, Capture> {
    const id = this.openWith((item) => view.preserve(item));
    const view: LiveView<Item, Capture> = new LiveView(id, items, nextId, this.#capture, () =>
      this.close(id),
    );
    return view;
  }

  /**
   * Opens a view that keeps its captures itself, and returns its number. Items with a lower `mark` are
   * unchanged.
   */
  openWith(preserve: (item: Item) => void): number {
    const id = this.#ids.open();
    this.lastId = id;
    this.#preservers.set(id, preserve);
    return id;
  }

  /** Idempotent. */
  close(id: number): void {
    if (!this.#preservers.delete(id)) return;
    this.#ids.close(id);
    this.#onClose(id);
  }

  /** See `SlabViews`. */
  anyOpen(after: number, upTo: number): boolean {
    return this.#ids.anyOpen(after, upTo);
  }

  newestOpen(after: number, upTo: number): number {
    return this.#ids.newestOpen(after, upTo);
  }

  /** Must be called before an item with `item.mark !== lastId` changes or leaves its table. */
  beforeChange(item: Item): void {
    if (this.#ids.newest > item.mark)
      for (const id of this.#ids.above(item.mark)) this.#preservers.get(id)!(item);
    item.mark = this.lastId;
  }
}

/** One frozen view. Read it once, then release it. */
export class LiveView<Item extends Tracked, Capture> {
  /** Number of items in the view. */
  readonly count: number;
  readonly id: number;
  readonly #items: Items<Item>;
  readonly #nextId: number;
  readonly #capture: (item: Item) => Capture;
  readonly #onRelease: () => void;
  #preserved: Capture[] = [];
  /** Items up to this id have been read. */
  #readThrough = 0;
  #started = false;
  #isReleased = false;

  constructor(
    id: number,
    items: Items<Item>,
    nextId: number,
    capture: (item: Item) => Capture,
    onRelease: () => void,
  ) {
    this.count = items.size;
    this.id = id;
    this.#items = items;
    this.#nextId = nextId;
    this.#capture = capture;
    this.#onRelease = onRelease;
  }

  /** @internal */
  preserve(item: Item): void {
    if (item.id <= this.#readThrough) return;
    this.#preserved.push(this.#capture(item));
  }

  /**
   * Yields a capture of every item. Items that have changed since the view was opened are not in order. The table may
   * change between two steps. Can be called only once.
   */
  *read(): Generator<Capture, void, undefined> {
    if (this.#started) throw new TypeError('A snapshot view can be read only once.');
    this.#started = true;
    // The iterator of a Map allows removals, and includes additions, which come last and end the loop.
    for (const item of this.#items.values()) {
      if (item.id >= this.#nextId) break;
      this.#check();
      if (item.mark >= this.id) continue;
      this.#readThrough = item.id;
      yield this.#capture(item);
    }
    this.#readThrough = Number.MAX_SAFE_INTEGER;
    const preserved = this.#preserved;
    this.#preserved = [];
    for (const capture of preserved) {
      this.#check();
      yield capture;
    }
  }

  /** Releases the captures of the view. Idempotent. */
  release(): void {
    this.#preserved = [];
    this.#isReleased = true;
    this.#onRelease();
  }

  #check(): void {
    if (this.#isReleased) throw new TypeError('The snapshot view was released while it was read.');
  }
}
