import type { Checkpoint } from '../../../bytes/paging/checkpoint.ts';
import { MARGIN } from '../../../bytes/paging/disk-room.ts';
import type { PageFile } from '../../../bytes/paging/page-files.ts';
import type { Pager } from '../../../bytes/paging/pager.ts';

/** A file that stays for a lost page gives no space back, so its copy must leave this many low marks. */
const MARKS_BESIDE_LOST = 4;

/** Damaged files, and whether each must stay for a bad page. */
type Files = Map<PageFile, boolean>;

/**
 * Chooses the damaged files whose good slabs a snapshot moves to other files. A file is freed only when that snapshot is
 * complete, so with one bad bit in each, moving all at once would need room for the data twice.
 */
export class Evacuation {
  readonly #pager: Pager;
  /** What the last snapshot has left out. */
  #postponed: Files = new Map();
  /**
   * Files with nothing left to move. If they were planned again, they would always come first and starve the
   * others.
   */
  readonly #moved = new WeakMap<PageFile, boolean>();
  #plan: { readonly moving: Files; readonly postponed: Files } | null = null;

  constructor(pager: Pager) {
    this.#pager = pager;
  }

  /** Whether there is room now for a file that was left out. */
  get isDue(): boolean {
    if (this.#postponed.size === 0) return false;
    const { spareBytes } = this.#pager.room;
    for (const [file, stays] of this.#postponed)
      if (file.liveBytes > 0 && this.#neededBytes(file, stays) <= spareBytes) return true;
    return false;
  }

  /** The numbers of the damaged files that the last snapshot names, and that no other will replace soon. */
  get stuckFiles(): number[] {
    return this.isDue || this.#plan !== null
      ? []
      : Array.from(this.#postponed.keys(), ({ number }) => number);
  }

  begin(checkpoint: Checkpoint): void {
    const { bad, room } = this.#pager;
    const damaged = [...checkpoint.files.byNumber.values()].filter(
      ({ isDamaged, liveBytes }) => isDamaged && liveBytes > 0,
    );
    const withBadPages = new Set(Array.from(bad.all(), ({ file }) => file));
    const [moving, postponed]: [Files, Files] = [new Map(), new Map()];
    let { spareBytes } = room;
    for (const file of damaged.sort((a, b) => a.liveBytes - b.liveBytes)) {
      const stays = withBadPages.has(file) || bad.isPartial;
      if (this.#moved.get(file) === stays) continue;
      // A draft frees nothing either. Only the first file may take so much that writes are refused.
      const neededBytes = this.#neededBytes(file, stays || checkpoint.isDraft);
      const fits = neededBytes + (moving.size > 0 ? room.markBytes : 0) <= spareBytes;
      (fits ? moving : postponed).set(file, stays);
      if (fits) spareBytes -= MARGIN * file.liveBytes;
    }
    checkpoint.postponed = new Set(postponed.keys());
    room.moving = [...moving.keys()];
    this.#plan = { moving, postponed };
  }

  /** Called when any snapshot has ended. */
  end(isInForce: boolean): void {
    const [pager, plan] = [this.#pager, this.#plan];
    this.#plan = null;
    pager.room.moving = [];
    if (plan === null || !isInForce) return;
    this.#postponed = plan.postponed;
    for (const [file, stays] of plan.moving) {
      this.#moved.set(file, stays);
      if (stays || file.liveBytes === 0) continue;
      // A snapshot moves only the slabs that it names, and the root of an empty tree would keep the whole file.
      pager.bad.empty(file);
      pager.onWork();
    }
  }

  #neededBytes({ liveBytes }: PageFile, stays: boolean): number {
    return MARGIN * liveBytes + (stays ? MARKS_BESIDE_LOST * this.#pager.room.markBytes : 0);
  }
}
