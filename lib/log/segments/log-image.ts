import type { Index, Term } from '../../core/types.ts';
import type { TermRun } from '../../core/log-view.ts';
import { SEGMENT_HEADER_BYTES, type SegmentHeader, segmentName } from './segment-format.ts';

/**
 * The log as its records describe it: which entries are live, in which segment, with which terms. Recovery replays the
 * records of a directory into one of these; the engine then updates it with each write.
 *
 * The oldest segments are removed once a snapshot covers them. The rest may begin with records of a history that was
 * overwritten from a point before the first kept record; `lastIndex` is then below `prevIndex` until the records that
 * replaced it have been replayed.
 */
export class LogImage {
  prevIndex: Index = 0;
  prevTerm: Term = 0;
  lastIndex: Index = 0;
  /** In ascending order; the last one is written to. */
  segments: Segment[] = [];
  /** The terms of the entries after `prevIndex`, as runs of equal term: a million entries have only a handful. */
  runs: TermRun[] = [];

  get current(): Segment {
    return this.segments[this.segments.length - 1]!;
  }

  get lastTerm(): Term {
    return this.termAt(this.lastIndex);
  }

  /** Term of an entry from `prevIndex` on; 0 if it is not known. */
  termAt(index: Index): Term {
    if (index === this.prevIndex) return this.prevTerm;
    if (index > this.lastIndex) return 0;
    return this.runs.findLast(({ first }) => first <= index)?.term ?? 0;
  }

  /** Adds the next segment. The first one, and one that resets the log, define where the log begins. */
  start(segment: Segment): void {
    if (this.segments.length === 0 || segment.header.reset) {
      this.segments = [];
      this.runs = [];
      this.prevIndex = this.lastIndex = segment.header.prevIndex;
      this.prevTerm = segment.header.prevTerm;
    }
    this.segments.push(segment);
  }

  /** Returns why the entry cannot come next; null if it can. */
  refusal(index: Index, term: Term): string | null {
    if (index < 1) return 'an entry without an index';
    if (index > this.lastIndex + 1) return `entry ${index} follows entry ${this.lastIndex}`;
    const before = index > this.prevIndex ? this.termAt(index - 1) : 0;
    if (term < before) return `entry ${index} of term ${term} follows one of term ${before}`;
    return null;
  }

  /**
   * Adds an entry to the current segment. If its index is already taken, it replaces the tail from there on. Only recovery
   * passes the `checksum` of its header.
   */
  add(index: Index, term: Term, offset: number, size: number, checksum = 0): void {
    if (index <= this.lastIndex) this.truncateFrom(index);
    this.lastIndex = index;
    if (index > this.prevIndex) {
      this.current.push(index, offset, size, checksum);
      if (this.runs.at(-1)?.term !== term) this.runs.push({ first: index, term });
    } else if (index === this.prevIndex) {
      this.prevTerm = term;
    }
  }

  truncateFrom(index: Index): void {
    for (let i = this.segments.length - 1; i >= 0; i--) {
      const segment = this.segments[i]!;
      segment.truncateFrom(index);
      if (segment.count > 0) break;
    }
    this.runs = this.runs.filter(({ first }) => first < index);
    this.lastIndex = index - 1;
  }

  /** Whether the oldest segment holds nothing but entries at or below `through`. */
  canDrop(through: Index): boolean {
    // The second segment began by replacing everything after its `prevIndex`, so the first has no live entry beyond
    // that.
    return this.segments.length > 1 && this.segments[1]!.header.prevIndex <= through;
  }

  /** Forgets the oldest segment and returns it. */
  drop(): Segment {
    const dropped = this.segments.shift()!;
    const floor = Math.max(this.prevIndex, this.segments[0]!.header.prevIndex);
    this.prevTerm = this.termAt(floor);
    const head = { first: floor + 1, term: this.termAt(floor + 1) };
    this.runs = floor >= this.lastIndex ? [] : [head, ...this.runs.filter(({ first }) => first > head.first)];
    this.prevIndex = floor;
    return dropped;
  }

  /** Returns the segment whose live entries include `index`. */
  find(index: Index): Segment | undefined {
    return this.segments.findLast((segment) => segment.has(index));
  }

  /** Returns the size or the checksum of all entries, in ascending order of index. */
  listOf(field: 'sizeOf' | 'checksumOf'): Uint32Array {
    const list = new Uint32Array(Math.max(0, this.lastIndex - this.prevIndex));
    for (const segment of this.segments) {
      for (let i = 0; i < segment.count; i++) {
        const index = segment.first + i;
        if (index > this.prevIndex) list[index - this.prevIndex - 1] = segment[field](index);
      }
    }
    return list;
  }
}

/** The state of one segment file: where its live entries are, and how far it is written. */
export class Segment {
  readonly header: SegmentHeader;
  readonly path: string;
  /** Where the next block is written. */
  writeOffset: number = SEGMENT_HEADER_BYTES;
  /** The number of the last block in it, and where that begins. */
  lastBlock = 0;
  lastBlockOffset: number = SEGMENT_HEADER_BYTES;
  /** Whether its file was deleted or replaced. Whatever has that name now is never written to. */
  isGone = false;
  /** Length of the file: up to here its blocks are allocated, and overwriting them costs no metadata update. */
  fileBytes = 0;
  /** Index of the first live entry; meaningless while there are none. */
  first: Index = 0;
  #offsets: Uint32Array = new Uint32Array(16);
  #sizes: Uint32Array = new Uint32Array(16);
  #checksums: Uint32Array = new Uint32Array(16);
  #count = 0;

  constructor(directory: string, header: SegmentHeader) {
    this.header = header;
    this.path = `${directory}/${segmentName(header.sequence)}`;
  }

  get count(): number {
    return this.#count;
  }

  push(index: Index, offset: number, size: number, checksum: number): void {
    if (this.#count === 0) this.first = index;
    if (this.#count === this.#offsets.length) {
      this.#offsets = grow(this.#offsets);
      this.#sizes = grow(this.#sizes);
      this.#checksums = grow(this.#checksums);
    }
    this.#offsets[this.#count] = offset;
    this.#sizes[this.#count] = size;
    this.#checksums[this.#count] = checksum;
    this.#count++;
  }

  /** Forgets the live entries from `index` on; their bytes stay where they are. */
  truncateFrom(index: Index): void {
    if (this.#count > 0 && index < this.first + this.#count) this.#count = Math.max(0, index - this.first);
  }

  has(index: Index): boolean {
    return this.#count > 0 && index >= this.first && index < this.first + this.#count;
  }

  offsetOf(index: Index): number {
    return this.#offsets[index - this.first]!;
  }

  sizeOf(index: Index): number {
    return this.#sizes[index - this.first]!;
  }

  checksumOf(index: Index): number {
    return this.#checksums[index - this.first]!;
  }
}

function grow(list: Uint32Array): Uint32Array {
  const grown = new Uint32Array(list.length * 2);
  grown.set(list);
  return grown;
}
