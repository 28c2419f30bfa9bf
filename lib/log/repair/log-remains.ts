import { readU32 } from '../../../protocol/byte-writer.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { decodeConfig } from '../../../protocol/peer/config-codec.ts';
import {
  recordBodyBytes,
  recordBytes,
  recordIndex,
  recordKind,
  recordTerm,
} from '../../../protocol/record.ts';
import type { TermRun } from '../../core/log-view.ts';
import { type EntryId, EntryKind, type Index, type NodeId, type Term } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import type { LogDamage, LogEnding } from '../log-store.ts';
import type { VoteFile } from '../recovery/vote-file.ts';
import { HARD_STATE_KIND } from '../segments/log-record.ts';
import { END_MAGIC } from '../segments/segment-format.ts';
import { segmentsIn } from '../segments/segment-reader.ts';
import type { RecoveredSnapshots } from '../snapshots/snapshot-files.ts';
import { DamagedSegment, type FoundRecord, type SegmentKey, type SegmentPart } from './damaged-segment.ts';
import { EntryCopies, type RecordSource } from './entry-copies.ts';
import { type SegmentHead, SegmentFiles } from './segment-files.ts';

export interface RemainsOptions {
  readonly directory: string;
  readonly owner: number;
  /** An error message if the vote file cannot be read. */
  readonly votes: VoteFile | string;
  /** Reading starts shortly before the latest snapshot. */
  readonly snapshots: Pick<RecoveredSnapshots, 'unreadable'> & {
    readonly latest: { readonly meta: EntryId } | null;
  };
  /** The collection that receives the entries, and the `witness` that identifies this disk in it. */
  readonly copies?: EntryCopies;
  readonly witness?: number;
}

/** All that can be read of a damaged log, also after the damage. Changes nothing. */
export class LogRemains {
  readonly copies: EntryCopies;
  readonly files: SegmentFiles;
  /** Null if it is not known, or if the log has records that this version could not have written. */
  readonly ending: LogEnding | null;
  /** The last entry of which there is any trace. Its term is 0 if that is not known. */
  readonly lastSeen: EntryId;
  /** The entries before this one were not lost, but compacted. */
  readonly firstIndex: Index;
  /** No block has had a higher number. */
  readonly lastBlock: number;
  readonly #witness: number;
  /** The terms of the entries up to `#last.index`, as far back as no block is missing. */
  #runs: TermRun[] = [];
  /** The last block that verifies, and where the log ended with it. */
  #last = { block: 0, index: 0 };
  /** The first block of the unbroken run of blocks that ends with `#last.block`. */
  #wholeFrom = 0;
  /** The last block that is known to have been durable. */
  #durable: number;
  /** False if the disk could not read a page after the last block, which may have held further blocks. */
  #isEndSure = true;
  #doubtfulEnd: LogDamage | null = null;
  readonly #members = new Set<NodeId>();
  readonly #retired = new Set<NodeId>();
  /**
   * Whether the last segment has blocks beyond the vote file's recorded end that verify only with a guessed
   * nonce.
   */
  #goesBeyondNote = false;
  #isUnderstood = true;

