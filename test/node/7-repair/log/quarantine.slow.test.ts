// @shares-process
import t from '../../../support/tap.ts';
import type { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { PeerKind, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { Caller } from '../../support/caller.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { ask, pushValues } from '../../support/stack-values.ts';
import { putBack } from '../../support/disk-faults.ts';

function corruptMiddle(disk: MemoryDisk, value = 'value 10'): string {
  const placeIn = (file: string): number => Buffer.from(disk.content(file)).indexOf(value);
  const path = disk.files().find((file) => file.endsWith('.log') && placeIn(file) >= 0)!;
  disk.corrupt(path, placeIn(path), 0xff);
  return path;
}

t.test('a node with a damaged segment is repaired by the leader while the others continue', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 100);
  const victim = cluster.ids.find((id) => cluster.node(id).status().role !== 'leader')!;
  await cluster.stop(victim);
  const file = corruptMiddle(cluster.disk(victim));
  await pushValues(cluster, 100, 120);
  const node = await cluster.startNode(victim);
  t.match(node.status().quarantine, file, 'the status names the file');
  t.match(node.status().quarantine, 'offset');
  const refused = await new Caller(node).query(StackOp.size, 's');
  t.equal(refused.status, Status.noLeader, 'reads go elsewhere meanwhile');
  await until('the end of the quarantine', () => node.status().quarantine === null);
  await pushValues(cluster, 120, 130);
  await until(
    'all entries applied',
    () => node.status().appliedIndex === node.status().commitIndex && node.leader !== null,
  );
  t.strictSame(await new Caller(node).query(StackOp.size, 's'), { status: Status.ok, value: 130 });
  t.equal(cluster.errors.filter((line) => line.includes('in quarantine until')).length, 1, 'said once');

  // It is a full member again: with it alone the leader has a majority.
  const leader = await cluster.leader();
  const third = cluster.ids.find((id) => id !== victim && cluster.node(id) !== leader)!;
  await cluster.stop(third);
  await pushValues(cluster, 130, 140);
  await cluster.stop(leader.id);
  await cluster.startNode(third);
  const next = await cluster.leader();
  t.strictSame(await new Caller(next).query(StackOp.size, 's'), { status: Status.ok, value: 140 });
});

t.test('a node is repaired through a snapshot, and again from the start after a crash', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { snapshotLogBytes: 3000 });
  await pushValues(cluster, 0, 200);
  const leader = await cluster.leader();
  await until('a compacted log', () => leader.status().firstIndex > 1);
  const victim = leader.id === 1 ? 2 : 1;
  await cluster.stop(victim);
  const disk = cluster.disk(victim);
  for (const path of disk.files()) if (path.endsWith('.log')) disk.unlink(path);
  for (const path of disk.files()) if (path.includes('.snap')) disk.unlink(path);
  disk.syncDirectory('node/log');
  disk.syncDirectory('node/snapshots');
  const half = await cluster.startNode(victim);
  t.match(half.status().quarantine, 'no log segment');
  // The snapshot arrives, and then the node dies: what it has is whole and not all.
  let cut = false;
  disk.onCall = (call) => {
    if (call.operation === 'rename' && call.path.endsWith('.tmp')) cut = true;
    else if (cut && call.operation === 'datasync') throw Object.assign(new Error('gone'), { code: 'EIO' });
    return undefined;
  };
  await until('the node to stop', () => half.failure !== null);
  await half.closed;
  disk.onCall = null;
  const node = await cluster.startNode(victim);
  // The crash came before the damaged log was replaced, so the start finds the same damage.
  t.match(node.status().quarantine, 'no log segment', 'it remembers that something is missing');
  await until('the end of the quarantine', () => node.status().quarantine === null);
  await pushValues(cluster, 200, 210);
  await until(
    'the node to catch up',
    () => node.status().commitIndex >= leader.status().commitIndex && node.leader !== null,
  );
  t.strictSame(await new Caller(node).query(StackOp.size, 's'), { status: Status.ok, value: 210 });
});

t.test('a node in quarantine elects nobody who lacks what it has lost', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 20);
  const leader = await cluster.leader();
  const [behind, victim] = [1, 2, 3].filter((id) => id !== leader.id) as [number, number];
  await cluster.stop(behind);
  await pushValues(cluster, 20, 60);
  await cluster.stop(victim);
  await cluster.stop(leader.id);
  // The victim alone has what was acknowledged, besides the leader that is gone.
  corruptMiddle(cluster.disk(victim), 'value 40');
  const sick = await cluster.startNode(victim);
  const old = await cluster.startNode(behind);
  t.not(sick.status().quarantine, null);
  await until('a node without a leader to say so', () =>
    cluster.errors.some((line) => line.includes('no leader is known, and this node has not been repaired')),
  );
  t.equal(
    old.leader,
    null,
    'two of three nodes, and no leader: one of them is behind, and the other cannot read what it has acknowledged',
  );
  await cluster.startNode(leader.id);
  const next = await cluster.leader();
  t.strictSame(await new Caller(next).query(StackOp.size, 's'), { status: Status.ok, value: 60 });
  await until('the end of the quarantine', () => sick.status().quarantine === null);
});

