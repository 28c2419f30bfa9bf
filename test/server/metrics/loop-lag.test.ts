// @shares-process
import { setTimeout as delay } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { LoopLag } from '../../../lib/server/metrics/prometheus-text.ts';

/** Ticks of 10 ms, as precise as a histogram is. */
const LEAST_S = 0.0099;

t.test('a stall of the event loop appears in its delay', async (t) => {
  const lag = new LoopLag();
  await delay(30);
  for (const endMs = performance.now() + 300; performance.now() < endMs;);
  await delay(30);
  const { min, max, p50 } = lag.collect();
  t.ok(min! >= LEAST_S && min! <= p50! && p50! <= max!, `${min} ${p50} ${max} s`);
  t.ok(max! >= 0.25, `${max} s`);
  t.ok(lag.collect()['mean']! >= LEAST_S, 'there are numbers at any time');
});
