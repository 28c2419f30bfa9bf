// @shares-process
import path from 'node:path';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client } from '../../../lib/client/index.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('a node does not go on alone beside a new cluster of the nodes that its list adds', async (t) => {
  const dataDir = path.join(testDir(t), 'data');
  const cluster = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const start = (list: string[]): Promise<RaftNode> =>
    RaftNode.start({ id: 1, cluster: list, dataDir, machine: builtInMachine() });
  const alone = await start(cluster.slice(0, 1));
  // The first request for maps stores a configuration, although the members stay the same.
  await Client.local(alone).map('stock').put('apple', 5);
  await alone.close();
  await t.rejects(start(cluster), {
    code: 'WRONG_CLUSTER',
    message: /to add nodes, start this node with the original list/,
  });
  // A second node cannot begin a cluster without the first.
  for (const list of [cluster.slice(0, 2), cluster.slice(0, 1)]) await (await start(list)).close();
});
