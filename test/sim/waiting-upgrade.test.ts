// @shares-process
import t from '../support/tap.ts';
import { BEFORE_LEVELS } from './pairs/releases.ts';
import { SimulatedCluster } from '../support/cluster/simulated-cluster.ts';

t.test('a worker may wait with a command that the upgraded cluster has not activated yet', async (t) => {
  let features: readonly string[] | undefined = BEFORE_LEVELS.features;
  const simulation = new SimulatedCluster({ nodes: 1, features: () => features, callLimitMs: 30_000 });
  const queue = simulation.client({ timeoutMs: 20_000 }).queue('q');
  await simulation.settle(queue.push('mail'));
  simulation.nodes[0]!.crash(false);
  features = undefined;
  simulation.nodes[0]!.start();
  t.match(await simulation.settle(queue.takeMany(5, { waitMs: 10_000 })), [{ value: 'mail' }]);
});
