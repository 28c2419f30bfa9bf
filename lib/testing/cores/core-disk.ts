import type { ConfigAt } from '../../core/config-stack.ts';
import type { AckOffer } from '../../core/effects.ts';
import type { Random } from '../../core/random.ts';
import type { CoreInit, StoredLog } from '../../core/state.ts';
import type { Config, EntryId, Index, SnapshotMeta, Term } from '../../core/types.ts';
import { ModelDisk, type ModelLog, type ModelWrite } from '../checks/model-log.ts';
import { below } from '../scenario.ts';

export interface CoreWrite extends ModelWrite {
  readonly ack: AckOffer | null;
}

/**
 * The disk of a core: its durable data and an ordered queue of pending writes. A crash keeps a prefix of the queue,
 * which may end within a write (hard state first, then some of its entries).
 */
export class CoreDisk extends ModelDisk {
  /**
   * Set if a part of the log was lost from outside and has not been restored. `hole`: the log accepts nothing except a
   * restart after the snapshot; `short`: the log is consistent but incomplete.
   */
  damage: 'hole' | 'short' | null = null;
  /** The entry with which the log ended before a `hole`, if the node can tell. */
  lostEnd: EntryId | null = null;
  /** The log before a `hole` that can be repaired. */
  hiddenLog: ModelLog | null = null;
  #writes: CoreWrite[] = [];

  submit(write: CoreWrite): void {
    this.#writes.push(write);
  }

  get pending(): number {
    return this.#writes.length;
  }

  /** Completes the oldest pending write. */
  complete(): CoreWrite {
    const write = this.#writes.shift()!;
    this.store(write);
    return write;
  }

  crash(random: Random): void {
    for (let kept = below(random, this.pending + 1); kept > 0; kept--) this.complete();
    const [torn] = this.#writes;
    // If the reset of the interrupted write was lost, nothing after it may count.
    if (torn && random.next() < 0.5)
      this.store({ ...torn, entries: torn.entries.slice(0, below(random, torn.entries.length)) });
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
    const knowsEnd = this.damage === null && keep % 2 === 0;
    this.damage = random.next() < 0.5 ? 'hole' : 'short';
    this.lostEnd = knowsEnd && this.damage === 'hole' ? { index: log.lastIndex, term: log.lastTerm } : null;
    if (this.damage === 'short') log.truncateFrom(log.prevIndex + keep + 1);
    else log.reset(this.snapshot?.index ?? 0, this.snapshot?.term ?? 0);
  }

  /** Makes the log unreadable until `mend`. The node must be down. */
  hideLog(): void {
    const { log } = this;
    this.#fitToSnapshot(log);
    this.damage = 'hole';
    this.hiddenLog = log.clone();
    this.lostEnd = { index: log.lastIndex, term: log.lastTerm };
    log.reset(this.snapshot?.index ?? 0, this.snapshot?.term ?? 0);
  }

  /** Brings the hidden log back. */
  mend(): StoredLog {
    Object.assign(this.log, this.hiddenLog);
    this.damage = this.hiddenLog = this.lostEnd = null;
    return this.#storedLog();
  }

  storeSnapshot(snapshot: SnapshotMeta): void {
    if (!this.snapshot || snapshot.index > this.snapshot.index) this.snapshot = snapshot;
  }

  /** Returns the state a start finds. */
  recover(bootstrap: Config, nowMs: number): CoreInit {
    this.#fitToSnapshot(this.log);
    if (this.hiddenLog !== null) this.#fitToSnapshot(this.hiddenLog);
    return { hardState: this.hardState, snapshot: this.snapshot, ...this.#storedLog(), bootstrap, nowMs };
  }

  /** A log that does not reach the snapshot is emptied and restarts after it. */
  #fitToSnapshot(log: ModelLog): void {
    const meta = this.snapshot;
    if (meta && log.termAt(meta.index) !== meta.term) log.reset(meta.index, meta.term);
  }

  #storedLog(): StoredLog {
    const { log } = this;
    const configs: ConfigAt[] = [];
    const termRuns: { first: Index; term: Term }[] = [];
    for (const e of log.entries) {
      if (termRuns.at(-1)?.term !== e.term) termRuns.push({ first: e.index, term: e.term });
      if (e.config) configs.push({ index: e.index, config: e.config });
    }
    return {
      prevIndex: log.prevIndex,
      prevTerm: log.prevTerm,
      termRuns,
      lastIndex: log.lastIndex,
      sizes: log.entries.map((e) => e.sizeBytes),
      configs,
    };
  }

  override store(write: ModelWrite): void {
    super.store(write);
    if (!write.resetTo || this.damage !== 'hole') return;
    this.damage = 'short';
    this.lostEnd = null;
  }
}
