// @shares-process
import t from '../../../support/tap.ts';
import type { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { Caller } from '../../support/caller.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { ask, pushValues } from '../../support/stack-values.ts';
import { putBack, tryStart } from '../../support/disk-faults.ts';
import type { Ending } from '../../../support/ending.ts';

const COUNT = 80;

interface Place {
  readonly path: string;
  readonly offset: number;
}

/** Numbers below `below`, always the same ones. */
function chooser(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1103515245) + 12345) >>> 0;
    return Math.floor((state / 4294967296) * below);
  };
}

/** Places all over the files of a node, the beginnings of files more often than the rest. */
function places(disk: MemoryDisk, perFile: number, choose: (below: number) => number): Place[] {
  const found: Place[] = [];
  for (const path of disk.files()) {
    const { length } = disk.content(path);
    for (let i = 0; i < perFile && length > 0; i++) {
      found.push({ path, offset: choose(i % 2 === 0 ? Math.min(length, 256) : length) });
    }
  }
  return found;
}

/** A cluster with something on its stack, some of it in snapshots. */
async function filled(t: Ending): Promise<NodeCluster> {
  const cluster = await NodeCluster.start(t, 3, { snapshotLogBytes: 3000 });
  await pushValues(cluster, 0, COUNT);
  return cluster;
}

/** Where `text` stands in the files of `disk`. */
function placeOf(disk: MemoryDisk, text: string): Place | undefined {
  for (const path of disk.files()) {
    const offset = Buffer.from(disk.content(path)).indexOf(text);
    if (offset >= 0) return { path, offset };
  }
  return undefined;
}

async function readsAll(node: RaftNode, count: number): Promise<void> {
  const size = await ask(node, StackOp.size);
  if (size !== count) throw new Error(`size ${String(size)}`);
  const top = await ask(node, StackOp.top);
  if (top !== `value ${count - 1}`) throw new Error(`top ${String(top)}`);
}

for (const stop of ['clean', 'killed'] as const) {
  t.test(`one changed bit in any file (${stop}) is repaired, harmless, or prevents the start`, async (t) => {
    const cluster = await filled(t);
    const leader = await cluster.leader();
    const victim = leader.id === 1 ? 2 : 1;
    await until(
      'all entries on its disk',
      () => cluster.node(victim).status().durableIndex === leader.status().lastIndex,
    );
    if (stop === 'clean') await cluster.stop(victim);
    const disk = cluster.disk(victim);
    const good = disk.clone();
    if (stop === 'killed') await cluster.stop(victim);
    const choose = chooser(stop === 'clean' ? 1 : 2);
    const seen = { healed: 0, harmless: 0, refused: 0 };
    for (const place of places(good, 6, choose)) {
      putBack(disk, good);
      disk.corrupt(place.path, place.offset, 1 << choose(8));
      const errors = cluster.errors.length;
      const node = await tryStart(cluster, victim);
      if (node === null) {
        seen.refused++;
        continue;
      }
      const sick = node.status().quarantine !== null;
      await until('the node to serve', () => node.leader !== null && node.status().quarantine === null);
      await readsAll(node, COUNT);
      if (sick || cluster.errors.length > errors) seen.healed++;
      else seen.harmless++;
      await cluster.stop(victim);
    }
    t.ok(seen.healed > 3, JSON.stringify(seen));
  });
}

// Cluster seed 369280805: it led on, and committed nothing, for as long as nobody stopped it.
t.test('a leader stops if it cannot read entries that its followers need', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 10);
  const { id } = await cluster.leader();
  const [other, last] = [1, 2, 3].filter((each) => each !== id) as [number, number];
  await Promise.all([cluster.stop(other), cluster.stop(last)]);
  // Nobody has these but the leader: without them it is not the one to lead, with them nobody else is.
  const caller = new Caller(cluster.node(id));
  for (let i = 0; i < 5; i++) void caller.command(StackOp.push, 's', `in doubt ${i}`);
  const disk = cluster.disk(id);
  await until('the entry on its disk', () => placeOf(disk, 'in doubt 4'));
  await cluster.stop(id);
  const node = await cluster.startNode(id);
  const { path, offset } = placeOf(disk, 'in doubt 4')!;
  disk.corrupt(path, offset, 0xff);
  await cluster.startNode(other);
  await node.closed;
  t.match(node.failure, { code: 'LOG_DAMAGED', message: /no longer matches its checksum/ });

  await cluster.startNode(last);
  await cluster.stop(id);
  await pushValues(cluster, 10, COUNT);
  const again = await cluster.startNode(id);
  t.not(again.status().quarantine, null, 'its next start knows what it lacks');
  await readsAll(again, COUNT);
});

t.test('changed bits on two or three nodes are repaired', async (t) => {
  const cluster = await filled(t);
  const leader = await cluster.leader();
  await until('followers that have everything', () =>
    leader.status().peers.every((p) => p.match === leader.status().lastIndex),
  );
  await Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
  const good = cluster.disks.map((disk) => disk.clone());
  const choose = chooser(3);
  for (let round = 0; round < 4; round++) {
    const damaged = round % 2 === 0 ? [1, 2] : [1, 2, 3];
    cluster.disks.forEach((disk, i) => {
      putBack(disk, good[i]!);
      if (!damaged.includes(i + 1)) return;
      const found = places(disk, 4, choose);
      const { path, offset } = found[choose(found.length)]!;
      disk.corrupt(path, offset, 1 << choose(8));
    });
    cluster.errors.length = 0;
    await Promise.all([1, 2, 3].map((id) => tryStart(cluster, id)));
    const nodes = cluster.nodes;
    await until('all nodes to serve', () =>
      nodes.every((n) => n.leader !== null && n.status().quarantine === null),
    );
    t.equal(nodes.length, 3);
    for (const node of nodes) await readsAll(node, COUNT);
    await Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
  }
});

t.test('a single node starts although log entries that its snapshot covers are damaged', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { snapshotLogBytes: 24_000, electionTimeoutMs: 300 });
  await pushValues(cluster, 0, 400);
  // Asked for: where the pushes share few entries the log is too short for one to be due.
  cluster.node(1).snapshot();
  await until('a snapshot', () => cluster.node(1).status().snapshotIndex > 0);
  await cluster.stop(1);
  const disk = cluster.disk(1);
  const [first] = disk.files().filter((path) => path.endsWith('.log'));
  disk.corrupt(first!, 900, 1);
  const node = await cluster.startNode(1);
  t.match(cluster.errors, [/a snapshot covers/]);
  await readsAll(node, 400);
  t.notOk(disk.exists(first!));
});

t.test('an idle single node repeatedly replaces damaged data in its current segment', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { electionTimeoutMs: 300 });
  await pushValues(cluster, 0, 5);
  const disk = cluster.disk(1);
  const current = (): string => disk.files().findLast((path) => path.endsWith('.log'))!;
  const log = cluster.store(1);
  // The second time nothing has been written since: the snapshot to come is of the same entry as the last.
  for (let round = 0; round < 2; round++) {
    const rotten = current();
    disk.corrupt(rotten, 100, 1);
    await until('the rotten segment to go', () => {
      log.scrub();
      return !disk.exists(rotten);
    });
  }
  t.match(cluster.errors, [/coveredBy/, /coveredBy/]);
  await pushValues(cluster, 5, 9);
  await cluster.stop(1);
  cluster.errors.length = 0;
  await readsAll(await cluster.startNode(1), 9);
  t.strictSame(cluster.errors, [], 'its next start finds it whole');
});
