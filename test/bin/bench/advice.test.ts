// @shares-process
import { adviceFor } from '../../../bin/bench/advice.ts';
import type { LoadPlan } from '../../../bin/bench/measure-load.ts';
import { readDocument } from '../../docs/support/fences.ts';
import t from '../../support/tap.ts';

const STEADY: LoadPlan = { concurrency: 1000, rate: null, warmUpMs: 30_000, durationMs: 10_000 };

function advice(plan: Partial<LoadPlan>, nodes: number, cores: number): string[] {
  return adviceFor({ ...STEADY, ...plan }, { nodes, cores, command: 'npx cordwood' }).map((line) =>
    line.join(': '),
  );
}

t.test('a short run names the options for a steady one', async (t) => {
  for (const plan of [{ warmUpMs: 3000 }, { durationMs: 2000 }])
    t.match(advice(plan, 0, 1), [/^Short run: .* --warm-up 30s --duration 10s$/]);
});

t.test("nodes that share too few cores get the README's command, unless that was run", async (t) => {
  const lines = advice({}, 5, 2);
  t.match(lines, [/^Shared CPU: 5 nodes and this client share 2 cores; .*--addr$/, /bench --local/]);
  t.ok(readDocument('README.md').includes(lines[1]!.split('run: ')[1]!));
  t.equal(advice({ concurrency: 64 }, 3, 3)[1], lines[1]);
  t.match(advice({}, 3, 2), [/^Shared CPU/]);
});

t.test('a steady run with enough cores, or a run at a fixed rate, gets no advice', async (t) => {
  t.strictSame(advice({}, 3, 4), []);
  t.strictSame(advice({ rate: 100, warmUpMs: 0 }, 5, 2), []);
});
