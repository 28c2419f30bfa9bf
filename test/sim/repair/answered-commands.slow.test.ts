// @shares-process
// A command has been answered, and then a page that it has read rots in the snapshots of all nodes.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { ReadAhead } from '../../../lib/bytes/paging/read-ahead.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import {
  asIfLarge,
  crashAndRot,
  DamagedCluster,
  keepPageFiles,
  keyOf,
  upTo,
} from '../support/damaged-cluster.ts';
import { caughtUp } from '../support/left-behind.ts';
import { pageFilesOf } from '../support/paged-cluster.ts';
import { forgetReadAhead, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const OLD = 'in a page of keys';

/** Runs a transaction that reads a key, perhaps `changes` it, and writes far away from it. The first node misses it. */
async function answerThenRot(nodes: number, changes: boolean): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(nodes);
  const { client } = cluster;
  const map = client.map('v');
  await cluster.done(upTo(100).map((n) => map.put(keyOf(n), n === 50 ? OLD : 'x'.repeat(300))));
  await cluster.saveAll();
  const places = cluster.nodes.flatMap((node) =>
    pageFilesOf(node).flatMap((path) => {
      const text = Buffer.from(node.storage.disk.content(path)).toString('latin1');
      return Array.from(text.matchAll(new RegExp(OLD, 'g')), ({ index }) => ({ node, path, index }));
    }),
  );
  assert.ok(places.length >= nodes);
  if (nodes > 1) cluster.nodes[0]!.crash(false);
  await cluster.one(
    client.transaction(async (tx) => {
      await tx.map('v').get(keyOf(50));
      if (changes) tx.map('v').put(keyOf(50), 'new');
      tx.map('v').put(keyOf(99), 'acknowledged');
    }),
  );
  for (const { node, path, index } of places) {
    for (const i of upTo(OLD.length)) node.storage.disk.corrupt(path, index + i, 0x55);
    node.storage.tainted = true;
    node.storage.damages++;
  }
  // What was read ahead would still be a good copy.
  for (const files of cluster.nodes.map(({ raft }) => raft?.[INTERNALS].state.pager.files))
    if (files) Object.assign(files, { readAhead: new ReadAhead(files.device) });
  return cluster;
}

for (const changes of [true, false])
  t.test(`members that go back for a peer keep its effects, the page was changed: ${changes}`, async (t) => {
    // A member whose scrubber found the damage first would replace its snapshot, and could no longer go back.
    const scrubs = t.capture(DirectLogStore.prototype, 'scrub');
    asIfLarge(t);
    const cluster = await answerThenRot(3, changes);
    const { client, nodes, simulation } = cluster;
    nodes[0]!.start();
    await simulation.until('a rewind', () => nodes[1]!.raft![INTERNALS].isRewinding, 10_000);
    scrubs.restore();
    for (const node of nodes) await caughtUp(cluster, node);
    t.equal(await cluster.one(client.map('v').get(keyOf(99))), 'acknowledged');
    t.strictSame(
      nodes.flatMap(({ raft }) => raft![INTERNALS].state.refusals.recorded.commands),
      [],
    );
    if (changes) t.equal(await cluster.one(client.map('v').get(keyOf(50))), 'new');
    else {
      await t.rejects(cluster.one(client.map('v').get(keyOf(50))), { code: 'DATA_LOST' });
      await simulation.run(10_000);
      await cluster.one(client.admin.discardLost());
    }
    await cluster.healed();
  });

// With the first, two members with the same loss kept fetching each other's snapshots. With the second, one came unasked.
for (const [changes, upMs, downMs] of [
  [false, 255, 265],
  [true, 666, 78],
] as const)
  t.test(`all catch up although the one that is behind crashes after ${upMs} ms`, async (t) => {
    asIfLarge(t);
    const cluster = await answerThenRot(3, changes);
    const { client, nodes, simulation } = cluster;
    nodes[0]!.start();
    await cluster.done([]);
    const untilMs = simulation.nowMs + upMs;
    void (async () => {
      while (simulation.nowMs < untilMs) await client.stack('z').push(1);
    })();
    await simulation.run(upMs);
    nodes[0]!.crash(false);
    await simulation.run(downMs);
    nodes[0]!.start();
    for (const node of nodes) await caughtUp(cluster, node);
    t.equal(await cluster.one(client.map('v').get(keyOf(99))), 'acknowledged');
  });

t.test('a node that goes back for a lost page of its own keeps them, too', async (t) => {
  const cluster = await answerThenRot(1, false);
  const map = cluster.client.map('v');
  await t.rejects(cluster.one(map.get(keyOf(50))), { code: 'DATA_LOST' });
  t.equal(await cluster.one(map.get(keyOf(99))), 'acknowledged');
  const { leader } = cluster;
  leader.crash(true);
  leader.start();
  t.equal(await cluster.one(map.get(keyOf(99))), 'acknowledged');
});

for (const size of [1, 3])
  t.test(`after a crash, ${size} nodes wait until the files are back`, async (t) => {
    const cluster = new DamagedCluster(size);
    const { client, nodes, simulation } = cluster;
    await cluster.one(client.map('v').put('k', OLD.repeat(2)));
    await cluster.saveAll();
    await cluster.one(
      client.transaction((tx) => {
        tx.map('v').put('k', 'new');
        tx.counter('orders').add(1);
      }),
    );
    const putBack = keepPageFiles(nodes);
    for (const node of nodes) crashAndRot(node, Buffer.from(OLD.repeat(2)));
    for (const node of nodes) node.start();
    await cluster.halted();
    const stored = (): unknown =>
      nodes.map(({ raft }) => [raft!.metrics().snapshots.taken, raft!.status().snapshotIndex]);
    const before = stored();
    for (const node of nodes) node.run(() => node.raft!.snapshot());
    await t.rejects(cluster.one(client.counter('orders').add(1, { timeoutMs: 500 })), {
      code: 'BUSY',
      outcome: 'not_applied',
    });
    await simulation.run(8000);
    t.strictSame(stored(), before, 'no snapshot is taken');
    t.match(
      nodes[0]!.raft!.explain().findings.filter(({ code }) => code === 'ON_HOLD'),
      [{ message: 'needs an operator', data: { hold: 'page repair', stops: 'entries,reads,snapshots' } }],
    );
    await t.rejects(cluster.one(client.counter('orders').get({ timeoutMs: 500 })), { code: 'BUSY' });
    putBack();
    t.equal(await cluster.one(client.counter('orders').get()), 1);
    t.equal(await cluster.one(client.map('v').get('k')), 'new');
  });

t.test('a bad page on one follower makes no other node rewind', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(20);
  const { client, leader, nodes } = cluster;
  for (const n of upTo(2)) {
    await cluster.saveAll();
    t.ok(
      rot(nodes[leader.id % 3]!, ({ span }, { owner }) => span === null && owner === '"map"', 20, 0x55, 20),
    );
    nodes.forEach(forgetReadAhead);
    await cluster.one(client.map('v').put(keyOf(n), 'new'));
    await cluster.simulation.run(500);
    await cluster.healed();
  }
  t.strictSame([cluster.count('rewinds'), cluster.count('snapshots installed')], [0, 2]);
});
