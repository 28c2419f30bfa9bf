/** Clients that wait at the leader until `command` has something to take. */
export interface CommandWaiters {
  readonly command: Uint8Array;
  readonly count: number;
  /** The sessions of those that have named theirs. */
  readonly sessionIds?: readonly number[] | undefined;
}

/** What only the node knows. */
export interface WorkContext {
  /** The cluster's clock. */
  readonly timeMs: number;
  /** Null unless the node leads. */
  readonly waiters: readonly CommandWaiters[] | null;
}
