// @shares-process
// What a member saves if its log is current, and a snapshot with losses is to replace its state.
import t from '../../support/tap.ts';
import { BackupFile } from '../../../lib/log/snapshots/backup-file.ts';
import { SavedStates } from '../../../lib/log/directory/saved-states.ts';
import { replaceSmallFile } from '../../../lib/log/disk/disk.ts';
import { LastCopy } from '../../../lib/node/7-repair/data/loss/last-copy.ts';
import { PageFetch } from '../../../lib/node/7-repair/data/pages/page-fetch.ts';
import { crashAndRot, DamagedCluster, keyOf, withoutRounds } from '../support/damaged-cluster.ts';
import { adviceOf, caughtUp, holdUp, VALUE } from '../support/left-behind.ts';
import { isValueOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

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

t.test('it saves again for new losses, but not for each new snapshot', async (t) => {
  const release = Reflect.get(LastCopy.prototype, 'release');
  let isSlow = true;
  t.capture(LastCopy.prototype, 'release', function (this: LastCopy, ...given: Parameters<typeof release>) {
    return release.apply(this, given) && !isSlow;
  });
  const cluster = new DamagedCluster(3);
  const { client, nodes, simulation } = cluster;
  const behind = await holdUp(cluster);
  const { disk } = behind.storage;
  const saved = (): string[] => disk.files().filter((path) => path.includes('replaced-'));
  await simulation.until('the file', () => saved().length > 0, 30_000);
  const later = 'written later '.repeat(100);
  await cluster.one(client.map('v').put(keyOf(8), later));
  const others = nodes.filter((node) => node !== behind);
  for (const node of others) await cluster.save(node);
  await simulation.run(3000);
  t.equal(saved().length, 1);
  for (const node of others) crashAndRot(node, Buffer.from(later));
  for (const node of others) node.start();
  isSlow = false;
  await caughtUp(cluster, behind);
  t.ok(saved().some((path) => Buffer.from(disk.content(path)).includes(later)));
});

t.test('the empty file lets it continue although the cluster has moved on, and only once', async (t) => {
  t.capture(SavedStates.prototype, 'checkRoom', () => {
    throw new Error('no room');
  });
  const cluster = new DamagedCluster(3);
  const behind = await holdUp(cluster);
  await cluster.simulation.until(
    'the finding',
    () => behind.raft !== null && adviceOf(behind) !== undefined,
    30_000,
  );
  const [, name] = /the empty file data\/(\S+),/.exec(adviceOf(behind)!)!;
  behind.crash(false);
  await cluster.one(cluster.client.stack('s').push(1));
  await cluster.save(cluster.leader);
  replaceSmallFile(behind.storage.disk, 'data', name!, new Uint8Array(0));
  behind.start();
  await caughtUp(cluster, behind);
  t.notOk(behind.storage.disk.exists(`data/${name!}`));
});

t.test('one that continues applying saves its state once', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(20);
  const { leader, nodes, simulation } = cluster;
  const keeper = nodes[leader.id % 3]!;
  for (const node of nodes)
    rot(node, (place) => (node === keeper ? isValueOf(place, keyOf(7)) : place.span === null));
  await cluster.unread(20);
  await simulation.run(20_000);
  // As for a page that stands for too much to be fetched alone.
  const turn = Reflect.get(PageFetch.prototype, 'turn');
  t.capture(PageFetch.prototype, 'turn', function (this: PageFetch, ...given: Parameters<typeof turn>) {
    turn.apply(this, given);
    this.needsTransfer = this.lost().some(({ page }) => keeper.raft![INTERNALS].state.pager.bad.has(page));
  });
  for (let i = 0; i < 300 && cluster.count('snapshots installed') === 0; i++)
    await cluster.one(cluster.client.counter('c').add(1));
  t.equal(cluster.count('snapshots installed'), 1);
  t.equal(keeper.storage.disk.files().filter((path) => path.includes('replaced-')).length, 1);
});
