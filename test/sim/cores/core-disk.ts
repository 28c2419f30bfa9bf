import type { ConfigAt } from '../../../lib/core/config-stack.ts';
import type { AckOffer } from '../../../lib/core/effects.ts';
import type { Random } from '../../../lib/core/random.ts';
import { type DamagedEnd, type EndReport, endToReport } from '../../../lib/core/recovery/log-ends.ts';
import type { CoreInit, StoredLog } from '../../../lib/core/state.ts';
import type { Config, EntryId, Index, NodeId, SnapshotMeta, Term } from '../../../lib/core/types.ts';
import { ModelDisk, type ModelLog, type ModelWrite } from '../../../lib/testing/checks/model-log.ts';
import { below } from '../../../lib/testing/scenario.ts';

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
   * restart after the snapshot; `short`: the log is consistent but incomplete; `votes`: the vote file was lost, and
   * perhaps the end of the log with it.
   */
  damage: 'hole' | 'short' | 'votes' | null = null;
  /** The entry with which the log ended before a `hole`, if the node can tell. */
  ending: DamagedEnd | null = null;
  /** What is left of the log after a `hole` that can be repaired. */
  hiddenLog: ModelLog | null = null;
  #writes: CoreWrite[] = [];
  /** What waits for a pending write. */
  #waiting: { readonly write: CoreWrite; readonly action: () => void }[] = [];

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
    while (this.#waiting[0]?.write === write) this.#waiting.shift()!.action();
    return write;
  }

  /** Runs `action` when the writes that are pending now are complete. */
  afterWrites(action: () => void): void {
    const write = this.#writes.at(-1);
    if (write === undefined) action();
    else this.#waiting.push({ write, action });
  }

  get reportedEnd(): Omit<EndReport, 'term'> {
    const { damage, ending, snapshot } = this;
    const isDamaged = damage === 'hole';
    const mark = damage === 'short' ? 'entries' : damage === 'votes' ? 'votes' : 'none';
    const last = isDamaged ? (snapshot ?? { index: 0, term: 0 }) : endOf(this.log);
    return endToReport({ mark, isDamaged, last, ending });
  }

  /** Whether the damage may have destroyed something, as opposed to hiding it. */
  get hasLostData(): boolean {
    return this.damage !== null && (this.hiddenLog === null || !this.ending!.isSeen);
  }

  get newestConfig(): Config | undefined {
    const { entries } = this.hiddenLog ?? this.log;
    return entries.findLast(({ config }) => config !== null)?.config ?? this.snapshot?.config;
  }

  crash(random: Random): void {
    this.#waiting = [];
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
    this.ending = knowsEnd && this.damage === 'hole' ? { ...endOf(log), isExact: true, isSeen: true } : null;
    if (this.damage === 'short') log.truncateFrom(log.prevIndex + keep + 1);
    else log.reset(this.snapshot?.index ?? 0, this.snapshot?.term ?? 0);
  }

  /** Makes the log unreadable until `replaceLog`. The node must be down. */
  hideLog(knowledge: Pick<DamagedEnd, 'isExact' | 'isSeen'>): void {
    const { log } = this;
    this.#fitToSnapshot(log);
    this.damage = 'hole';
    this.hiddenLog = log.clone();
    this.ending = { ...endOf(log), ...knowledge };
    log.reset(this.snapshot?.index ?? 0, this.snapshot?.term ?? 0);
  }

  /**
   * Destroys up to `count` of the last entries without a trace. An entry that made node `id` the only voter is spared,
   * because nothing could tell the node that it has committed alone (docs/internals/consensus.md).
   */
  loseTail(count: number, id: NodeId): void {
    const { log } = this;
    this.#fitToSnapshot(log);
    const alone = log.entries.findLast(
      ({ config }) => config?.voters.length === 1 && config.voters[0] === id,
    );
    log.truncateFrom(1 + Math.max(log.lastIndex - count, alone?.index ?? 0, this.snapshot?.index ?? 0));
  }

  /** Destroys the vote file, and the log's own record of the last vote. */
  loseVotes(): void {
    this.damage = 'votes';
    this.hardState = { term: this.hardState.term, vote: 0 };
  }

  replaceLog(log: ModelLog): StoredLog {
    Object.assign(this.log, log.clone());
    this.clearDamage();
    return this.#storedLog();
  }

  clearDamage(): void {
    this.damage = this.hiddenLog = this.ending = null;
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
    this.ending = this.hiddenLog = null;
  }
}

function endOf(log: ModelLog): EntryId {
  return { index: log.lastIndex, term: log.lastTerm };
}
