import { ByteWriter, readU32, readU64 } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { SpaceNeeds } from '../../bytes/paging/page-device.ts';
import { MAX_FILE_BYTES, type NamedPageFile, RecordChecker, SLOTS } from '../../bytes/paging/page-record.ts';
import { PAGE_DIRECTORY, PAGES_GONE_FILE } from '../directory-layout.ts';
import { type Disk, readFully, sizeOfFile, withFile, writeFully } from '../disk/disk.ts';
import { attempt, diskErrorCode } from '../disk/disk-error.ts';
import type { ShortPages } from '../log-store.ts';
import { InnerCopies } from './inner-copies.ts';
import { GIVEN_UP, isGivenUp, isLoss, pageFilePath } from './page-directory.ts';

/*
 * The page files that a snapshot names, for threads and tools that have no pager. These know nothing of page
 * tables, so they verify all records, including unused ones.
 */

/** An entry of a list: `| number u64 | slot u32 | seed u32 | bytes u32 |`. */
const ENTRY_BYTES = 20;
export const MAX_PAGE_LIST_BYTES: number = ENTRY_BYTES * SLOTS;
const PIECE_BYTES = 1 << 20;
const SECTOR_BYTES = 4096;

export function encodePageList(files: readonly NamedPageFile[]): Uint8Array {
  const out = new ByteWriter(64);
  for (const { number, slot, seed, bytes } of files) out.u64(number).u32(slot).u32(seed).u32(bytes);
  return out.take();
}

/** Returns null if this is no such list. */
export function decodePageList(list: Uint8Array): NamedPageFile[] | null {
  if (list.length % ENTRY_BYTES !== 0 || list.length > MAX_PAGE_LIST_BYTES) return null;
  const files = Array.from({ length: list.length / ENTRY_BYTES }, (_, i) => {
    const at = i * ENTRY_BYTES;
    const [slot, seed, bytes] = [readU32(list, at + 8), readU32(list, at + 12), readU32(list, at + 16)];
    return { number: readU64(list, at), slot, seed, bytes };
  });
  return files.every(({ slot, bytes }) => slot < SLOTS && bytes > 0 && bytes <= MAX_FILE_BYTES)
    ? files
    : null;
}

export function pageBytesOf({ pages = [] }: { readonly pages?: readonly NamedPageFile[] }): number {
  return pages.reduce((sum, { bytes }) => sum + bytes, 0);
}

/**
 * Returns the files that are missing, too short or cannot be opened; null if there are none. Reads none of them. Throws the
 * system's error if half of them cannot be opened: a wrong permission is no reason to replace a node's data.
 */
export function findShortPages(
  disk: Disk,
  dataPath: string,
  files: readonly NamedPageFile[],
): ShortPages | null {
  const numbers: number[] = [];
  let [missing, refused] = [0, 0];
  for (const { number, bytes } of files) {
    try {
      if (sizeOfFile(disk, pageFilePath(dataPath, number)) >= bytes) continue;
    } catch (error) {
      if (diskErrorCode(error) === 'ENOENT') missing++;
      else if (!isLoss(error) || ++refused >= files.length / 2) throw error;
    }
    numbers.push(number);
  }
  if (numbers.length === 0) return null;
  const more = numbers.length > 1 ? `, like ${numbers.length - 1} more of ${files.length} page files` : '';
  const what = refused > 0 ? `cannot be opened, or ${ABSENT}` : ABSENT;
  return {
    numbers,
    areMost: numbers.length >= files.length / 2,
    areAllMissing: missing === files.length,
    reason: `${pageFilePath(dataPath, numbers[0]!)} ${what}${more}`,
  };
}

const ABSENT = 'is missing or cut short';

/**
 * If an operator has asked for that, puts `GIVEN_UP` in the place of missing and empty files, and fills up those that are cut short with
 * zeros, which count as damage. It holds only once.
 */
export function giveUpIfAsked(disk: Disk, dataPath: string, files: readonly NamedPageFile[]): void {
  const [request, directory] = [`${dataPath}/${PAGES_GONE_FILE}`, `${dataPath}/${PAGE_DIRECTORY}`];
  if (!disk.exists(request)) return;
  disk.mkdir(directory);
  for (const { number, bytes } of files) {
    const path = pageFilePath(dataPath, number);
    if (!disk.exists(path)) disk.close(disk.open(path, 'create'));
    // A file that cannot be opened is reported afterwards.
    const size = attempt(() => sizeOfFile(disk, path)) ?? bytes;
    if (size >= bytes || isGivenUp(disk, path, size)) continue;
    withFile(disk, disk.open(path, 'write'), (fd) => {
      if (size === 0) writeFully(disk, fd, [GIVEN_UP], 0);
      else writeFully(disk, fd, [Uint8Array.of(0)], bytes - 1);
      disk.datasync(fd);
    });
  }
  disk.syncDirectory(directory);
  disk.unlink(request);
  disk.syncDirectory(dataPath);
}

