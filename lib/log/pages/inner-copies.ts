import { posix } from 'node:path';
import { copyOf, readU32, viewOf, writeU32 } from '../../../protocol/byte-writer.ts';
import { mayBeInnerPage, PAGE_BYTES } from '../../bytes/keyed/page.ts';
import { COPY_BYTES, type SpaceNeeds } from '../../bytes/paging/page-device.ts';
import {
  isIntact,
  MAX_FILE_BYTES,
  type NamedPageFile,
  RECORD_HEADER_BYTES,
  seedAt,
  UNIT_BYTES,
} from '../../bytes/paging/page-record.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, lowMark, readAt, withFile, writeFully } from '../disk/disk.ts';

/*
 * Without an inner page of a tree, no leaf below it can be found. So `N.inner` has a second copy of each such record of
 * `N.pages` (docs/internals/storage.md). Its entries have one size, and each stands alone:
 *
 * | magic u32 | version u32 | position u32 | 0 u32 | record |
 *
 * A record's checksum covers its file's seed and its position. So an entry that is torn, damaged, or left from another file of
 * that number is never used, and a failure to write one fails nothing else. The scrubber makes up for it.
 */

/** "CWIN" */
const MAGIC = 0x4e495743;
const VERSION = 1;
const HEAD_BYTES = 16;
const ENTRY_BYTES = HEAD_BYTES + COPY_BYTES;
const PIECE_BYTES = 64 * ENTRY_BYTES;
/** A file that never reads back must not grow with each round of the scrubber. */
const MAX_BYTES = 2 * MAX_FILE_BYTES;
/**
 * Reading stops after this many failures. More would not be isolated bad sectors, and each failed read may
 * take long.
 */
const MAX_FAILURES = 8;
/** With less free space than this share of its page files, a node refuses growth. */
const LOW_SHARE = 1 / 20;
/**
 * How many low marks must stay free after the copies for a new file. It is below 1 because a nearly full disk
 * rewrites all files, so with a whole mark, soon no file would have copies.
 */
const MARKS_FOR_NEW_FILES = 1 / 3;

export function copiesPathOf(pagePath: string): string {
  return pagePath.replace(/pages$/, 'inner');
}

/** Where a file of copies has its entries. */
export class CopyIndex {
  /** How far the file has been read, and how many reads have failed. */
  bytes = 0;
  failures = 0;
  /** The offsets of the copies, newest first, by the position of their record. */
  readonly offsets: Map<number, number[]> = new Map();

  /** Reads all of `fd`, and yields between two reads. With `file`, only the copies that verify are listed. */
  *read(disk: Disk, fd: number, file?: NamedPageFile): Generator<void, void> {
    const size = Math.min(disk.size(fd), MAX_BYTES);
    for (let singlyUntil = 0; this.bytes < size && this.failures < MAX_FAILURES;) {
      if (this.bytes + this.failures > 0) yield;
      const start = this.bytes;
      const length = Math.min(start < singlyUntil ? ENTRY_BYTES : PIECE_BYTES, size - start);
      const piece = attempt(() => readAt(disk, fd, start, length));
      if (piece === null) this.failures++;
      else this.#list(piece, start, file);
      if (piece === null && length > ENTRY_BYTES) singlyUntil = start + length;
      else this.bytes += length;
    }
  }

  #list(piece: Uint8Array, start: number, file?: NamedPageFile): void {
    for (let at = 0; at + ENTRY_BYTES <= piece.length; at += ENTRY_BYTES) {
      if (readU32(piece, at) !== MAGIC || readU32(piece, at + 4) !== VERSION) continue;
      const position = readU32(piece, at + 8);
      if (file === undefined || isIntact(piece, at + HEAD_BYTES, PAGE_BYTES, seedAt(file, position)))
        this.offsets.set(position, [start + at + HEAD_BYTES, ...(this.offsets.get(position) ?? [])]);
    }
  }
}

/**
 * The second copies for one page file, for callers that read or write that file sequentially. No method
 * throws.
 */
export class InnerCopies {
  readonly file: NamedPageFile;
  readonly #disk: Disk;
  readonly #pagePath: string;
  readonly #path: string;
  readonly #index = new CopyIndex();
  /** How far the page file has been seen, where the next record may begin, and the bytes between the two. */
  #seen: number;
  #next: number;
  #rest: Uint8Array = new Uint8Array(0);
  #isUnsynced = false;

