// @shares-process
import t from '../support/tap.ts';
import { coreChaos } from './cores/core-chaos.ts';
import { shrink } from './support/shrink.ts';
import { stackChaos } from './support/stack-chaos.ts';

t.test('the remaining faults of a failure are the necessary ones', async (t) => {
  const needed = [3, 17, 18, 40];
  const tell = (faults: ReadonlySet<number>): Error | null =>
    needed.every((n) => faults.has(n)) ? new Error(`with ${faults.size}`) : null;
  const { faults, error, runs } = await shrink(tell, 60, new Error('at first'));
  t.strictSame(faults, needed);
  t.equal(error.message, 'with 4');
  t.ok(runs < 120, `${runs} runs`);
});

t.test('a failure may need no fault at all', async (t) => {
  const { faults } = await shrink(() => new Error('always'), 9, new Error('at first'));
  t.strictSame(faults, []);
});

t.test('when the time is over, the best result so far is returned', async (t) => {
  let runs = 0;
  const { faults } = await shrink(
    (chosen) => (chosen.has(5) ? new Error('x') : null),
    64,
    new Error('at first'),
    () => runs++ >= 3,
  );
  t.ok(faults.includes(5));
  t.ok(faults.length < 64);
});

t.test('leaving out a fault does not change the others', async (t) => {
  const told = async (kind: 'core' | 'cluster', faults?: ReadonlySet<number>): Promise<string[]> => {
    const lines: string[] = [];
    const options = { trace: (line: string) => void lines.push(line), faults };
    if (kind === 'core') coreChaos(12, options);
    else await stackChaos(12, options);
    return lines;
  };
  for (const kind of ['core', 'cluster'] as const) {
    const all = await told(kind);
    t.strictSame(await told(kind, new Set(Array.from({ length: 100 }, (_, i) => i + 1))), all);
    const faults = (lines: string[]): string[] => lines.filter((line) => /fault \d+: /.test(line));
    const without = faults(await told(kind, new Set([2, 3, 5])));
    t.strictSame(
      without,
      faults(all).filter((line) => /fault [235]: /.test(line)),
      `${kind}: the same faults at the same times`,
    );
  }
});
