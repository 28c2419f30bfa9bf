import type { ResolvedOptions } from '../../0-base/options/options.ts';

/** Election timeouts before the first snapshot: clients that make room may send several commands. */
const FIRST_PAUSE = 1;
/** Election timeouts between two snapshots. While they fail, this doubles, up to `LONGEST_PAUSE`. */
const PAUSE = 5;
const LONGEST_PAUSE = 40;
/** A pause is also at least this many times as long as the last snapshot, which leaves the disk to other work. */
const PAUSE_PER_SNAPSHOT = 20;

/** The last attempt at a snapshot. */
export interface LastAttempt {
  readonly endedMs: number;
  readonly tookMs: number;
  /** Why it failed, and how many have in a row; null after a success. */
  readonly failure: { readonly error: Error; readonly inARow: number } | null;
}

type Options = Pick<ResolvedOptions, 'electionTimeoutMs' | 'runtime'>;

/** Paces the snapshots that are to free space on a nearly full disk. */
export class LowDiskTimer {
  readonly #options: Options;
  /**
   * Attempts to make room since the last success. Snapshots that failed while the disk was being filled do not count:
   * they say nothing about the space that clients have made since.
   */
  #attempts = 0;
  #cancel: (() => void) | null = null;

  constructor(options: Options) {
    this.#options = options;
  }

  get isSet(): boolean {
    return this.#cancel !== null;
  }

  /** Calls `attempt` after the next pause. It returns whether a snapshot was still worth asking for. */
  set(last: LastAttempt, attempt: () => boolean): void {
    const { electionTimeoutMs, runtime } = this.#options;
    if (last.failure === null) this.#attempts = 0;
    const pauseMs = Math.min(PAUSE * 2 ** this.#attempts, LONGEST_PAUSE) * electionTimeoutMs;
    const dueMs = last.endedMs + Math.max(pauseMs, PAUSE_PER_SNAPSHOT * last.tookMs);
    this.#cancel = runtime.timer(Math.max(FIRST_PAUSE * electionTimeoutMs, dueMs - runtime.now()), () => {
      this.#cancel = null;
      if (attempt()) this.#attempts++;
    });
  }

  close(): void {
    this.#cancel?.();
  }
}
