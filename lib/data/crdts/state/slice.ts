import { ByteWriter, copyOf, getU64, viewOf } from '../../../../protocol/byte-writer.ts';
import { MergedKind } from '../operations.ts';
import { bigEndian } from '../../../../protocol/msgpack/msgpack-scan.ts';
import type { KeyedCursor } from '../../../bytes/keyed/keyed-cursor.ts';
import { malformed, RecordType } from './change-record.ts';
import type { MergeState } from './merge-state.ts';
import { EARLY, type Position, PositionWalk, readPosition, writePosition } from './position.ts';
import { type KnownReplica, REPLICA_BYTES, type Replicas } from './replicas.ts';
import { Sums } from './sums.ts';
import { VersionVector, writeVector } from './version-vector.ts';
import { readVersions, type Version, writeVersion } from './versions.ts';

/*
 * A slice of a node's state, for a node that has missed more changes than are kept:
 * | bytes u32 | type u8 | flags u8 | 0 u16 | settled u64 | vector | start | from | upTo | replicas | items … |
 *
 * It lists everything that the node has after the position `from`, up to `upTo`. Versions that `vector` covers and that
 * are not listed were removed. `start` is `| replica 16 | vector |`: the node that began the comparison, and its vector
 * at the first slice. After the last slice, the receiver has all changes in that vector.
 *   replicas: | count u32 | id 16 … |
 *   item:     | position | bytes u32 | sums or versions … |, preceded by removals that arrived too early on the node itself:
 *             | position | bytes u32 | index u32 | number u64 | position of what is removed |
 * A version has the same format as in memory, but its slot is an index into `replicas`.
 */
const HEADER_BYTES = 16;
const LAST = 1;
const NOTHING = new Uint8Array(0);

/** The state of a comparison: the position reached, and `start`, which only the node that began it accepts. */
export interface ComparisonProgress {
  readonly from: Position;
  readonly start: Uint8Array;
}

/** Writes the next slice for a node whose vector is `asker`. `progress` is null for the first slice. */
export function writeSlice(
  out: ByteWriter,
  source: MergeState,
  asker: VersionVector,
  progress: ComparisonProgress | null,
  maxBytes: number,
): void {
  const { store, seen, replicas, decisions } = source;
  const items = new ByteWriter(4096);
  const indexes = new Map<KnownReplica, number>();
  const indexOf = (replica: KnownReplica): number => {
    const index = indexes.get(replica) ?? indexes.size;
    indexes.set(replica, index);
    return index;
  };
  const from = progress?.from ?? null;
  let upTo: Position | null = null;
  if (from === null || from.kind === EARLY) {
    const early = seen.earlyAfter(from?.name ?? null);
    while (items.position < maxBytes && early.next()) upTo = writeEarly(items, early, replicas.list, indexOf);
  }
  const walk = new PositionWalk(store, upTo ?? from);
  while (items.position < maxBytes || upTo === null) {
    upTo = walk.next();
    if (upTo === null) break;
    writeItem(items, upTo, source, asker, indexOf);
  }
  const at = out.position;
  out
    .u32(0)
    .u8(RecordType.slice)
    .u8(upTo === null ? LAST : 0)
    .u16(0)
    .u64(decisions.settled);
  writeVector(out, replicas, decisions.latest);
  if (progress !== null) out.bytes(progress.start);
  else {
    out.bytes(source.replica);
    writeVector(out, replicas, decisions.latest);
  }
  writePosition(out, from);
  writePosition(out, upTo);
  out.u32(indexes.size);
  for (const replica of indexes.keys()) out.bytes(replica.id);
  out.bytes(items.buffer, 0, items.position);
  out.patchU32(at, out.position - at);
}

