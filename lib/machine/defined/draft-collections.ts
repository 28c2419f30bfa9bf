import { KeyedStore } from '../../bytes/keyed/keyed-store.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import {
  type Collection,
  type CollectionAccess,
  type EntryRange,
  KeyedCollection,
  type ReadonlyCollection,
} from './collection.ts';

/**
 * Collections that only read the real ones, and keep their changes in a store of their own. The real undo log would not do: it
 * restores entries but not pages, whose ages a repair relies on, and a bad page could interrupt it.
 */
export class DraftCollections {
  readonly store: KeyedStore = new KeyedStore();
  readonly state: Readonly<Record<string, Collection<unknown>>>;
  /** Set when a bad page was met that the real collections might not have needed. */
  isInDoubt = false;

  constructor(real: Readonly<Record<string, ReadonlyCollection<unknown>>>) {
    const drafts = Object.entries(real).map(([name, each]) => [name, new Draft(each, this)] as const);
    this.state = Object.freeze(Object.fromEntries(drafts));
  }
}

const WRITABLE: CollectionAccess = { mode: 'write', effects: null, interned: new Map(), onKey: null };

class Draft implements Collection<unknown> {
  readonly #real: ReadonlyCollection<unknown>;
  readonly #all: DraftCollections;
  readonly #written: KeyedCollection;
  /** The real keys that have been replaced or deleted. */
  readonly #hidden: KeyedCollection;

  constructor(real: ReadonlyCollection<unknown>, all: DraftCollections) {
    this.#real = real;
    this.#all = all;
    this.#written = new KeyedCollection('written', all.store.map(), WRITABLE);
    this.#hidden = new KeyedCollection('hidden', all.store.map(), WRITABLE);
  }

  get size(): number {
    return this.count();
  }

  get(key: string): unknown {
    return this.#holderOf(key).get(key);
  }

  has(key: string): boolean {
    return this.#holderOf(key).has(key);
  }

  set(key: string, value: unknown): this {
    this.#takeOver(key);
    this.#written.set(key, value);
    return this;
  }

  update(key: string, changes: unknown): boolean {
    this.#takeOver(key);
    return this.#written.update(key, changes);
  }

  delete(key: string): boolean {
    this.#takeOver(key);
    return this.#written.delete(key);
  }

  count(range?: EntryRange): number {
    const whole = range && { ...range, offset: undefined };
    const count = this.#real.count(whole) - this.#hidden.count(whole) + this.#written.count(whole);
    return Math.max(0, count - Math.max(0, Math.floor(range?.offset ?? 0)));
  }

  first(range?: EntryRange): [string, unknown] | undefined {
    return this.entries(range).next().value ?? undefined;
  }

  *entries(range?: EntryRange): Generator<[string, unknown], void, undefined> {
    for (const key of this.keys(range)) yield [key, this.get(key)];
  }

  *keys({ offset = 0, ...range }: EntryRange = {}): Generator<string, void, undefined> {
    for (let key; (key = this.#firstKey(range)) !== undefined; range = beyond(range, key))
      if (this.has(key) && offset-- < 1) yield key;
  }

  [Symbol.iterator](): Generator<[string, unknown], void, undefined> {
    return this.entries();
  }

  /** The result may be a deleted key. */
  #firstKey(range: EntryRange): string | undefined {
    const [written] = this.#written.keys(range);
    if (written === undefined) return this.#real.keys(range).next().value ?? undefined;
    const back = beyond({ ...range, reverse: range.reverse !== true }, written);
    const real = unlessLost(() => this.#real.keys({ ...back, reverse: range.reverse }).next().value);
    if (!(real instanceof UnreadablePage)) return real ?? written;
    // The written key may come just before the bad page, unless a readable key is between the two.
    if (typeof unlessLost(() => this.#real.keys(back).next().value) !== 'string') this.#all.isInDoubt = true;
    throw real;
  }

  #holderOf(key: string): ReadonlyCollection<unknown> {
    return this.#written.has(key) || this.#hidden.has(key) ? this.#written : this.#real;
  }

  /** A real command reads the old value, too, for its undo log. */
  #takeOver(key: string): void {
    const value = this.#holderOf(key) === this.#real ? this.#real.get(key) : undefined;
    if (value === undefined) return;
    this.#written.set(key, value);
    this.#hidden.set(key, true);
  }
}

/** Returns what is left of a visit after `key`. */
function beyond(range: EntryRange, key: string): EntryRange {
  return range.reverse === true ? { ...range, before: key } : { ...range, after: key };
}
