// A restored cluster has an id of its own, which no list of addresses gives. A member that lost its directory came back as
// one of a new cluster at the same addresses; two of them served it beside the real one.
import { mkdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import type { Test } from 'tap';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { cordwood } from '../../support/run-program.ts';
import { TestNode } from '../../support/cluster/test-node.ts';
import { until } from '../../support/until.ts';
import { testDir } from '../../support/test-dir.ts';

const old = await TestCluster.start(t, { nodes: 1 });
const backup = path.join(old.dir, 'a.backup');
await (await old.client()).stack('s').push('kept');
t.equal((await cordwood(['backup', backup, '--addr', old.addresses.join()])).code, 0);

/** Restores the backup into the directories of the first `restored` of these nodes, which do not run yet. */
async function restore(t: Test, count: number, restored: number): Promise<TestNode[]> {
  const ports = await freePorts(2 * count);
  const peers = ports.slice(count).map((port) => `127.0.0.1:${port}`);
  const dir = path.join(testDir(t), 'new');
  const begun = peers.slice(0, restored).join();
  const made = await cordwood(['restore', backup, '--cluster', begun, '--data', dir]);
  t.equal(made.code, 0, made.stderr);
  mkdirSync(dir, { recursive: true });
  const nodes = peers.map((peer, i) => {
    const joins = i >= restored;
    return new TestNode({
      id: i + 1,
      clientPort: ports[i]!,
      peerPort: ports[count + i]!,
      cluster: joins ? `${begun},${peer}` : begun,
      dir,
      args: joins ? ['--join'] : [],
    });
  });
  t.teardown(() => Promise.all(nodes.map((node) => node.kill())));
  return nodes;
}

/** Waits for all, since the loss of a directory is noticed only by nodes that have met its owner. */
const serving = (nodes: readonly TestNode[]): Promise<unknown> =>
  until('all to know a leader', async () =>
    (await Promise.all(nodes.map((node) => node.status()))).every((s) => typeof s?.leader === 'number'),
  );

/** The directory is gone, the command line is the old one. Resolves when the node knows that it must keep quiet. */
async function wipe(node: TestNode): Promise<void> {
  await node.kill();
  rmSync(node.dataDir, { recursive: true });
  node.start();
  await until(`node ${node.id} to keep quiet`, () => node.logTail().includes('INCARNATION_CHANGED'));
}

t.test('members of a restored cluster that lost their directories make no second one', async (t) => {
  const nodes = await restore(t, 3, 3);
  for (const node of nodes) node.start();
  await serving(nodes);
  await wipe(nodes[2]!);
  await wipe(nodes[1]!);
  for (const node of nodes.slice(1)) {
    const status = await until(`node ${node.id} to answer`, () => node.status());
    t.equal(status.leader, null, `node ${node.id} follows nobody`);
  }
});

t.test('nor does the first node, where the cluster was restored to that one alone', async (t) => {
  const nodes = await restore(t, 2, 1);
  const [first, second] = nodes as [TestNode, TestNode];
  first.start();
  await serving([first]);
  second.start();
  await until('the second to listen', () => second.status());
  const added = await cordwood([
    'member',
    'add',
    '2',
    `127.0.0.1:${second.peerPort}`,
    '--addr',
    first.address,
  ]);
  t.equal(added.code, 0, added.stderr);
  await wipe(first);
  await until('the first to lead nobody', async () => (await first.status())?.role !== 'leader');
});
