import { MAX_TIMER_MS } from '../../../util/check-options.ts';
import { systemRuntime } from '../../../util/runtime.ts';

/** BullMQ leaves at least half of a lock's duration when it stops extending it. */
const LOOKS_PER_LOCK = 4;

export interface HeldBackLocksDeps {
  isHeldBack(): boolean;
  lockMs(): number;
  /** Resolves to the ids of the jobs whose locks are lost. */
  extend(ids: string[], tokens: string[]): Promise<string[]>;
}

/**
 * Extends the locks of a worker's jobs while the rate of its token holds calls back. BullMQ extends a lock only while the
 * handler runs. A job whose report waits behind other calls would stall and run again, and so would one that BullMQ starts
 * only after it has filled its other slots or advanced the job's scheduler.
 */
export class HeldBackLocks {
  readonly #deps: HeldBackLocksDeps;
  /** By the ids of the jobs. */
  readonly #tokens = new Map<string, string>();
  #cancelLook: (() => void) | null = null;

  constructor(deps: HeldBackLocksDeps) {
    this.#deps = deps;
  }

  add(id: string, token: string): void {
    this.#tokens.set(id, token);
    this.#lookLater();
  }

  /** Leaves the job alone if another slot has taken it since. */
  delete(id: string, token: string): void {
    if (this.#tokens.get(id) === token) this.#tokens.delete(id);
  }

  clear(): void {
    this.#tokens.clear();
    this.#cancelLook?.();
    this.#cancelLook = null;
  }

  #lookLater(): void {
    this.#cancelLook ??= systemRuntime.timer(
      Math.min(this.#deps.lockMs() / LOOKS_PER_LOCK, MAX_TIMER_MS),
      () => void this.#look(),
      true,
    );
  }

  async #look(): Promise<void> {
    if (this.#tokens.size > 0 && this.#deps.isHeldBack()) {
      const sent = new Map(this.#tokens);
      // The worker's own calls report what is wrong.
      const lost = await this.#deps.extend([...sent.keys()], [...sent.values()]).catch(() => []);
      for (const id of lost) this.delete(id, sent.get(id)!);
    }
    this.#cancelLook = null;
    if (this.#tokens.size > 0) this.#lookLater();
  }
}
