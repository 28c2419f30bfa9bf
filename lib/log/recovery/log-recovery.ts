import {
  recordBodyBytes,
  recordChecksum,
  recordIndex,
  recordKind,
  recordTerm,
  recordTimeMs,
} from '../../../protocol/record.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { decodeConfig } from '../../../protocol/peer/config-codec.ts';
import { invariant } from '../../core/invariant.ts';
import { type Config, EntryKind, type HardState, type Index, type SnapshotMeta } from '../../core/types.ts';
import { unreadable } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import { LogImage, Segment } from '../segments/log-image.ts';
import type { LogDamage } from '../log-store.ts';
import { HARD_STATE_KIND, decodeHardState, measureRecord } from '../segments/log-record.ts';
import { BLOCK_HEADER_BYTES, type SegmentHeader } from '../segments/segment-format.ts';
import {
  type Block,
  readSegmentHeader,
  type SegmentFile,
  SegmentReader,
  segmentsIn,
} from '../segments/segment-reader.ts';

/** What recovery found in the files of `log/`. */
export interface RecoveredLog {
  readonly image: LogImage;
  readonly hardState: HardState;
  readonly configs: readonly { readonly index: Index; readonly config: Config }[];
  readonly lastTimeMs: number;
  /** Sequence number of the next block. */
  readonly nextBlock: number;
  /** Sequence number of the next segment. */
  readonly nextSegment: number;
  /** Whether the last thing written was the mark of a clean close: then the tail holds no remains of a torn write. */
  readonly clean: boolean;
  /** Whether a part of another block follows the last one. That is a torn write, unless only a bit is wrong in it. */
  readonly isTorn: boolean;
  /** Where the last whole block of the last segment starts. */
  readonly lastBlockOffset: number;
  readonly damage: LogDamage | null;
  /** Damage in segments that are not needed and were therefore left out; they are listed in `obsolete`. */
  readonly covered: LogDamage | null;
  /** Segments that are no longer part of the log: from before the last reset, or left out. */
  readonly obsolete: readonly string[];
}

/**
 * Reads every segment of `directory` from number `from` on, as if there were no earlier ones, and replays its records.
 * Changes nothing. Returns null if there are no segments.
 */
export function recoverLog(
  disk: Disk,
  directory: string,
  owner: number,
  from: number = 0,
): RecoveredLog | null {
  const files = segmentsIn(disk, directory);
  if (files.length === 0) return null;
  const chain = readSegmentChain(disk, files, owner, from);
  return new LogReplay(disk, directory).run(chain, files.at(-1)!.sequence + 1);
}

/** Like `recoverLog`, for a log that must exist: if nothing of it is left, that is damage. */
export function findLog(disk: Disk, directory: string, owner: number): RecoveredLog {
  const found = disk.exists(directory) ? recoverLog(disk, directory, owner) : null;
  const damage = { file: directory, offset: 0, reason: 'no log segment was found' };
  return found ?? new LogReplay(disk, directory).run({ segments: [], damage, stray: [], obsolete: [] }, 1);
}

class LogReplay {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #image = new LogImage();
  /** A buffer that is reused for all reads, because touching fresh memory costs more than the read itself. */
  #window: Uint8Array | undefined;
  #hardState: HardState = { term: 0, vote: 0 };
  #configs: { index: Index; config: Config }[] = [];
  #lastTimeMs = 0;
  #nextBlock = 1;
  #clean = false;
  #isTorn = false;
  #lastBlockOffset = 0;
  #damage: LogDamage | null = null;

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  run({ segments, damage, stray, obsolete }: SegmentChain, nextSegment: number): RecoveredLog {
    const afterDamage = [...stray];
    for (let i = 0; i < segments.length; i++) {
      const { path, header } = segments[i]!;
      if (i > 0 && !this.#followsOn(path, header)) {
        afterDamage.push({ path, header });
        continue;
      }
      this.#nextBlock = header.firstBlock;
      // Blocks beyond the successor's starting point were cut off as a torn tail before the successor was created.
      const successor = segments[i + 1]?.header;
      this.#replaySegment(path, header, successor?.firstBlock ?? Infinity, damage === null);
    }
    for (const segment of afterDamage) this.#salvageSegment(segment);
    this.#damage ??= damage;
    if (this.#damage === null && this.#image.lastIndex < this.#image.prevIndex) {
      this.#damaged(segments[0]!.path, 0, `the log ends at ${this.#image.lastIndex}, before it begins`);
    }
    this.#assertConsistent(obsolete);
    return {
      image: this.#image,
      hardState: this.#hardState,
      configs: this.#configs.filter(({ index }) => index > this.#image.prevIndex),
      lastTimeMs: this.#lastTimeMs,
      nextBlock: this.#nextBlock,
      nextSegment,
      clean: this.#clean,
      isTorn: this.#isTorn,
      lastBlockOffset: this.#lastBlockOffset,
      damage: this.#damage,
      covered: null,
      obsolete,
    };
  }

