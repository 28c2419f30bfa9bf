import { readU32 } from '../../../protocol/byte-writer.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import {
  type Address,
  addressOf,
  isIntact,
  RECORD_HEADER_BYTES,
  recordBytes,
  seedAt,
} from './page-record.ts';
import { MAX_SLAB_BYTES, type Slab } from './slab-sizes.ts';

/** What a scan does with the records that it comes across. */
export interface RecordVisitor<Owner> {
  /** Returns whose record this is; undefined if it is not in use, or of no interest. */
  ownerOf(pool: number, slab: Slab, address: Address): Owner | undefined;
  /** `bytes` are the verified slab, and valid until the next read. */
  visit(owner: Owner, slab: Slab, bytes: Uint8Array): void;
}

/** Reads a complete file from its first record to its last, a block at a time. Damage ends the scan. */
export class FileScan {
  readonly file: PageFile;
  /** Whether the last read has failed. The error may be transient: resetting this flag resumes the scan. */
  isUnread = false;
  readonly #files: PageFiles;
  #position = 0;

  constructor(files: PageFiles, file: PageFile) {
    this.#files = files;
    this.file = file;
  }

  get position(): number {
    return this.#position;
  }

  get isOver(): boolean {
    const { bytes, isDamaged, liveBytes } = this.file;
    return this.#position >= bytes || liveBytes === 0 || isDamaged || this.isUnread;
  }

  /** Returns how many bytes it has looked at. */
  step<Owner>(visitor: RecordVisitor<Owner>): number {
    const { file } = this;
    const start = this.#position;
    let block = this.#read(this.#files.sizes.blockBytes);
    for (let at = 0; !this.isOver; at = this.#position - start) {
      const bytes = at + RECORD_HEADER_BYTES <= block.length ? readU32(block, at + 12) : Infinity;
      const end = at + recordBytes(bytes);
      if (end > block.length) {
        if (at > 0) break;
        if (bytes <= MAX_SLAB_BYTES) block = this.#read(end);
        if (end > block.length) return this.isUnread ? 0 : this.#damaged();
      }
      const slab = readU32(block, at + 8);
      const owner = visitor.ownerOf(readU32(block, at + 4), slab, addressOf(file.slot, start + at));
      if (owner !== undefined) {
        if (!isIntact(block, at, bytes, seedAt(file, start + at))) return this.#damaged();
        visitor.visit(
          owner,
          slab,
          block.subarray(at + RECORD_HEADER_BYTES, at + RECORD_HEADER_BYTES + bytes),
        );
      }
      this.#position = start + end;
    }
    return this.#position - start;
  }

  #read(bytes: number): Uint8Array {
    const { device } = this.#files;
    const [file, position] = [this.file.number, this.#position];
    const length = Math.min(bytes, this.file.bytes - position);
    const block = device.read(file, position, length);
    this.isUnread = block.length < length && device.absenceOf({ file, position, length }) === null;
    return block;
  }

  #damaged(): number {
    this.#files.markDamaged(this.file, this.#position);
    return RECORD_HEADER_BYTES;
  }
}
