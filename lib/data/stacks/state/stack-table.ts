import { type Items, type LiveView, LiveViews } from '../../../machine/shared/live-views.ts';
import { NameBytes, NameOrder } from './stack-names.ts';
import { SlabPool } from '../../../bytes/slab-pool.ts';
import { SlabStack, type StackCapture } from './slab-stack.ts';
import { StackContent } from './stack-content.ts';
import { StackIndex } from './stack-index.ts';
import { LogProgress } from './stack-range.ts';

/** Size that counts for each stack in addition to its items, against the limit. */
const STACK_OVERHEAD_BYTES = 256;

/**
 * All stacks, in three indexes: by name (`StackIndex`), sorted by name (`NameOrder`), and in the order of their
 * creation (`ById`).
 */
export class StackTable {
  /** Total size of all stacks, which counts against the limit. It is equal on every replica. */
  bytes = 0;
  /** Captures for snapshots. */
  readonly views: LiveViews<SlabStack, StackCapture> = new LiveViews(
    (stack) => stack.capture(this.nameOf(stack)),
    (id) => {
      this.pool.freeDeferred(id);
    },
  );
  readonly pool: SlabPool = new SlabPool(this.views);
  readonly progress: LogProgress = new LogProgress();
  readonly #names = new NameBytes();
  /** Stacks in order of creation. */
  readonly #byId = new ById<SlabStack>();
  readonly #order = new NameOrder<SlabStack>(this.#names);
  readonly #index = new StackIndex(this.#names);
  #nextId = 1;

  constructor() {
    this.pool.content = new StackContent(this);
    this.pool.survey = () => this.#renewEnds();
  }

  get count(): number {
    return this.#byId.size;
  }

  /** The memory that `SlabStack.nameAt` refers to. */
  get names(): Pick<NameBytes, 'byteAt'> {
    return this.#names;
  }

  /** Id of the next stack made here. */
  get nextId(): number {
    return this.#nextId;
  }

  /** Returns the stack named by `bytes[start, end)`. */
  find(bytes: Uint8Array, start: number, end: number): SlabStack | undefined {
    return this.#index.find(bytes, start, end);
  }

  /** Brings the stacks of the next commands into the processor's caches, see `StackIndex.fetch`. */
  fetch(bytes: Uint8Array, starts: Int32Array, count: number): boolean {
    return this.#index.fetch(bytes, starts, count);
  }

