// @shares-process
// A member that needs a snapshot may have the last copy of what is damaged in that snapshot.
import t from '../support/tap.ts';
import { Snapshots } from '../../lib/node/3-apply-writes/snapshots/snapshots.ts';
import { BackupFile } from '../../lib/log/snapshots/backup-file.ts';
import { readSmallFile, replaceSmallFile } from '../../lib/log/disk/disk.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, keyOf } from './support/damaged-cluster.ts';
import { adviceOf, caughtUp, leaveBehind, loseValue, rotValue, VALUE } from './support/left-behind.ts';
import { changeBytes, entriesOnDisk } from './support/log-rot.ts';
import { pageFilesOf, valueOf } from './support/paged-cluster.ts';
import { rot } from './support/rot.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

for (const isDamaged of [false, true])
  t.test(`its state is saved until a vacuum, with damage of its own: ${isDamaged}`, async (t) => {
    const cluster = await new DamagedCluster(3).withValues(20);
    const { client, leader, simulation } = cluster;
    const value = 'the last copy '.repeat(100);
    await cluster.one(client.map('v').put(keyOf(7), value));
    await simulation.run(500);
    await cluster.saveAll();
    const away = cluster.nodes[leader.id % 3]!;
    if (isDamaged) t.ok(rotValue(away, 3));
    away.crash(true);
    await cluster.one(client.stack('s').push(1));
    await cluster.one(client.admin.vacuum());
    for (const node of cluster.nodes) if (node !== away) t.ok(rotValue(node, 7));
    await t.rejects(cluster.one(client.map('v').get(keyOf(7))), { code: 'DATA_LOST' });

    away.start();
    await simulation.until(
      'the follower',
      () => away.raft?.[INTERNALS].state.appliedIndex === leader.core.lastIndex,
      30_000,
    );
    away.crash(true);
    away.start();
    await simulation.until(
      'its start',
      () => away.raft?.[INTERNALS].state.appliedIndex === leader.core.lastIndex,
      30_000,
    );
    const path = adviceOf(away)!.split(' ')[0]!;
    t.ok(Buffer.from(readSmallFile(away.storage.disk, path, 1 << 24)).includes(value));

    await cluster.one(client.admin.vacuum());
    t.ok(away.storage.disk.exists(path), 'it stays while the data is lost');
    await cluster.one(client.map('v').put(keyOf(7), value));
    await cluster.healed();
    await cluster.one(client.admin.vacuum());
    t.equal(adviceOf(away), undefined);
    t.notOk(away.storage.disk.exists(path));
  });

function hasSavedValue(node: SimNode): boolean {
  const file = BackupFile.open(node.storage.disk, adviceOf(node)!.split(' ')[0]!);
  const slices = [...file.entries()];
  file.close();
  return (
    slices.at(-1)?.last === file.end.index && slices.some(({ bytes }) => Buffer.from(bytes).includes(VALUE))
  );
}

for (const hasSnapshot of [true, false])
  t.test(`its log is saved too, despite a power cut, with a snapshot: ${hasSnapshot}`, async (t) => {
    const cluster = new DamagedCluster(3);
    if (hasSnapshot) await cluster.withValues(20);
    const away = await leaveBehind(cluster);
    away.start();
    const isSaving = (): boolean => away.storage.disk.files().some((path) => path.includes('replaced'));
    await cluster.simulation.until('the saving', isSaving, 30_000);
    away.crash(true);
    away.start();
    await caughtUp(cluster, away);
    t.ok(hasSavedValue(away));
  });

for (const hasSnapshot of [true, false])
  t.test(`a damaged log is saved before it is replaced, with a snapshot: ${hasSnapshot}`, async (t) => {
    const cluster = new DamagedCluster(3);
    if (hasSnapshot) await cluster.withValues(20);
    await cluster.churn(1);
    const away = await leaveBehind(cluster);
    // One is before the value, and one after it.
    const hit = [...entriesOnDisk(away).values()].filter(({ bodyBytes }) => bodyBytes > 30_000).slice(-4, -2);
    for (const { file, offset } of hit) changeBytes(away, file, offset + 500, offset + 600, (byte) => ~byte);
    away.start();
    await caughtUp(cluster, away);
    t.ok(hasSavedValue(away));
    await cluster.simulation.until('the end of the quarantine', () => !away.core.quarantined, 5000);
  });

t.test('an entry that rots after the start is left out', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(20);
  const away = await leaveBehind(cluster);
  const { file, offset } = [...entriesOnDisk(away).values()]
    .filter(({ bodyBytes }) => bodyBytes > 30_000)
    .at(-2)!;
  away.start();
  await cluster.simulation.until('its start', () => away.raft !== null, 5000);
  changeBytes(away, file, offset + 500, offset + 600, (byte) => ~byte);
  await caughtUp(cluster, away);
  t.ok(hasSavedValue(away));
});

