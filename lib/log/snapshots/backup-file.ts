import { CordwoodError } from '../../../protocol/errors.ts';
import { readU32, readU64, writeU32, writeU64 } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import { type Disk, readAt, withFile } from '../disk/disk.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import type { LogSlice } from '../log-store.ts';
import { measureRecord } from '../segments/log-record.ts';
import { contentOf, type FilePart, SnapshotFileReader } from './snapshot-file.ts';
import type { SnapshotOrigin } from './snapshot-format.ts';

/** The records that follow a state, and the description of the last one. */
export interface LogTail {
  readonly end: SnapshotMeta;
  readonly records: AsyncGenerator<Uint8Array, void, undefined>;
  /** Damaged entries, for which `records` has stand-ins. */
  readonly lost?: readonly EntryRange[];
}

/** The damaged entries that a tail lacks. */
export interface OmittedEntries {
  readonly count: number;
  /** Only the first ones, because the size of a manifest is limited. */
  readonly ranges: readonly EntryRange[];
}
const MAX_RANGES = 20;

type TailOrigin = SnapshotOrigin & { readonly lostEntries?: OmittedEntries };

/** Returns the origin for the manifest of a tail. */
export function originOfTail(origin: SnapshotOrigin, { lost = [] }: LogTail): TailOrigin {
  if (lost.length === 0) return origin;
  const count = lost.reduce((sum, { first, last }) => sum + last - first + 1, 0);
  const ranges = lost.slice(0, MAX_RANGES).map(({ first, last }) => ({ first, last }));
  return { ...origin, lostEntries: { count, ranges } };
}

/** An open backup file that has been verified. */
export class BackupFile {
  readonly meta: SnapshotMeta;
  readonly origin: SnapshotOrigin;
  readonly fileBytes: number;
  /** The snapshot's digest in hex (SHA-256 over the headers of its chunks). It identifies the backup. */
  readonly digest: string;
  /** Size of the journal's section; 0: there is none. */
  readonly journalBytes: number;
  /** Describes the last of `entries`. It is `meta` if there are none. */
  readonly end: SnapshotMeta;
  /** In how many places the state lacks data that could not be read when it was saved. */
  readonly gaps: number;
  readonly lostEntries: OmittedEntries | undefined;
  readonly #reader: SnapshotFileReader;
  readonly #journal: SnapshotFileReader | null;
  readonly #tail: SnapshotFileReader | null;

  /**
   * Opens a backup and reads it to its end, to verify every checksum and the digest over all of it.
   *
   * @throws CordwoodError `SNAPSHOT_DAMAGED` if it is not a backup, or not whole
   */
  static open(disk: Disk, path: string): BackupFile {
    const other = notABackup(
      withFile(disk, disk.open(path, 'read'), (fd) => readAt(disk, fd, 0, HEAD_BYTES)),
    );
    if (other !== null) throw new CordwoodError('SNAPSHOT_DAMAGED', `${path}: ${other}`);
    const parts = partsOf(disk, path);
    const reader = new SnapshotFileReader(disk, path, false, parts.state);
    let second: SnapshotFileReader | null = null;
    try {
      if (reader.origin === undefined)
        throw new CordwoodError(
          'SNAPSHOT_DAMAGED',
          `${path} is a node's own snapshot, not a backup: use a file created by cordwood backup`,
        );
      reader.verify(true);
      if (parts.second !== undefined) second = new SnapshotFileReader(disk, path, false, parts.second);
      second?.verify(true);
      return parts.kind === 'tail'
        ? new BackupFile(reader, null, second, reader.origin, parts.gaps)
        : new BackupFile(reader, second, null, reader.origin, parts.gaps);
    } catch (error) {
      reader.close();
      second?.close();
      throw error;
    }
  }

  private constructor(
    reader: SnapshotFileReader,
    journal: SnapshotFileReader | null,
    tail: SnapshotFileReader | null,
    origin: SnapshotOrigin,
    gaps: number,
  ) {
    const { meta, digest } = reader.snapshot;
    this.meta = meta;
    this.origin = origin;
    this.digest = digest;
    this.fileBytes = reader.fileBytes + ((journal ?? tail)?.fileBytes ?? 0);
    this.journalBytes = journal?.snapshot.sizeBytes ?? 0;
    this.#reader = reader;
    this.#journal = journal;
    this.#tail = tail;
    this.end = tail?.snapshot.meta ?? meta;
    this.gaps = gaps;
    this.lostEntries = (tail?.origin as TailOrigin | undefined)?.lostEntries;
  }