  constructor(disk: Disk, pagePath: string, file: NamedPageFile, from = 0) {
    this.#disk = disk;
    this.#pagePath = pagePath;
    this.#path = copiesPathOf(pagePath);
    this.file = file;
    this.#seen = this.#next = from;
  }

  /**
   * Finds the good copies that exist, and yields between two reads. Returns false if disk errors leave that
   * unknown.
   */
  *load(): Generator<void, boolean> {
    const disk = this.#disk;
    try {
      if (!disk.exists(this.#path)) return true;
      const fd = disk.openDirect(this.#path, 'read');
      try {
        yield* this.#index.read(disk, fd, this.file);
      } finally {
        disk.close(fd);
      }
      return this.#index.failures < MAX_FAILURES;
    } catch {
      return false;
    }
  }

  /** Takes the next bytes of the page file, and copies the inner pages that `load` has not found, if so many low `marks` stay free. */
  add(piece: Uint8Array, needs: SpaceNeeds, marks: number = MARKS_FOR_NEW_FILES): void {
    const seam = Buffer.concat([this.#rest, piece.subarray(0, COPY_BYTES)]);
    const entries = [...this.#entriesIn(seam, this.#next), ...this.#entriesIn(piece, this.#seen)];
    this.#seen += piece.length;
    const last = piece.length > COPY_BYTES ? piece : seam;
    this.#rest = copyOf(last, last.length - (this.#seen - this.#next), last.length);
    if (entries.length > 0) attempt(() => this.#append(Buffer.concat(entries), needs, marks));
  }

  sync(): void {
    const disk = this.#disk;
    if (this.#isUnsynced)
      attempt(() => withFile(disk, disk.open(this.#path, 'write'), (fd) => disk.datasync(fd)));
    this.#isUnsynced = false;
  }

  /** Puts the copies that `load` has found in their places in `piece`, which begins at `start` of the page file. */
  repair(piece: Uint8Array, start: number): void {
    const disk = this.#disk;
    for (const [position, [offset]] of this.#index.offsets) {
      const at = position - start;
      if (at + COPY_BYTES <= 0 || at >= piece.length) continue;
      const record = attempt(() =>
        withFile(disk, disk.open(this.#path, 'read'), (fd) => readAt(disk, fd, offset!, COPY_BYTES)),
      );
      if (record !== null && isIntact(record, 0, PAGE_BYTES, seedAt(this.file, position)))
        piece.set(record.subarray(Math.max(0, -at), piece.length - at), Math.max(0, at));
    }
  }

  /** It tries every place and does not follow the headers, because another node may send a damaged file. */
  #entriesIn(bytes: Uint8Array, start: number): Uint8Array[] {
    const parts: Uint8Array[] = [];
    const view = viewOf(bytes);
    let at = this.#next - start;
    for (const last = bytes.length - COPY_BYTES; at <= last; at += UNIT_BYTES) {
      if (view.getUint32(at + 12, true) !== PAGE_BYTES || !mayBeInnerPage(view, at + RECORD_HEADER_BYTES))
        continue;
      if (
        this.#index.offsets.has(start + at) ||
        !isIntact(bytes, at, PAGE_BYTES, seedAt(this.file, start + at))
      )
        continue;
      const head = new Uint8Array(HEAD_BYTES);
      for (const [i, word] of [MAGIC, VERSION, start + at].entries()) writeU32(head, 4 * i, word);
      parts.push(head, bytes.subarray(at, at + COPY_BYTES));
    }
    this.#next = start + at;
    return parts;
  }

  #append(entries: Uint8Array, { pageBytes, comingBytes }: SpaceNeeds, marks: number): void {
    const disk = this.#disk;
    const space = disk.space(posix.dirname(this.#path));
    const keptBytes = marks * (lowMark(space, 0) + LOW_SHARE * pageBytes) + comingBytes;
    if (space.freeBytes - entries.length < keptBytes) return;
    try {
      withFile(disk, disk.open(this.#path, disk.exists(this.#path) ? 'write' : 'create'), (fd) => {
        const end = Math.ceil(disk.size(fd) / ENTRY_BYTES) * ENTRY_BYTES;
        if (end + entries.length <= MAX_BYTES) writeFully(disk, fd, [entries], end);
        this.#isUnsynced = true;
      });
    } finally {
      // Leave no orphaned copies: another thread may just have removed both files. It removes the page file
      // first.
      if (!disk.exists(this.#pagePath)) disk.unlink(this.#path);
    }
  }
}
