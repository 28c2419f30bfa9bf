// @shares-process
import t from '../support/tap.ts';
import { meanRatio, trend } from '../../bench/support/method/statistics.ts';
import { METHOD_OPTIONS, SteadyState } from '../../bench/support/method/steady-state.ts';
import { verdictOf } from '../../bench/support/method/verdict.ts';
import { comparisonTable } from '../../bench/support/report/report.ts';

const methodWith = (options: Record<string, number> = {}) =>
  new SteadyState({ number: (name) => options[name] ?? Number(METHOD_OPTIONS[name]) });

/** Compares systems whose rate is a function of how long they have been under load. No real time passes. */
async function compare(method: SteadyState, rates: Record<string, (loadedS: number) => number>, drift = 1) {
  const systems = Object.entries(rates).map(([name, rateAt]) => ({ name, rateAt, loadedS: 0 }));
  const order: string[] = [];
  const write = process.stderr.write.bind(process.stderr);
  process.stderr.write = () => true;
  try {
    const samples = await method.compare({
      load: 'test',
      systems,
      measure: (system, seconds) => Promise.resolve(system.rateAt((system.loadedS += seconds))),
      speedOf: (rate: number) => rate,
      driftOf: () => drift,
      onSample: (_, { name }) => void order.push(name),
    });
    return { order, samples: [...samples.values()] };
  } finally {
    process.stderr.write = write;
  }
}

t.test('a system that warms up slowly is measured at its full rate', async (t) => {
  const method = methodWith();
  const { order, samples } = await compare(method, { a: () => 900, b: (s) => Math.min(2800, 100 * s) });
  t.strictSame(samples, [Array(5).fill(900), Array(5).fill(2800)]);
  t.equal(order.join(''), 'abbaabbaab');
  t.match(method.summary(), /^Medians and ranges of 5 interleaved rounds of 5 s/);
  t.notMatch(method.summary(), /NOT STEADY/);
});

t.test('the warm-up outlasts a rise that is too slow to show in a few seconds', async (t) => {
  const { samples } = await compare(methodWith(), { a: (s) => Math.min(1700, 1000 + 16 * s) });
  t.strictSame(samples, [Array(5).fill(1700)]);
});

t.test('a rate that does not settle causes a warning', async (t) => {
  const warningsOf = async (rateAt: (s: number) => number, drift?: number) => {
    const method = methodWith();
    await compare(method, { a: rateAt }, drift);
    return method.summary();
  };
  t.match(await warningsOf((s) => 1000 - 10 * s), /NOT STEADY: the speed of a \(test\) fell by 2\d % from/);
  t.match(await warningsOf(() => 1000, 1.3), /NOT STEADY: .* rose by 30 % within its windows/);
  t.match(await warningsOf((s) => 1.1 ** s), /NOT STEADY: .* still rose after its warm-up/);
});

t.test('a shorter run is labelled as a smoke test', async (t) => {
  for (const [name, value] of Object.entries({ secs: 4.9, rounds: 4, heat: 0 }))
    t.match(methodWith({ [name]: value }).summary(), /^SMOKE TEST/, name);
});

t.test('confidence intervals', async (t) => {
  const { estimate, low, high } = meanRatio([0.87, 1.09, 0.92, 1.07]);
  t.strictSame(
    [estimate, low, high].map((value) => value.toFixed(2)),
    ['0.98', '0.82', '1.17'],
  );
  t.equal(verdictOf(meanRatio([0.87, 1.09, 0.92, 1.07])), 'undecided');
  t.equal(verdictOf(meanRatio([1.5])), 'undecided');
  t.equal(verdictOf(meanRatio([0.97, 1.01, 0.98, 1.02])), 'no loss');
  t.equal(verdictOf(meanRatio([0.8, 0.85, 0.83, 0.79])), 'LOSS');
  t.equal(trend([100, 200, 400]).estimate.toFixed(6), '4.000000');
  t.ok(trend([100, 130, 90, 120, 125]).low < 1, 'noise is not a trend');
});

t.test('a ratio compares the windows of one round', async (t) => {
  const samples = new Map([
    [{ name: 'peer' }, [100, 200, 400]],
    [{ name: 'ours' }, [150, 160, 600]],
  ]);
  t.match(comparisonTable(samples, [{ title: 'rate', of: (rate) => rate }]), '1.50 (0.80 to 1.50)');
});
