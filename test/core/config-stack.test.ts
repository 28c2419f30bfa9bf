// @shares-process
import t from '../support/tap.ts';
import { ConfigStack } from '../../lib/core/config-stack.ts';
import type { Config } from '../../lib/core/types.ts';
import fc from '../support/fast-check.ts';

const config = (n: number): Config => ({
  voters: [n],
  outgoing: [],
  learners: [],
  learnersNext: [],
  members: [],
});

t.test('at() returns the newest configuration at or below an index, after any changes', async () => {
  const step = fc.record({
    kind: fc.constantFrom('push', 'push', 'truncate', 'compact', 'reset'),
    by: fc.integer({ min: 1, max: 9 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      let model = [{ index: 0, voter: 1 }];
      const stack = new ConfigStack({ index: 0, config: config(1) });
      let floor = 0;
      let next = 2;
      for (const s of steps) {
        const top = model.at(-1)!.index;
        if (s.kind === 'push') {
          model.push({ index: top + s.by, voter: next });
          stack.push(top + s.by, config(next++));
        } else if (s.kind === 'truncate') {
          const from = Math.max(floor + 1, top - s.by);
          model = model.filter((c, i) => i === 0 || c.index < from);
          stack.truncateFrom(from);
        } else if (s.kind === 'compact') {
          floor = Math.min(top, floor + s.by);
          const base = model.findLast((c) => c.index <= floor)!;
          model = [base, ...model.filter((c) => c.index > base.index)];
          stack.compactTo(floor);
        } else {
          floor = top + s.by;
          model = [{ index: floor, voter: next }];
          stack.reset({ index: floor, config: config(next++) });
        }
        if (stack.currentIndex !== model.at(-1)!.index) return false;
        if (stack.current.voters[0] !== model.at(-1)!.voter) return false;
        for (let i = floor; i <= stack.currentIndex + 1; i++) {
          const expected = model.findLast((c) => c.index <= i)!;
          if (stack.at(i).index !== expected.index) return false;
        }
        if (stack.all().length !== model.length) return false;
      }
      return true;
    }),
    { numRuns: 500 },
  );
});

t.test('sinceCommitted() begins with the last configuration that is certainly committed', async (t) => {
  const stack = new ConfigStack({ index: 0, config: config(1) });
  stack.push(2, { ...config(2), outgoing: [1] });
  stack.push(4, config(2));
  stack.push(6, { ...config(3), outgoing: [2] });
  const since = (committed: number): number[] => stack.sinceCommitted(committed).map(({ index }) => index);
  t.strictSame(since(0), [2, 4, 6], 'the end of a joint configuration shows that it is committed');
  t.strictSame(since(3), [2, 4, 6]);
  t.strictSame(since(5), [4, 6]);
  t.strictSame(since(6), [6]);
  stack.truncateFrom(4);
  t.strictSame(since(0), [0, 2], 'a joint configuration without an end may not be committed');
});

t.test('a follower that may lack an amendment commits nothing that it changes', (t) => {
  const stack = new ConfigStack({ index: 0, config: config(1) });
  stack.push(10, { ...config(1), amendment: { index: 5, outcome: null } });
  stack.push(12, { ...config(1), amendment: { index: 5, outcome: Uint8Array.of() } });
  stack.push(20, config(2));
  const limits = (): number[] => [9, 11, 12].map((last) => stack.commitLimit(last));
  t.strictSame(limits(), [4, 4, Infinity]);
  stack.compactTo(20);
  t.strictSame(limits(), [0, 0, Infinity]);
  t.end();
});
