// @shares-process
import t from '../../support/tap.ts';
import { PreallocationTiming } from '../../../lib/log/thread/preallocation-timing.ts';

/** Writes a block every 2 ms. Returns the steps admitted meanwhile, and the gap after which the log counts as idle. */
function write(count: number, bytes: number): { steps: number; quietMs: number } {
  const totals = { blocks: 0, blockBytes: 0 };
  const timing = new PreallocationTiming(totals, 8192);
  let [nowMs, steps, quietMs] = [1000, 0, 0];
  while (totals.blocks < count) {
    totals.blocks++;
    totals.blockBytes += bytes;
    timing.worked((nowMs += 2));
    if (timing.admitsStep(nowMs)) steps++;
  }
  while (!timing.admitsStep(nowMs + quietMs)) quietMs++;
  return { steps, quietMs };
}

t.test('a log with small writes preallocates between them, and soon after the last', async (t) => {
  t.strictSame(write(1, 100), { steps: 0, quietMs: 5 });
  t.strictSame(write(320, 100), { steps: 10, quietMs: 25 });
});

t.test('a stall during a heavy load does not count as idle time', async (t) => {
  t.strictSame(write(320, 20_480), { steps: 0, quietMs: 250 });
  t.strictSame(write(1, 20_480), { steps: 0, quietMs: 10 }, 'one large write is not a heavy load');
});
