// CRDTs on real processes: nodes that are alone, killed, or started with older files.
import { cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import type { Explanation } from '../../../lib/node/8-api/status/explain.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { cordwood } from '../../support/run-program.ts';
import { TestNode } from '../../support/cluster/test-node.ts';
import { until } from '../../support/until.ts';
import { MergedConnection } from './support/merged-connection.ts';

function connectTo(t: Test, node: TestNode): MergedConnection {
  const connection = new MergedConnection(node.address);
  t.teardown(() => {
    connection.close();
  });
  return connection;
}

/** Waits until a counter has this value on all nodes. */
async function untilAll(t: Test, nodes: readonly TestNode[], counter: string, value: number): Promise<void> {
  const connections = nodes.map((node) => connectTo(t, node));
  await until(`${counter} is ${value} everywhere`, async () => {
    const counts = await Promise.all(connections.map((connection) => connection.count(counter)));
    return counts.every((count) => count === value);
  });
}

/** Waits until a node takes changes of merged data, with or without a leader. */
async function untilMerged(node: TestNode): Promise<void> {
  await until(`node ${node.id} takes merged data`, async () => {
    const ready = await fetch(`${node.url}/readyz?for=merged`).catch(() => null);
    return ready?.status === 200;
  });
}

t.test('nodes that are cut off from each other count on, also after kill -9', async (t) => {
  const cluster = await TestCluster.start(t, { proxied: true });
  const [a, b, c] = cluster.nodes as [TestNode, TestNode, TestNode];
  cluster.split([a], [b, c], 'hole');
  cluster.split([b], [c], 'hole');
  const values = await Promise.all(cluster.nodes.map((node) => connectTo(t, node).add('likes', 1, 1_000)));
  t.strictSame(values, [1_000, 1_000, 1_000]);
  // Its changes are on no other disk.
  await b.kill();
  b.start();
  await untilMerged(b);
  t.equal(await connectTo(t, b).count('likes'), 1_000);
  cluster.heal();
  await untilAll(t, cluster.nodes, 'likes', 3_000);
});

t.test('a directory that was copied never counts anything twice', async (t) => {
  const cluster = await TestCluster.start(t);
  const node = cluster.node(2);
  const copy = path.join(cluster.dir, 'copy');
  await connectTo(t, node).add('likes', 1, 500);
  await node.signal('SIGTERM');
  cpSync(node.dataDir, copy, { recursive: true, filter: (file) => !path.basename(file).startsWith('LOCK') });
  node.start();
  await cluster.settled();
  await connectTo(t, node).add('likes', 1, 300);
  await untilAll(t, cluster.nodes, 'likes', 800);
  await node.signal('SIGTERM');
  rmSync(node.dataDir, { recursive: true });
  cpSync(copy, node.dataDir, { recursive: true });
  node.start();
  await untilMerged(node);
  await connectTo(t, node).add('likes', 1, 10);
  await untilAll(t, cluster.nodes, 'likes', 810);
  const { findings } = (await (await fetch(`${node.url}/v1/explain`)).json()) as Explanation;
  t.ok(findings.some(({ code }) => code === 'MERGED_OLDER'));
});

t.test('a node catches up with what it has missed, and its own changes are kept', async (t) => {
  const cluster = await TestCluster.start(t);
  const away = cluster.node(3);
  await connectTo(t, away).add('likes', 1, 7);
  await untilAll(t, cluster.nodes, 'likes', 7);
  await away.kill();
  const busy = connectTo(t, cluster.node(1));
  for (let i = 0; i < 20; i++) {
    await busy.add('likes', 1, 2_500);
    await busy.put('last', 'key', i, 2_500);
  }
  away.start();
  await untilMerged(away);
  await connectTo(t, away).add('likes', 1, 3);
  await untilAll(t, cluster.nodes, 'likes', 50_010);
  // What was overwritten leaves nothing behind.
  const merged = path.join(cluster.node(1).dataDir, 'merged');
  const files = readdirSync(merged, { recursive: true, encoding: 'utf8' });
  const bytes = files.reduce((sum, file) => sum + statSync(path.join(merged, file)).size, 0);
  t.ok(bytes < 24 << 20, `${bytes} bytes after 100,000 changes`);
});

t.test(
  'new clusters begin with the merged data of a backup, and of all old directories together',
  async (t) => {
    const old = await TestCluster.start(t);
    const nodes = old.nodes as readonly [TestNode, TestNode, TestNode];
    await connectTo(t, nodes[0]).add('likes', 5);
    await untilAll(t, old.nodes, 'likes', 5);
    const file = path.join(old.dir, 'file.backup');
    const made = await cordwood(['backup', file, '--addr', old.addresses.join(','), '--json']);
    t.ok((JSON.parse(made.stdout) as { mergedBytes: number }).mergedBytes > 0, made.stderr);
    // Each of two nodes gets changes while it is alone.
    await Promise.all(old.nodes.map((node) => node.kill()));
    for (const [node, by] of [
      [nodes[0], 10],
      [nodes[1], 100],
    ] as const) {
      node.start();
      await untilMerged(node);
      await connectTo(t, node).add('likes', by);
      await node.kill();
    }
    t.match((await cordwood(['inspect', nodes[0].dataDir])).stdout, /merged data records/);

    const begin = async (command: readonly string[], name: string): Promise<TestNode> => {
      const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
      const cluster = `127.0.0.1:${peerPort}`;
      const dir = path.join(old.dir, name);
      const written = await cordwood([...command, '--cluster', cluster, '--data', dir]);
      t.equal(written.code, 0, written.stderr);
      const node = new TestNode({ id: 1, clientPort, peerPort, cluster, dir, args: [] });
      t.teardown(() => node.kill());
      node.start();
      await untilMerged(node);
      return node;
    };
    t.equal(await connectTo(t, await begin(['restore', file], 'restored')).count('likes'), 5);
    const directories = [nodes[0].dataDir, nodes[1].dataDir];
    t.match((await cordwood(['recover', ...directories, '--dry-run'])).stdout, /CRDT data comes from nodes/);
    const recovered = await begin(['recover', ...directories, '--yes', '--force'], 'recovered');
    t.equal(await connectTo(t, recovered).count('likes'), 115);
    rmSync(path.join(nodes[1].dataDir, 'log'), { recursive: true });
    const withoutLog = await begin(['recover', ...directories, '--yes'], 'without-log');
    t.equal(await connectTo(t, withoutLog).count('likes'), 115, 'a directory whose log is lost still counts');
  },
);
