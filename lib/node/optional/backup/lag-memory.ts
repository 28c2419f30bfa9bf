import type { Lag, LagFile } from '../../../log/directory/lag-file.ts';

/**
 * A smaller change of the lag is not saved. A slow store changes the lag with each piece, which is not worth
 * an fsync.
 */
const SAVED_STEP_MS = 60_000;

/**
 * What this node could not ship while it led. It outlasts the term and the process, until the store is seen to have it. Each
 * new leader would otherwise count from 0, and leaders that change every minute would hide a backup that has stopped.
 */
export class LagMemory {
  lag: Lag | null;
  readonly #file: LagFile | undefined;
  #saved: Lag | null;

  constructor(file: LagFile | undefined) {
    this.#file = file;
    this.lag = this.#saved = file?.read() ?? null;
  }

  save(): void {
    const [lag, saved] = [this.lag, this.#saved];
    const isSaved =
      lag === null || saved === null ? lag === saved : lag.sinceMs - saved.sinceMs < SAVED_STEP_MS;
    if (!isSaved && this.#file?.write(lag) === true) this.#saved = lag;
  }

  clear(): void {
    this.lag = null;
    this.save();
  }
}
