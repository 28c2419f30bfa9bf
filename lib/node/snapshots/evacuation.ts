import type { Checkpoint } from '../../bytes/paging/checkpoint.ts';
import type { PageFile } from '../../bytes/paging/page-files.ts';
import type { Pager } from '../../bytes/paging/pager.ts';

/** A file that stays for a lost page gives no space back, so its copy must leave this many low marks. */
const MARKS_BESIDE_LOST = 4;
/** For parity, and for the log meanwhile. */
const MARGIN = 9 / 8;

/**
 * Chooses the damaged files whose good slabs a snapshot moves to other files. A file is freed only when that snapshot is
 * complete, so with one bad bit in each, moving all at once would need room for the data twice.
 */
export class Evacuation {
  readonly #pager: Pager;
  /** The files that the last snapshot has left out, and whether each has a bad page. */
  #postponed = new Map<PageFile, boolean>();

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

  /** Call `end` when the snapshot has been written, or has failed. */
  begin(checkpoint: Checkpoint): void {
    const { bad, room } = this.#pager;
    const damaged = [...checkpoint.files.byNumber.values()].filter(
      ({ isDamaged, liveBytes }) => isDamaged && liveBytes > 0,
    );
    const staying = new Set(Array.from(bad.all(), ({ file }) => file));
    const moving: PageFile[] = [];
    this.#postponed = new Map();
    let { spareBytes } = room;
    for (const file of damaged.sort((a, b) => a.liveBytes - b.liveBytes)) {
      // A draft frees nothing either.
      const stays = staying.has(file) || checkpoint.isDraft;
      // Only the first may take the space at which writes are refused.
      if (this.#neededBytes(file, stays) + (moving.length > 0 ? room.markBytes : 0) <= spareBytes) {
        moving.push(file);
        spareBytes -= MARGIN * file.liveBytes;
      } else this.#postponed.set(file, staying.has(file));
    }
    checkpoint.postponed = new Set(this.#postponed.keys());
    room.moving = moving;
  }

  end(): void {
    this.#pager.room.moving = [];
  }

  #neededBytes({ liveBytes }: PageFile, stays: boolean): number {
    return MARGIN * liveBytes + (stays ? MARKS_BESIDE_LOST * this.#pager.room.markBytes : 0);
  }
}
