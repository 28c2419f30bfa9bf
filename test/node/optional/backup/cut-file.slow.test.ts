// @shares-process
// Backups of a leader whose page file has been emptied, and has the last copy of a value.
import t from '../../../support/tap.ts';
import { MemoryStore } from '../../../backup/support/memory-store.ts';
import { DamagedCluster, keyOf } from '../../../sim/support/damaged-cluster.ts';
import { isValueOf, recordsOf, rot } from '../../../sim/support/rot.ts';

t.test('backups say what they lack, and are whole once the file is back', async (t) => {
  const store = new MemoryStore();
  // So the first base is still due when the file is emptied.
  store.before = () => Promise.reject(new Error('it answers 503'));
  const options = { snapshotLogBytes: 1 << 30, backupTo: { store, intervalMs: 100 } };
  const cluster = await new DamagedCluster(2, { options }).withValues(12);
  const { leader, nodes, simulation } = cluster;
  const { disk } = leader.storage;
  const aboutBackup = (): string[] =>
    cluster.leader.raft!.explain().findings.flatMap(({ code, topic }) => (topic === 'backup' ? code : []));
  rot(nodes[leader.id % 2]!, (place) => isValueOf(place, keyOf(7)));
  const [path] = recordsOf(leader, ({ span, height }) => span === null && height === 0)[0]!;
  const whole = Uint8Array.from(disk.content(path));
  const put = (content: Uint8Array): void => {
    const fd = disk.open(path, 'write');
    disk.truncate(fd, 0);
    disk.write(fd, [content], 0);
    disk.close(fd);
  };
  leader.storage.tainted = true;
  put(new Uint8Array(0));
  store.before = () => undefined;

  await t.rejects(cluster.lostInBackup(), { code: 'BUSY', message: /\.pages of node . is truncated/ });
  t.not(cluster.leader.id, leader.id, 'the node that lacks only one value leads');
  t.match(await cluster.lostInBackup(), [/"key 0007"/]);
  t.strictSame(aboutBackup(), ['BACKUP_CURRENT', 'DATA_LOST']);

  put(whole);
  await cluster.healed();
  await cluster.put(1);
  await simulation.run(1000);
  t.strictSame(aboutBackup(), ['BACKUP_CURRENT']);
  t.strictSame(await cluster.lostInBackup(), []);
  t.strictSame(await cluster.unread(12), []);
});