  constructor(disk: Disk, options: RemainsOptions) {
    const { directory, owner, snapshots } = options;
    const votes = typeof options.votes === 'string' ? null : options.votes;
    const afterIndex = snapshots.latest?.meta.index ?? 0;
    this.copies = options.copies ?? new EntryCopies();
    this.#witness = options.witness ?? 0;
    this.#durable = votes?.state.lastBlock ?? 0;
    this.files = new SegmentFiles(disk);
    const all = disk.exists(directory) ? segmentsIn(disk, directory) : [];
    const heads = all.map((file) => this.files.readHead(file, owner));
    const begins = heads.findLastIndex(({ header }) => header !== null && header.prevIndex <= afterIndex);
    const reset = heads.findLastIndex(({ header }) => header?.reset === true);
    for (let i = Math.max(0, begins - 1, reset); i < heads.length; i++)
      this.#readSegment(heads[i]!, heads[i + 1]);
    this.firstIndex = (heads[Math.max(0, reset)]?.header?.prevIndex ?? 0) + 1;
    const note = votes?.note ?? null;
    const { block, index } = this.#last;
    const isNoted = note !== null && note.index === index && note.lastBlock >= this.#wholeFrom - 1;
    const term = this.#termAt(index) || (isNoted ? note.term : 0);
    const isSeen = block >= this.#durable && this.#isEndSure && (term !== 0 || index === 0);
    this.lastBlock = Math.max(block, this.#durable);
    this.lastSeen =
      note !== null && note.lastBlock > block ? { index: note.index, term: note.term } : { index, term };
    // The log may have ended with the installation of a snapshot that is now unreadable.
    const lacksSnapshot = (snapshots.unreadable[0]?.index ?? 0) > this.lastSeen.index;
    const nodes = { members: [...this.#members], retired: [...this.#retired] };
    if (!this.#isUnderstood || votes === null || lacksSnapshot || this.#goesBeyondNote) this.ending = null;
    else if (note !== null && note.lastBlock >= this.lastBlock && !isSeen) {
      const isExact = votes.state.isClosed === true;
      this.ending = { index: note.index, term: note.term, isExact, isSeen, ...nodes };
    } else if (block >= this.#durable && (term !== 0 || index === 0)) {
      // A note that is older than the last block indicates a power cut, after which more than a torn write
      // may be missing.
      this.ending = {
        index,
        term,
        isExact: isSeen && this.#doubtfulEnd === null && votes.state.lastBlock >= block - 1,
        isSeen,
        ...nodes,
      };
    } else this.ending = null;
  }

  /** The last block, if it may have been acknowledged although it looks like a torn write. */
  get doubtfulEnd(): LogDamage | null {
    return this.#doubtfulEnd;
  }

  /** Whether all blocks that verify hold records that this version could have written. */
  get isUnderstood(): boolean {
    return this.#isUnderstood;
  }

  #readSegment({ path, header, isUnknown, isForeign }: SegmentHead, next: SegmentHead | undefined): void {
    if (isUnknown) this.#isUnderstood = false;
    // Blocks from the successor's first on were cut off as a torn tail.
    const until = next?.header?.firstBlock ?? Infinity;
    const { bytes, unreadableAt } = this.files.load(path);
    const segment = new DamagedSegment(bytes);
    let key: SegmentKey | null = header;
    if (header !== null) {
      const { prevIndex: index, prevTerm: term } = header;
      if (index > 0) this.copies.addName({ index, term }, this.#witness);
      if (this.#termAt(index) !== term) this.#runs = [{ first: index, term }];
      this.#runs = this.#runs.filter(({ first }) => first <= index);
      this.#last = { block: header.firstBlock - 1, index };
    } else if (!isForeign) {
      const lastBlock = until < Infinity ? until - 1 : this.#durable;
      const nonce = lastBlock > this.#last.block ? segment.nonceOf(lastBlock) : null;
      // If earlier segments are gone, the blocks of this one may begin anywhere before that block.
      const firstBlock = Math.max(this.#last.block + 1, lastBlock - Math.floor(bytes.length / 32));
      const guessed = nonce === null && until === Infinity ? segment.guessKey(this.#last.block) : null;
      // Nothing ties blocks with a guessed key to this log: they may be inside a client's value. But they may
      // also be the log's end.
      this.#goesBeyondNote =
        guessed !== null && segment.guessKey(Math.max(this.#last.block, this.#durable)) !== null;
      key = nonce !== null ? { nonce, firstBlock } : this.copies.isForOperator ? guessed : null;
    }
    // A segment gets its name only when its first block is durable.
    this.#durable = Math.max(this.#durable, this.#last.block + 1);
    const source = this.files.sourceOf(path);
    let readUpTo = 0;
    const durable = until < Infinity ? until : this.#durable;
    for (const part of key === null ? [] : segment.parts(key, until, durable)) {
      if (part.header === null) this.#addStrays(part, bytes, source, header?.prevIndex ?? 0);
      else if (part.header.magic === END_MAGIC) this.#durable = Math.max(this.#durable, part.header.sequence);
      else {
        this.#addBlock(part, bytes, source);
        readUpTo = part.offset + part.header.bytes;
      }
    }
    // A gap before a later block proves that the log did not end before the gap, even if that later block is
    // a torn write and the vote file's note is old.
    this.#durable = Math.max(this.#durable, segment.lostBlock);
    this.#isEndSure = unreadableAt < readUpTo;
    const reason = 'the last block is a torn write, or has a flipped bit';
    this.#doubtfulEnd = segment.doubtfulAt < 0 ? null : { file: path, offset: segment.doubtfulAt, reason };
    this.files.keepCorrections(path, segment.corrected);
  }

  #addBlock({ header, records }: SegmentPart, bytes: Uint8Array, source: RecordSource): void {
    const { sequence, lastIndex } = header!;
    if (sequence !== this.#last.block + 1) {
      this.#runs = [];
      this.#wholeFrom = sequence;
    }
    for (const record of records) {
      const { at, isWhole } = record;
      const kind = recordKind(bytes, at);
      if (kind === HARD_STATE_KIND) continue;
      const [index, term] = [recordIndex(bytes, at), recordTerm(bytes, at)];
      const prevTerm = this.#termAt(index - 1);
      const skips = this.#runs.length > 0 && index > this.#last.index + 1;
      if (kind > EntryKind.config || index < 1 || term < prevTerm || skips) this.#isUnderstood = false;
      if (kind === EntryKind.config && isWhole) this.#addConfig(bytes, at);
      while (this.#runs.length > 0 && this.#runs.at(-1)!.first >= index) this.#runs.pop();
      if (this.#runs.at(-1)?.term !== term) this.#runs.push({ first: index, term });
      this.#last.index = index;
      this.#add(record, bytes, source, prevTerm, true);
    }
    if (this.#runs.length > 0 && lastIndex !== this.#last.index) this.#isUnderstood = false;
    this.#last = { block: sequence, index: lastIndex };
  }

  #addConfig(bytes: Uint8Array, at: number): void {
    const body = at + RECORD_HEADER_BYTES;
    const config = attempt(() => decodeConfig(bytes, body, body + recordBodyBytes(bytes, at)));
    if (config === null) this.#isUnderstood = false;
    for (const { id } of config?.members ?? []) this.#members.add(id);
    for (const id of config?.retired ?? []) this.#retired.add(id);
  }

  /**
   * Adds the records outside verified blocks. A recycled file still has its old entries, which are all at or
   * below `prevIndex`, and are skipped.
   */
  #addStrays({ records }: SegmentPart, bytes: Uint8Array, source: RecordSource, prevIndex: Index): void {
    for (const [i, record] of records.entries()) {
      const index = recordIndex(bytes, record.at);
      const before = records[i - 1]?.at ?? -1;
      const follows =
        before >= 0 &&
        recordIndex(bytes, before) === index - 1 &&
        before + recordBytes(recordBodyBytes(bytes, before)) === record.at;
      if (index > prevIndex) this.#add(record, bytes, source, follows ? recordTerm(bytes, before) : 0, false);
    }
  }

  #add(
    { at, isWhole }: FoundRecord,
    bytes: Uint8Array,
    source: RecordSource,
    prevTerm: Term,
    isProven: boolean,
  ): void {
    this.copies.add({
      index: recordIndex(bytes, at),
      term: recordTerm(bytes, at),
      prevTerm,
      witness: this.#witness,
      isProven,
      isWhole,
      isBatch: recordKind(bytes, at) === EntryKind.batch,
      headerCrc: readU32(bytes, at + 4),
      source,
      offset: at,
      size: recordBytes(recordBodyBytes(bytes, at)),
    });
  }

  /** Returns 0 if it is not known. */
  #termAt(index: Index): Term {
    return index > this.#last.index ? 0 : (this.#runs.findLast(({ first }) => first <= index)?.term ?? 0);
  }
}
