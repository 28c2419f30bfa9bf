/** The part of a `WatchHistory` that its node needs. */
export interface History {
  readonly bytes: number;
  /** Drops its oldest changes. Returns false if it has only the newest ones. */
  yieldOldest(): boolean;
}

const BY_NODE = new WeakMap<object, SharedHistory>();

/**
 * Keeps the histories of all namespaces of a node within one budget. With a budget each, twenty busy namespaces took all
 * memory from the node's cache. The largest history gives way, so a busy app does not cost a quiet one its changes.
 */
export class SharedHistory {
  /** Weak references, because a history is not told when its namespace is dropped or replaced by a snapshot. */
  readonly #histories = new Set<WeakRef<History>>();

  /** @param node any object that all machines of a node have in common */
  static of(node: object): SharedHistory {
    let shared = BY_NODE.get(node);
    if (shared === undefined) BY_NODE.set(node, (shared = new SharedHistory()));
    return shared;
  }

  get count(): number {
    return this.#histories.size;
  }

  join(history: History): void {
    this.#histories.add(new WeakRef(history));
  }

  /** Drops changes until all histories together have at most `maxBytes`. */
  trim(maxBytes: number): void {
    if (this.#histories.size < 2) return;
    for (;;) {
      let [bytes, largest] = [0, undefined as History | undefined];
      for (const reference of this.#histories) {
        const history = reference.deref();
        if (history === undefined) this.#histories.delete(reference);
        else {
          bytes += history.bytes;
          if (history.bytes > (largest?.bytes ?? 0)) largest = history;
        }
      }
      if (bytes <= maxBytes || !largest!.yieldOldest()) return;
    }
  }
}
