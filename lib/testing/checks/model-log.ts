import type { Config, EntryKind, HardState, Index, SnapshotMeta, Term } from '../../core/types.ts';

/** An entry as the simulator knows it: `id` stands for its bytes and is unique to each entry ever created. */
export interface ModelEntry {
  readonly index: Index;
  readonly term: Term;
  readonly kind: EntryKind;
  readonly id: number;
  readonly sizeBytes: number;
  readonly config: Config | null;
}

/** A log in its simplest form: an array of entries after (prevIndex, prevTerm). */
export class ModelLog {
  prevIndex: Index = 0;
  prevTerm: Term = 0;
  entries: ModelEntry[] = [];

  get lastIndex(): Index {
    return this.prevIndex + this.entries.length;
  }

  get lastTerm(): Term {
    return this.entries.at(-1)?.term ?? this.prevTerm;
  }

  get(index: Index): ModelEntry | undefined {
    return this.entries[index - this.prevIndex - 1];
  }

  /** Returns −1 if the log does not have the entry. */
  termAt(index: Index): Term {
    return index === this.prevIndex ? this.prevTerm : (this.get(index)?.term ?? -1);
  }

  slice(first: Index, last: Index): ModelEntry[] {
    return this.entries.slice(first - this.prevIndex - 1, last - this.prevIndex);
  }

  append(entry: ModelEntry): void {
    if (entry.index !== this.lastIndex + 1) {
      throw new Error(`entry ${entry.index} does not follow ${this.lastIndex}`);
    }
    this.entries.push(entry);
  }

  truncateFrom(index: Index): void {
    this.entries.length = Math.min(this.entries.length, Math.max(0, index - this.prevIndex - 1));
  }

  compactTo(index: Index): void {
    if (index <= this.prevIndex) return;
    const term = this.termAt(index);
    if (term < 0) throw new Error(`compaction to ${index}, log is ${this.prevIndex}…${this.lastIndex}`);
    this.entries.splice(0, index - this.prevIndex);
    this.prevIndex = index;
    this.prevTerm = term;
  }

  clone(): ModelLog {
    return Object.assign(new ModelLog(), this, { entries: [...this.entries] });
  }

  reset(index: Index, term: Term): void {
    this.entries = [];
    this.prevIndex = index;
    this.prevTerm = term;
  }
}

export interface ModelWrite {
  readonly ticket: number;
  readonly hardState: HardState | null;
  readonly resetTo: { readonly index: Index; readonly term: Term } | null;
  readonly entries: readonly ModelEntry[];
}

/** What would be on a node's disk after a crash now. */
export class ModelDisk {
  hardState: HardState = { term: 0, vote: 0 };
  readonly log: ModelLog = new ModelLog();
  snapshot: SnapshotMeta | null = null;

  get lastIndex(): Index {
    return Math.max(this.log.lastIndex, this.snapshot?.index ?? 0);
  }

  /** Whether the entry `id` at `index` is in the log, or covered by the snapshot. */
  holds(index: Index, id: number): boolean {
    // A log that contradicts the snapshot is emptied at the next start, so the snapshot counts.
    return (this.snapshot?.index ?? 0) >= index || this.log.get(index)?.id === id;
  }

  /** Makes a write durable. Its entries replace the tail of the log from their first index on. */
  store({ hardState, resetTo, entries }: ModelWrite): void {
    if (hardState) this.hardState = hardState;
    if (resetTo) this.log.reset(resetTo.index, resetTo.term);
    for (const entry of entries) {
      // The entry was compacted away while it was being written.
      if (entry.index <= this.log.prevIndex) continue;
      this.log.truncateFrom(entry.index);
      this.log.append(entry);
    }
  }
}
