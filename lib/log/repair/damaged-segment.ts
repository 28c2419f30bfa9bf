import { copyOf, readU32, writeU32 } from '../../../protocol/byte-writer.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { readRecordHeader, recordIndex } from '../../../protocol/record.ts';
import { LaterBlockFinder } from '../segments/find-later-block.ts';
import { measureRecord, recordHeaderIsWhole, verifyBody } from '../segments/log-record.ts';
import {
  BLOCK_HEADER_BYTES,
  BLOCK_MAGIC,
  BlockChecksum,
  blockCrc,
  type BlockHeader,
  END_MAGIC,
  readBlockHeader,
  resemblesBlock,
  SEGMENT_HEADER_BYTES,
  type SegmentHeader,
} from '../segments/segment-format.ts';
import { correctBody, CorrectionLimit } from '../segments/correct-record.ts';
import { changeOf, correctHeader } from '../segments/flipped-bit.ts';

/** A record whose header is whole. */
export interface FoundRecord {
  readonly at: number;
  readonly isWhole: boolean;
}

/**
 * A block whose headers verify or, if `header` is null, the bytes between two such blocks, with whatever
 * looks like a record there.
 */
export interface SegmentPart {
  readonly header: BlockHeader | null;
  readonly offset: number;
  readonly records: readonly FoundRecord[];
}

/** What is needed to verify the blocks of a segment. */
export type SegmentKey = Pick<SegmentHeader, 'nonce' | 'firstBlock'>;

/** The most candidates for a block that are examined. Clients can store values that look like blocks. */
const MAX_LOOKALIKES = 16;
const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;

/** Reads all that is left of a segment, whose content is in memory. Flipped bits are corrected there. */
export class DamagedSegment {
  /** Positions of the bytes that were corrected. */
  readonly corrected: number[] = [];
  /**
   * The offset of a block that is either a torn write or a durable block with a flipped bit; -1 if there is
   * none.
   */
  doubtfulAt = -1;
  /** The last block that is gone although a later one was begun, which proves that it was durable; 0 if there is none. */
  lostBlock = 0;
  readonly #bytes: Uint8Array;
  readonly #checksum = new BlockChecksum();

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Yields the parts before block `until`. The blocks up to `durableBlock` are known not to be torn writes. */
  *parts(key: SegmentKey, until: number, durableBlock: number): Generator<SegmentPart> {
    const bytes = this.#bytes;
    const finder = new LaterBlockFinder(key, bytes.length, (at) => ({ bytes, at }));
    for (let offset = SEGMENT_HEADER_BYTES, sequence = key.firstBlock; sequence < until;) {
      const changed = this.#verifyHeaders(offset, sequence, key.nonce);
      if (changed === null) {
        const later = this.#find(offset + 8, (at) => finder.isBlock(bytes, at, at, sequence + 1));
        yield { header: null, offset, records: this.#strayRecords(offset, later < 0 ? bytes.length : later) };
        if (later < 0) return;
        offset = later;
        sequence = readBlockHeader(bytes, later).sequence;
        this.lostBlock = sequence - 1;
        continue;
      }
      const header = readBlockHeader(bytes, offset);
      const end = offset + BLOCK_HEADER_BYTES + header.bytes;
      const mayBeTorn = (): boolean =>
        sequence > durableBlock && this.#find(end, (at) => finder.isBlock(bytes, at, at, sequence + 1)) < 0;
      const records: FoundRecord[] = [];
      for (let at = offset + BLOCK_HEADER_BYTES; at < end; at += measureRecord(bytes, at, end)) {
        let isWhole = verifyBody(bytes, at);
        if (!isWhole) {
          const fixed = correctBody(bytes, at, CorrectionLimit.atOnce);
          if (fixed === null && mayBeTorn()) {
            if (this.#mayHaveFlipped(at, end)) this.doubtfulAt = offset;
            return;
          }
          changed.push(...(fixed ?? []));
          isWhole = fixed !== null;
        }
        records.push({ at, isWhole });
      }
      this.corrected.push(...changed);
      yield { header, offset, records };
      if (header.magic === END_MAGIC) return;
      offset = end;
      sequence++;
    }
  }

  /**
   * Whether a single flipped bit explains a damaged record, and a sector of zeros from a torn write does not.
   */
  #mayHaveFlipped(at: number, end: number): boolean {
    const bytes = this.#bytes;
    const changed = correctBody(
      copyOf(bytes, at, at + measureRecord(bytes, at, end)),
      0,
      CorrectionLimit.suspected,
    );
    if (changed?.length !== 1) return false;
    const sector = at + changed[0]! - ((at + changed[0]!) % SECTOR_BYTES);
    return bytes.subarray(sector, sector + SECTOR_BYTES).some((byte) => byte !== 0);
  }

  /**
   * For a segment whose header is lost: returns a nonce with which the block `sequence` verifies, and so do all others
   * that were written with it. Null if that block is not there.
   */
  nonceOf(sequence: number): Uint8Array | null {
    return (
      this.#findKey(
        (found) => found === sequence,
        () => true,
      )?.nonce ?? null
    );
  }

