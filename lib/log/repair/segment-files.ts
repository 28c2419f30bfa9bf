import { readU32 } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { unreadable } from '../disk/disk-error.ts';
import { type Disk, readFully, withFile, writeFully } from '../disk/disk.ts';
import type { LogDamage } from '../log-store.ts';
import { decodeSegmentHeader, SEGMENT_HEADER_BYTES, type SegmentHeader } from '../segments/segment-format.ts';
import type { SegmentFile } from '../segments/segment-reader.ts';
import type { RecordSource } from './entry-copies.ts';
import { correctHeader } from '../segments/flipped-bit.ts';

/** What the beginning of a segment file says. */
export interface SegmentHead {
  readonly path: string;
  /** Null if the header is damaged, or cannot be used. */
  readonly header: SegmentHeader | null;
  /** The header is whole, and of a later version. */
  readonly isUnknown: boolean;
  /** The header is whole, and of another file or another node. */
  readonly isForeign: boolean;
}

interface Content {
  readonly path: string;
  readonly bytes: Uint8Array;
  /** The last position that the disk could not read; -1 if there is none. Such pages are zeros here. */
  readonly unreadableAt: number;
}

const PAGE_BYTES = 4096;
const PIECE_BYTES = 1 << 20;

/** Reads the files of a damaged log, with its flipped bits corrected. It keeps one file in memory. */
export class SegmentFiles {
  readonly #disk: Disk;
  /** For each file, the right values of the bytes that are wrong in it. */
  readonly #corrections = new Map<string, Map<number, number>>();
  #loaded: Content | null = null;

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /** The bytes that are wrong on the disk, and whose right values are known. */
  get corrections(): LogDamage[] {
    return [...this.#corrections].flatMap(([file, bytes]) =>
      [...bytes.keys()].map((offset) => ({ file, offset, reason: 'a bit has flipped' })),
    );
  }

  readHead({ path, sequence }: SegmentFile, owner: number): SegmentHead {
    const { bytes } = this.#read(path, SEGMENT_HEADER_BYTES);
    const end = SEGMENT_HEADER_BYTES - 4;
    const isWhole = (): boolean => crcOf(bytes, 0, end) === readU32(bytes, end);
    const lost = { path, header: null, isUnknown: false, isForeign: false };
    if (bytes.length < SEGMENT_HEADER_BYTES) return lost;
    if (!isWhole()) {
      const at = correctHeader(bytes, 0, SEGMENT_HEADER_BYTES, isWhole);
      if (at < 0) return lost;
      this.#corrections.set(path, new Map([[at, bytes[at]!]]));
    }
    const header = decodeSegmentHeader(bytes);
    if (typeof header === 'string') return { ...lost, isUnknown: true, isForeign: true };
    return header.owner === owner && header.sequence === sequence
      ? { ...lost, header }
      : { ...lost, isForeign: true };
  }

  load(path: string): Content {
    if (this.#loaded?.path === path) return this.#loaded;
    this.#loaded = this.#read(path, Infinity);
    for (const [at, byte] of this.#corrections.get(path) ?? []) this.#loaded.bytes[at] = byte;
    return this.#loaded;
  }

  sourceOf(path: string): RecordSource {
    return { read: (offset, size) => this.load(path).bytes.subarray(offset, offset + size) };
  }

  /** Called with the positions that have been corrected in what `load` has returned. */
  keepCorrections(path: string, positions: readonly number[]): void {
    if (positions.length === 0) return;
    const { bytes } = this.load(path);
    const known = this.#corrections.get(path) ?? new Map<number, number>();
    for (const at of positions) known.set(at, bytes[at]!);
    this.#corrections.set(path, known);
  }

  /** Corrects the files themselves. That takes no space, and a crash leaves each byte right or as it was. */
  writeCorrections(): void {
    const disk = this.#disk;
    for (const [path, bytes] of this.#corrections) {
      withFile(disk, disk.open(path, 'write'), (fd) => {
        for (const [at, byte] of bytes) writeFully(disk, fd, [Uint8Array.of(byte)], at);
        disk.datasync(fd);
      });
    }
  }

  #read(path: string, maxBytes: number): Content {
    const disk = this.#disk;
    return withFile(disk, disk.open(path, 'read'), (fd) => {
      const bytes = new Uint8Array(Math.min(maxBytes, disk.size(fd)));
      let unreadableAt = -1;
      const read = (start: number, end: number, step: number): void => {
        for (let at = start; at < end; at += step) {
          const length = Math.min(step, end - at);
          try {
            readFully(disk, fd, bytes, at, length, at);
          } catch (error) {
            unreadable(error);
            if (step > PAGE_BYTES) read(at, at + length, PAGE_BYTES);
            else unreadableAt = at + length - 1;
          }
        }
      };
      read(0, bytes.length, PIECE_BYTES);
      return { path, bytes, unreadableAt };
    });
  }
}
