// @shares-process
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { Client } from '../../../../lib/client/index.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.test('a worker that cannot wait for a job is told why there is no leader', async (t) => {
  const cluster = await NodeCluster.start(t, 3, {
    disk: 'files',
    stopped: [2, 3],
    machine: builtInMachine(),
  });
  await using node = cluster.node(1);
  const client = Client.local(node, { timeoutMs: 100 });
  await t.rejects(client.queue('mail').take({ waitMs: 1 }), {
    code: 'NO_LEADER',
    outcome: 'not_applied',
    message: /of 3 voters 2 are needed, and this node reaches 1/,
  });
});
