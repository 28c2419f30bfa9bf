// @shares-process
// What page repair reports through `RepairConstraints`. The tests in test/node show that each user obeys it.
import t, { type Test } from '../../support/tap.ts';
import { Holds } from '../../../lib/node/0-base/holds/holds.ts';
import type { RepairConstraints } from '../../../lib/node/0-base/holds/repair-constraints.ts';
import { PageFetch } from '../../../lib/node/7-repair/data/pages/page-fetch.ts';
import { UnchangedSlabs } from '../../../lib/node/7-repair/data/pages/unchanged-slabs.ts';
import { codeOf, DamagedCluster, keyOf } from '../support/damaged-cluster.ts';
import { rotValue } from '../support/left-behind.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const FLAGS = ['forbidsSnapshots', 'awaitsCopy', 'awaitsEntries', 'isOutOfService'] as const;

/** Returns a list that receives the constraints of each node that starts during the test. */
function collectConstraints(t: Test): RepairConstraints[] {
  const all: RepairConstraints[] = [];
  t.capture(Holds.prototype, 'assertComplete', function (this: Holds) {
    all.push(this.repair);
  });
  return all;
}

t.test('a command that waits for a page restricts the node until a member has supplied it', async (t) => {
  const all = collectConstraints(t);
  const cluster = new DamagedCluster(3);
  const { client, simulation } = cluster;
  await cluster.one(client.stack('s').push(valueOf(0)));
  await cluster.saveAll();
  const [away, ...others] = cluster.nodes;
  const { snapshotIndex } = others[0]!.raft!.status();
  away!.crash(true);
  await simulation.run(3000);
  for (const node of others) rot(node, (_, { content }) => content.layout === 'stacks');
  const popped = codeOf(client.stack('s').pop());
  await simulation.run(3000);

  const waiting = all.filter(({ isIdle }) => !isIdle);
  t.equal(waiting.length, 2);
  const flagsOf = (repair: RepairConstraints): string[] => FLAGS.filter((flag) => repair[flag]);
  for (const repair of waiting) {
    t.strictSame(flagsOf(repair), FLAGS);
    t.equal(repair.applyLimit, others[0]!.raft![INTERNALS].state.appliedIndex);
    t.equal(repair.rewindIndex, snapshotIndex);
  }

  away!.start();
  t.equal(await cluster.one(popped), 'ok');
  await cluster.healed();
  for (const repair of waiting) t.strictSame([flagsOf(repair), repair.applyLimit], [[], Infinity]);
});

t.test('compaction keeps a long log for a member that may have the last copy', async (t) => {
  const cluster = await new DamagedCluster(3, { options: {} }).withValues(4);
  const [away, ...others] = cluster.nodes;
  const { lastIndex } = away!.core;
  away!.crash(true);
  await cluster.simulation.run(2500);
  for (const node of others) rotValue(node, 1);
  t.equal(await cluster.one(codeOf(cluster.client.map('v').get(keyOf(1)))), 'DATA_LOST');
  await cluster.churn(12);
  for (const node of others) {
    await cluster.save(node);
    t.ok(node.core.prevIndex <= lastIndex, `node ${node.id} has the entries that the member lacks`);
  }
  away!.start();
  await cluster.healed();
  t.equal(cluster.count('snapshots installed'), 0);
});

t.test('a snapshot makes repair forget what it knew about the previous one', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(1);
  const replacements = t.capture(PageFetch.prototype, 'saved');
  const unchanged = t.capture(UnchangedSlabs.prototype, 'clear');
  await cluster.put(1);
  await cluster.saveAll();
  t.strictSame([replacements().length, unchanged().length], [1, 1]);
});
