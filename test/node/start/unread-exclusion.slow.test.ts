// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { failFiles } from '../../support/fail-files.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pushValues } from '../support/stack-values.ts';

async function restart(cluster: NodeCluster): Promise<unknown> {
  await cluster.node(1).close();
  return (await cluster.startNode(1)).status().quarantine;
}

t.test('a sole founder does not serve while the file that may exclude it is unreadable', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const disk = cluster.disk(1);
  const failing = new Set(['node/peers', 'node/peers.parity']);
  await pushValues(cluster, 0, 1);
  failFiles(disk, failing, 'read', 'EIO');
  t.notOk(await restart(cluster), 'a node that has never met another has no such file');
  new PeerFile(disk, 'node').give(2, 'two');
  failing.add('node/peers').add('node/peers.parity');
  t.match(await restart(cluster), /peers cannot be read/);
  await t.rejects(cluster.node(1).ready({ timeoutMs: 200 }));
  failing.clear();
  t.notOk(await restart(cluster), 'the file has no exclusion');
  await pushValues(cluster, 1, 1);
});

t.test('neither a snapshot nor a corrupt file lets such a founder serve', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const disk = cluster.disk(1);
  const files = ['node/peers', 'node/peers.parity'];
  await pushValues(cluster, 0, 1);
  await cluster.node(1).vacuum();
  t.ok(cluster.node(1).status().snapshotIndex > 0);
  new PeerFile(disk, 'node').give(2, 'two');
  const failing = new Set(files);
  failFiles(disk, failing, 'read', 'EIO');
  t.match(await restart(cluster), /peers cannot be read.*restart the node/);
  failing.clear();
  for (const file of files) for (const at of disk.content(file).keys()) disk.corrupt(file, at, 0x55);
  t.match(await restart(cluster), /may record that this node is excluded/);
  t.match(await restart(cluster), /may record that this node is excluded/, 'also at the next start');
  for (const file of files) disk.unlink(file);
  t.notOk(await restart(cluster), 'the advice for a node that was always alone works');
  await pushValues(cluster, 1, 1);
});

t.test('the last member of a larger cluster serves without that file', async (t) => {
  const cluster = await NodeCluster.start(t, 2);
  await pushValues(cluster, 0, 1);
  const node = cluster.node(1);
  await using client = Client.local(node);
  await client.admin.transferLeadershipTo(1);
  await client.admin.remove(2);
  await cluster.node(2).close();
  await node.vacuum();
  failFiles(cluster.disk(1), new Set(['node/peers', 'node/peers.parity']), 'read', 'EIO');
  t.notOk(await restart(cluster));
  await cluster.node(1).ready();
});
