import type { RaftCore } from '../../../core/raft-core.ts';
import type { Index } from '../../../core/types.ts';
import type { Applier } from './applier.ts';
import type { Holds } from '../../0-base/holds/holds.ts';
import { type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

/** A node with this backlog is behind: it says so, avoids leadership, and may skip its log with a snapshot. */
export const BEHIND_MS = 1_000;
/** The speed is that of the last one or two periods of this length. */
const PERIOD_MS = 1_000;
/** Waits between two entries count as work, up to these limits. A longer wait is an outage, which says nothing about speed. */
const MAX_WAIT_MS = { usual: 100, pageWrites: 1_000, held: 0 } as const;
/** The size of a longer backlog is extrapolated from this many entries. */
const SIZED_ENTRIES = 256;

export interface ApplyBacklogDeps {
  readonly core: Pick<RaftCore, 'commitIndex' | 'lastIndex' | 'prevIndex' | 'sizeAt'>;
  readonly applier: Pick<Applier, 'applied' | 'appliedBytes' | 'appliedEntries' | 'busyMs'>;
  readonly holds: Pick<Holds, 'applyLimit'>;
  readonly state: { readonly pager: { readonly isBehind: boolean } };
}

interface Work {
  ms: number;
  entries: number;
  bytes: number;
}

const noWork = (): Work => ({ ms: 0, entries: 0, bytes: 0 });

/**
 * Estimates how long this node needs to apply the committed entries that it has not applied. Counting entries would not
 * do, because one may take a microsecond or a second. The speed is measured on the current backlog only: earlier commands
 * may have been of another kind, and a node that keeps up pays nothing for the measurement.
 */
export class ApplyBacklog {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: ApplyBacklogDeps;
  /** The highest index that a leader has said is committed. Heartbeats name only what the receiver already has. */
  #heardIndex: Index = 0;
  /** The clock and the applier's totals after the last turn that left entries unapplied; null if it left none. */
  #last: (Work & { readonly busyMs: number }) | null = null;
  /** What the next entry has waited for. */
  #wait: keyof typeof MAX_WAIT_MS = 'usual';
  #current = noWork();
  #previous = noWork();
  #observedMs = 0;

  constructor(deps: ApplyBacklogDeps) {
    this.#deps = deps;
  }

  /** Called when entries or a snapshot from a leader show that `index` is committed. */
  hearOf(index: Index): void {
    if (index > this.#heardIndex) this.#heardIndex = index;
  }

  /** The committed entries that are not applied, including those that have not arrived yet. */
  get entries(): number {
    return Math.max(0, this.#committed - this.#deps.applier.applied);
  }

  /** The backlog in whole milliseconds. It is 0 until the node has worked on the backlog for two turns. */
  get ms(): number {
    return this.msThrough(this.#committed);
  }

  /** For how long the speed of the current backlog has been measured. */
  get observedMs(): number {
    return this.#observedMs;
  }

  /** Returns how long it takes until the entry at `index` is applied. */
  msThrough(index: Index): number {
    const entries = index - this.#deps.applier.applied;
    if (entries <= 0 || this.#observedMs === 0) return 0;
    const [current, previous] = [this.#current, this.#previous];
    // Either measure alone fails when the sizes of entries change. Too low an estimate is corrected as they are applied.
    const multiple = Math.min(
      entries / (current.entries + previous.entries),
      (entries * this.#meanBytesThrough(index)) / (current.bytes + previous.bytes),
    );
    return Math.round(multiple * (current.ms + previous.ms));
  }

  /** Returns how long this process has taken for that many entries, on average. It stands in for the speed of other nodes. */
  usualMsFor(entries: number): number {
    const { appliedEntries, busyMs } = this.#deps.applier;
    return entries <= 0 || appliedEntries === 0 ? 0 : (entries * busyMs) / appliedEntries;
  }

  turn(nowMs: number): void {
    const { applier, holds, state } = this.#deps;
    const last = this.#last;
    if (applier.applied >= this.#committed) {
      if (last !== null) this.#forget();
      return;
    }
    const { appliedBytes: bytes, appliedEntries: entries, busyMs } = applier;
    if (entries === last?.entries) {
      if (state.pager.isBehind) this.#wait = 'pageWrites';
      else if (holds.applyLimit <= applier.applied) this.#wait = 'held';
      return;
    }
    if (last !== null) {
      const mostMs = busyMs - last.busyMs + MAX_WAIT_MS[this.#wait];
      this.#add(Math.min(nowMs - last.ms, mostMs), entries - last.entries, bytes - last.bytes);
    }
    this.#last = { ms: nowMs, entries, bytes, busyMs };
    this.#wait = state.pager.isBehind ? 'pageWrites' : 'usual';
  }

  get #committed(): Index {
    return Math.max(this.#heardIndex, this.#deps.core.commitIndex);
  }

  #add(ms: number, entries: number, bytes: number): void {
    if (this.#current.ms >= PERIOD_MS) [this.#previous, this.#current] = [this.#current, noWork()];
    this.#current.ms += ms;
    this.#current.entries += entries;
    this.#current.bytes += bytes;
    this.#observedMs += ms;
  }

  #forget(): void {
    this.#last = null;
    if (this.#current.entries === 0) return;
    this.#current = noWork();
    this.#previous = noWork();
    this.#observedMs = 0;
  }

  /** Returns the mean size of the unapplied entries up to `index` that are in the log; `Infinity` if there are none. */
  #meanBytesThrough(index: Index): number {
    const { applier, core } = this.#deps;
    const first = Math.max(applier.applied, core.prevIndex) + 1;
    const stored = Math.min(index, core.lastIndex) - first + 1;
    if (stored <= 0) return Infinity;
    const count = Math.min(stored, SIZED_ENTRIES);
    let bytes = 0;
    for (let i = 0; i < count; i++) bytes += core.sizeAt(first + Math.floor((i * stored) / count));
    return bytes / count;
  }
}

/** Formats a backlog for people. */
export function backlogText(backlogMs: number): string {
  return `about ${Math.round(backlogMs / 1000)} s`;
}