  /** Creates an empty stack. The name must not be taken. `id` is given only for a stack from a snapshot. */
  create(source: Uint8Array, start: number, end: number, id: number = this.#nextId): SlabStack {
    const hash = this.#index.hashOf(source, start, end);
    const nameAt = this.#names.add(source, start, end);
    const stack = new SlabStack(id, end - start, nameAt, hash, this.views.lastId, this);
    if (id >= this.#nextId) this.#nextId = id + 1;
    this.#index.add(stack);
    this.#byId.add(stack);
    this.bytes += stackBytes(stack.nameBytes);
    this.#order.add(stack);
    return stack;
  }

  /** Completes a restore: new ids begin at `nextId`, and the stacks are sorted by their ids. */
  finishRestore(nextId: number): void {
    this.#nextId = nextId;
    this.#byId.sort();
  }

  has(id: number): boolean {
    return this.#byId.has(id);
  }

  byId(id: number): SlabStack | undefined {
    return this.#byId.get(id);
  }

  all(): Iterable<SlabStack> {
    return this.#byId.values();
  }

  /** Removes a stack and releases its memory. */
  drop(stack: SlabStack): void {
    this.touch(stack);
    this.#byId.delete(stack);
    this.bytes -= stack.bytes + stackBytes(stack.nameBytes);
    this.#index.remove(stack);
    this.#order.drop(stack);
    this.#names.drop(stack, this.#byId);
    stack.free();
  }

  /** Keeps at most the top `keep` values of a stack. */
  trim(stack: SlabStack, keep: number): void {
    if (stack.size <= keep) return;
    this.touch(stack);
    const before = stack.bytes;
    stack.trim(keep);
    this.bytes += stack.bytes - before;
  }

  /** Gives a stack another name, which must not be taken. */
  rename(stack: SlabStack, source: Uint8Array, start: number, end: number): void {
    this.touch(stack);
    this.#index.remove(stack);
    this.#order.drop(stack);
    const old = { nameAt: stack.nameAt, nameBytes: stack.nameBytes };
    stack.nameAt = this.#names.add(source, start, end);
    stack.nameBytes = end - start;
    stack.hash = this.#index.hashOf(source, start, end);
    // To clients that wait under the new name, it is a new stack.
    stack.taken = 0;
    // Only now, because this may move the names of all stacks, this one's included.
    this.#names.drop(old, this.#byId);
    this.bytes += stack.nameBytes - old.nameBytes;
    this.#index.add(stack);
    this.#order.add(stack);
  }

  /** Must be called before a stack changes. */
  touch(stack: SlabStack): void {
    if (stack.mark !== this.views.lastId) this.views.beforeChange(stack);
  }

  /** Opens a frozen view of all stacks, in constant time. */
  view(): LiveView<SlabStack, StackCapture> {
    return this.views.open(this.#byId, this.#nextId);
  }

  /** Returns the stacks sorted by the bytes of their names, from the first one on for which `isBefore` is false. */
  inOrder(isBefore: (stack: SlabStack) => boolean): Generator<SlabStack, void, undefined> {
    return this.#order.from(isBefore);
  }

  /** Returns the first `limit` stacks of `inOrder`. */
  sliceInOrder(isBefore: (stack: SlabStack) => boolean, limit: number): SlabStack[] {
    return this.#order.slice(isBefore, limit);
  }

  /** Returns a stack's name, without copying it. */
  nameOf(stack: SlabStack): Uint8Array {
    return this.#names.of(stack.nameAt, stack.nameBytes);
  }

  *#renewEnds(): Generator<void, boolean, undefined> {
    const nextId = this.#nextId;
    for (const stack of this.#byId.values()) {
      if (stack.id >= nextId) break;
      this.touch(stack);
      stack.renewEnds();
      yield;
    }
    return true;
  }
}

/** Returns the size that counts for an empty stack with a name of `nameBytes`. */
export function stackBytes(nameBytes: number): number {
  return STACK_OVERHEAD_BYTES + nameBytes;
}

/**
 * Maximum size of each map. A `Map` that doubles in size moves all its items at once, which takes less than a
 * millisecond for this many.
 */
const IDS_PER_MAP = 1 << 14;

/** Items with adjacent ids. */
interface Part<Item> {
  readonly items: Map<number, Item>;
  lastId: number;
  isSorted: boolean;
}

/**
 * Items by their ids, in the order in which they were added, as in a `Map`. Ids are never reused, and usually increase.
 */
export class ById<Item extends { readonly id: number }> implements Items<Item> {
  readonly #parts = new Map<number, Part<Item>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(id: number): boolean {
    return this.#parts.get(placeOf(id))?.items.has(id) === true;
  }

  get(id: number): Item | undefined {
    return this.#parts.get(placeOf(id))?.items.get(id);
  }

  /** Adds an item. Its id must be new. */
  add(item: Item): void {
    const { id } = item;
    const place = placeOf(id);
    let part = this.#parts.get(place);
    if (part === undefined) {
      part = { items: new Map(), lastId: 0, isSorted: true };
      this.#parts.set(place, part);
    }
    if (id < part.lastId) part.isSorted = false;
    part.lastId = id;
    part.items.set(id, item);
    this.#size++;
  }

  /** Deletes an item. It must be there. */
  delete({ id }: Item): void {
    const place = placeOf(id);
    const { items } = this.#parts.get(place)!;
    items.delete(id);
    if (items.size === 0) this.#parts.delete(place);
    this.#size--;
  }

  /** Sorts the items by id. Slow only where many were added in another order. */
  sort(): void {
    const parts = [...this.#parts].sort(([a], [b]) => a - b);
    this.#parts.clear();
    for (const [place, part] of parts) this.#parts.set(place, part.isSorted ? part : sorted(part));
  }

  /** Yields all items. Allows removals, and includes additions, during the iteration. */
  *values(): Generator<Item, void, undefined> {
    for (const { items } of this.#parts.values()) yield* items.values();
  }
}

function placeOf(id: number): number {
  return Math.floor(id / IDS_PER_MAP);
}

function sorted<Item>({ items }: Part<Item>): Part<Item> {
  const inOrder = [...items].sort(([a], [b]) => a - b);
  return { items: new Map(inOrder), lastId: inOrder.at(-1)![0], isSorted: true };
}
