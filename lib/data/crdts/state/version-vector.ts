import { type ByteWriter, getU64, viewOf } from '../../../../protocol/byte-writer.ts';
import { type KnownReplica, REPLICA_BYTES, type Replicas } from './replicas.ts';

const HEADER_BYTES = 12;
const ENTRY_BYTES = REPLICA_BYTES + 8;

/**
 * A list of the changes that a node has: `| decision u64 | count u32 | { replica 16 | number u64 } … |`. Replicas that
 * were retired by decisions up to `decision` are left out if the node has all of their changes.
 */
export class VersionVector {
  /** Number of the last decision that the node has applied. */
  readonly decision: number;
  /** Offset at which the vector ends in the bytes from which it was decoded. */
  readonly end: number;
  readonly #seen = new Map<number, number>();

  constructor(bytes: Uint8Array, at: number, replicas: Replicas) {
    const view = viewOf(bytes);
    this.decision = getU64(view, at);
    this.end = at + HEADER_BYTES + view.getUint32(at + 8, true) * ENTRY_BYTES;
    for (at += HEADER_BYTES; at < this.end; at += ENTRY_BYTES)
      this.#seen.set(replicas.at(bytes, at).slot, getU64(view, at + REPLICA_BYTES));
  }

  /** Returns the number up to which the node has all changes of a replica. */
  seenOf({ slot, retiredBy, last }: KnownReplica): number {
    return this.#seen.get(slot) ?? (retiredBy > 0 && retiredBy <= this.decision ? last : 0);
  }

  /** The last decision up to which the node has all changes of all retired replicas. */
  foldable({ list }: Replicas): number {
    let foldable = this.decision;
    for (const [slot, seen] of this.#seen) {
      const { retiredBy, last } = list[slot]!;
      if (retiredBy > 0 && seen < last) foldable = Math.min(foldable, retiredBy - 1);
    }
    return foldable;
  }

  /** Whether the node has a change. */
  has(replica: KnownReplica, number: number): boolean {
    return number <= this.seenOf(replica);
  }
}

export function isEmptyVector(bytes: Uint8Array, at: number): boolean {
  return bytes.subarray(at, at + HEADER_BYTES).every((byte) => byte === 0);
}

/** Writes what this node has. A retired replica is listed if any of its changes are missing, even if all are. */
export function writeVector(out: ByteWriter, replicas: Replicas, decision: number): void {
  out.u64(decision);
  const at = out.position;
  let count = 0;
  out.u32(0);
  for (const replica of replicas.list) {
    if (replica.retiredBy > 0 ? replicas.isClosed(replica) : replica.seen === 0) continue;
    out.bytes(replica.id).u64(replica.seen);
    count++;
  }
  out.patchU32(at, count);
}