  /** Yields the state piece by piece; the caller owns each piece. Throws `SNAPSHOT_DAMAGED`. */
  content(): Generator<Uint8Array, void, undefined> {
    return contentOf(this.#reader);
  }

  /** Yields the journal's section in the same way. */
  *journalContent(): Generator<Uint8Array, void, undefined> {
    if (this.#journal !== null) yield* contentOf(this.#journal);
  }

  /** Yields the entries that follow the state, up to `through`. Only a node's last copy has any, and they may not be committed. */
  *entries(through: number = this.end.index): Generator<LogSlice, void, undefined> {
    if (this.#tail === null) return;
    let last = this.meta.index;
    let rest: Uint8Array = new Uint8Array(0);
    for (const piece of contentOf(this.#tail)) {
      const bytes = Buffer.concat([rest, piece]);
      const first = last + 1;
      let at = 0;
      for (let size; last < through && (size = measureRecord(bytes, at, bytes.length)) > 0; last++)
        at += size;
      if (at > 0) yield { first, last, bytes: bytes.subarray(0, at) };
      if (last === through) return;
      rest = bytes.subarray(at);
    }
  }

  close(): void {
    this.#tail?.close();
    this.#reader.close();
    this.#journal?.close();
  }
}

/** The first bytes of compressed and encrypted files, with the names of their formats. */
const PACKED: readonly (readonly [readonly number[], string])[] = [
  [[0x1f, 0x8b], 'gzip'],
  [[0x28, 0xb5, 0x2f, 0xfd], 'zstd'],
  [[0xfd, 0x37, 0x7a, 0x58, 0x5a], 'xz'],
  [[0x42, 0x5a, 0x68], 'bzip2'],
  [[0x50, 0x4b, 0x03, 0x04], 'zip'],
  [[0x53, 0x61, 0x6c, 0x74, 0x65, 0x64, 0x5f, 0x5f], 'openssl'],
];
/** Longest beginning of a text that is shown. */
const SHOWN = 150;

/** The first bytes that `notABackup` looks at. */
const HEAD_BYTES = 160;

/**
 * Describes a file that does not begin like a backup; null if it does. People compress their backups, and `curl -o FILE`
 * saves a node's error message in place of one. Neither should be reported as a damaged backup.
 */
function notABackup(head: Uint8Array): string | null {
  if (head.length === 0) return 'the file is empty';
  const bytes = Buffer.from(head);
  if (bytes.toString('latin1', 0, 4) === 'CWSS') return null;
  const packed = PACKED.find(([first]) => first.every((byte, i) => head[i] === byte));
  if (packed !== undefined) return `this is a ${packed[1]} file, not a backup: unpack it first`;
  // The text of any other file may be a secret: a token or a key, given by mistake.
  const text = /^\s*(\{"error"[\x20-\x7e]*)/.exec(bytes.toString('latin1'))?.[1]?.trim();
  const shown = text === undefined ? '' : `, and begins with ${JSON.stringify(text.slice(0, SHOWN))}`;
  return `this is not a backup${shown}`;
}

/*
 * A backup of a node with a journal consists of two snapshots: the state, then the journal's. It ends with
 * | start of the second u64 | "CWMB" | crc u32 |
 * With "CWLB", the content of the second is the tail of a log instead: the records that follow the state.
 * Gaps are known only when the state has been sent, so their mark comes after all else: | gaps u64 | "CWGB" | crc u32 |
 */
const MAGIC = { journal: 0x424d5743, tail: 0x424c5743, gaps: 0x42475743 };
type MarkKind = 'journal' | 'tail' | 'gaps';
const END_BYTES = 16;

/** Returns a mark for the end of a backup. `value` is where its second snapshot begins, or the number of its gaps. */
export function encodeBackupEnd(value: number, kind: MarkKind): Uint8Array {
  const bytes = new Uint8Array(END_BYTES);
  writeU64(bytes, 0, value);
  writeU32(bytes, 8, MAGIC[kind]);
  writeU32(bytes, 12, crcOf(bytes, 0, 12));
  return bytes;
}

interface Parts {
  readonly state: FilePart;
  readonly second?: FilePart;
  readonly kind?: 'journal' | 'tail';
  readonly gaps: number;
}

function partsOf(disk: Disk, path: string): Parts {
  return withFile(disk, disk.open(path, 'read'), (fd) => {
    let end = disk.size(fd);
    const takeMark = (kind: MarkKind): number | null => {
      if (end < END_BYTES) return null;
      const bytes = readAt(disk, fd, end - END_BYTES, END_BYTES);
      if (readU32(bytes, 8) !== MAGIC[kind] || readU32(bytes, 12) !== crcOf(bytes, 0, 12)) return null;
      const value = readU64(bytes, 0);
      if (kind !== 'gaps' && value > end - END_BYTES) return null;
      end -= END_BYTES;
      return value;
    };
    const gaps = takeMark('gaps') ?? 0;
    for (const kind of ['journal', 'tail'] as const) {
      const start = takeMark(kind);
      if (start !== null) return { state: { start: 0, end: start }, second: { start, end }, kind, gaps };
    }
    return { state: { start: 0, end }, gaps };
  });
}