t.test('the leader notices a directory that was replaced by an older copy', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 20);
  const leader = await cluster.leader();
  const victim = leader.id === 1 ? 2 : 1;
  const node = cluster.node(victim);
  await until('all entries on its disk', () => node.status().durableIndex === leader.status().lastIndex);
  await cluster.stop(victim);
  const copy = cluster.disk(victim).clone();
  await cluster.startNode(victim);
  await pushValues(cluster, 20, 60);
  await until('followers that have everything', () =>
    leader.status().peers.every((p) => p.match === leader.status().lastIndex),
  );
  await cluster.stop(victim);
  putBack(cluster.disk(victim), copy);
  const stale = await cluster.startNode(victim);
  await until('older files to be noticed', () =>
    cluster.errors.some((line) => line.includes('the files are older than that')),
  );
  await until('the end of the quarantine', () => stale.status().quarantine === null);
  await until(
    'the node to catch up',
    () => stale.status().commitIndex === leader.status().commitIndex && stale.leader !== null,
  );
  t.strictSame(await new Caller(stale).query(StackOp.size, 's'), { status: Status.ok, value: 60 });
});

t.test('after a power failure before the quarantine is durable, the leader still knows', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 2500 });
  await pushValues(cluster, 0, 20);
  const leader = await cluster.leader();
  const victim = leader.id === 1 ? 2 : 1;
  const disk = cluster.disk(victim);
  const gate = cluster.gate(victim);
  const node = cluster.node(victim);
  await until('all entries on its disk', () => node.status().durableIndex === leader.status().lastIndex);
  await cluster.stop(victim);
  const copy = disk.clone();
  await cluster.startNode(victim);
  await pushValues(cluster, 20, 40);
  await until('followers that have everything', () =>
    leader.status().peers.every((p) => p.match === leader.status().lastIndex),
  );
  await cluster.stop(victim);
  putBack(disk, copy);
  let heartbeats = 0;
  let told = 0;
  cluster.onFrame = (to, bytes, start, _end, from) => {
    const kind = peerFrameKind(bytes, start);
    if (to === victim && kind === PeerKind.refetch) gate.stall();
    if (to === victim && kind === PeerKind.heartbeat) heartbeats++;
    if (from === victim && kind === PeerKind.lostLog) told++;
  };
  const stale = await cluster.startNode(victim);
  await until('older files to be noticed', () => stale.status().quarantine !== null);
  heartbeats = 0;
  await until('some more of what the leader says', () => heartbeats > 1);
  t.equal(told, 0);
  t.not(leader.status().peers.find(({ id }) => id === victim)?.match, 0, 'the leader has not forgotten');

  const image = disk.fork();
  image.crash(() => 0);
  await cluster.stop(victim);
  gate.resume();
  putBack(disk, image);
  cluster.onFrame = () => undefined;
  cluster.errors.length = 0;
  const again = await cluster.startNode(victim);
  await until('older files to be noticed again', () =>
    cluster.errors.some((line) => line.includes('the files are older than that')),
  );
  t.equal(await ask(again, StackOp.size), 40);
});

t.test('after the loss of its vote file, a node only has to ask the leader', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 20);
  const leader = await cluster.leader();
  const victim = leader.id === 1 ? 2 : 1;
  await cluster.stop(victim);
  cluster.disk(victim).unlink('node/vote');
  const node = await cluster.startNode(victim);
  t.match(node.status().quarantine, 'vote');
  await until('the end of the quarantine', () => node.status().quarantine === null);
  t.equal(node.status().firstIndex, 1);
});

t.test('a damaged node that nobody can repair does not start', async (t) => {
  const alone = await NodeCluster.start(t, 1);
  await pushValues(alone, 0, 20);
  await alone.stop(1);
  const file = corruptMiddle(alone.disk(1));
  await t.rejects(alone.startNode(1), {
    code: 'LOG_DAMAGED',
    message: new RegExp(`no other node has a copy.*${file}`),
  });

  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 20);
  await cluster.stop(1);
  corruptMiddle(cluster.disk(1));
  cluster.disk(1).unlink('node/vote');
  await t.rejects(cluster.startNode(1), {
    code: 'LOG_DAMAGED',
    message: /second copy of this node's vote record/,
  });
});

t.test('a leader with damaged files still brings a follower up to date', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { snapshotLogBytes: 3000 });
  await pushValues(cluster, 0, 60);
  const leader = await cluster.leader();
  const behind = leader.id === 1 ? 2 : 1;
  await cluster.stop(behind);
  await pushValues(cluster, 60, 260);
  // One that is being taken would be whole, and nobody would look at the others.
  await until(
    'a compacted log',
    () => leader.status().firstIndex > 70 && !leader.metrics().snapshots.running,
  );
  const disk = cluster.disk(leader.id);
  for (const path of disk.files())
    if (path.endsWith('.snap')) disk.corrupt(path, Math.floor(disk.content(path).length / 2), 1);
    else if (path.endsWith('.snap.parity')) disk.unlink(path);
  const node = await cluster.startNode(behind);
  await until(
    'the node to catch up',
    () => node.status().commitIndex >= leader.status().commitIndex && node.leader !== null,
  );
  t.strictSame(await new Caller(node).query(StackOp.size, 's'), { status: Status.ok, value: 260 });
  t.ok(cluster.errors.some((line) => line.includes('damage at rest')));
});
