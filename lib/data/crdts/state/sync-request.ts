import { ByteWriter, copyOf, getU64, readU32, viewOf } from '../../../../protocol/byte-writer.ts';
import { malformed } from './change-record.ts';
import type { MergeState } from './merge-state.ts';
import { readPosition, writePosition } from './position.ts';
import { copyReplica, isReplicaAt, nodeOfReplica, REPLICA_BYTES, type Replicas } from './replicas.ts';
import type { ComparisonProgress } from './slice.ts';
import { isEmptyVector, VersionVector, writeVector } from './version-vector.ts';

/*
 * A sync request: a description of the data that a node has, from which another node can tell what it lacks:
 * | format u8 | flags u8 | 0 u16 | hash u32 | hash u32 | settled u64 | replica 16 | vector | position | start |
 *
 * `replica` is the replica that the node writes as. If a comparison is in progress, it continues at
 * `position`, and `start` identifies it (`slice.ts`). Otherwise the request ends with an empty position.
 */
const FORMAT = 1;
const HASH_AT = 4;
const SETTLED_AT = 12;
const REPLICA_AT = 20;
const VECTOR_AT: number = REPLICA_AT + REPLICA_BYTES;

const Flag = {
  /** A comparison with another node is in progress: do not begin a second one. */
  comparing: 1,
  /** The hash belongs to a state that contains exactly the changes in the vector. */
  hashed: 2,
  /** See `mayRegain`. */
  gap: 4,
} as const;

/**
 * @param continues whether the sync request asks for the next slice of `comparison`, which is null if none is
 * in progress
 */
export function writeSyncRequest(
  { replica, replicas, decisions, store }: MergeState,
  comparison: ComparisonProgress | null,
  continues: boolean,
  hasGap: boolean,
): Uint8Array {
  const hash = replicas.list.every(({ seen, told }) => seen >= told) ? store.hash : null;
  const progress = continues ? comparison : null;
  const out = new ByteWriter(256);
  const flags =
    (comparison === null ? 0 : Flag.comparing) | (hash === null ? 0 : Flag.hashed) | (hasGap ? Flag.gap : 0);
  out.u8(FORMAT).u8(flags).u16(0);
  out
    .u32(hash?.[0] ?? 0)
    .u32(hash?.[1] ?? 0)
    .u64(decisions.settled)
    .bytes(replica);
  writeVector(out, replicas, decisions.latest);
  writePosition(out, progress?.from ?? null);
  if (progress !== null) out.bytes(progress.start);
  return out.take();
}

/** Whether the node that asks has never seen a change or a decision. */
export function hasSeenNothing(request: Uint8Array): boolean {
  return isEmptyVector(request, VECTOR_AT);
}

/** A decoded sync request. */
export class SyncRequest {
  /** The replica that the node writes as. */
  readonly replica: Uint8Array;
  readonly vector: VersionVector;
  readonly settled: number;
  /** The point at which the node's comparison with this node continues. */
  readonly progress: ComparisonProgress | null;
  /** The state's hash as a text; null if the state contains more changes than the vector lists. */
  readonly hash: string | null;
  readonly isComparing: boolean;
  readonly #hasGap: boolean;

  /**
   * `asked` is the replica that receives the sync request. It only continues comparisons that it began
   * itself.
   */
  constructor(bytes: Uint8Array, replicas: Replicas, asked: Uint8Array | null = null) {
    if (bytes[0] !== FORMAT || bytes.length < VECTOR_AT)
      throw malformed(`unknown sync request format ${bytes[0] ?? 0}`);
    const flags = bytes[1]!;
    this.isComparing = (flags & Flag.comparing) !== 0;
    this.#hasGap = (flags & Flag.gap) !== 0;
    const hash = `${readU32(bytes, HASH_AT).toString(16)}-${readU32(bytes, HASH_AT + 4).toString(16)}`;
    this.hash = (flags & Flag.hashed) === 0 ? null : hash;
    this.settled = getU64(viewOf(bytes), SETTLED_AT);
    this.replica = copyReplica(bytes, REPLICA_AT);
    this.vector = new VersionVector(bytes, VECTOR_AT, replicas);
    const [from, at] = readPosition(bytes, this.vector.end);
    const isOwn = from !== null && asked !== null && isReplicaAt(asked, bytes, at);
    this.progress = isOwn ? { from, start: copyOf(bytes, at) } : null;
  }

  /**
   * Whether the node wrote as this replica before it lost a part of its journal, which may come back with more changes. Its
   * replicas since then share their first four random bytes.
   */
  mayRegain(id: Uint8Array): boolean {
    const isOwn = nodeOfReplica(id) === nodeOfReplica(this.replica);
    return this.#hasGap && isOwn && readU32(id, 4) !== readU32(this.replica, 4);
  }
}
