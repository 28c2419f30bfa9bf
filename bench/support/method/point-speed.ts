import type { Point } from '../load/measure.ts';

/** Tells `SteadyState` how to judge points. At a fixed rate, only the latency shows whether a system is still warming up. */
export const POINT_SPEED = {
  speedOf: (point: Point): number => (point.rate === undefined ? point.ops_per_s : 1 / point.p50_ms),
  driftOf: (point: Point): number | undefined => point.drift,
};
