/**
 * Where a continuous backup keeps its objects. A directory and S3 are built in; implement this for anything else. Names
 * consist of ASCII letters, digits, `.`, `-` and `/`. A method that fails is called again later. Its error is logged, so
 * it must hold no secret. `signal` aborts when the call has taken too long, or the node stops. The store owns the bytes that
 * it receives, and the node copies those that `get` returns.
 */
export interface BackupStore {
  /** Stores an object, whole or not at all. When this resolves, the object is durable and `list` shows it. */
  put(name: string, bytes: Uint8Array, signal: AbortSignal): Promise<void>;
  /** Resolves to null if there is no such object. */
  get(name: string, signal: AbortSignal): Promise<Uint8Array | null>;
  /** Returns the first names that begin with `prefix` and sort after `after`, in ascending order. */
  list(prefix: string, after: string, signal: AbortSignal): Promise<BackupPage>;
  /** Succeeds if there is no such object, too. */
  delete(name: string, signal: AbortSignal): Promise<void>;
  /** Like `put`, but resolves to false and changes nothing if the object exists. Only `restoreIfEmpty` needs it. */
  create?(name: string, bytes: Uint8Array, signal: AbortSignal): Promise<boolean>;
}

/** One answer of `BackupStore.list`. */
export interface BackupPage {
  readonly names: readonly string[];
  /** Whether further names may follow the last of these. */
  readonly hasMore: boolean;
}

/** @internal A transient failure, such as throttling. */
export class TransientFailure extends Error {}
