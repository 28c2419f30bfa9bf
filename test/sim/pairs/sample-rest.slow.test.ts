import t from '../../support/tap.ts';
import { runPair } from './pair-run.ts';
import { sample, seed, testHalf } from './sample.ts';

testHalf(t, 'second');

t.test('a seed always gives the same run', async (t) => {
  const pair = sample.find(({ event }) => event.isBrief)!;
  const traces = [[], []] as string[][];
  for (const lines of traces) await runPair(pair, seed, (line) => lines.push(line));
  t.ok(traces[0]!.join('\n') === traces[1]!.join('\n'));
});
