import assert from 'node:assert/strict';
import type { KindOfRun } from '../soak/kinds.ts';
import { LinkRun } from './link-run.ts';
import { gapUnderLossMs, outages } from './outages.ts';

const cases = Object.entries({
  ...outages,
  // Loss is random, so a single run has a wider limit than the median.
  async 'the leader loses packets'(run: LinkRun) {
    const gapMs = await gapUnderLossMs(run);
    assert.ok(gapMs < 15_000, `no call succeeded for ${gapMs} ms`);
  },
});

export const kinds: Readonly<Record<string, KindOfRun>> = {
  links: {
    chunk: 4,
    async run(seed, { trace }) {
      const [name, check] = cases[(seed >>> 1) % cases.length]!;
      const options = { leaseReads: seed % 7 === 0, restMs: seed % 3 === 0 ? 1000 : 0 };
      const run = await LinkRun.start({ seed, nodes: seed % 2 === 0 ? 3 : 5, options, trace });
      try {
        await run.simulation.run(run.simulation.random.between(0, 4000));
        await check(run);
        await run.heal();
      } catch (cause) {
        throw new Error(`${name}: ${(cause as Error).message}`, { cause });
      }
      return run.simulation.nowMs;
    },
  },
};
