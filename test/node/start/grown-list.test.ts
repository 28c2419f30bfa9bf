// @shares-process
import path from 'node:path';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client } from '../../../lib/client.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('a node does not continue alone beside a new cluster of the nodes that its list adds', async (t) => {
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
  await (await start(cluster.slice(0, 1))).close();
});

t.test('another list or name is refused, but a single node may take another port', async (t) => {
  const root = testDir(t);
  const [a, b, c] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`) as [string, string, string];
  const run = async (name: string, cluster: string[], clusterName = 'shop'): Promise<void> => {
    const dataDir = path.join(root, name);
    const options = { cluster, clusterName };
    const nodes = await Promise.all(
      cluster.map((_, i) =>
        RaftNode.start({ ...options, machine: builtInMachine(), id: i + 1, dataDir: `${dataDir}-${i}` }),
      ),
    );
    await Promise.all(nodes.map((node) => node.ready()));
    await Promise.all(nodes.map((node) => node.close()));
  };
  await run('single', [a]);
  await run('single', [b]);
  await t.rejects(run('single', [a], 'staging'), {
    code: 'WRONG_CLUSTER',
    message: /the directory has the clusterName "shop"/,
  });
  await run('pair', [a, b]);
  const copy = { id: 1, clusterName: 'shop', dataDir: path.join(root, 'pair-0'), machine: builtInMachine() };
  await t.rejects(RaftNode.start({ ...copy, cluster: [a, c] }), {
    code: 'WRONG_CLUSTER',
    message: /belongs to a cluster that was created with/,
  });
});
