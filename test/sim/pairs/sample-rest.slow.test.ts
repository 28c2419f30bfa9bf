import { decode, encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { runPair } from './pair-run.ts';
import { sample, seed, testHalf } from './sample.ts';

testHalf(t, 'second');

t.test('a seed always gives the same run', async (t) => {
  const pair = sample.find(({ event }) => event.isBrief)!;
  const traces = [[], []] as string[][];
  for (const lines of traces) {
    await runPair(pair, seed, { trace: (line) => lines.push(line) });
    // Other runs may leave any keys in the library's cache.
    for (let n = 0; n < 2000; n++) decode(encode({ [n.toString(36).padEnd(n % 17, '-')]: 0 }));
  }
  t.ok(traces[0]!.join('\n') === traces[1]!.join('\n'));
});
