// The checkers of the chaos tests, checked themselves: against every possible order, on small histories.
import t from '../../support/tap.ts';
import { checkFacts } from '../../support/cluster/check-facts.ts';
import { checkLinearizable } from '../../support/cluster/check-linearizable.ts';
import { applyTo, EMPTY, History, type Op, type OpKind } from '../../support/cluster/history.ts';
import { simulatedHistory } from '../../support/cluster/simulated-history.ts';
import fc from '../../support/fast-check.ts';
import { Random } from '../../support/random.ts';

interface Sketch {
  readonly kind: OpKind;
  readonly callMs: number;
  readonly lengthMs: number;
  readonly lost: boolean;
}

const sketch: fc.Arbitrary<Sketch> = fc.record({
  kind: fc.constantFrom<OpKind>('push', 'push', 'pop', 'pop', 'top', 'size'),
  callMs: fc.integer({ min: 0, max: 40 }),
  lengthMs: fc.integer({ min: 1, max: 25 }),
  lost: fc.boolean(),
});

/** What a real stack answers if each operation takes place at a random time between call and end. */
function play(sketches: readonly Sketch[], at: readonly number[]): Op[] {
  const order = sketches.map((s, i) => ({ s, i, ms: s.callMs + s.lengthMs * at[i % at.length]! }));
  order.sort((a, b) => a.ms - b.ms);
  const stack: string[] = [];
  const ops = order.map(({ s, i }): Op => {
    const value = s.kind === 'push' ? `v${i}` : null;
    // A lost answer: half of these ran anyway.
    const runs = !s.lost || i % 2 === 0;
    const result = runs ? applyTo(stack, s.kind, value) : EMPTY;
    const outcome = s.lost ? 'unknown' : 'ok';
    const endMs = s.lost ? Infinity : s.callMs + s.lengthMs;
    return {
      client: 'c',
      stack: 's',
      kind: s.kind,
      value,
      callMs: s.callMs,
      endMs,
      outcome,
      result,
      error: '',
    };
  });
  for (let ms = 1000; ; ms++) {
    const result = applyTo(stack, 'pop', null);
    ops.push({ ...ops[0]!, kind: 'pop', value: null, callMs: ms, endMs: ms + 0.5, outcome: 'ok', result });
    if (result === EMPTY) return ops;
  }
}

/** By trying all orders. */
function linearizable(left: readonly Op[], stack: readonly string[]): boolean {
  const sure = left.filter((op) => op.outcome === 'ok');
  if (sure.length === 0) return true;
  const end = Math.min(...sure.map((op) => op.endMs));
  return left.some((op, i) => {
    if (op.callMs > end) return false;
    const after = [...stack];
    const result = applyTo(after, op.kind, op.value);
    if (op.outcome === 'ok' && result !== op.result) return false;
    return linearizable([...left.slice(0, i), ...left.slice(i + 1)], after);
  });
}

const times = fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { minLength: 1, maxLength: 8 });

t.test('what a stack did is linearizable', async () => {
  await fc.assert(
    fc.property(fc.array(sketch, { minLength: 1, maxLength: 60 }), times, (sketches, at) => {
      const ops = play(sketches, at);
      const history = new History();
      for (const op of ops) history.add(op);
      return checkLinearizable(ops).linearizable && checkFacts(history).length === 0;
    }),
    { numRuns: 300 },
  );
});

t.test('a wrong answer is found exactly where no order explains it', async (t) => {
  let wrong = 0;
  const damage = fc.record({ at: fc.nat(), to: fc.nat(), shift: fc.integer({ min: -1, max: 1 }) });
  await fc.assert(
    fc.property(
      fc.array(sketch, { minLength: 2, maxLength: 6 }),
      times,
      damage,
      (sketches, at, { at: which, to, shift }) => {
        const ops = play(sketches, at);
        // The last pop stays what it was: the one that found the stack empty.
        const one = ops[which % (ops.length - 1)]!;
        const other = ops[to % (ops.length - 1)]!;
        const swap =
          typeof one.result === 'number'
            ? ops.map((op) => (op === one ? { ...op, result: Number(op.result) + shift } : op))
            : one.kind === other.kind
              ? ops.map((op) =>
                  op === one
                    ? { ...op, result: other.result }
                    : op === other
                      ? { ...op, result: one.result }
                      : op,
                )
              : ops;
        const expected = linearizable(swap, []);
        if (!expected) wrong++;
        return checkLinearizable(swap).linearizable === expected;
      },
    ),
    { numRuns: 1500 },
  );
  t.ok(wrong > 50, `${wrong} histories were wrong`);
});

