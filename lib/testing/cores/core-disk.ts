import type { ConfigAt } from '../../core/config-stack.ts';
import type { AckOffer } from '../../core/effects.ts';
import type { Random } from '../../core/random.ts';
import type { CoreInit } from '../../core/state.ts';
import type { Config, HardState, Index, SnapshotMeta, Term } from '../../core/types.ts';
import { ModelLog, type ModelEntry } from '../checks/model-log.ts';
import { below } from '../story.ts';

export interface ModelWrite {
  readonly ticket: number;
  readonly hardState: HardState | null;
  readonly resetTo: { readonly index: Index; readonly term: Term } | null;
  readonly first: Index;
  readonly entries: readonly ModelEntry[];
  readonly ack: AckOffer | null;
}

/**
 * The disk of a core: its durable data and an ordered queue of pending writes. A crash keeps a prefix of the queue,
 * which may end within a write (hard state first, then some of its entries).
 */
export class CoreDisk {
  hardState: HardState = { term: 0, vote: 0 };
  readonly log: ModelLog = new ModelLog();
  snapshot: SnapshotMeta | null = null;
  /**
   * Set if a part of the log was lost from outside and has not been restored. `hole`: the log accepts nothing except a
   * restart after the snapshot; `short`: the log is consistent but incomplete.
   */
  damage: 'hole' | 'short' | null = null;
  #writes: ModelWrite[] = [];

  submit(write: ModelWrite): void {
    this.#writes.push(write);
  }

  get pending(): number {
    return this.#writes.length;
  }

  /** Completes the oldest pending write. */
  complete(): ModelWrite {
    const write = this.#writes.shift()!;
    this.#apply(write, write.entries.length);
    return write;
  }

  crash(random: Random): void {
    let keep = below(random, this.#writes.length + 1);
    for (const write of this.#writes) {
      if (keep-- > 0) {
        this.#apply(write, write.entries.length);
        continue;
      }
      // This is the interrupted write. If its reset was lost, nothing after it may count.
      if (random.next() < 0.5) this.#apply(write, below(random, write.entries.length));
      break;
    }
    this.#writes = [];
  }

  /** Simulates a crash that keeps none of the pending writes. */
  loseWrites(): void {
    this.#writes = [];
  }

  /** Destroys durable entries from a random one on. The node must be down. */
  rot(random: Random): void {
    const { log } = this;
    const keep = below(random, log.entries.length + 1);
    this.damage = random.next() < 0.5 ? 'hole' : 'short';
    if (this.damage === 'short') log.truncateFrom(log.prevIndex + keep + 1);
    else log.reset(this.snapshot?.index ?? 0, this.snapshot?.term ?? 0);
  }

  storeSnapshot(snapshot: SnapshotMeta): void {
    if (!this.snapshot || snapshot.index > this.snapshot.index) this.snapshot = snapshot;
  }

  /** Whether the entry `id` at `index` would survive a crash now, in the log or covered by a snapshot. */
  holds(index: Index, id: number): boolean {
    // A log that contradicts the snapshot is emptied at the next start, so the snapshot counts.
    return (this.snapshot?.index ?? 0) >= index || this.log.get(index)?.id === id;
  }

  /** The highest index that would survive a crash now. */
  get lastIndex(): Index {
    return Math.max(this.log.lastIndex, this.snapshot?.index ?? 0);
  }

  /** Returns the state a start finds. A log that does not reach the snapshot is emptied and restarts after it. */
  recover(bootstrap: Config, nowMs: number): CoreInit {
    const { log } = this;
    const meta = this.snapshot;
    if (meta && log.termAt(meta.index) !== meta.term) log.reset(meta.index, meta.term);
    const configs: ConfigAt[] = [];
    const termRuns: { first: Index; term: Term }[] = [];
    for (const e of log.entries) {
      if (termRuns.at(-1)?.term !== e.term) termRuns.push({ first: e.index, term: e.term });
      if (e.config) configs.push({ index: e.index, config: e.config });
    }
    return {
      hardState: this.hardState,
      snapshot: meta,
      prevIndex: log.prevIndex,
      prevTerm: log.prevTerm,
      termRuns,
      lastIndex: log.lastIndex,
      sizes: log.entries.map((e) => e.sizeBytes),
      configs,
      bootstrap,
      nowMs,
    };
  }

  #apply(write: ModelWrite, entries: number): void {
    if (write.hardState) this.hardState = write.hardState;
    if (write.resetTo) {
      this.log.reset(write.resetTo.index, write.resetTo.term);
      if (this.damage === 'hole') this.damage = 'short';
    }
    for (let i = 0; i < entries; i++) {
      const entry = write.entries[i]!;
      // The entry was compacted away while it was being written.
      if (entry.index <= this.log.prevIndex) continue;
      if (i === 0 || entry.index === this.log.prevIndex + 1) this.log.truncateFrom(entry.index);
      this.log.append(entry);
    }
  }
}
