import { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { FieldReader } from './session-codec.ts';

/** The revisions from `first` up to `end`, excluding `end`. */
export interface RevisionRange {
  readonly first: number;
  readonly end: number;
}

/** Beyond this, the two oldest ranges are joined. It affects snapshots, so it must never change. */
const MAX_RANGES = 256;

/**
 * The revisions that imports have skipped. This cluster never reports one of them, so a watch that resumes from one has its
 * position from the exported cluster. It would get the imported entries as changes, and miss that cluster's deletions.
 */
export class SkippedRevisions {
  /** Ascending, and part of the replicated state. */
  replicated: readonly RevisionRange[] = [];
  /**
   * Ascending. These imports were applied below `SKIPPED_REVISIONS_LEVEL`, so other replicas may not know them, and they
   * never enter a snapshot. The node saves them with its recent changes.
   */
  local: readonly RevisionRange[] = [];

  add(range: RevisionRange, isReplicated: boolean): void {
    if (isReplicated) this.replicated = appended(this.replicated, range);
    else this.local = appended(this.local, range);
  }

  has(revision: number): boolean {
    return includes(this.replicated, revision) || includes(this.local, revision);
  }

  /** Continues from a snapshot at `revision`. Replay adds the later ranges again. */
  restore(
    revision: number,
    replicated: readonly RevisionRange[],
    local: readonly RevisionRange[] = this.local,
  ): void {
    this.replicated = replicated;
    this.local = local.filter(({ end }) => end <= revision);
  }
}

function appended(ranges: readonly RevisionRange[], range: RevisionRange): RevisionRange[] {
  if (ranges.length < MAX_RANGES) return [...ranges, range];
  return [{ first: ranges[0]!.first, end: ranges[1]!.end }, ...ranges.slice(2), range];
}

function includes(ranges: readonly RevisionRange[], revision: number): boolean {
  for (let i = ranges.length - 1; i >= 0 && revision < ranges[i]!.end; i--)
    if (revision >= ranges[i]!.first) return true;
  return false;
}

/** Returns `| count u32 |`, followed by `| first u64 | end u64 |` for each range. */
export function encodeRevisionRanges(ranges: readonly RevisionRange[]): Uint8Array {
  const out = new ByteWriter(4 + 16 * ranges.length).u32(ranges.length);
  for (const { first, end } of ranges) out.u64(first).u64(end);
  return out.take();
}

/** @throws CordwoodError `SNAPSHOT_DAMAGED` */
export function readRevisionRanges(fields: FieldReader): RevisionRange[] {
  const ranges: RevisionRange[] = [];
  for (let left = fields.u32(); left > 0; left--) ranges.push({ first: fields.u64(), end: fields.u64() });
  fields.done();
  return ranges;
}