  /**
   * Like `nonceOf`, if it is only known that the blocks come after `lastBlock`. A second block must verify at
   * least a page later, so that one misdirected page is not mistaken for the log.
   */
  guessKey(lastBlock: number): SegmentKey | null {
    const bytes = this.#bytes;
    return this.#findKey(
      (found) => found > lastBlock,
      (key, offset) => {
        const finder = new LaterBlockFinder(key, bytes.length, (at) => ({ bytes, at }));
        return this.#find(offset + PAGE_BYTES, (at) => finder.isBlock(bytes, at, at, key.firstBlock)) >= 0;
      },
    );
  }

  #findKey(
    isWanted: (sequence: number) => boolean,
    isConfirmed: (key: SegmentKey, offset: number) => boolean,
  ): SegmentKey | null {
    const bytes = this.#bytes;
    const key = { nonce: new Uint8Array(8), firstBlock: 0 };
    let tries = 0;
    const offset = this.#find(SEGMENT_HEADER_BYTES, (at) => {
      const { magic, sequence, count } = readBlockHeader(bytes, at);
      if (
        magic !== BLOCK_MAGIC ||
        !isWanted(sequence) ||
        ++tries > MAX_LOOKALIKES ||
        !this.#sumRecords(at, null)
      )
        return false;
      // The nonce is computed to make this header verify, even if it is damaged, so the header needs an
      // independent check.
      if (!this.#endsAsItSays(at)) return false;
      const syndrome = this.#checksum.digest(key.nonce.fill(0), bytes, at) ^ blockCrc(bytes, at);
      writeU32(key.nonce, 4, changeOf(syndrome, BLOCK_HEADER_BYTES + RECORD_HEADER_BYTES * count));
      // The search for blocks begins after the one that is expected first.
      key.firstBlock = sequence - 1;
      return isConfirmed(key, at);
    });
    return offset < 0 ? null : key;
  }

  /** Whether the last entry of a block, if it has any, is the one that its header names. */
  #endsAsItSays(offset: number): boolean {
    const bytes = this.#bytes;
    const header = readBlockHeader(bytes, offset);
    const end = offset + BLOCK_HEADER_BYTES + header.bytes;
    let last = header.lastIndex;
    for (let at = offset + BLOCK_HEADER_BYTES; at < end; at += measureRecord(bytes, at, end))
      last = recordIndex(bytes, at) || last;
    return last === header.lastIndex;
  }

  /**
   * Checks the headers of a block and of its records, with one flipped bit allowed in each. The block's checksum confirms
   * the corrections. Returns the positions of these; null if the block is not there.
   */
  #verifyHeaders(offset: number, sequence: number, nonce: Uint8Array): number[] | null {
    const bytes = this.#bytes;
    if (offset + BLOCK_HEADER_BYTES > bytes.length || !resemblesBlock(bytes, offset, sequence)) return null;
    const changed: number[] = [];
    const isWhole = (): boolean => {
      const { magic, sequence: found } = readBlockHeader(bytes, offset);
      if ((magic !== BLOCK_MAGIC && magic !== END_MAGIC) || found !== sequence) return false;
      return (
        this.#sumRecords(offset, changed) &&
        this.#checksum.digest(nonce, bytes, offset) === blockCrc(bytes, offset)
      );
    };
    if (isWhole()) return changed;
    const at = correctHeader(bytes, offset, offset + BLOCK_HEADER_BYTES, isWhole);
    return at < 0 ? null : [...changed, at];
  }

  /** Adds a block's records to the checksum; returns whether they fill the block. Corrections go to `changed`. */
  #sumRecords(offset: number, changed: number[] | null): boolean {
    const bytes = this.#bytes;
    let at = offset + BLOCK_HEADER_BYTES;
    const end = at + readU32(bytes, offset + 8);
    if (end > bytes.length) return false;
    this.#checksum.clear();
    for (let left = readU32(bytes, offset + 12); left > 0; left--) {
      if (at + RECORD_HEADER_BYTES > end) return false;
      const start = at;
      const isWhole = (): boolean => recordHeaderIsWhole(bytes, start);
      if (!isWhole()) {
        const fixed = changed === null ? -1 : correctHeader(bytes, at, at + RECORD_HEADER_BYTES, isWhole);
        if (fixed < 0) return false;
        changed?.push(fixed);
      }
      const size = measureRecord(bytes, at, end);
      if (size === 0) return false;
      this.#checksum.record(bytes, at);
      at += size;
    }
    return at === end;
  }

  /** Returns the first position from `start` on that begins like a block and `isIt`; -1 if there is none. */
  #find(start: number, isIt: (at: number) => boolean): number {
    const view = Buffer.from(this.#bytes.buffer, this.#bytes.byteOffset, this.#bytes.length);
    for (let at = view.indexOf('CW', start, 'latin1'); at >= 0; at = view.indexOf('CW', at + 1, 'latin1'))
      if (at % 8 === 0 && at + BLOCK_HEADER_BYTES <= view.length && isIt(at)) return at;
    return -1;
  }

  #strayRecords(start: number, end: number): FoundRecord[] {
    const bytes = this.#bytes;
    const records: FoundRecord[] = [];
    for (let at = start; at + RECORD_HEADER_BYTES <= end;) {
      // Most places fail the first two tests, which cost less than a checksum.
      const isHeader =
        readU32(bytes, at + 8) < 0x100 &&
        readU32(bytes, at + 4) !== 0 &&
        readRecordHeader(bytes, at) !== null;
      const size = isHeader ? measureRecord(bytes, at, end) : 0;
      if (size > 0) records.push({ at, isWhole: verifyBody(bytes, at) });
      at += Math.max(size, 8);
    }
    return records;
  }
}
