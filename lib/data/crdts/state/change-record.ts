import { type ByteWriter, getU64 } from '../../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { MergedKind } from '../operations.ts';
import { type KnownReplica, REPLICA_BYTES } from './replicas.ts';
import type { Version } from './versions.ts';

/**
 * The types of records in journals and in messages between nodes. Each record begins with `| bytes u32 | type u8 |`.
 */
export const RecordType = {
  /** A change that a replica made. */
  change: 1,
  /** A decision made by consensus (`decisions.ts`). */
  decision: 2,
  /** A slice of another node's state (`slice.ts`). */
  slice: 3,
  /** There is more to send: the receiver should ask again. */
  more: 4,
} as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

/** Size of the smallest record. */
export const RECORD_BYTES = 8;

/** Returns where the record at `at` ends. Throws `PROTOCOL_ERROR` if it is cut off. */
export function recordEnd(view: DataView, at: number, end: number): number {
  const next = at + RECORD_BYTES <= end ? at + view.getUint32(at, true) : Infinity;
  if (next > end || next < at + RECORD_BYTES) throw malformed('a record is truncated');
  return next;
}

export function malformed(what: string): CordwoodError {
  return new CordwoodError('PROTOCOL_ERROR', `CRDT data: ${what}`);
}

/*
 * A change, as stored in journals and sent between nodes:
 * | bytes u32 | type u8 | kind u8 | op u8 | nameBytes u8 | replica 16 | number u64 | decision u64 | name … |
 *   add:         | by i64 |
 *   put, remove: | stamp u64 | keyBytes u16 | replaced u16 | key … | { replica 16 | number u64 } … | value … |
 *
 * `decision` is the last decision to drop a name that the writing node had applied. `replaced` lists the
 * versions that the writer had seen: only these are removed.
 */
export const ChangeOp = { add: 1, put: 2, remove: 3 } as const;
export type ChangeOp = (typeof ChangeOp)[keyof typeof ChangeOp];

export const REPLICA_AT = 8;
const NAME_AT = 40;
const REFERENCE_BYTES: number = REPLICA_BYTES + 8;

/** The origin of a change, and the name that it changes. */
interface ChangeHead {
  readonly kind: MergedKind;
  readonly op: ChangeOp;
  readonly replica: KnownReplica;
  readonly number: number;
  readonly decision: number;
}

/** Begins the record of a change to the name `name[start, end)`. Returns its position, for `endChange`. */
export function beginChange(
  out: ByteWriter,
  { kind, op, replica, number, decision }: ChangeHead,
  name: Uint8Array,
  start: number,
  end: number,
): number {
  const at = out.position;
  out
    .u32(0)
    .u8(RecordType.change)
    .u8(kind)
    .u8(op)
    .u8(end - start);
  out.bytes(replica.id).u64(number).u64(decision).bytes(name, start, end);
  return at;
}

export function endChange(out: ByteWriter, at: number): void {
  out.patchU32(at, out.position - at);
}

/** Writes the fields of a put or a removal, up to the value. */
export function writeKeyChange(
  out: ByteWriter,
  stamp: number,
  key: Uint8Array,
  start: number,
  end: number,
  replaced: readonly Version[],
): void {
  out
    .u64(stamp)
    .u16(end - start)
    .u16(replaced.length)
    .bytes(key, start, end);
  for (const { replica, number } of replaced) out.bytes(replica.id).u64(number);
}

/** Reads changes in place. One instance reads many. */
export class ChangeReader {
  bytes: Uint8Array = new Uint8Array(0);
  view: DataView = new DataView(new ArrayBuffer(0));
  at = 0;
  end = 0;

  /** Moves to the change in `bytes[at, end)`. `view` covers the same bytes. */
  read(bytes: Uint8Array, view: DataView, at: number, end: number): this {
    this.bytes = bytes;
    this.view = view;
    this.at = at;
    this.end = end;
    return this;
  }

  get kind(): MergedKind {
    return this.bytes[this.at + 5]! as MergedKind;
  }

  get op(): ChangeOp {
    return this.bytes[this.at + 6]! as ChangeOp;
  }

  get replicaAt(): number {
    return this.at + REPLICA_AT;
  }

  get number(): number {
    return getU64(this.view, this.at + 24);
  }

  get decision(): number {
    return getU64(this.view, this.at + 32);
  }

  get nameAt(): number {
    return this.at + NAME_AT;
  }

  get nameEnd(): number {
    return this.nameAt + this.bytes[this.at + 7]!;
  }

  /** The number that an `add` adds. */
  get by(): bigint {
    return this.view.getBigInt64(this.nameEnd, true);
  }

  get stamp(): number {
    return getU64(this.view, this.nameEnd);
  }

  get keyAt(): number {
    return this.nameEnd + 12;
  }

  get keyEnd(): number {
    return this.keyAt + this.view.getUint16(this.nameEnd + 8, true);
  }

  /** Number of versions that the change replaces. */
  get replaced(): number {
    return this.view.getUint16(this.nameEnd + 10, true);
  }

  /** Position of the replica id and number of the replaced version `index`. */
  replacedAt(index: number): number {
    return this.keyEnd + index * REFERENCE_BYTES;
  }

  /** The number in the reference at `at`. */
  numberAt(at: number): number {
    return getU64(this.view, at + REPLICA_BYTES);
  }

  get valueAt(): number {
    return this.replacedAt(this.replaced);
  }
}
