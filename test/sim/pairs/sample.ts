// A sample of the pairs: each workload and each event at least once. `npm run soak -- --kind pairs` runs all.
import type { Test } from 'tap';
import { crc32 } from '../../../protocol/crc.ts';
import { allPairs } from './all-pairs.ts';
import { type Pair, runPair } from './pair-run.ts';

/** Another one gives another sample. */
export const seed: number = Number(process.env['PROPERTY_SEED'] ?? 1);

const nameOf = ({ workload, event }: Pair): string => `${workload.name} × ${event.name}`;
/** A pair's place does not depend on the others, so a new workload or event changes little of the sample. */
const rankOf = (pair: Pair): number => Math.imul(crc32(`${seed} ${nameOf(pair)}`), 0x9e3779b1);

const ranked = (await allPairs()).toSorted((a, b) => rankOf(a) - rankOf(b));
export const sample: Pair[] = [];
const has = (side: keyof Pair, pair: Pair): boolean => sample.some((other) => other[side] === pair[side]);
// Long events cost most of the time, so each meets one workload, and the other workloads meet brief ones.
for (const pair of ranked) if (!has('event', pair) && !has('workload', pair)) sample.push(pair);
for (const pair of ranked) if (!has('workload', pair) && pair.event.isBrief === true) sample.push(pair);
for (const pair of ranked) if (!has('event', pair) || !has('workload', pair)) sample.push(pair);

/** One process for all of them would come near its time limit on a slow computer. */
export function testHalf(t: Test, half: 'first' | 'second'): void {
  const middle = sample.length >> 1;
  for (const pair of half === 'first' ? sample.slice(0, middle) : sample.slice(middle))
    t.test(nameOf(pair), async (t) => {
      const again = `--workload "${pair.workload.name}" --event "${pair.event.name}" --seed ${seed}`;
      await t.resolves(runPair(pair, seed), `npm run soak -- --kind pairs ${again}`);
    });
}
