import { MAX_READS, MAX_TRANSFER_BYTES, type PageRange } from './page-device.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import { type Address, isIntact, positionOf, RECORD_HEADER_BYTES, seedAt } from './page-record.ts';

/** Records with at most this many bytes between them are read together. */
const GAP_BYTES = 4096;

export interface WantedRecord {
  readonly address: Address;
  /** Size of its slab. */
  readonly bytes: number;
}

export interface PlannedRead<Wanted> extends PageRange {
  length: number;
  readonly of: PageFile;
  readonly records: Wanted[];
}

/** Returns the reads for `wanted`, which it sorts. What exceeds the limits is left out. */
export function planReads<Wanted extends WantedRecord>(
  files: PageFiles,
  wanted: Wanted[],
  maxReads: number = MAX_READS,
  roomBytes: number = MAX_TRANSFER_BYTES,
): PlannedRead<Wanted>[] {
  const reads: PlannedRead<Wanted>[] = [];
  for (const record of wanted.sort((a, b) => a.address - b.address)) {
    const file = files.fileOf(record.address);
    const position = positionOf(record.address);
    const length = RECORD_HEADER_BYTES + record.bytes;
    const last = reads.at(-1);
    const isNear = last?.of === file && position <= last.position + last.length + GAP_BYTES;
    const moreBytes = isNear ? position + length - last.position - last.length : length;
    if ((roomBytes -= moreBytes) < 0 || (!isNear && reads.length === maxReads)) break;
    if (isNear) {
      last.length += moreBytes;
      last.records.push(record);
    } else reads.push({ file: file.number, position, length, of: file, records: [record] });
  }
  return reads;
}

/** Returns a record's slab from what its read has found; null if it does not verify. */
export function slabIn(
  found: Uint8Array,
  read: PlannedRead<unknown>,
  record: WantedRecord,
): Uint8Array | null {
  const position = positionOf(record.address);
  const at = position - read.position;
  if (!isIntact(found, at, record.bytes, seedAt(read.of, position))) return null;
  return found.subarray(at + RECORD_HEADER_BYTES, at + RECORD_HEADER_BYTES + record.bytes);
}
