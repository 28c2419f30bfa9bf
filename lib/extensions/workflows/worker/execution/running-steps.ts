import type { RunProgress } from '../../layout.ts';
import type { Journal } from './journal.ts';

/** How long an attempt runs before it is shown, so that short attempts cost no command. */
const SHOW_AFTER_MS = 500;
const LOOK_MS = 250;
/** This many attempts fit into the progress of a job, even with the longest names. */
const MAX_SHOWN = 12;

type Running = RunProgress['running'][number];

/** Shows the slow attempts of a run as the progress of its job, which also names the worker, and ends with its lease. */
export class RunningSteps {
  readonly #journal: Journal;
  readonly #all = new Set<Running>();
  #shown: readonly Running[] = [];
  #cancel: (() => void) | undefined;

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  /** Notes an attempt, until the returned function is called. */
  add(name: string, tries: number): () => void {
    const running = { name, tries, startedMs: this.#journal.nowMs };
    this.#all.add(running);
    this.#plan();
    return () => void this.#all.delete(running);
  }

  stop(): void {
    this.#cancel?.();
    this.#all.clear();
    this.#shown = [];
  }

  #plan(): void {
    this.#cancel ??= this.#journal.store.calls.runtime.timer(LOOK_MS, () => void this.#show());
  }

  async #show(): Promise<void> {
    const { job, nowMs } = this.#journal;
    if (job.end !== null) return;
    const running = [...this.#all]
      .slice(0, MAX_SHOWN)
      .filter(({ startedMs }) => nowMs - startedMs >= SHOW_AFTER_MS);
    if (running.length !== this.#shown.length || running.some((one, i) => one !== this.#shown[i])) {
      this.#shown = running;
      // Ignore errors, because the progress is only informational.
      await job.progress({ running } satisfies RunProgress).catch(() => undefined);
    }
    this.#cancel = undefined;
    if (this.#all.size + this.#shown.length > 0) this.#plan();
  }
}
