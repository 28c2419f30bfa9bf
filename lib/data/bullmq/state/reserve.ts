/** What removes jobs, and what moves them or changes a field of a fixed size. */
const ADDS_NOTHING: ReadonlySet<string | null> = new Set([
  'addStagedFlow',
  'announce',
  'awaitChildren',
  'clean',
  'drain',
  'dropOldEvents',
  'extendLocks',
  'freeDeduplicationId',
  'giveBack',
  'leaveParent',
  'limit',
  'obliterate',
  'pause',
  'promote',
  'remove',
  'removeScheduler',
  'removeUnprocessedChildren',
  'requeue',
  'rerun',
  'rescueStalled',
  'runStaged',
  'setDelay',
  'setPriority',
  'take',
  'trimEvents',
  'trimLog',
]);
/** What sets a field of a job, and so adds little for each job if it is small, however often it is sent. */
const REPLACES: ReadonlySet<string | null> = new Set([
  'complete',
  'fail',
  'postpone',
  'retry',
  'setData',
  'setProgress',
]);
const APPENDS: ReadonlySet<string | null> = new Set(['advanceScheduler', 'log', 'stageUpdate']);

const SMALL_BYTES = 512;
/** Enough for the largest request. */
const RESERVE_BYTES = 8 << 20;
/** A command that was admitted and not applied within this time was a repeat, or was lost with its leader. */
const IN_FLIGHT_MS = 5000;

/**
 * Decides which commands a leader admits while memory or disks are full. Workers must be able to empty the queues, and
 * report progress and results on the way. But results that are kept would grow until the kernel kills the node. So the
 * part may hold a fixed amount more than the least that it has held since it became full.
 *
 * This is no replicated state. A node asks only while it is full, and never says when that ends: a command that adds data
 * and was not admitted here shows it.
 */
export class Reserve {
  #ceilingBytes = Infinity;
  #inFlightBytes = 0;
  /** The cluster's time at the first command that was applied after the last admission; null if there was none. */
  #quietSinceMs: number | null = null;

  get isInUse(): boolean {
    return this.#ceilingBytes < Infinity;
  }

  admits(name: string | null, bytes: number, heldBytes: number): boolean {
    if (isHarmless(name, bytes)) return true;
    if (!REPLACES.has(name) && !APPENDS.has(name)) return false;
    this.#ceilingBytes = Math.min(this.#ceilingBytes, heldBytes + RESERVE_BYTES);
    if (heldBytes + this.#inFlightBytes + bytes > this.#ceilingBytes) return false;
    this.#inFlightBytes += bytes;
    this.#quietSinceMs = null;
    return true;
  }

  applied(name: string | null, bytes: number, nowMs: number): void {
    this.#quietSinceMs ??= nowMs;
    if (!isHarmless(name, bytes)) {
      if (bytes > this.#inFlightBytes) this.#ceilingBytes = Infinity;
      this.#inFlightBytes = Math.max(this.#inFlightBytes - bytes, 0);
    }
    if (nowMs - this.#quietSinceMs > IN_FLIGHT_MS) this.#inFlightBytes = 0;
  }
}

function isHarmless(name: string | null, bytes: number): boolean {
  return ADDS_NOTHING.has(name) || (bytes <= SMALL_BYTES && REPLACES.has(name));
}
