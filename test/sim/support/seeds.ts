import { coreChaos } from '../cores/core-chaos.ts';
import { stackChaos } from './stack-chaos.ts';
import type { Counts } from '../../support/sampled-seeds.ts';

export type Kind = 'core' | 'cluster';

/** Returns a function that runs one seed. A failure names the command that repeats the run with a trace. */
export function runOf(kind: Kind): (seed: number) => Promise<Counts> {
  return async (seed) => {
    try {
      if (kind === 'core') {
        const { committed, terms, damages, leasesHeld, logAcks, rests, quorums } = coreChaos(seed);
        return { committed, terms, damages, leasesHeld, logAcks, rests, quorums };
      }
      const { committed, operations, faults, events } = await stackChaos(seed);
      return { committed, operations, ...Object.fromEntries([...faults, ...events]) };
    } catch (cause) {
      const command = `npm run soak -- --kind ${kind} --seed ${seed} --trace`;
      throw new Error(`${(cause as Error).message}\n  ${command}`, { cause });
    }
  };
}