  /**
   * These invariants hold for any content of the files, damaged or not. Callers rely on the result to delete
   * and overwrite files.
   */
  #assertConsistent(obsolete: readonly string[]): void {
    const { lastIndex, prevIndex, segments } = this.#image;
    const located = segments.reduce((sum, { count }) => sum + count, 0);
    const expected = Math.max(0, lastIndex - prevIndex);
    invariant(located === expected, 'INTERNAL', 'recovery has located % of % entries', located, expected);
    const configIndex = this.#configs.at(-1)?.index ?? 0;
    invariant(
      configIndex <= lastIndex,
      'INTERNAL',
      'recovery has kept the truncated configuration %',
      configIndex,
    );
    const inUse = new Set(segments.map(({ path }) => path));
    invariant(
      !obsolete.some((path) => inUse.has(path)),
      'INTERNAL',
      'recovery would delete a segment in use',
    );
  }

  /** Whether everything so far is whole and this segment continues where it ends. */
  #followsOn(path: string, header: SegmentHeader): boolean {
    if (this.#damage !== null) return false;
    const image = this.#image;
    if (header.firstBlock !== this.#nextBlock) {
      this.#damaged(path, 24, `blocks ${this.#nextBlock} to ${header.firstBlock - 1} before it are missing`);
    } else if (header.prevIndex > image.lastIndex) {
      this.#damaged(path, 32, `entries ${image.lastIndex + 1} to ${header.prevIndex} before it are missing`);
    } else if (header.prevIndex >= image.prevIndex && image.termAt(header.prevIndex) !== header.prevTerm) {
      this.#damaged(path, 40, `entry ${header.prevIndex} before it has another term`);
    } else {
      return true;
    }
    return false;
  }

  #replaySegment(path: string, header: SegmentHeader, until: number, isLast: boolean): void {
    const reader = new SegmentReader(this.#disk, path, undefined, this.#window);
    try {
      reader.readHeader();
      const segment = new Segment(this.#directory, header);
      segment.fileBytes = reader.fileBytes;
      this.#image.start(segment);
      if (header.reset) this.#configs = [];
      while (this.#nextBlock < until) {
        const block = reader.next(this.#nextBlock);
        if (block === null) break;
        this.#clean = block.header.count === 0;
        const refusal = this.#replayBlock(block, segment);
        if (refusal !== null) {
          this.#damaged(path, block.offset, refusal);
          return;
        }
        segment.lastBlock = this.#nextBlock++;
        segment.writeOffset = reader.position;
        this.#lastBlockOffset = segment.lastBlockOffset = block.offset;
      }
      if (this.#nextBlock < until) this.#judgeTail(reader, path, header, until, isLast);
      if (this.#damage !== null) this.#salvageHardState(reader, this.#nextBlock);
    } catch (error) {
      this.#damaged(path, reader.position, unreadable(error));
    } finally {
      this.#window = reader.window;
      reader.close();
    }
  }

  /** Decides whether a block that does not verify is the end of the log or damage. */
  #judgeTail(
    reader: SegmentReader,
    path: string,
    header: SegmentHeader,
    until: number,
    isLast: boolean,
  ): void {
    if (until !== Infinity) {
      this.#damaged(path, reader.position, `block ${this.#nextBlock} is damaged`);
    } else if (!isLast) {
      // The next segment cannot be read, and that has been reported already.
    } else if (this.#nextBlock === header.firstBlock) {
      // A segment gets its name only when its first block is durable.
      this.#damaged(path, reader.position, 'the first block of the segment is damaged');
    } else if (reader.atEndMark(this.#nextBlock)) {
      this.#damaged(path, reader.position, 'the segment after it is missing');
    } else {
      this.#isTorn = reader.hasRemainsOf(this.#nextBlock);
      const later = reader.findLater(this.#nextBlock);
      const reason = `block ${this.#nextBlock} is damaged, a later one at ${later} is whole`;
      if (later >= 0) this.#damaged(path, reader.position, reason);
    }
  }

  #replayBlock(block: Block, segment: Segment): string | null {
    const { bytes } = block;
    for (let at = block.start; at < block.end;) {
      const size = measureRecord(bytes, at, block.end);
      const kind = recordKind(bytes, at);
      if (kind === HARD_STATE_KIND) {
        const state = decodeHardState(bytes, at);
        if (state === null) return 'a hard state record is malformed';
        if (state.term < this.#hardState.term) return `the term goes back to ${state.term}`;
        this.#hardState = state;
      } else {
        const refusal = this.#replayEntry(block, at, size, kind, segment);
        if (refusal !== null) return refusal;
      }
      at += size;
    }
    if (block.header.lastIndex !== this.#image.lastIndex) {
      return `the log should end at ${block.header.lastIndex} here, not at ${this.#image.lastIndex}`;
    }
    return null;
  }

  #replayEntry(block: Block, at: number, size: number, kind: number, segment: Segment): string | null {
    const { bytes } = block;
    if (kind !== EntryKind.noop && kind !== EntryKind.batch && kind !== EntryKind.config) {
      return `records of kind ${kind} are not known here (if a newer version of Cordwood wrote the file, use that version)`;
    }
    const index = recordIndex(bytes, at);
    const term = recordTerm(bytes, at);
    const refusal = this.#image.refusal(index, term);
    if (refusal !== null) return refusal;
    const offset = block.offset + BLOCK_HEADER_BYTES + (at - block.start);
    this.#image.add(index, term, offset, size, recordChecksum(bytes, at));
    this.#lastTimeMs = Math.max(this.#lastTimeMs, recordTimeMs(bytes, at));
    while (this.#configs.length > 0 && this.#configs[this.#configs.length - 1]!.index >= index)
      this.#configs.pop();
    if (kind === EntryKind.config) {
      const body = at + RECORD_HEADER_BYTES;
      try {
        this.#configs.push({ index, config: decodeConfig(bytes, body, body + recordBodyBytes(bytes, at)) });
      } catch (error) {
        return `config entry ${index} in ${segment.path}: ${error instanceof Error ? error.message : 'unreadable'}`;
      }
    }
    return null;
  }

  /** Looks for the highest term after the damage; nothing else there is used. A node must not vote twice in a term. */
  #salvageHardState(reader: SegmentReader, sequence: number): void {
    for (const block of reader.blocksFrom(sequence)) {
      for (let at = block.start; at < block.end; at += measureRecord(block.bytes, at, block.end)) {
        if (recordKind(block.bytes, at) !== HARD_STATE_KIND) continue;
        const state = decodeHardState(block.bytes, at);
        if (state !== null && state.term >= this.#hardState.term) this.#hardState = state;
      }
    }
  }

  #salvageSegment({ path, header }: FoundSegment): void {
    const reader = new SegmentReader(this.#disk, path, undefined, this.#window);
    try {
      reader.readHeader();
      this.#salvageHardState(reader, header.firstBlock);
    } catch (error) {
      unreadable(error);
    } finally {
      reader.close();
    }
  }

  #damaged(file: string, offset: number, reason: string): void {
    this.#damage ??= { file, offset, reason };
  }
}

/**
 * Recovers a damaged log without the segments that `snapshot`, which is whole, has made superfluous. The result is what
 * compaction might have left, except for the tail that compaction keeps for followers. Returns null if the remaining
 * segments do not continue the log after the snapshot.
 *
 * This loses nothing. A segment records the entry after which it begins, and no earlier segment has a live entry beyond
 * that. It begins with the hard state, terms never go back, and its header holds the number of its first block. So the
 * only thing an earlier segment can add is entries that the snapshot covers. Without this function, one
 * flipped bit in such entries would keep a single-node cluster from starting, and a recovery of the cluster
 * would lose everything after them.
 */
export function recoverFromSnapshot(
  disk: Disk,
  directory: string,
  owner: number,
  snapshot: SnapshotMeta | null,
  damaged: RecoveredLog,
): RecoveredLog | null {
  if (snapshot === null || damaged.damage === null || !disk.exists(directory)) return null;
  const from = lastSegmentAfter(disk, directory, owner, snapshot.index);
  const rest = from === undefined ? null : recoverLog(disk, directory, owner, from);
  // A log that ends before the snapshot, or has another entry there, does not contain the entries after it.
  if (rest === null || !followsOn(rest.image, snapshot)) return null;
  // Terms never decrease, so later segments with a lower term than the earlier segments do not belong to this
  // log.
  if (rest.hardState.term < damaged.hardState.term) return null;
  return { ...rest, covered: rest.damage === null ? damaged.damage : null };
}

/**
 * Reads the log from `keepBytes` before the segment in which `snapshot` ends, for followers and the continuous backup.
 * Earlier segments are left out, as compaction would have removed them. Returns null if there are none, or the rest does not
 * continue the log after the snapshot.
 */
export function recoverTail(
  disk: Disk,
  directory: string,
  owner: number,
  snapshot: SnapshotMeta,
  keepBytes: number,
): RecoveredLog | null {
  const last = lastSegmentAfter(disk, directory, owner, snapshot.index);
  if (last === undefined) return null;
  const earlier = segmentsIn(disk, directory).filter(({ sequence }) => sequence < last);
  let from = last;
  for (let keptBytes = 0; keptBytes < keepBytes && earlier.length > 0; from--) {
    const header = readSegmentHeader(disk, earlier.pop()!.path);
    keptBytes += typeof header === 'string' ? Infinity : header.capacityBytes;
  }
  if (earlier.length === 0) return null;
  const rest = recoverLog(disk, directory, owner, from);
  return rest !== null && followsOn(rest.image, snapshot) ? rest : null;
}

/** Whether the log continues where the snapshot ends or, without a snapshot, still has its beginning. */
export function followsOn(image: LogImage, snapshot: SnapshotMeta | null): boolean {
  const { index, term } = snapshot ?? { index: 0, term: 0 };
  if (image.segments.length === 0) return false;
  return image.prevIndex <= index && index <= image.lastIndex && image.termAt(index) === term;
}

/** Sequence number of the last segment whose entries begin no later than directly after entry `index`. */
function lastSegmentAfter(disk: Disk, directory: string, owner: number, index: Index): number | undefined {
  return segmentsIn(disk, directory).findLast(({ sequence, path }) => {
    const header = readSegmentHeader(disk, path);
    if (typeof header === 'string' || header.owner !== owner) return false;
    return header.sequence === sequence && header.prevIndex <= index;
  })?.sequence;
}

/** A segment whose header is whole. */
interface FoundSegment {
  readonly path: string;
  readonly header: SegmentHeader;
}

/** The segments that make up the log, judged by their headers alone. */
interface SegmentChain {
  /** The segments that count, oldest first, up to the first that cannot be trusted. */
  readonly segments: readonly FoundSegment[];
  /** What is wrong with the segment that cannot be trusted; null if there is none. */
  readonly damage: LogDamage | null;
  /** Segments after the one that cannot be trusted. */
  readonly stray: readonly FoundSegment[];
  /** Files of segments that are no longer part of the log: from before the last reset, or left out. */
  readonly obsolete: readonly string[];
}

/** Reads the headers of `files`, which ascend, from number `from` on, as if there were no earlier segments. */
function readSegmentChain(
  disk: Disk,
  files: readonly SegmentFile[],
  owner: number,
  from: number,
): SegmentChain {
  let segments: FoundSegment[] = [];
  let stray: FoundSegment[] = [];
  let damage: LogDamage | null = null;
  let begin = from;
  let expected = -1;
  for (const { sequence, path } of files) {
    if (sequence < from) continue;
    const header = readSegmentHeader(disk, path);
    if (
      typeof header !== 'string' &&
      header.reset &&
      header.sequence === sequence &&
      header.owner === owner
    ) {
      // Segments from before a reset do not count, whatever state they are in: their removal may have been in progress.
      begin = sequence;
      damage = null;
      segments = [{ path, header }];
      stray = [];
      expected = sequence + 1;
      continue;
    }
    if (damage !== null) {
      if (typeof header !== 'string' && header.owner === owner) stray.push({ path, header });
      continue;
    }
    if (typeof header === 'string') damage = { file: path, offset: 0, reason: header };
    else if (header.sequence !== sequence)
      damage = { file: path, offset: 16, reason: 'the name of the segment does not match its header' };
    else if (header.owner !== owner)
      damage = { file: path, offset: 52, reason: 'the segment belongs to another node' };
    else if (expected >= 0 && sequence !== expected)
      damage = { file: path, offset: 0, reason: 'the segment before it is missing' };
    else segments.push({ path, header });
    expected = sequence + 1;
  }
  const obsolete = files.filter(({ sequence }) => sequence < begin).map(({ path }) => path);
  return { segments, damage, stray, obsolete };
}
