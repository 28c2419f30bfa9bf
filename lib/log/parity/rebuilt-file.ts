import { copyOf, readU32 } from '../../../protocol/byte-writer.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { attempt, unreadable } from '../disk/disk-error.ts';
import { type Disk, readFully, withFile, writeFully } from '../disk/disk.ts';
import {
  BLOCK_BYTES,
  blockCrcAt,
  layoutOf,
  PARITY_SUFFIX,
  ROW_BYTES,
  type Stripe,
  stripesOf,
  xorInto,
} from './parity-file.ts';

/** If blocks share their parity, all combinations of up to this many damaged places are tried. */
const MAX_PLACES = 8;
/** Damaged bytes that are closer than this count as one place. */
const PLACE_GAP_BYTES = 8;

/**
 * A damaged file, as reconstructed from its parity. The rebuilt blocks are in memory, so a directory can be
 * read without being changed. Some damage may remain: the caller checks the file's own checksums.
 */
export class RebuiltFile {
  readonly fileBytes: number;
  readonly #disk: Disk;
  readonly #path: string;
  /** The rebuilt blocks, by their position in the file. */
  readonly #blocks = new Map<number, Uint8Array>();

  /**
   * Reads the whole file, which is open as `fd`. Returns null if it has no parity, or if the parity changes
   * nothing.
   */
  static of(disk: Disk, path: string, fd: number): RebuiltFile | null {
    if (!disk.exists(path + PARITY_SUFFIX)) return null;
    const layout = layoutOf(disk, path, fd);
    const file = new RebuiltFile(disk, path, layout.fileBytes);
    withFile(disk, disk.open(path + PARITY_SUFFIX, 'read'), (parity) => {
      for (const stripe of stripesOf(layout)) file.#rebuildStripe(fd, parity, stripe);
    });
    return file.#blocks.size > 0 || file.fileBytes !== disk.size(fd) ? file : null;
  }

  private constructor(disk: Disk, path: string, fileBytes: number) {
    this.#disk = disk;
    this.#path = path;
    this.fileBytes = fileBytes;
  }

  /** Fills `into` from `position` on. What can neither be read nor rebuilt is zeros. */
  read(fd: number, into: Uint8Array, position: number): void {
    readAround(this.#disk, fd, into, position);
    for (let at = position - (position % BLOCK_BYTES); at < position + into.length; at += BLOCK_BYTES) {
      const part = this.#blocks.get(at)?.subarray(Math.max(0, position - at), position + into.length - at);
      if (part !== undefined) into.set(part, Math.max(0, at - position));
    }
  }

  /**
   * Writes the rebuilt blocks to their places, and returns whether the disk took them. That needs no free space, and a
   * crash tears only blocks that were damaged before.
   */
  save(): boolean {
    const disk = this.#disk;
    const write = (fd: number): true => {
      for (const [position, block] of this.#blocks) writeFully(disk, fd, [block], position);
      if (disk.size(fd) > this.fileBytes) disk.truncate(fd, this.fileBytes);
      disk.datasync(fd);
      return true;
    };
    return attempt(() => withFile(disk, disk.open(this.#path, 'write'), write)) ?? false;
  }

  #rebuildStripe(
    fd: number,
    parity: number,
    { start, bytes, recordAt, recordBytes, parityAt }: Stripe,
  ): void {
    // The record's own checksum is ignored, because damage in one part of the record leaves the other parts
    // usable.
    const record = new Uint8Array(recordBytes);
    readAround(this.#disk, parity, record, recordAt);
    const errors = record.subarray(parityAt);
    const suspects: { offset: number; block: Uint8Array }[] = [];
    const row = new Uint8Array(errors.length);
    const endBytes = this.#disk.size(fd) - start;
    for (let rowAt = 0; rowAt < bytes; rowAt += ROW_BYTES) {
      const content = row.subarray(0, bytes - rowAt);
      const unread = readAround(this.#disk, fd, content, start + rowAt);
      xorInto(errors, content);
      for (let at = 0; at < content.length; at += BLOCK_BYTES) {
        const [offset, block] = [rowAt + at, content.subarray(at, at + BLOCK_BYTES)];
        if (crc32(block) !== readU32(record, blockCrcAt(offset)))
          suspects.push({ offset, block: copyOf(block, 0, block.length) });
        // An unreadable or missing block that matches its checksum held only zeros. It must still be
        // rewritten.
        else if (unread.has(start + offset) || offset + block.length > endBytes)
          this.#blocks.set(start + offset, copyOf(block, 0, block.length));
      }
    }
    // Repeat while there is progress: each repaired block leaves fewer errors to explain for the other
    // blocks.
    for (let before = Infinity; suspects.length < before;) {
      before = suspects.length;
      for (let i = suspects.length - 1; i >= 0; i--) {
        const { offset, block } = suspects[i]!;
        const shared = errors.subarray(offset % ROW_BYTES, (offset % ROW_BYTES) + block.length);
        if (!correct(block, shared, readU32(record, blockCrcAt(offset)))) continue;
        this.#blocks.set(start + offset, block);
        suspects.splice(i, 1);
      }
    }
  }
}

/**
 * `errors` is the XOR of the errors of all blocks that share their parity with `block`, and of that parity.
 * Finds the subset of the errors that restores the checksum of `block`, and removes it from both `block` and
 * `errors`. Returns false if there is no such subset.
 */
function correct(block: Uint8Array, errors: Uint8Array, crc: number): boolean {
  const places = placesIn(errors);
  const all = 2 ** places.length - 1;
  for (let chosen = all; chosen > 0; chosen--) {
    const own = places.filter((_, i) => ((chosen >> i) & 1) === 1);
    const flip = (): void => {
      for (const [start, end] of own) for (let at = start; at < end; at++) block[at]! ^= errors[at]!;
    };
    flip();
    if (crc32(block) === crc) {
      for (const [start, end] of own) errors.fill(0, start, end);
      return true;
    }
    flip();
  }
  return false;
}

/** Returns the ranges that are not zeros; all of them as one if they are too many. */
function placesIn(errors: Uint8Array): [start: number, end: number][] {
  const places: [number, number][] = [];
  for (let at = 0; at < errors.length; at++) {
    if (errors[at] === 0) continue;
    const last = places.at(-1);
    if (last !== undefined && at - last[1] < PLACE_GAP_BYTES) last[1] = at + 1;
    else places.push([at, at + 1]);
  }
  return places.length > MAX_PLACES ? [[0, errors.length]] : places;
}

/** Fills `into`, with zeros beyond the end of the file and for blocks that the disk cannot read. Returns where those are. */
function readAround(disk: Disk, fd: number, into: Uint8Array, position: number): Set<number> {
  const reads = (from: number, to: number): boolean => {
    try {
      into.fill(0, from + readFully(disk, fd, into, from, to - from, position + from), to);
      return true;
    } catch (error) {
      unreadable(error);
      into.fill(0, from, to);
      return false;
    }
  };
  const unread = new Set<number>();
  if (reads(0, into.length)) return unread;
  for (let at = -(position % BLOCK_BYTES); at < into.length; at += BLOCK_BYTES)
    if (!reads(Math.max(0, at), Math.min(into.length, at + BLOCK_BYTES))) unread.add(position + at);
  return unread;
}
