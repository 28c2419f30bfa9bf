// What a member saves if its log is current, and a snapshot with losses is to replace its state.
import t from 'tap';
import { BackupFile } from '../../../lib/log/snapshots/backup-file.ts';
import { PageFetch } from '../../../lib/node/repair/page-fetch.ts';
import { DamagedCluster, keyOf, withoutRounds } from '../support/damaged-cluster.ts';
import { adviceOf, caughtUp, holdUp, VALUE } from '../support/left-behind.ts';
import { isValueOf, rot } from '../support/rot.ts';

withoutRounds(t);

t.test('one that is held up saves the entries that it could not apply', async (t) => {
  const cluster = new DamagedCluster(3);
  const { client } = cluster;
  const behind = await holdUp(cluster);
  await caughtUp(cluster, behind);

  await t.rejects(cluster.one(client.map('v').get(keyOf(7))), { code: 'DATA_LOST' });
  const file = BackupFile.open(behind.storage.disk, adviceOf(behind)!.split(' ')[0]!);
  t.ok([...file.entries()].some(({ bytes }) => Buffer.from(bytes).includes(VALUE)));
  file.close();
});

t.test('one that goes on applying saves its state once', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(20);
  const { leader, nodes, simulation } = cluster;
  const keeper = nodes[leader.id % 3]!;
  for (const node of nodes)
    rot(node, (place) => (node === keeper ? isValueOf(place, keyOf(7)) : place.span === null));
  await cluster.unread(20);
  await simulation.run(20_000);
  // As for a page that stands for too much to be fetched by itself.
  const turn = Reflect.get(PageFetch.prototype, 'turn');
  t.capture(PageFetch.prototype, 'turn', function (this: PageFetch, ...given: Parameters<typeof turn>) {
    turn.apply(this, given);
    this.needsTransfer = this.lost().some(({ page }) => keeper.raft!.state.pager.bad.has(page));
  });
  for (let i = 0; i < 300 && cluster.count('snapshots installed') === 0; i++)
    await cluster.one(cluster.client.counter('c').add(1));
  t.equal(cluster.count('snapshots installed'), 1);
  t.equal(keeper.storage.disk.files().filter((path) => path.includes('replaced-')).length, 1);
});
