// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { combine } from '../../../../lib/machine/combined/combine.ts';
import { QueuePart } from '../../../../lib/data/queues/state/queue-part.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.test('in a new cluster, every part works before the last node is started', async (t) => {
  const machineOf = () => combine({ name: 'jobs', parts: [new QueuePart()] });
  const timers = { electionTimeoutMs: 100, heartbeatMs: 20 };
  const cluster = await NodeCluster.start(t, 3, { disk: 'files', stopped: [3], machineOf, ...timers });
  const client = Client.local(cluster.node(1), { timeoutMs: 60_000 });
  t.teardown(() => client.close());

  // Two of three are enough for everything, also for what no command has needed before.
  t.equal(await client.queue('mail').push('hello'), 1);
  await cluster.startNode(3);
  t.equal(await client.queue('mail').push('all are there'), 2);
});
