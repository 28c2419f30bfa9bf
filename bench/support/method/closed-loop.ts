import { median } from '../report/medians.ts';

/** One measured window of a closed loop. */
export interface LoopSample {
  readonly operations: number;
  readonly ratePerS: number;
  /** The median duration of a call. */
  readonly p50Ms: number;
  /** The rate in the second half of the window divided by the rate in the first. */
  readonly drift: number;
}

/** Tells `SteadyState` how to judge these samples. */
export const LOOP_SPEED = {
  speedOf: (sample: LoopSample): number => sample.ratePerS,
  driftOf: (sample: LoopSample): number => sample.drift,
};

/** Runs callers that each repeat `call` for `seconds`. Each call counts as `weight` operations. */
export async function closedLoop(
  callers: number,
  seconds: number,
  call: (caller: number) => Promise<unknown>,
  weight = 1,
): Promise<LoopSample> {
  const startMs = performance.now();
  const [middleMs, endMs] = [startMs + 500 * seconds, startMs + 1000 * seconds];
  const durationsMs: number[] = [];
  /** Calls in each half. A call that spans the middle or the end counts in proportion. */
  let [early, late] = [0, 0];
  const repeat = async (_: unknown, caller: number): Promise<void> => {
    let beganMs = performance.now();
    do {
      await call(caller);
      const nowMs = performance.now();
      const tookMs = Math.max(nowMs - beganMs, Number.MIN_VALUE);
      durationsMs.push(tookMs);
      early += Math.max(0, Math.min(nowMs, middleMs) - beganMs) / tookMs;
      late += Math.max(0, Math.min(nowMs, endMs) - Math.max(beganMs, middleMs)) / tookMs;
      beganMs = nowMs;
    } while (beganMs < endMs);
  };
  await Promise.all(Array.from({ length: callers }, repeat));
  const operations = weight * durationsMs.length;
  return {
    operations,
    ratePerS: (1000 * operations) / (performance.now() - startMs),
    p50Ms: median(durationsMs),
    drift: late / early,
  };
}
