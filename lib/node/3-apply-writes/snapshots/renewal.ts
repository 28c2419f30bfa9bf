import type { Index } from '../../../core/types.ts';
import type { LogStore } from '../../../log/log-store.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { RenewalReason, SnapshotFacts } from './snapshot-reason.ts';

/** Election timeouts before the next attempt, after a failure. */
const RETRY_PAUSE = 5;
/** A log with this many segments may be scattered, whatever its size. */
const MANY_SEGMENTS = 64;
/** The size of the first segment; later ones are larger, unless a crash ended them. */
const SMALL_SEGMENT_BYTES = 4 << 20;

type RenewalDeps = Pick<CommonDeps, 'core' | 'log' | 'options' | 'wake'>;

/** Remembers that data on disk must be replaced, until a snapshot has done so. */
export class Renewal {
  /** Null unless a snapshot should be begun for this. */
  due: SnapshotFacts['renewal'] = null;
  /** Why a snapshot was begun, until one has succeeded. */
  begunFor: RenewalReason | null = null;
  /** Whether the entries that it covers must go. */
  replacesLog = false;
  readonly #deps: RenewalDeps;
  #through: Index = 0;
  /** The last entry at which a version of the machine began, as far as it has been seen here. A new cluster's is 2. */
  #versionIndex: Index = 2;
  #cancelRetry: (() => void) | null = null;

  constructor(deps: RenewalDeps) {
    this.#deps = deps;
    if (isScattered(deps.log, deps.options.snapshotLogBytes)) this.need('scattered log', deps.core.lastIndex);
  }

  /** `through` is the last entry of the data to replace. */
  need(reason: RenewalReason, through: Index = 0, replacesLog = true): void {
    this.replacesLog ||= replacesLog;
    this.#through = Math.max(this.#through, through);
    this.due = { reason, through: this.#through };
  }

  /** Requests the snapshot again, because the one that was begun has not replaced the data. */
  repeat(): void {
    if (this.begunFor !== null) this.need(this.begunFor, 0, false);
  }

  /** Called with the entry at which the machine's present version began. */
  noteVersion(index: Index): void {
    if (index <= this.#versionIndex) return;
    this.#versionIndex = index;
    this.need('new machine version');
  }

  begun(reason: RenewalReason): void {
    this.due = null;
    this.begunFor = reason;
  }

  /** Called after any snapshot that has succeeded. A repair may have needed one before all the data could be replaced. */
  succeeded(index: Index): void {
    this.close();
    if (this.due === null && index < this.#through) this.repeat();
    this.replacesLog &&= this.due !== null;
    this.begunFor = null;
  }

  /**
   * Called after any snapshot that has failed. Damage is not reported a second time, so without another attempt, an idle
   * node would keep running in memory but could not start again.
   */
  failed(): void {
    if (this.begunFor === null) return;
    const { electionTimeoutMs, runtime } = this.#deps.options;
    this.#cancelRetry?.();
    this.#cancelRetry = runtime.timer(RETRY_PAUSE * electionTimeoutMs, () => {
      this.repeat();
      this.#deps.wake();
    });
  }

  close(): void {
    this.#cancelRetry?.();
  }
}

/**
 * Whether the log consists of many small files, as after many crashes: each start after a crash begins a new segment.
 * Otherwise, a node that crashes every few seconds and writes little would fill its disk with them, long before its log
 * has grown enough for a snapshot.
 */
function isScattered(log: LogStore, snapshotLogBytes: number): boolean {
  const expectedBytes = Math.max(snapshotLogBytes, log.snapshots.latest?.sizeBytes ?? 0);
  return log.stats.segments > MANY_SEGMENTS + expectedBytes / SMALL_SEGMENT_BYTES;
}
