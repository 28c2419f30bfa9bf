// @shares-process
import t from '../../../support/tap.ts';
import { topicOf, Topics } from '../../../../lib/machine/topics.ts';
import { Watchlist } from '../../../../lib/node/4-serve-requests/reads/watchlist.ts';
import fc from '../../../support/fast-check.ts';

const name = fc.constantFrom('a', 'b', 'c').map((text) => Buffer.from(text));
const step = fc.record({
  added: fc.array(fc.record({ name: fc.option(name), inMs: fc.nat(50) }), { maxLength: 8 }),
  touched: fc.option(name),
  passedMs: fc.nat(10),
  nextInMs: fc.option(fc.integer({ min: 1, max: 50 })),
});

t.test('a review checks exactly the items whose topic has changed or whose time has come', async (t) => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      const state = { appliedIndex: 0, topics: new Topics() };
      const list = new Watchlist<{ name: Buffer | null; dueMs: number }>(state);
      const items = new Set<{ name: Buffer | null; dueMs: number }>();
      let nowMs = 0;
      list.review(nowMs, Infinity, () => null);
      return steps.every(({ added, touched, passedMs, nextInMs }) => {
        for (const { name, inMs } of added) {
          const item = { name, dueMs: nowMs + inMs };
          items.add(item);
          list.add(item, name && topicOf(name, 0, 1), item.dueMs);
        }
        if (touched !== null) {
          state.appliedIndex++;
          state.topics.touch(touched, 0, 1);
        }
        nowMs += passedMs;
        const expected = new Set(
          [...items].filter(
            ({ name, dueMs }) => dueMs <= nowMs || (touched && (name?.equals(touched) ?? true)),
          ),
        );
        let unexpected = 0;
        list.review(nowMs, Infinity, (item) => {
          if (!expected.delete(item)) unexpected++;
          if (nextInMs === null) items.delete(item);
          return nextInMs && (item.dueMs = nowMs + nextInMs);
        });
        const nextMs = Math.min(...[...items].map(({ dueMs }) => dueMs));
        return unexpected + expected.size === 0 && list.size === items.size && list.nextMs === nextMs;
      });
    }),
  );
  t.pass();
});