t.test('a half changed state without a snapshot is saved after a restart', async (t) => {
  const { restore } = t.capture(Snapshots.prototype, 'maybeTake');
  const cluster = new DamagedCluster(3);
  const { client, simulation } = cluster;
  await cluster.one(client.map('v').put(keyOf(7), VALUE));
  await cluster.one(client.stack('s').push(VALUE));
  await cluster.churn(10);
  await simulation.run(500);
  const away = cluster.nodes[cluster.leader.id % 3]!;
  t.ok(rot(away, (_, { content }) => content.layout === 'stacks'));
  const popped = client.stack('s').pop();
  await simulation.until('the damage', () => away.raft![INTERNALS].state.pager.lost !== null, 5000);
  restore();
  const others = cluster.nodes.filter((node) => node !== away);
  away.pause();
  simulation.network.breakPipes(away.id);
  await cluster.one(popped);
  await loseValue(cluster, others);
  away.storage.faulty = true;
  away.resume();
  await simulation.until('its stop', () => !away.up, 30_000);
  away.start();
  await caughtUp(cluster, away);
  t.ok(hasSavedValue(away));
});

for (const wayOut of ['space', 'an empty file'])
  t.test(`without space, a member that the majority needs waits for ${wayOut}`, async (t) => {
    const cluster = await new DamagedCluster(3).withValues(20);
    const away = await leaveBehind(cluster);
    const { client, leader, simulation } = cluster;
    const { disk } = away.storage;
    cluster.nodes.find((node) => node !== away && node !== leader)!.crash(false);
    away.start();
    const isWaiting = (): boolean => {
      // Enough for the leader's snapshot, and to begin the file. The log gives up its spare files meanwhile.
      disk.capacityBytes -= disk.space().freeBytes - 230_000;
      return away.raft !== null && adviceOf(away) !== undefined;
    };
    await simulation.until('the finding', isWaiting, 30_000);
    const [, name] = /MiB more.*the empty file data\/(\S+),/.exec(adviceOf(away)!)!;
    t.notOk(disk.files().some((path) => path.includes('replaced')));
    if (wayOut === 'space') disk.capacityBytes *= 10;
    else {
      away.crash(false);
      replaceSmallFile(away.storage.disk, 'data', name!, new Uint8Array(0));
      away.start();
    }
    await cluster.one(client.stack('s').push(2));
    t.ok(wayOut === 'space' ? hasSavedValue(away) : adviceOf(away) === undefined);
  });

for (const why of ['is in quarantine', 'has not caught up'])
  t.test(`a member that ${why} is not said to be silent`, async (t) => {
    const cluster = await new DamagedCluster(3).withValues(20);
    const away = await leaveBehind(cluster);
    const said = (): string => JSON.stringify(cluster.leader.raft!.explain());
    t.match(said(), 'may have a copy, but does not answer');
    const { file, offset } = [...entriesOnDisk(away).values()]
      .filter(({ bodyBytes }) => bodyBytes > 30_000)
      .at(-2)!;
    if (why === 'is in quarantine') changeBytes(away, file, offset + 500, offset + 600, (byte) => ~byte);
    // That keeps it from catching up.
    const path = pageFilesOf(away).find((file) =>
      Buffer.from(away.storage.disk.content(file)).includes(valueOf(3)),
    )!;
    away.storage.tainted = true;
    away.storage.disk.rename(path, `${path}.away`);
    away.start();
    await cluster.simulation.run(5000);
    t.match(said(), `Node ${away.id} may have a copy, but ${why}`);
  });

t.test('unknown damage in a stack does not fail the first attempt', async (t) => {
  const cluster = new DamagedCluster(3);
  await cluster.one(cluster.client.stack('cold').push(valueOf(1)));
  await cluster.withValues(20);
  const away = await leaveBehind(cluster);
  crashAndRot(away, valueOf(1).subarray(0, 1000));
  away.start();
  await cluster.simulation.until(
    'an outcome',
    () => away.raft !== null && adviceOf(away) !== undefined,
    30_000,
  );
  t.match(adviceOf(away), "has this node's data");
});

for (const comeBack of [true, false])
  t.test(
    `a member without most of its page files keeps the rest, and they come back: ${comeBack}`,
    async (t) => {
      const cluster = await new DamagedCluster(3).withValues(60);
      // Otherwise its log could stand in for the snapshot.
      await cluster.one(cluster.client.admin.vacuum());
      const away = await leaveBehind(cluster);
      const { disk } = away.storage;
      const kept = pageFilesOf(away).filter((path) => Buffer.from(disk.content(path)).includes(valueOf(3)));
      const gone = pageFilesOf(away).filter((path) => !kept.includes(path));
      for (const path of gone) disk.rename(path, `${path}.away`);
      away.storage.tainted = true;
      let marker = '';
      for (const start of ['first', 'second']) {
        away.start();
        await cluster.simulation.run(5000);
        marker = /create the empty file (\S+) /.exec(adviceOf(away)!)![1]!;
        t.ok(
          kept.some((path) => disk.exists(path)),
          `after the ${start} start`,
        );
        away.crash(false);
      }
      if (comeBack) for (const path of gone) disk.rename(`${path}.away`, path);
      else replaceSmallFile(disk, 'data', marker, new Uint8Array(0));
      away.start();
      await caughtUp(cluster, away);
      t.notOk(disk.exists(`data/${marker}`));
      t.ok(Buffer.from(disk.content(adviceOf(away)!.split(' ')[0]!)).includes(VALUE));
    },
  );
