// @shares-process
import t from '../../support/tap.ts';
import { FanOut } from '../../../lib/server/conversions/fan-out.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

t.test(
  'streams write in order, the event loop runs in between, and the node is told meanwhile',
  async (t) => {
    const counts: number[] = [];
    const fanOut = FanOut.of({ [INTERNALS]: { countFanOut: (more) => counts.push(more) } });
    const order: number[] = [];
    let beforeIteration = -1;
    setImmediate(() => (beforeIteration = order.length));
    const write = async (n: number): Promise<void> => {
      await fanOut.turn();
      order.push(n);
      for (const untilMs = performance.now() + 1; performance.now() < untilMs;);
    };
    const numbers = Array.from({ length: 40 }, (_, n) => n);
    const written = Promise.all(numbers.map(write));
    t.strictSame(counts, [1]);
    await written;
    t.strictSame(order, numbers);
    t.ok(beforeIteration >= 1 && beforeIteration <= 16, `${beforeIteration} before the next iteration`);
    for (let i = 0; i < 3; i++) await new Promise(setImmediate);
    t.strictSame(counts, [1, -1]);
  },
);
