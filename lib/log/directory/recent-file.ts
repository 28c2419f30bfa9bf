import { constants } from 'node:fs';
import { open, rename } from 'node:fs/promises';
import { ByteWriter, readU32 } from '../../../protocol/byte-writer.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { diskErrorCode } from '../disk/disk-error.ts';
import { type Disk, readSmallFile, replaceSmallFile } from '../disk/disk.ts';
import { inheritOwner } from '../disk/ownership.ts';
import type { Identity } from './identity.ts';

const RECENT_FILE = 'recent';
/** The name that `replaceSmallFile` uses, too. */
const TEMPORARY_SUFFIX = '.tmp';
/** One record for one snapshot. It is written at a clean shutdown. */
const WHOLE_FORMAT = 1;
/** A series of records, of which each continues the one before. */
const APPENDED_FORMAT = 2;
const MAX_BYTES = 1 << 30;
/** A record is synced whenever its pieces add up to this size, because commits would wait behind one large sync. */
const WRITE_BYTES = 384 << 10;

interface LogPosition {
  readonly index: number;
  readonly term: number;
}

/** Identifies a stored snapshot. */
interface SnapshotId {
  readonly meta: LogPosition;
  readonly digest: string;
}

type Pieces = readonly Uint8Array[];

/** The content of each section by its name. */
export type Sections = ReadonlyMap<string, Pieces>;

/** The optional file that holds recent changes across a restart (docs/internals/storage.md, "recent"). */
export class RecentFile {
  /** Whether a `read` has failed because of the disk, so the file may be intact. */
  isUnread = false;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;
  readonly #owner: readonly string[];

  constructor(disk: Disk, directory: string, identity: Pick<Identity, 'clusterId' | 'incarnation'>) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = `${directory}/${RECENT_FILE}`;
    this.#owner = [identity.clusterId, identity.incarnation];
  }

  /**
   * Returns each section's content in each record, up to the first record that was written for this directory and
   * snapshot. Returns null if there is no such record, or if it or an earlier one is damaged.
   */
  read(snapshot: SnapshotId): Sections | null {
    let bytes: Uint8Array;
    try {
      bytes = readSmallFile(this.#disk, this.#path, MAX_BYTES);
    } catch (error) {
      this.isUnread = diskErrorCode(error) === 'EIO';
      return null;
    }
    const label = this.#wholeLabel(snapshot);
    if (label.equals(bytes.subarray(0, label.length)))
      return hasChecksum(bytes) ? decodeSections(bytes.subarray(label.length, -4), new Map()) : null;
    let sections: Sections = new Map();
    for (let at = 0; at + 8 <= bytes.length;) {
      const record = bytes.subarray(at, at + readU32(bytes, at));
      if (record.length < 8 || !hasChecksum(record)) return null;
      const labelEnd = record.indexOf(0x0a, 4) + 1;
      const labels = Buffer.from(record.subarray(4, labelEnd - 1))
        .toString()
        .split('\t');
      sections = decodeSections(record.subarray(labelEnd, -4), sections);
      if (labels.includes(this.#appendedLabel(snapshot.meta))) return sections;
      at += record.length;
    }
    return null;
  }

  /** Replaces the file with one that belongs to `snapshot`. This blocks the event loop, so it is only for a shutdown. */
  writeWhole(snapshot: SnapshotId, sections: Sections): void {
    const pieces = [this.#wholeLabel(snapshot), ...encodeSections(sections)];
    pieces.push(encodeU32(pieces.reduce((crc, piece) => crc32(piece, crc), 0)));
    replaceSmallFile(this.#disk, this.#directory, RECENT_FILE, Buffer.concat(pieces));
  }

  /**
   * Returns the pieces of a record without its checksum. The record is valid for each of the snapshots. The sections are
   * not copied, so they must not change until the record has been written.
   */
  encodeRecord(snapshots: readonly LogPosition[], sections: Sections): Pieces {
    const labels = snapshots.map((meta) => this.#appendedLabel(meta)).join('\t');
    const body = [Buffer.from(`${labels}\n`), ...encodeSections(sections)];
    return [encodeU32(4 + lengthOf(body) + 4), ...body];
  }

  /** Resolves when the record is durable at the end of the file, which must exist. */
  append(record: Pieces): Promise<void> {
    return writeRecord(this.#path, constants.O_WRONLY | constants.O_APPEND, record);
  }

  /** Atomically replaces the file with one record. */
  async replace(record: Pieces): Promise<void> {
    const temporary = this.#path + TEMPORARY_SUFFIX;
    await writeRecord(temporary, 'w', record);
    await rename(temporary, this.#path);
    // The commit of the snapshot syncs another directory. Windows cannot sync a directory at all.
    if (process.platform === 'win32') return;
    const directory = await open(this.#directory, 'r');
    await directory
      .sync()
      .catch(() => undefined)
      .finally(() => directory.close());
  }

  /** Removes the file durably, if it exists. */
  remove(): void {
    const paths = [this.#path + TEMPORARY_SUFFIX, this.#path].filter((path) => this.#disk.exists(path));
    for (const path of paths) this.#disk.unlink(path);
    if (paths.length > 0) this.#disk.syncDirectory(this.#directory);
  }

  #wholeLabel({ meta, digest }: SnapshotId): Buffer {
    return Buffer.from(`${JSON.stringify([WHOLE_FORMAT, ...this.#owner, meta.index, meta.term, digest])}\n`);
  }

  /** A record is written before its snapshot is complete, so the label has no digest. */
  #appendedLabel({ index, term }: LogPosition): string {
    return JSON.stringify([APPENDED_FORMAT, ...this.#owner, index, term]);
  }
}

export function lengthOf(pieces: Pieces): number {
  return pieces.reduce((sum, piece) => sum + piece.length, 0);
}

async function writeRecord(path: string, flags: string | number, record: Pieces): Promise<void> {
  const file = await open(path, flags, 0o600);
  inheritOwner(path);
  try {
    const out = new ByteWriter();
    let crc = 0;
    for (const [i, piece] of record.entries()) {
      out.bytes(piece);
      const isLast = i === record.length - 1;
      if (out.position < WRITE_BYTES && !isLast) continue;
      crc = crc32(out.buffer.subarray(0, out.position), crc);
      if (isLast) out.u32(crc);
      await file.writeFile(out.buffer.subarray(0, out.position));
      await file.datasync();
      out.clear();
    }
  } finally {
    await file.close();
  }
}

function encodeSections(sections: Sections): Uint8Array[] {
  return [...sections].flatMap(([text, content]) => {
    const name = Buffer.from(text);
    return [encodeU32(name.length), encodeU32(lengthOf(content)), name, ...content];
  });
}

/** Each section continues the `earlier` one of its name. A section that a record lacks has ended. */
function decodeSections(bytes: Uint8Array, earlier: Sections): Sections {
  const sections = new Map<string, Uint8Array[]>();
  for (let at = 0; at < bytes.length;) {
    const contentAt = at + 8 + readU32(bytes, at);
    const name = Buffer.from(bytes.subarray(at + 8, contentAt)).toString();
    at = contentAt + readU32(bytes, at + 4);
    const contents = (earlier.get(name) ?? []) as Uint8Array[];
    contents.push(bytes.subarray(contentAt, at));
    sections.set(name, contents);
  }
  return sections;
}

function hasChecksum(bytes: Uint8Array): boolean {
  return crc32(bytes.subarray(0, -4)) === readU32(bytes, bytes.length - 4);
}

function encodeU32(value: number): Uint8Array {
  return new ByteWriter(4).u32(value).take();
}
