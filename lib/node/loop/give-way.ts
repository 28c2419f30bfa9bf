import type { Index } from '../../core/types.ts';
import type { Runtime } from '../../util/runtime.ts';

/** Long enough to leave a core to others, and short for whoever looks at this node meanwhile. */
const PAUSE_MS = 50;
/** After this much time in pauses, the node applies the rest without them. */
const MAX_PAUSED_MS = 1_000;
/** The host counts as crowded if this thread had to wait for a core during this share of the time. */
const CROWDED_SHARE = 0.03;
/** New records stay in memory until they are applied, so the pauses end when there are this many bytes of records. */
const MAX_RECORD_BYTES = 1 << 20;

export interface GiveWayDeps {
  readonly core: { readonly lastIndex: Index };
  readonly runtime: Runtime;
  readonly wake: () => void;
  /** The records that are in memory. */
  readonly cache: { readonly bytes: number };
}

/**
 * Leaves the processor to others while a starting node applies its log and no client needs the node's state yet. If all
 * nodes of a host start together, they share its cores, and the one that a client asks would be ready no sooner than
 * the last. If cores are free, the node makes no pauses.
 */
export class GiveWay {
  readonly #deps: GiveWayDeps;
  /** The last entry that the node found in its log when it started. */
  readonly #lastIndex: Index;
  #isOver: boolean;
  /** When the last look at the host was taken, and how long this thread had waited for a core by then. */
  #lookedMs: number;
  #waitedMs: number;
  #pausedUntilMs = -Infinity;
  #pausedMs = 0;

  constructor(deps: GiveWayDeps) {
    const { core, runtime } = deps;
    this.#deps = deps;
    this.#lastIndex = core.lastIndex;
    this.#isOver = core.lastIndex === 0 || runtime.waitedMs === undefined;
    this.#lookedMs = runtime.now();
    this.#waitedMs = runtime.waitedMs?.() ?? 0;
  }

  /** Called when a client needs this node's state. The node makes no more pauses then. */
  end(): void {
    this.#isOver = true;
  }

  /** Whether the node should apply nothing in this turn. Another turn follows when the pause is over. */
  pauses(applied: Index, commit: Index, nowMs: number): boolean {
    if (this.#isOver || applied >= commit) return false;
    if (nowMs < this.#pausedUntilMs) return true;
    const { runtime, cache, wake } = this.#deps;
    if (applied >= this.#lastIndex || this.#pausedMs >= MAX_PAUSED_MS || cache.bytes > MAX_RECORD_BYTES) {
      this.end();
      return false;
    }
    if (!this.#isCrowded(nowMs)) return false;
    this.#pausedMs += PAUSE_MS;
    this.#pausedUntilMs = nowMs + PAUSE_MS;
    runtime.timer(PAUSE_MS, wake);
    return true;
  }

  /** Whether others have kept this thread from running since the last call. */
  #isCrowded(nowMs: number): boolean {
    const waitedMs = this.#deps.runtime.waitedMs?.() ?? 0;
    const isCrowded = waitedMs - this.#waitedMs > CROWDED_SHARE * (nowMs - this.#lookedMs);
    this.#waitedMs = waitedMs;
    this.#lookedMs = nowMs;
    return isCrowded;
  }
}
