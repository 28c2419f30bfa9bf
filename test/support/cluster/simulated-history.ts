import { Random } from '../random.ts';
import { applyTo, EMPTY, type Op } from './history.ts';

export interface Simulation {
  readonly seed: number;
  readonly ops: number;
  /** The average number of calls in progress. */
  readonly concurrency: number;
  /** The fraction of calls whose outcome is unknown. */
  readonly unknown: number;
  /** The fraction of the unknown calls that are executed. */
  readonly executed: number;
  /** The number of consecutive calls that lose their answers together, as in an outage. */
  readonly burst: number;
}

/** A history that is linearizable by construction: its answers come from a plain stack, which is drained at the end. */
export function simulatedHistory(simulation: Simulation): Op[] {
  const { concurrency, unknown, executed, burst } = simulation;
  const random = new Random(simulation.seed);
  const common = { client: 'c', stack: 's', error: '' };
  const stack: string[] = [];
  const ops: Op[] = [];
  let lost = false;
  for (let ms = 0; ms < simulation.ops; ms++) {
    if (ms % burst === 0) lost = random.next() < unknown;
    const dice = random.next();
    const kind = dice < 0.45 ? 'push' : dice < 0.84 ? 'pop' : dice < 0.92 ? 'top' : 'size';
    const value = kind === 'push' ? `v${ms}` : null;
    const result = !lost || random.next() < executed ? applyTo(stack, kind, value) : null;
    const call = { ...common, kind, value, callMs: ms - random.below(concurrency + 1) } as const;
    if (lost) ops.push({ ...call, endMs: Infinity, outcome: 'unknown', result: null });
    else ops.push({ ...call, endMs: ms + random.below(concurrency + 1), outcome: 'ok', result });
  }
  for (let ms = simulation.ops + concurrency; ; ms++) {
    const result = applyTo(stack, 'pop', null);
    ops.push({ ...common, kind: 'pop', value: null, callMs: ms, endMs: ms, outcome: 'ok', result });
    if (result === EMPTY) return ops;
  }
}
