import type { Runtime } from '../../../util/runtime.ts';
import type { LatencySummary } from '../../1-sensors/health/latency.ts';

/** The figures that a node records each second. */
export const FIGURES = [
  'writes',
  'answered',
  'refused',
  'commitMs',
  'commitMostMs',
  'syncMs',
  'syncMostMs',
  'waitingBytes',
  'behind',
  'connections',
  'busy',
  'diskFreeBytes',
] as const;
export type Figure = (typeof FIGURES)[number];

/** The current figures of a node: totals since its start, and measurements since the last call. */
export interface Measured {
  /** Write frames that the cluster has applied. */
  readonly writes: number;
  readonly commit: LatencySummary | null;
  readonly sync: LatencySummary | null;
  readonly waitingBytes: number;
  /** Committed entries that are not applied yet. */
  readonly behind: number;
  readonly commitIndex: number;
  /** The last entry of the log. */
  readonly lastIndex: number;
  /** 0 if it is not known. */
  readonly diskFreeBytes: number;
}

/** The counters of the server in front of a node. */
export interface ServedClients {
  /** Number of answered requests since the start, and of those that were refused or have an unknown outcome. */
  readonly answered: number;
  readonly refused: number;
  readonly connections: number;
}

export const STEP_MS = 1_000;
/** Number of seconds that are kept. */
export const KEPT_SECONDS = 900;
/** A row also has the commit index, which tells how old an entry is. */
const COLUMNS = [...FIGURES, 'commitIndex'] as const;
type Row = Readonly<Record<(typeof COLUMNS)[number], number>>;
const WIDTH = COLUMNS.length;
const NO_CLIENTS: ServedClients = { answered: 0, refused: 0, connections: 0 };

/**
 * Records a dozen figures each second, for the last 15 minutes: some 90 KB.
 *
 * It has no timer. A second is recorded by the first turn after it, and an idle node is not woken for that. Seconds
 * without a turn are filled in later, because nothing can have happened in them.
 */
export class Recorder {
  readonly #runtime: Runtime;
  readonly #measure: () => Measured;
  readonly #rows = new Float64Array(KEPT_SECONDS * WIDTH).fill(NaN);
  readonly #startMs: number;
  /** The current second, counted from the start. */
  #second = 0;
  #dueMs: number;
  #writes: number;
  /** The end of the log at the start. A follower applies these old writes only when a leader says that they count. */
  readonly #oldIndex: number;
  /** Whether old writes were applied in the current second. */
  #isOld: boolean;
  #clients = NO_CLIENTS;
  #busyMs: number;
  #measuredMs: number;
  /** The latest stall of this process. */
  #stall = { fromMs: 0, toMs: 0 };
  /** Set by the server in front of the node. */
  clients: () => ServedClients = () => NO_CLIENTS;

  constructor(runtime: Runtime, measure: () => Measured) {
    this.#runtime = runtime;
    this.#measure = measure;
    this.#startMs = runtime.now();
    this.#dueMs = this.#startMs + STEP_MS;
    this.#busyMs = runtime.busyMs();
    this.#measuredMs = this.#startMs;
    const first = measure();
    this.#writes = first.writes;
    this.#oldIndex = first.lastIndex;
    this.#isOld = first.commitIndex - first.behind < first.lastIndex;
  }

  /** Called when this process has just been stalled. It has no figures for that time. */
  stalled(nowMs: number, durationMs: number): void {
    this.#stall = { fromMs: nowMs - durationMs, toMs: nowMs };
  }

  /** When `record` has the next second to record. */
  get dueMs(): number {
    return this.#dueMs;
  }

  /** Records the seconds that have passed. */
  record(nowMs: number): void {
    if (nowMs < this.#dueMs) return;
    const measured = this.#measure();
    const clients = this.clients();
    const busyMs = this.#runtime.busyMs();
    const busy = Math.min(1, (busyMs - this.#busyMs) / (nowMs - this.#measuredMs));
    const { commit, sync, waitingBytes, behind, commitIndex, diskFreeBytes } = measured;
    const idle: Row = {
      writes: 0,
      answered: 0,
      refused: 0,
      commitMs: NaN,
      commitMostMs: NaN,
      syncMs: NaN,
      syncMostMs: NaN,
      waitingBytes,
      behind,
      connections: clients.connections,
      busy,
      diskFreeBytes: diskFreeBytes === 0 ? NaN : diskFreeBytes,
      commitIndex,
    };
    const active: Row = {
      ...idle,
      writes: this.#isOld ? NaN : measured.writes - this.#writes,
      answered: clients.answered - this.#clients.answered,
      refused: clients.refused - this.#clients.refused,
      ...(commit && { commitMs: commit.medianMs, commitMostMs: commit.mostMs }),
      ...(sync && { syncMs: sync.medianMs, syncMostMs: sync.mostMs }),
    };
    const next = Math.floor((nowMs - this.#startMs) / STEP_MS);
    // Everything since the last call belongs to the second that was current then, because later events would have
    // caused a turn and a call in their own second.
    for (let second = Math.max(this.#second, next - KEPT_SECONDS); second < next; second++)
      this.#write(second, second === this.#second ? active : idle);
    this.#second = next;
    this.#dueMs = this.#startMs + (next + 1) * STEP_MS;
    this.#writes = measured.writes;
    this.#isOld &&= commitIndex - behind < this.#oldIndex;
    this.#clients = clients;
    this.#busyMs = busyMs;
    this.#measuredMs = nowMs;
  }

  /** Returns the figure of the second that lies `ago` seconds before the last complete one; NaN if there is none. */
  figure(name: Figure, ago = 0): number {
    return this.#value(ago, name);
  }

  /** When the last complete second began, in milliseconds since 1970. */
  get newestMs(): number {
    const beganMs = this.#startMs + (this.#second - 1) * STEP_MS;
    return Math.round(this.#runtime.wallNow() - (this.#runtime.now() - beganMs));
  }

  /** Returns for how long the entry at `index` has been committed; null if that is longer than the recorded time. */
  committedForMs(index: number): number | null {
    for (let ago = 0; ago < KEPT_SECONDS; ago++) {
      const commitIndex = this.#value(ago, 'commitIndex');
      if (!(commitIndex >= index)) return Number.isNaN(commitIndex) ? null : ago * STEP_MS;
    }
    return null;
  }

  #value(ago: number, column: keyof Row): number {
    const second = this.#second - 1 - ago;
    if (second < 0 || ago >= KEPT_SECONDS) return NaN;
    return this.#rows[(second % KEPT_SECONDS) * WIDTH + COLUMNS.indexOf(column)]!;
  }

  #write(second: number, row: Row): void {
    const fromMs = this.#startMs + second * STEP_MS;
    const isStill = this.#stall.fromMs <= fromMs && this.#stall.toMs >= fromMs + STEP_MS;
    const at = (second % KEPT_SECONDS) * WIDTH;
    for (const [i, column] of COLUMNS.entries()) this.#rows[at + i] = isStill ? NaN : row[column];
  }
}
