import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import { copyBytes, readU32, writeU32 } from '../../../protocol/byte-writer.ts';
import { crc32 } from '../../../protocol/crc.ts';
import type { NamedPageFile } from '../../bytes/paging/page-record.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import { attempt, diskErrorCode } from '../disk/disk-error.ts';
import { type Disk, readAt, readFully, withFile, writeFully } from '../disk/disk.ts';
import type { StoredSnapshot } from '../log-store.ts';
import { decodePageList, encodePageList, pageBytesOf, PageStreamReader } from '../pages/named-pages.ts';
import { RebuiltFile } from '../parity/rebuilt-file.ts';
import {
  CHUNK_BYTES,
  CHUNK_HEADER_BYTES,
  chunkCrc,
  decodeSnapshotFooter,
  decodeSnapshotHeader,
  encodeSnapshotFooter,
  encodeSnapshotHeader,
  fileBytesOf,
  SNAPSHOT_FOOTER_BYTES,
  SNAPSHOT_HEADER_BYTES,
  snapshotHeaderBytes,
  type SnapshotOrigin,
} from './snapshot-format.ts';

/** A file is synced each time this much has been written. The log's next sync would wait for a larger amount. */
const SYNC_BYTES = 4 << 20;

export interface FilePart {
  readonly start: number;
  readonly end: number;
}

/** Reads one snapshot file. Opening checks header, footer and size; the content is checked as it is read. */
export class SnapshotFileReader {
  readonly snapshot: StoredSnapshot;
  readonly owner: number;
  /** The origin of a backup; undefined for other snapshots. */
  readonly origin: SnapshotOrigin | undefined;
  readonly path: string;
  readonly fileBytes: number;
  readonly #disk: Disk;
  readonly #fd: number;
  readonly #contentOffset: number;
  readonly #chunkBytes: number;
  /** Where the snapshot begins in its file. */
  readonly #start: number;
  #chunk: Uint8Array;
  #chunkNumber = -1;
  readonly #pages: PageStreamReader;
  readonly #streamBytes: number;
  #rebuiltFile: RebuiltFile | null;
  #mayRebuild = false;

  /** Opens a snapshot of a data directory. Where the file turns out to be damaged, its parity stands in. */
  static withParity(disk: Disk, path: string): SnapshotFileReader {
    try {
      const reader = new SnapshotFileReader(disk, path);
      reader.#mayRebuild = true;
      return reader;
    } catch (error) {
      if (!isDamage(error)) throw error;
      const rebuiltFile = withFile(disk, disk.open(path, 'read'), (fd) => rebuildFromParity(disk, path, fd));
      if (rebuiltFile === null) throw error;
      return new SnapshotFileReader(disk, path, false, null, rebuiltFile);
    }
  }