t.test('the verdict agrees with brute force when an operation is moved, refused or misreported', (t) => {
  const disagreements: number[] = [];
  let invalid = 0;
  for (let seed = 1; seed <= 3000; seed++) {
    const ops = simulatedHistory({
      seed,
      ops: 9,
      concurrency: seed % 3,
      unknown: 0.4,
      executed: 0.8,
      burst: 1,
    });
    const random = new Random(-seed);
    const index = random.below(9);
    const op = ops[index]!;
    const shiftMs = random.below(9) - index;
    ops[index] = random.pick<Op>([
      { ...op, callMs: op.callMs + shiftMs, endMs: op.endMs + shiftMs },
      { ...op, outcome: 'not_applied' },
      { ...op, result: typeof op.result === 'number' ? random.below(4) : random.pick(ops).value },
    ]);
    const expected = linearizable(
      ops.filter(({ outcome }) => outcome !== 'not_applied'),
      [],
    );
    if (!expected) invalid++;
    const verdict = checkLinearizable(ops);
    if (verdict.undecided || verdict.linearizable !== expected) disagreements.push(seed);
  }
  t.strictSame(disagreements, []);
  t.ok(invalid > 500 && invalid < 2500, `${invalid} histories were invalid`);
  t.end();
});

const OUTAGES = { ops: 1000, concurrency: 5, unknown: 0.3, burst: 8 };

t.test('a valid history with hundreds of unknown outcomes needs few states', (t) => {
  for (const [seed, executed] of [0.1, 0.3, 0.5, 0.7].entries()) {
    const verdict = checkLinearizable(simulatedHistory({ ...OUTAGES, seed, executed }), 200_000);
    t.ok(verdict.linearizable, `seed ${seed}: ${verdict.states} states`);
  }
  t.end();
});

t.test('a search that reaches its limit stops, accepts nothing and shows where it was stuck', (t) => {
  const ops = simulatedHistory({ ...OUTAGES, seed: 1, executed: 0.5 });
  const index = ops.findLastIndex((op) => op.kind === 'size' && op.outcome === 'ok');
  const impossible = { ...ops[index]!, result: ops.length };
  const verdict = checkLinearizable(ops.with(index, impossible), 100_000);
  t.match(verdict, { linearizable: false, undecided: true });
  t.ok(verdict.states < 110_000, `${verdict.states} states`);
  t.ok(verdict.stuckAt.includes(impossible));
  t.end();
});

t.test('plain facts', (t) => {
  const op = (
    kind: OpKind,
    value: string | null,
    result: string | number | null,
    more: Partial<Op> = {},
  ): Op => ({
    client: 'c',
    stack: 's',
    kind,
    value,
    callMs: 0,
    endMs: 1,
    outcome: 'ok',
    result,
    error: '',
    ...more,
  });
  const facts = (...ops: Op[]): string => {
    const history = new History();
    for (const one of ops) history.add(one);
    return checkFacts(history).join('\n');
  };
  t.equal(facts(op('push', 'a', 1), op('pop', null, 'a')), '');
  t.match(facts(op('push', 'a', 1)), /1 acknowledged pushes are lost/);
  t.equal(facts(op('push', 'a', 1), op('pop', null, null, { outcome: 'unknown' })), '');
  t.match(facts(op('push', 'a', 1), op('pop', null, 'a'), op('pop', null, 'a')), /popped twice/);
  t.match(facts(op('pop', null, 'a')), /never pushed/);
  t.match(facts(op('push', 'a', null, { outcome: 'not_applied' }), op('pop', null, 'a')), /"not applied"/);
  t.equal(facts(op('push', 'a', null, { outcome: 'unknown' }), op('pop', null, 'a')), '');
  t.end();
});
