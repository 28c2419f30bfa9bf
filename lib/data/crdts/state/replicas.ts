import { copyOf, readU32, writeU32 } from '../../../../protocol/byte-writer.ts';

/** Size of a replica's id. */
export const REPLICA_BYTES = 16;
const RANDOM_BYTES = 12;

/**
 * Creates the id of the replica that one run of a node writes as: the node's id and 12 random bytes. Generate new
 * ones at every start, at least the last eight: otherwise a copied or restored directory would reuse change numbers of
 * the original.
 */
export function replicaId(node: number, random: Uint8Array): Uint8Array {
  if (random.length !== RANDOM_BYTES) throw new TypeError(`A replica needs ${RANDOM_BYTES} random bytes.`);
  const id = new Uint8Array(REPLICA_BYTES);
  writeU32(id, 0, node);
  id.set(random, 4);
  return id;
}

/** Returns the id of the node that a replica belongs to. */
export function nodeOfReplica(id: Uint8Array): number {
  return readU32(id, 0);
}

/** Returns a replica's id as a text that can serve as a key. */
function replicaKey(bytes: Uint8Array, at = 0): string {
  let key = '';
  for (let i = 0; i < REPLICA_BYTES; i++) key += String.fromCharCode(bytes[at + i]!);
  return key;
}

/** Returns a copy of the replica id at `bytes[at]`. */
export function copyReplica(bytes: Uint8Array, at: number): Uint8Array {
  return copyOf(bytes, at, at + REPLICA_BYTES);
}

export function isReplicaAt(id: Uint8Array, bytes: Uint8Array, at: number): boolean {
  for (let i = REPLICA_BYTES - 1; i >= 0; i--) if (id[i] !== bytes[at + i]) return false;
  return true;
}

/** One run of a node, and what is known here of its changes. */
export interface KnownReplica {
  /** Its index in the table, by which values in memory refer to it. */
  readonly slot: number;
  readonly id: Uint8Array;
  /** A different number for each replica, for use in hashes. */
  readonly mark: number;
  /** The state contains all of its changes up to this number. */
  seen: number;
  /** The highest change number that any received state contains; it may be ahead of `seen`. */
  told: number;
  /** Number of the decision that retired it; 0: it is not retired. */
  retiredBy: number;
  /** Number of its last change, once it is retired. */
  last: number;
}

/**
 * All replicas that have ever changed anything. Replicas that have ended stay in the table, at a cost of about a
 * hundred bytes each: values that they wrote may still exist, and a copy of an old directory may send their changes
 * again.
 */
export class Replicas {
  readonly list: KnownReplica[] = [];
  /**
   * For retirements up to this decision, this node has all changes of the retired replicas, so their counts can be
   * added up.
   */
  foldable = 0;
  readonly #byId = new Map<string, KnownReplica>();
  /** Retired replicas that are not foldable yet, in the order of their decisions. */
  #unfolded: KnownReplica[] = [];
  #last: KnownReplica | null = null;

  /** Returns the replica with the id at `bytes[at]`, and adds it to the table if it is new. */
  at(bytes: Uint8Array, at: number): KnownReplica {
    const last = this.#last;
    if (last !== null && isReplicaAt(last.id, bytes, at)) return last;
    const key = replicaKey(bytes, at);
    return (this.#last = this.#byId.get(key) ?? this.#enter(key, copyReplica(bytes, at)));
  }

  /** Whether a replica is retired and all of its changes are here. */
  isClosed(replica: KnownReplica): boolean {
    return replica.retiredBy > 0 && replica.seen >= replica.last;
  }

  retire(replica: KnownReplica, decision: number, last: number): void {
    if (replica.retiredBy > 0) return;
    replica.retiredBy = decision;
    replica.last = last;
    this.#unfolded.push(replica);
  }

  /** Updates `foldable`. Call this after decisions, and when changes of a retired replica have arrived. */
  fold(decision: number): void {
    const open = this.#unfolded.findIndex((replica) => !this.isClosed(replica));
    this.#unfolded = open < 0 ? [] : this.#unfolded.slice(open);
    this.foldable = this.#unfolded.length === 0 ? decision : this.#unfolded[0]!.retiredBy - 1;
  }

  /** Called when the replicas have been read from a snapshot. */
  restored(decision: number): void {
    this.#unfolded = this.list
      .filter(({ retiredBy }) => retiredBy > 0)
      .sort((a, b) => a.retiredBy - b.retiredBy);
    this.fold(decision);
  }

  #enter(key: string, id: Uint8Array): KnownReplica {
    const mark = readU32(id, 4) ^ readU32(id, 8);
    const replica: KnownReplica = {
      slot: this.list.length,
      id,
      mark,
      seen: 0,
      told: 0,
      retiredBy: 0,
      last: 0,
    };
    this.list.push(replica);
    this.#byId.set(key, replica);
    return replica;
  }
}
