import type { Runtime } from '../../../util/runtime.ts';

/** Asking the system for the waiting time costs a system call, so it is done once for this much applying. */
const SAMPLE_MS = 20;
/** The system also counts the waits of a thread that is only waking up, so the correction needs a limit. */
const MIN_RUNNING_SHARE = 1 / 4;

/**
 * Estimates the CPU time that a replay of the applied entries would take. The applier measures elapsed time. On an
 * overloaded host, most of that is spent waiting for a core, and additional snapshots would only add to the load.
 */
export class ReplayTime {
  readonly #applier: { readonly busyMs: number };
  readonly #runtime: Pick<Runtime, 'busyMs' | 'waitedMs'>;
  /** The counters of the applier and of the thread at the last sample. */
  #sampled: { readonly applyMs: number; readonly threadMs: number; readonly waitedMs: number };
  #totalMs: number;

  constructor(applier: { readonly busyMs: number }, runtime: Pick<Runtime, 'busyMs' | 'waitedMs'>) {
    this.#applier = applier;
    this.#runtime = runtime;
    this.#totalMs = applier.busyMs;
    this.#sampled = this.#sample();
  }

  /** The estimate for all entries that this process has applied. It advances in steps of about `SAMPLE_MS`. */
  get totalMs(): number {
    const before = this.#sampled;
    if (this.#applier.busyMs - before.applyMs >= SAMPLE_MS) {
      const after = (this.#sampled = this.#sample());
      const applyMs = after.applyMs - before.applyMs;
      const waitedMs = Math.max(0, after.waitedMs - before.waitedMs);
      const runningShare = 1 - waitedMs / Math.max(applyMs, after.threadMs - before.threadMs);
      this.#totalMs += applyMs * Math.max(MIN_RUNNING_SHARE, runningShare);
    }
    return this.#totalMs;
  }

  #sample(): { applyMs: number; threadMs: number; waitedMs: number } {
    const runtime = this.#runtime;
    return { applyMs: this.#applier.busyMs, threadMs: runtime.busyMs(), waitedMs: runtime.waitedMs?.() ?? 0 };
  }
}