/** Writes the removal at the cursor, and returns its position. */
function writeEarly(
  out: ByteWriter,
  { key, entry }: KeyedCursor,
  replicas: readonly KnownReplica[],
  indexOf: (replica: KnownReplica) => number,
): Position {
  const name = copyOf(key.buffer, 0, key.position);
  const position: Position = { kind: EARLY, name, key: NOTHING };
  writePosition(out, position);
  const at = out.position;
  out.u32(0).u32(indexOf(replicas[bigEndian(name, 0, 4)]!));
  out.u64(bigEndian(name, 4, 4) * 2 ** 32 + bigEndian(name, 8, 4));
  entry.copyValue(out);
  out.patchU32(at, out.position - at - 4);
  return position;
}

function writeItem(
  out: ByteWriter,
  position: Position,
  { store, replicas }: MergeState,
  asker: VersionVector,
  indexOf: (replica: KnownReplica) => number,
): void {
  const { kind, name, key } = position;
  if (kind === EARLY) return;
  writePosition(out, position);
  const at = out.position;
  out.u32(0);
  store.select(kind, name, 0, name.length);
  if (kind === MergedKind.counter) {
    const sums = store.sums();
    sums.fold(replicas);
    sums.write(out, indexOf);
  } else {
    for (const version of store.versions(key, 0, key.length))
      writeVersion(out, version, indexOf(version.replica), !asker.has(version.replica, version.number));
  }
  out.patchU32(at, out.position - at - 4);
}

/** The content of a slice at one position. */
export interface SliceItem {
  readonly position: Position;
  /** Set for a counter. */
  readonly sums: Sums | null;
  /** Set for a key of a set or map. If the receiver has seen a version, its value is omitted and begins at −1. */
  readonly versions: readonly Version[];
  /** The version that an early removal removes. */
  readonly removed: Removed | null;
}

export interface Removed {
  readonly replica: KnownReplica;
  readonly number: number;
  readonly position: Position;
}

/** Decodes a slice in place. */
export class SliceReader {
  readonly settled: number;
  readonly vector: VersionVector;
  readonly start: VersionVector;
  readonly startBytes: Uint8Array;
  readonly from: Position | null;
  readonly upTo: Position | null;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #replicas: KnownReplica[] = [];
  #at: number;
  readonly #end: number;

  constructor(bytes: Uint8Array, at: number, end: number, replicas: Replicas) {
    const view = viewOf(bytes);
    this.settled = getU64(view, at + 8);
    this.vector = new VersionVector(bytes, at + HEADER_BYTES, replicas);
    this.start = new VersionVector(bytes, this.vector.end + REPLICA_BYTES, replicas);
    this.startBytes = bytes.subarray(this.vector.end, this.start.end);
    const [from, fromEnd] = readPosition(bytes, this.start.end);
    const [upTo, upToEnd] = readPosition(bytes, fromEnd);
    this.from = from;
    this.upTo = upTo;
    this.#at = upToEnd + 4;
    for (let left = view.getUint32(upToEnd, true); left > 0; left--, this.#at += REPLICA_BYTES)
      this.#replicas.push(replicas.at(bytes, this.#at));
    if (this.#at > end) throw malformed('a slice is truncated');
    this.#bytes = bytes;
    this.#view = view;
    this.#end = end;
  }

  /** Returns the next item, or null at the end. */
  next(): SliceItem | null {
    if (this.#at >= this.#end) return null;
    const view = this.#view;
    const [position, at] = readPosition(this.#bytes, this.#at);
    const start = at + 4;
    const end = start + view.getUint32(at, true);
    if (position === null || end > this.#end) throw malformed('a slice is truncated');
    this.#at = end;
    if (position.kind === EARLY) {
      const [removed] = readPosition(this.#bytes, start + 12);
      if (removed === null) throw malformed('a removal has no position');
      const replica = this.#replicas[view.getUint32(start, true)]!;
      const number = getU64(view, start + 4);
      return { position, sums: null, versions: [], removed: { replica, number, position: removed } };
    }
    if (position.kind !== MergedKind.counter) {
      const versions = readVersions(this.#bytes, view, start, end, this.#replicas);
      return { position, sums: null, versions, removed: null };
    }
    const value = new DataView(view.buffer, view.byteOffset + start, end - start);
    const sums = new Sums().read(value, end - start, this.#replicas);
    return { position, sums, versions: [], removed: null };
  }
}
