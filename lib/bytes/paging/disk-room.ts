import type { PageFiles } from './page-files.ts';

/** What a pager knows about the space on its disk. The node keeps it up to date. */
export class DiskRoom {
  /** When `low`, garbage is cleaned early; when `full`, the rest is left to the log and the cleaner. */
  level: 'ample' | 'low' | 'full' = 'ample';
  /** Whether any garbage is worth cleaning. */
  isUrgent = false;
  /** How much the cleaner must leave free, besides the space for the slabs that are only in memory. */
  keptBytes = 0;
  readonly #pager: { readonly files: PageFiles | null };
  #measured = { freeBytes: Infinity, writtenBytes: 0 };

  constructor(pager: { readonly files: PageFiles | null }) {
    this.#pager = pager;
  }

  /** The last measurement, less what has been appended since. Deletions can use up a small disk between two. */
  get freeBytes(): number {
    const { files } = this.#pager;
    const { freeBytes, writtenBytes } = this.#measured;
    return files === null
      ? freeBytes
      : freeBytes - (files.writtenBytes - writtenBytes) - files.unwrittenBytes;
  }

  set freeBytes(freeBytes: number) {
    this.#measured = { freeBytes, writtenBytes: this.#pager.files?.writtenBytes ?? 0 };
  }
}
