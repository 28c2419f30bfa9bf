/**
 * The operation that a load repeats:
 *
 * - `push`, `pop`, `top`; `mixed`: pushes and pops in turn
 * - `many`: pushes that are sent together, up to `MANY` at a time
 * - `put`, `get`: on a map
 * - `watch`: puts; the changes that arrive at a watcher are counted
 * - `lock`: acquires a lock and releases it
 * - `job`: pushes a job, takes one and acknowledges it
 * - `transaction`: reads and increments its caller's key, and stores the value under a second one
 * - `merged`: adds to a merged counter, which needs no other node
 */
export const OPERATIONS = [
  'push',
  'many',
  'pop',
  'mixed',
  'top',
  'put',
  'get',
  'watch',
  'lock',
  'job',
  'transaction',
  'merged',
] as const;
export type Operation = (typeof OPERATIONS)[number];

/** Maximum number of pushes that a caller of `many` sends together. */
export const MANY = 1000;

export interface LoadJob {
  readonly operation: Operation;
  readonly stack: string;
  /** Number of stacks between which the calls rotate, see `stackNames`. */
  readonly stacks?: number | undefined;
  /** Number of calls in flight at any time, over all connections together; with a rate, the maximum. */
  readonly outstanding: number;
  readonly valueBytes: number;
  /**
   * Calls per second, made when they are due whether or not earlier ones have ended. With 0, each call begins when
   * another one ends.
   */
  readonly ratePerS: number;
  readonly warmMs: number;
  readonly measureMs: number;
}

/** A load's record of the values that it pushed and popped. It can be sent to other processes unchanged. */
export interface Ledger {
  readonly worker: number;
  readonly made: number;
  /** Numbers of the acknowledged pushes: a bit for each, and their count. */
  readonly pushed: NumberSetParts;
  /** Number of pushes and pops with an unknown outcome, and of those that certainly had no effect. */
  readonly unknownPushes: number;
  readonly unknownPops: number;
  readonly refused: number;
  /** Popped values, by the worker that had pushed them. */
  readonly popped: readonly (readonly [worker: number, numbers: NumberSetParts])[];
  /** Answers that are impossible in a correct cluster: values that were never pushed, or were popped twice. */
  readonly faults: readonly string[];
}

export interface NumberSetParts {
  readonly bits: Uint32Array;
  readonly size: number;
}

export interface LoadResult {
  /** Number of calls that ended successfully within the measured time. */
  readonly operations: number;
  readonly elapsedMs: number;
  /** The rate in the second half of that time divided by the rate in the first. */
  readonly drift: number;
  readonly latencies: Float64Array;
  readonly maxMs: number;
  /** CPU time of this process in the measured time. */
  readonly cpuMs: number;
  readonly peakRssBytes: number;
  /** Number of calls that were due but still waiting for a free slot at the end; only with a rate. */
  readonly missed: number;
  readonly ledger: Ledger;
  /** The last error, if there were any. */
  readonly error: string;
}

/**
 * Returns the names of the stacks that a load uses: `stack` itself, or `count` others. All names have the same length
 * for any `count`, because each byte of a name costs time in every command.
 */
export function stackNames(stack: string, count?: number): string[] {
  if (count === undefined) return [stack];
  return Array.from({ length: count }, (_, i) => `${stack}-${String(i).padStart(6, '0')}`);
}
