// @shares-process
import t from '../../support/tap.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { failFiles } from '../../support/fail-files.ts';
import { MemoryCluster } from '../support/memory-cluster.ts';

t.test('a sole founder does not serve while the file that may exclude it is unreadable', async (t) => {
  const cluster = await MemoryCluster.start(t, 1);
  const disk = cluster.disks[0]!;
  const failing = new Set(['node/peers', 'node/peers.parity']);
  const restart = async (): Promise<unknown> => {
    await cluster.nodes.get(1)!.close();
    return (await cluster.boot(1)).status().quarantine;
  };
  await cluster.push(0, 1);
  failFiles(disk, failing, 'read', 'EIO');
  t.notOk(await restart(), 'a node that has never met another has no such file');
  new PeerFile(disk, 'node').give(2, 'two');
  failing.add('node/peers').add('node/peers.parity');
  t.match(await restart(), /peers cannot be read/);
  await t.rejects(cluster.nodes.get(1)!.ready({ timeoutMs: 200 }));
  failing.clear();
  t.notOk(await restart(), 'the file has no exclusion');
  await cluster.push(1, 1);
});
