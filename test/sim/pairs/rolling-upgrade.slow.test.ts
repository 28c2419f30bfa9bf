// Each workload of the built-in machine works through an upgrade from the previous release, and leaves the way back open.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { covers } from '../../../lib/machine/features.ts';
import { allPairs } from './all-pairs.ts';
import { type ClusterEvent, runPair } from './pair-run.ts';
import { RELEASE_0_14 } from './releases.ts';
import { seed } from './sample.ts';

const event: ClusterEvent = {
  name: 'rolling upgrade',
  features: RELEASE_0_14.features,
  losesNodes: true,
  errors: ['MEMORY_FULL'],
  async happen(deployment) {
    await deployment.upgradeNodes();
    // From here on, any command of a new level would succeed, and make a rollback impossible.
    await deployment.sleep(1000);
    for (const { memory } of deployment.nodes) memory.fill();
    await deployment.sleep(1500);
    for (const { memory } of deployment.nodes) memory.empty();
    const { features = [] } = (await deployment.ready()).core.config;
    const added = features.filter((feature) => !covers(RELEASE_0_14.features, feature));
    assert(added.length === 0, `nobody has asked to activate ${added.join(', ')}`);
    const { activated } = await deployment.administer(({ admin }) => admin.activateFeatures());
    assert(activated.length > 0, 'the upgrade has no new level');
  },
};

for (const workload of new Set((await allPairs()).map((pair) => pair.workload)))
  if (workload.machine === undefined)
    t.test(workload.name, async (t) => {
      await t.resolves(runPair({ workload, event }, seed));
    });
