import type { Test } from 'tap';
import { coreChaos } from '../../../lib/testing/cores/core-chaos.ts';
import { stackChaos } from '../../../lib/testing/cluster/stack-chaos.ts';

export type Kind = 'core' | 'cluster';

/** What many runs did together, by name. */
export type Tally = Map<string, number>;

/**
 * Runs `count` seeds from `first` on. A failure names its seed and the command that repeats that run
 * with everything that happens in it. Returns what happened: runs in which nothing did prove nothing.
 */
export async function runSeeds(t: Test, kind: Kind, first: number, count: number): Promise<Tally> {
  const tally: Tally = new Map();
  const failures: string[] = [];
  for (let seed = first; seed < first + count; seed++) {
    try {
      if (kind === 'core') {
        const { committed, terms, damages, leasesHeld, logAcks, rests, quorums } = coreChaos(seed);
        add(tally, { committed, terms, damages, leasesHeld, logAcks, rests, quorums });
      } else {
        const { committed, operations, faults, events } = await stackChaos(seed);
        add(tally, { committed, operations, ...Object.fromEntries([...faults, ...events]) });
      }
    } catch (error) {
      failures.push(`${(error as Error).message}\n  npm run soak -- --kind ${kind} --seed ${seed} --trace`);
    }
  }
  t.strictSame(failures.slice(0, 10), [], `${failures.length} of ${count} seeds failed`);
  return tally;
}

function add(tally: Tally, counts: Readonly<Record<string, number>>): void {
  for (const [name, count] of Object.entries(counts)) tally.set(name, (tally.get(name) ?? 0) + count);
}