  /**
   * `bypassCache`: the whole file will be read once, so it is read from the disk itself if possible, and not from the
   * kernel's cache. `part`: the snapshot is only this part of the file.
   */
  constructor(
    disk: Disk,
    path: string,
    bypassCache = false,
    part: FilePart | null = null,
    rebuiltFile: RebuiltFile | null = null,
  ) {
    this.#rebuiltFile = rebuiltFile;
    this.#disk = disk;
    this.#start = part?.start ?? 0;
    this.path = path;
    this.#fd = bypassCache ? disk.openDirect(path, 'read') : disk.open(path, 'read');
    try {
      this.fileBytes =
        part === null ? (rebuiltFile?.fileBytes ?? disk.size(this.#fd)) : part.end - part.start;
      const first = this.#bytes(0, SNAPSHOT_HEADER_BYTES);
      const headerBytes = snapshotHeaderBytes(first);
      const header = decodeSnapshotHeader(headerBytes === 0 ? first : this.#bytes(0, headerBytes));
      if (typeof header === 'string') throw damaged(path, header);
      const footer = decodeSnapshotFooter(
        this.#bytes(this.fileBytes - SNAPSHOT_FOOTER_BYTES, SNAPSHOT_FOOTER_BYTES),
      );
      if (footer === null) throw damaged(path, 'its end is missing or damaged');
      const chunks = Math.ceil(footer.totalBytes / header.chunkBytes);
      const expected = fileBytesOf(header.contentOffset, footer.totalBytes, header.chunkBytes);
      if (footer.chunkCount !== chunks || expected + footer.listBytes !== this.fileBytes)
        throw damaged(path, 'size does not verify');
      this.#contentOffset = header.contentOffset;
      this.#chunkBytes = header.chunkBytes;
      this.#chunk = new Uint8Array(Math.min(header.chunkBytes, footer.totalBytes) + CHUNK_HEADER_BYTES);
      this.owner = header.owner;
      this.origin = header.origin;
      const digest = Buffer.from(footer.sha256).toString('hex');
      const list = this.#bytes(expected - SNAPSHOT_FOOTER_BYTES, footer.listBytes);
      const pages = list.length === 0 ? [] : crc32(list) === footer.listCrc ? decodePageList(list) : null;
      if (pages === null) throw damaged(path, 'its list of page files does not verify');
      const named = pages.length === 0 ? {} : { pages };
      this.snapshot = { meta: header.meta, sizeBytes: footer.totalBytes, digest, ...named };
      this.#streamBytes = streamBytesOf(this.snapshot);
      this.#pages = new PageStreamReader(disk, dataPathOf(path), pages);
    } catch (error) {
      disk.close(this.#fd);
      throw error;
    }
  }

  /** Null unless the parity has been needed. */
  get rebuiltFile(): RebuiltFile | null {
    return this.#rebuiltFile;
  }

  /** Lets `read` pass on these page files as they are. */
  acceptDamageIn(slots: readonly number[]): void {
    this.#pages.damagedSlots = slots;
  }

  /** See `SnapshotReader.read`. The caller owns the bytes. */
  read(offset: number, maxBytes: number, into?: SharedArrayBuffer): Uint8Array {
    const { sizeBytes } = this.snapshot;
    const length = Math.max(
      0,
      Math.min(maxBytes, (offset < sizeBytes ? sizeBytes : this.#streamBytes) - offset),
    );
    const bytes = into === undefined ? new Uint8Array(length) : new Uint8Array(into, 0, length);
    if (offset >= sizeBytes) return this.#pages.read(offset - sizeBytes, bytes);
    for (let at = 0; at < length;) {
      const number = Math.floor((offset + at) / this.#chunkBytes);
      const from = offset + at - number * this.#chunkBytes;
      const part = this.#loadChunk(number).subarray(from, from + length - at);
      bytes.set(part, at);
      at += part.length;
    }
    return bytes;
  }

  /** Reads and checks the whole file. With `deep` it also computes the SHA-256. Throws `SNAPSHOT_DAMAGED`. */
  verify(deep: boolean): void {
    const hash = deep ? createHash('sha256') : null;
    const chunks = Math.ceil(this.snapshot.sizeBytes / this.#chunkBytes);
    for (let number = 0; number < chunks; number++) {
      this.#loadChunk(number);
      hash?.update(this.#chunk.subarray(0, CHUNK_HEADER_BYTES));
    }
    if (hash !== null && hash.digest('hex') !== this.snapshot.digest)
      throw damaged(this.path, 'digest does not verify');
  }

  close(): void {
    this.#pages.close();
    this.#disk.close(this.#fd);
  }

  /** Reads the content of a chunk, which is valid until the next one is loaded. */
  #loadChunk(number: number): Uint8Array {
    try {
      return this.#readChunk(number);
    } catch (error) {
      if (!this.#mayRebuild || !isDamage(error)) throw error;
      this.#mayRebuild = false;
      this.#rebuiltFile = rebuildFromParity(this.#disk, this.path, this.#fd);
      return this.#readChunk(number);
    }
  }

  #readChunk(number: number): Uint8Array {
    const start = number * this.#chunkBytes;
    const length = Math.min(this.#chunkBytes, this.snapshot.sizeBytes - start);
    const content = this.#chunk.subarray(CHUNK_HEADER_BYTES, CHUNK_HEADER_BYTES + length);
    if (number === this.#chunkNumber) return content;
    this.#chunkNumber = -1;
    const position = this.#contentOffset + number * (this.#chunkBytes + CHUNK_HEADER_BYTES);
    const wanted = CHUNK_HEADER_BYTES + length;
    const got = this.#fill(this.#chunk.subarray(0, wanted), position);
    if (
      got !== wanted ||
      readU32(this.#chunk, 0) !== length ||
      readU32(this.#chunk, 4) !== chunkCrc(number, content)
    ) {
      throw damaged(this.path, `chunk ${number} does not verify`);
    }
    this.#chunkNumber = number;
    return content;
  }

  #bytes(position: number, length: number): Uint8Array {
    if (position < 0 || position + length > this.fileBytes)
      throw new CordwoodError('SNAPSHOT_DAMAGED', `${this.path} is cut short`);
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, this.#fill(bytes, position));
  }

  #fill(into: Uint8Array, position: number): number {
    if (this.#rebuiltFile === null)
      return readFully(this.#disk, this.#fd, into, 0, into.length, this.#start + position);
    this.#rebuiltFile.read(this.#fd, into, position);
    return into.length;
  }
}

/** Writes one snapshot file. Content of any size may be written in pieces of any size. */
export class SnapshotFileWriter {
  readonly path: string;
  readonly #disk: Disk;
  readonly #fd: number;
  readonly #encoder: SnapshotEncoder;
  #position: number;
  #syncedTo = 0;

  constructor(disk: Disk, path: string, meta: SnapshotMeta, owner: number) {
    this.#disk = disk;
    this.path = path;
    this.#encoder = new SnapshotEncoder(meta, owner);
    this.#fd = disk.openDirect(path, 'create');
    try {
      this.#position = writeFully(disk, this.#fd, [this.#encoder.header], 0);
    } catch (error) {
      // The caller never receives this writer, so it must clean up itself. Otherwise, on a full disk, each attempt
      // would leave a descriptor and a file behind.
      this.close();
      disk.unlink(path);
      throw error;
    }
  }

  write(content: Uint8Array): void {
    for (const chunk of this.#encoder.add(content)) {
      this.#position += writeFully(this.#disk, this.#fd, [chunk], this.#position);
      if (this.#position - this.#syncedTo < SYNC_BYTES) continue;
      this.#disk.datasync(this.#fd);
      this.#syncedTo = this.#position;
    }
  }

  /** Writes the footer and makes the file durable under its current name; returns the digest. */
  finish(pages: readonly NamedPageFile[]): string {
    const { bytes, digest } = this.#encoder.finish(pages);
    this.#position += writeFully(this.#disk, this.#fd, bytes, this.#position);
    this.#disk.truncate(this.#fd, this.#position);
    this.#disk.datasync(this.#fd);
    return digest;
  }

  close(): void {
    this.#disk.close(this.#fd);
  }
}

/** Returns null if the parity is that of another snapshot, which one without parity has replaced. */
function rebuildFromParity(disk: Disk, path: string, fd: number): RebuiltFile | null {
  const rebuiltFile = RebuiltFile.of(disk, path, fd);
  if (rebuiltFile === null) return null;
  const own = attempt(() =>
    readAt(disk, fd, Math.max(0, disk.size(fd) - SNAPSHOT_FOOTER_BYTES), SNAPSHOT_FOOTER_BYTES),
  );
  if (own === null || decodeSnapshotFooter(own) === null) return rebuiltFile;
  const rebuilt = new Uint8Array(SNAPSHOT_FOOTER_BYTES);
  rebuiltFile.read(fd, rebuilt, Math.max(0, rebuiltFile.fileBytes - SNAPSHOT_FOOTER_BYTES));
  return Buffer.compare(own, rebuilt) === 0 ? rebuiltFile : null;
}

function isDamage(error: unknown): boolean {
  return diskErrorCode(error) === 'SNAPSHOT_DAMAGED' || diskErrorCode(error) === 'EIO';
}

function damaged(path: string, reason: string): CordwoodError {
  return new CordwoodError('SNAPSHOT_DAMAGED', `${path}: ${reason}`);
}

/** Encodes a snapshot file from start to end. Content of any size may be added in pieces of any size. */
export class SnapshotEncoder {
  readonly header: Uint8Array;
  readonly #hash = createHash('sha256');
  readonly #chunk: Uint8Array = new Uint8Array(CHUNK_HEADER_BYTES + CHUNK_BYTES);
  #filled = 0;
  #chunkCount = 0;
  #totalBytes = 0;

  constructor(meta: SnapshotMeta, owner: number, origin?: SnapshotOrigin) {
    this.header = encodeSnapshotHeader(meta, owner, origin);
  }

  /** Adds content and yields the chunks that are now full; each is valid until the next one is requested. */
  *add(content: Uint8Array): Generator<Uint8Array, void, undefined> {
    this.#totalBytes += content.length;
    for (let at = 0; at < content.length;) {
      const take = Math.min(content.length - at, CHUNK_BYTES - this.#filled);
      copyBytes(content, at, at + take, this.#chunk, CHUNK_HEADER_BYTES + this.#filled);
      this.#filled += take;
      at += take;
      if (this.#filled === CHUNK_BYTES) yield this.#seal();
    }
  }

  /** Returns the rest of the content, the list of `pages` and the footer. */
  finish(pages: readonly NamedPageFile[] = []): {
    readonly bytes: readonly Uint8Array[];
    readonly digest: string;
  } {
    const rest = this.#filled > 0 ? [this.#seal()] : [];
    const sha256 = this.#hash.digest();
    const list = encodePageList(pages);
    if (list.length > 0) rest.push(list);
    const footer = encodeSnapshotFooter({
      totalBytes: this.#totalBytes,
      chunkCount: this.#chunkCount,
      sha256,
      listBytes: list.length,
      listCrc: list.length === 0 ? 0 : crc32(list),
    });
    return { bytes: [...rest, footer], digest: sha256.toString('hex') };
  }

  #seal(): Uint8Array {
    const content = this.#chunk.subarray(CHUNK_HEADER_BYTES, CHUNK_HEADER_BYTES + this.#filled);
    writeU32(this.#chunk, 0, this.#filled);
    writeU32(this.#chunk, 4, chunkCrc(this.#chunkCount, content));
    const bytes = this.#chunk.subarray(0, CHUNK_HEADER_BYTES + this.#filled);
    this.#hash.update(bytes.subarray(0, CHUNK_HEADER_BYTES));
    this.#chunkCount++;
    this.#filled = 0;
    return bytes;
  }
}

/** Size of a snapshot's content and page files together. */
export function streamBytesOf(snapshot: Pick<StoredSnapshot, 'sizeBytes' | 'pages'>): number {
  return snapshot.sizeBytes + pageBytesOf(snapshot);
}

/** Returns the data directory that the snapshot at `path` lies in. */
export function dataPathOf(path: string): string {
  return posix.dirname(posix.dirname(path));
}

/** Size of one read: a few chunks of the file. */
const READ_BYTES = 1 << 20;

/** Yields the content of an open snapshot, followed by its page files. Throws `SNAPSHOT_DAMAGED`. */
export function* contentOf(reader: SnapshotFileReader): Generator<Uint8Array, void, undefined> {
  for (let offset = 0, end = streamBytesOf(reader.snapshot); offset < end;) {
    const piece = reader.read(offset, READ_BYTES);
    offset += piece.length;
    yield piece;
  }
}

/** Like `contentOf`, for a file that is opened only for this purpose. */
export function* contentOfFile(
  disk: Disk,
  file: string,
  damagedSlots: readonly number[] = [],
): Generator<Uint8Array, void, undefined> {
  const reader = SnapshotFileReader.withParity(disk, file);
  reader.acceptDamageIn(damagedSlots);
  try {
    yield* contentOf(reader);
  } finally {
    reader.close();
  }
}
