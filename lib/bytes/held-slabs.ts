import { DeferredFrees } from './deferred-frees.ts';
import type { Slab } from './paging/slab-sizes.ts';

/** The open views that may refer to slabs. Views are numbered in the order in which they are opened. */
export interface SlabViews {
  /** Number of the newest view. */
  readonly lastId: number;
  /** Whether any view is open whose number is above `after` and not above `upTo`. */
  anyOpen(after: number, upTo: number): boolean;
  /** Returns the newest of these views, or 0. With this method, `freeDeferred` can be told which view was closed. */
  newestOpen?(after: number, upTo: number): number;
  /** Called between two commands, when slabs may have left their places in memory. */
  slabsMoved?(): void;
}

/** What is needed of a `SlabPool`. */
interface Owner {
  takenAt(slab: Slab): number;
  bytes(slab: Slab): number;
  give(slab: Slab): void;
}

/** The pools without a pager that may have slabs to reclaim. */
const unsettled = new Set<WeakRef<HeldSlabs>>();

/** The slabs of a pool that were given up while a view may have referred to them. */
export class HeldSlabs {
  /** The lists of slabs that may have become free because a view was closed. None of the lists is empty. */
  readonly due: DeferredFrees[] = [];
  readonly #pool: Owner;
  readonly #views: SlabViews;
  /**
   * Each slab is stored with the newest view at the time when it was given up, since no later view refers to
   * it. Slabs are listed under the newest open view that may refer to them, so that closing each of thousands
   * of short views does not scan all the slabs that a backup holds.
   */
  readonly #byView = new Map<number, DeferredFrees>();
  #weakly: WeakRef<HeldSlabs> | undefined;

  constructor(pool: Owner, views: SlabViews) {
    this.#pool = pool;
    this.#views = views;
  }

  /** See `SlabPool.settleAll`. */
  static settleAll(): void {
    for (const weakly of unsettled) weakly.deref()?.settle(Infinity);
    unsettled.clear();
  }

  /** Leaves what is due to `settleAll`. */
  settleLater(): void {
    unsettled.add((this.#weakly ??= new WeakRef(this)));
  }

  bytesOf(view: number): number {
    return this.#byView.get(view)?.bytes ?? 0;
  }

  forEach(visit: (slab: Slab) => void): void {
    for (const frees of [...this.#byView.values(), ...this.due]) frees.forEach(visit);
  }

  /** Called when a view has been closed. Without its number, all slabs are looked at again. */
  closed(view?: number): void {
    for (const closed of view === undefined ? [...this.#byView.keys()] : [view]) {
      const frees = this.#byView.get(closed);
      if (frees !== undefined) this.due.push(frees);
      this.#byView.delete(closed);
    }
  }

  /** Looks at `count` of the slabs that are due. */
  settle(count: number): void {
    for (let due = this.due.at(-1); due !== undefined && count > 0; due = this.due.at(-1), count--) {
      const { slab, lastView } = due;
      due.pop();
      if (due.count === 0) this.due.pop();
      this.keepOrGive(slab, lastView);
    }
  }

  keepOrGive(slab: Slab, lastView: number): void {
    const takenAt = this.#pool.takenAt(slab);
    if (!this.#views.anyOpen(takenAt, lastView)) {
      this.#pool.give(slab);
      return;
    }
    const view = this.#views.newestOpen?.(takenAt, lastView) ?? 0;
    let frees = this.#byView.get(view);
    if (frees === undefined) this.#byView.set(view, (frees = new DeferredFrees()));
    frees.push(slab, lastView, this.#pool.bytes(slab));
  }
}