/** Reads one page file from a record on, past the kernel's cache if possible, and verifies what it reads. */
export class PageFileReader {
  readonly path: string;
  readonly file: NamedPageFile;
  readonly #disk: Disk;
  readonly #checker: RecordChecker;
  #fd: number | null = null;

  constructor(disk: Disk, dataPath: string, file: NamedPageFile, from = 0) {
    this.#disk = disk;
    this.file = file;
    this.path = pageFilePath(dataPath, file.number);
    this.#checker = new RecordChecker(file, from);
  }

  get position(): number {
    return this.#checker.position;
  }

  /**
   * Fills `into`, or less of it at the end of the file, and returns that part. A record is verified with its last byte.
   *
   * @throws CordwoodError `SNAPSHOT_DAMAGED`
   */
  next(into: Uint8Array): Uint8Array {
    const disk = this.#disk;
    const piece = into.subarray(0, this.file.bytes - this.position);
    let length = -1;
    try {
      this.#fd ??= disk.openDirect(this.path, 'read');
      length = readFully(disk, this.#fd, piece, 0, piece.length, this.position);
    } catch (error) {
      if (!isLoss(error)) throw error;
    }
    if (length === piece.length && this.#checker.add(piece)) return piece;
    const what = length === piece.length ? 'does not verify' : 'cannot be read';
    throw new CordwoodError(
      'SNAPSHOT_DAMAGED',
      `${this.path}: the record at ${this.#checker.recordAt} ${what}`,
    );
  }

  /** Verifies the next `bytes`, at most `PIECE_BYTES`. They are valid until any reader's next call. */
  skip(bytes: number): Uint8Array {
    return this.next((scratch ??= new Uint8Array(PIECE_BYTES)).subarray(0, bytes));
  }

  skipTo(end: number): void {
    while (this.position < end) this.skip(end - this.position);
  }

  close(): void {
    if (this.#fd !== null) this.#disk.close(this.#fd);
    this.#fd = null;
  }
}

/** Returns the offset that an error of a `PageFileReader` names. Only its message passes from thread to thread. */
export function offsetOfDamage(reason: string): number {
  return Number(/\.pages: the record at (\d+) /.exec(reason)?.[1] ?? 0);
}

let scratch: Uint8Array | null = null;

/** Reads a file from the record at `from` to its end. Throws `SNAPSHOT_DAMAGED`. */
export function verifyPageFile(
  disk: Disk,
  dataPath: string,
  file: NamedPageFile,
  from = 0,
  onPiece?: (piece: Uint8Array) => void,
): void {
  const reader = new PageFileReader(disk, dataPath, file, from);
  try {
    while (reader.position < file.bytes) {
      const piece = reader.skip(PIECE_BYTES);
      onPiece?.(piece);
    }
  } finally {
    reader.close();
  }
}

/** See `SyncPages`. */
export function syncPageFile(
  disk: Disk,
  dataPath: string,
  file: NamedPageFile,
  from: number,
  needs: SpaceNeeds,
): void {
  const path = pageFilePath(dataPath, file.number);
  withFile(disk, disk.open(path, 'write'), (fd) => disk.datasync(fd));
  const copies = new InnerCopies(disk, path, file, from);
  verifyPageFile(disk, dataPath, file, from, (piece) => copies.add(piece, needs));
  copies.sync();
}

/** Reads a snapshot's page files as one run of bytes, for another node or directory. It is quickest from start to end. */
export class PageStreamReader {
  /** These files are not verified, and have zeros for what cannot be read. Their records still have their checksums. */
  damagedSlots: readonly number[] = [];
  readonly #disk: Disk;
  readonly #dataPath: string;
  readonly #files: readonly NamedPageFile[];
  #reader: PageFileReader | null = null;
  #copies: InnerCopies | null = null;

  constructor(disk: Disk, dataPath: string, files: readonly NamedPageFile[]) {
    this.#disk = disk;
    this.#dataPath = dataPath;
    this.#files = files;
  }

  /** Fills `into`, but not from the next file, and returns that part. Throws `SNAPSHOT_DAMAGED`. */
  read(offset: number, into: Uint8Array): Uint8Array {
    const place = placeOf(this.#files, offset);
    if (place === null) return into.subarray(0, 0);
    const { file, position } = place;
    if (this.damagedSlots.includes(file.slot))
      return this.#readRepaired(file, position, into.subarray(0, file.bytes - position));
    if (this.#reader?.file !== file || this.#reader.position > position) {
      this.close();
      this.#reader = new PageFileReader(this.#disk, this.#dataPath, file);
    }
    this.#reader.skipTo(position);
    return this.#reader.next(into);
  }

  close(): void {
    this.#reader?.close();
    this.#reader = null;
  }

  /**
   * Reads a damaged file, and substitutes the second copies for their records, because the file of copies is
   * not sent.
   */
  #readRepaired(file: NamedPageFile, position: number, into: Uint8Array): Uint8Array {
    const path = pageFilePath(this.#dataPath, file.number);
    if (this.#copies?.file !== file) {
      this.#copies = new InnerCopies(this.#disk, path, file);
      Array.from(this.#copies.load());
    }
    this.#copies.repair(readDamaged(this.#disk, path, position, into), position);
    return into;
  }
}

function readDamaged(disk: Disk, path: string, position: number, into: Uint8Array): Uint8Array {
  into.fill(0);
  const read = (at: number, bytes: number): boolean => {
    try {
      withFile(disk, disk.open(path, 'read'), (fd) => readFully(disk, fd, into, at, bytes, position + at));
      return true;
    } catch (error) {
      if (!isLoss(error)) throw error;
      return false;
    }
  };
  if (!read(0, into.length))
    for (let at = 0, bytes; at < into.length; at += bytes)
      read(at, (bytes = Math.min(SECTOR_BYTES - ((position + at) % SECTOR_BYTES), into.length - at)));
  return into;
}

/**
 * Writes that run of bytes to new files. Each is synced and read back when it is complete. Smaller syncs would delay
 * this node's log less, but take a third longer. That log matters only while the node repairs a page.
 */
export class PageStreamWriter {
  readonly #disk: Disk;
  readonly #dataPath: string;
  readonly #files: readonly NamedPageFile[];
  /** The file that is being written, and how far. */
  #index = 0;
  #fd: number | null = null;
  #position = 0;
  #copies: InnerCopies | null = null;
  readonly #needs: { readonly pageBytes: number; comingBytes: number };
  readonly #damagedSlots: readonly number[];

  constructor(
    disk: Disk,
    dataPath: string,
    files: readonly NamedPageFile[],
    damagedSlots: readonly number[] = [],
  ) {
    const pageBytes = pageBytesOf({ pages: files });
    this.#needs = { pageBytes, comingBytes: pageBytes };
    this.#damagedSlots = damagedSlots;
    this.#disk = disk;
    this.#dataPath = dataPath;
    this.#files = files;
  }

  get isComplete(): boolean {
    return this.#index === this.#files.length;
  }

  write(bytes: Uint8Array): void {
    const disk = this.#disk;
    while (bytes.length > 0) {
      const file = this.#files[this.#index];
      if (file === undefined)
        throw new RangeError("the received data exceeds the total size of the snapshot's page files");
      if (this.#fd === null) {
        disk.mkdir(`${this.#dataPath}/${PAGE_DIRECTORY}`);
        const path = pageFilePath(this.#dataPath, file.number);
        this.#fd = disk.openDirect(path, 'create');
        this.#copies = new InnerCopies(disk, path, file);
      }
      const piece = bytes.subarray(0, file.bytes - this.#position);
      bytes = bytes.subarray(piece.length);
      this.#position += writeFully(disk, this.#fd, [piece], this.#position);
      this.#needs.comingBytes -= piece.length;
      this.#copies!.add(piece, this.#needs);
      if (this.#position < file.bytes) continue;
      disk.datasync(this.#fd);
      this.close();
      if (!this.#damagedSlots.includes(file.slot)) verifyPageFile(disk, this.#dataPath, file);
      this.#copies!.sync();
      this.#index++;
      this.#position = 0;
    }
  }

  close(): void {
    if (this.#fd !== null) this.#disk.close(this.#fd);
    this.#fd = null;
  }
}

/** Returns the file that has `offset` of the run, and the position there; null after the last. */
export function placeOf(
  files: readonly NamedPageFile[],
  offset: number,
): { readonly file: NamedPageFile; readonly position: number } | null {
  for (const file of files) {
    if (offset < file.bytes) return { file, position: offset };
    offset -= file.bytes;
  }
  return null;
}
