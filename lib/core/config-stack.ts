import type { Config, Index } from './types.ts';

export interface ConfigAt {
  readonly index: Index;
  readonly config: Config;
}

/**
 * The configurations in the log; the newest is in force. A configuration takes effect when its entry is
 * appended, committed or not (dissertation 4.1), so a truncation restores the previous one.
 */
export class ConfigStack {
  #stack: ConfigAt[];
  /** The entry of the last amendment that has been compacted away. */
  #foldedIndex: Index = 0;

  constructor(base: ConfigAt) {
    this.#stack = [base];
  }

  get current(): Config {
    return this.#stack[this.#stack.length - 1]!.config;
  }

  get currentIndex(): Index {
    return this.#stack[this.#stack.length - 1]!.index;
  }

  /** Returns the configuration in force at `index`. */
  at(index: Index): ConfigAt {
    let i = this.#stack.length - 1;
    while (i > 0 && this.#stack[i]!.index > index) i--;
    return this.#stack[i]!;
  }

  /**
   * Returns the last configuration that is certainly committed, and all after it. Each of them may be the newest one on
   * other nodes, and without some of those no leader can be elected.
   *
   * A joint configuration ends only once it is committed, so its successor proves as much. This matters after a restart,
   * when the commit index is not known yet.
   */
  sinceCommitted(commitIndex: Index): readonly ConfigAt[] {
    const isCommitted = ({ index, config }: ConfigAt, at: number): boolean =>
      index <= commitIndex || (config.outgoing.length > 0 && at + 1 < this.#stack.length);
    return this.#stack.slice(Math.max(this.#stack.findLastIndex(isCommitted), 0));
  }

  /** Returns how far a follower may commit whose log is known up to `last`. See `Amendment`. */
  commitLimit(last: Index): Index {
    let limit = last < this.#foldedIndex ? 0 : Infinity;
    for (let i = this.#stack.length - 1; i >= 0 && this.#stack[i]!.index > last; i--)
      limit = Math.min(limit, (this.#stack[i]!.config.amendment?.index ?? Infinity) - 1);
    return limit;
  }

  push(index: Index, config: Config): void {
    this.#stack.push({ index, config });
  }

  truncateFrom(index: Index): void {
    while (this.#stack.length > 1 && this.#stack[this.#stack.length - 1]!.index >= index) this.#stack.pop();
  }

  /** Folds all configurations at or below `index` into one base. */
  compactTo(index: Index): void {
    const base = this.at(index);
    for (const folded of this.#stack) if (folded.index < base.index) this.fold(folded);
    this.#stack = [base, ...this.#stack.filter((c) => c.index > base.index)];
  }

  /** Notes a configuration before the base. */
  fold({ index, config }: ConfigAt): void {
    if (config.amendment !== undefined) this.#foldedIndex = Math.max(this.#foldedIndex, index);
  }

  reset(base: ConfigAt): void {
    this.#stack = [base];
  }

  all(): readonly ConfigAt[] {
    return this.#stack;
  }
}
