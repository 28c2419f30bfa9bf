/** After this long without a write, the log will probably stay idle for a while. */
const QUIET_MS = 5;
/**
 * The same after a steady stream of writes. At 200 a second, the thread would otherwise wake up between any two of them.
 */
const QUIET_AFTER_STREAM_MS = 25;
const STREAM_WRITES = 64;
/**
 * The same after a sustained load above `HEAVY_BYTES_PER_MS`. A gap in such a load usually means that the node has
 * stalled. Writing zeros at full speed would then take the disk and a core just when the node needs to catch up.
 */
const QUIET_AFTER_HEAVY_LOAD_MS = 250;
const HEAVY_BYTES_PER_MS = 2048;
/** If a log is never idle, one preallocation step is taken after this many blocks, provided that they are small. */
const STEP_BLOCKS = 32;

/** The number and size of all blocks that a log has written. */
interface BlockTotals {
  readonly blocks: number;
  readonly blockBytes: number;
}

/**
 * Decides when the log thread may preallocate space. Each step costs an fsync, and an append that arrives meanwhile waits
 * for it. A busy log that writes large blocks gains nothing from preallocation, because it uses up the space immediately.
 */
export class PreallocationTiming {
  /** When a write last became durable. */
  workedMs = 0;
  readonly #totals: BlockTotals;
  readonly #smallBlockBytes: number;
  /** The number of consecutive writes that were less than `QUIET_AFTER_STREAM_MS` apart. */
  #streak = 0;
  /** When the recent writes would end at `HEAVY_BYTES_PER_MS`; at most `QUIET_AFTER_HEAVY_LOAD_MS` after `workedMs`. */
  #heavyUntilMs = 0;
  /** The total size at `workedMs`. */
  #workedBytes = 0;
  /** The totals when the block size was last evaluated. */
  #evaluated: BlockTotals = { blocks: 0, blockBytes: 0 };

  constructor(totals: BlockTotals, smallBlockBytes: number) {
    this.#totals = totals;
    this.#smallBlockBytes = smallBlockBytes;
  }

  /** When the log counts as idle if no further write arrives. */
  get quietAtMs(): number {
    const quietMs = this.#streak < STREAM_WRITES ? QUIET_MS : QUIET_AFTER_STREAM_MS;
    return Math.max(this.workedMs + quietMs, this.#heavyUntilMs);
  }

  /** Called when writes have become durable. */
  worked(nowMs: number): void {
    const { blockBytes } = this.#totals;
    const addedMs = (blockBytes - this.#workedBytes) / HEAVY_BYTES_PER_MS;
    const untilMs = Math.max(this.#heavyUntilMs, nowMs) + addedMs;
    this.#heavyUntilMs = Math.min(untilMs, nowMs + QUIET_AFTER_HEAVY_LOAD_MS);
    this.#streak = nowMs - this.workedMs < QUIET_AFTER_STREAM_MS ? this.#streak + 1 : 0;
    this.workedMs = nowMs;
    this.#workedBytes = blockBytes;
  }

  /** Returns whether to take one step now. */
  admitsStep(nowMs: number): boolean {
    if (nowMs >= this.quietAtMs) return true;
    const { blocks, blockBytes } = this.#totals;
    const before = this.#evaluated;
    if (blocks - before.blocks < STEP_BLOCKS) return false;
    this.#evaluated = { blocks, blockBytes };
    return blockBytes - before.blockBytes <= (blocks - before.blocks) * this.#smallBlockBytes;
  }
}
