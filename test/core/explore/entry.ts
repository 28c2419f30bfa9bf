import type { ConfigAt } from '../../../lib/core/config-stack.ts';
import type { StoredLog } from '../../../lib/core/state.ts';
import {
  type Config,
  EntryKind,
  type EntryMeta,
  type Index,
  type NodeId,
  type SnapshotMeta,
  type Term,
} from '../../../lib/core/types.ts';
import { Numbered } from './numbered.ts';

export const ENTRY_BYTES = 40;

const entries = new Numbered<Entry>();

/**
 * A log entry with its whole history, so a log and a snapshot are each just their last entry. Equal histories are the same
 * object.
 */
export class Entry {
  readonly index: Index;
  readonly term: Term;
  readonly meta: EntryMeta;
  /** The configuration in force at this entry. */
  readonly configAt: ConfigAt;
  /** The entries up to this one by index, including the origin at 0. */
  readonly history: readonly Entry[];
  readonly #number: number;

  private constructor(number: number, previous: Entry | null, meta: EntryMeta) {
    this.#number = number;
    this.history = [...(previous?.history ?? []), this];
    this.index = this.history.length - 1;
    this.term = meta.term;
    this.meta = meta;
    this.configAt = meta.config ? { index: this.index, config: meta.config } : previous!.configAt;
  }

  /** Returns the empty log of a cluster with this first configuration. */
  static origin(config: Config): Entry {
    const meta = { term: 0, kind: EntryKind.config, sizeBytes: 0, config };
    return entries.get(JSON.stringify(config), (number) => new Entry(number, null, meta));
  }

  followedBy(author: NodeId, term: Term, kind: EntryKind, config: Config | null): Entry {
    const key = `${this.#number} ${author} ${term} ${kind} ${JSON.stringify(config)}`;
    const meta = { term, kind, sizeBytes: ENTRY_BYTES, ...(config && { config }) };
    return entries.get(key, (number) => new Entry(number, this, meta));
  }

  at(index: Index): Entry {
    return this.history[index]!;
  }

  contains(other: Entry): boolean {
    return this.history[other.index] === other;
  }

  metasAfter(prevIndex: Index): EntryMeta[] {
    return this.history.slice(prevIndex + 1).map(({ meta }) => meta);
  }

  asSnapshot(): SnapshotMeta {
    const { index, term, configAt } = this;
    return { index, term, config: configAt.config, configIndex: configAt.index };
  }

  asStoredLog(prevIndex: Index): StoredLog {
    const kept = this.history.slice(prevIndex + 1);
    return {
      prevIndex,
      prevTerm: this.at(prevIndex).term,
      lastIndex: this.index,
      termRuns: kept.map(({ index, term }) => ({ first: index, term })),
      sizes: kept.map(() => ENTRY_BYTES),
      configs: kept.filter(({ meta }) => meta.config).map(({ configAt }) => configAt),
    };
  }

  /** The terms of the entries. A `c` marks a configuration. */
  toString(): string {
    return `[${this.metasAfter(0)
      .map(({ term, config }) => `${term}${config ? 'c' : ''}`)
      .join(' ')}]`;
  }

  toJSON(): number {
    return this.#number;
  }
}
