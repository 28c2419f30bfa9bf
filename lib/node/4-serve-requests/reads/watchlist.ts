import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { Subscriber } from '../../../machine/topics.ts';
import { Fifo } from '../../../util/fifo.ts';

/** The place of an item in a `Watchlist`. */
export class Watch<Item> implements Subscriber {
  readonly item: Item;
  /** Null: any entry may concern the item. */
  readonly topic: number | null;
  dueMs: number = Infinity;
  /** Its index in the heap; −1 once it is removed. */
  place = -1;
  isMarked = false;
  readonly #marked: Fifo<Watch<Item>>;

  constructor(item: Item, topic: number | null, marked: Fifo<Watch<Item>>) {
    this.item = item;
    this.topic = topic;
    this.#marked = marked;
  }

  /** Has the item checked at the next review. */
  onChange(): void {
    if (!this.isMarked) this.#marked.push(this);
    this.isMarked = true;
  }
}

/** Items that wait for a change or for a time. A review checks only those whose topic has changed, or whose time has come. */
export class Watchlist<Item> {
  readonly #state: Pick<ReplicatedState, 'appliedIndex' | 'topics'>;
  /** All watches, as a binary heap by `dueMs`. */
  readonly #heap: Watch<Item>[] = [];
  /** Those that are checked after each entry. */
  readonly #followers = new Set<Watch<Item>>();
  /** Those that are to be checked, oldest first. */
  readonly #marked = new Fifo<Watch<Item>>();
  #seenIndex = -1;

  constructor(state: Pick<ReplicatedState, 'appliedIndex' | 'topics'>) {
    this.#state = state;
  }

  get size(): number {
    return this.#heap.length;
  }

  /** When an item is due even if nothing changes. */
  get nextMs(): number {
    return this.#heap[0]?.dueMs ?? Infinity;
  }

  /** Whether a review has left items for the next one. */
  get isBehind(): boolean {
    return this.#marked.length > 0;
  }

  add(item: Item, topic: number | null, dueMs: number): Watch<Item> {
    const watch = new Watch(item, topic, this.#marked);
    if (topic === null) this.#followers.add(watch);
    else this.#state.topics.subscribe(topic, watch);
    watch.place = this.#heap.push(watch) - 1;
    this.#setDue(watch, dueMs);
    return watch;
  }

  /** Lets an item be checked after each entry, or again only when its topic changes. */
  follow(watch: Watch<Item>, followsAll: boolean): void {
    if (followsAll) this.#followers.add(watch);
    else if (watch.topic !== null) this.#followers.delete(watch);
  }

  /** Has all items checked at the next review. */
  markAll(): void {
    for (const watch of this.#heap) watch.onChange();
  }

  /** Removes all items, and returns them. */
  clear(): Item[] {
    const all = [...this.#heap];
    for (const watch of all) this.#remove(watch);
    while (this.#marked.length > 0) this.#marked.shift();
    return all.map(({ item }) => item);
  }

  /** Calls `check` for up to `limit` items, and while `hasTime`. It returns when the item is due next; null removes it. */
  review(nowMs: number, limit: number, check: (item: Item) => number | null, hasTime?: () => boolean): void {
    const { appliedIndex, topics } = this.#state;
    if (appliedIndex !== this.#seenIndex) for (const watch of this.#followers) watch.onChange();
    this.#seenIndex = appliedIndex;
    topics.publish();
    while (this.nextMs <= nowMs) {
      this.#heap[0]!.onChange();
      this.#setDue(this.#heap[0]!, Infinity);
    }
    for (let left = Math.min(limit, this.#marked.length); left > 0 && hasTime?.() !== false; left--) {
      const watch = this.#marked.shift();
      if (watch === undefined) return;
      watch.isMarked = false;
      if (watch.place < 0) continue;
      const dueMs = check(watch.item);
      if (dueMs === null) this.#remove(watch);
      else if (dueMs !== watch.dueMs) this.#setDue(watch, dueMs);
    }
  }

  #remove(watch: Watch<Item>): void {
    this.#followers.delete(watch);
    if (watch.topic !== null) this.#state.topics.unsubscribe(watch.topic, watch);
    const last = this.#heap.pop()!;
    if (last !== watch) {
      last.place = watch.place;
      this.#setDue(last, last.dueMs);
    }
    watch.place = -1;
  }

  /** Moves a watch from its `place` to where it belongs. */
  #setDue(watch: Watch<Item>, dueMs: number): void {
    const heap = this.#heap;
    let { place } = watch;
    const swapWith = (other: number): void => {
      (heap[place] = heap[other]!).place = place;
      place = other;
    };
    while (place > 0 && heap[(place - 1) >> 1]!.dueMs > dueMs) swapWith((place - 1) >> 1);
    for (let child = 2 * place + 1; child < heap.length; child = 2 * place + 1) {
      if ((heap[child + 1]?.dueMs ?? Infinity) < heap[child]!.dueMs) child++;
      if (heap[child]!.dueMs >= dueMs) break;
      swapWith(child);
    }
    watch.dueMs = dueMs;
    watch.place = place;
    heap[place] = watch;
  }
}
