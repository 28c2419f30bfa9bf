// @shares-process
import t from '../../../support/tap.ts';
import type { Decision } from '../../../../lib/core/types.ts';
import type { Identity } from '../../../../lib/log/directory/identity.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { BackupFile } from '../../../../lib/log/snapshots/backup-file.ts';
import { encodeDrop, CrdtData, replicaId } from '../../../../lib/data/crdts/state/index.ts';
import { loadCrdts, saveCrdts } from '../../../../lib/data/crdts/service/crdt-files.ts';
import { RememberedKeys } from '../../../../lib/data/crdts/service/remembered-keys.ts';
import { absorb, salvageCrdts } from '../../../../lib/data/crdts/service/salvage-crdts.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { MergedKind, MergedOp } from '../../../../lib/data/crdts/operations.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { incarnationOf } from '../../../support/cluster/memory-environment.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { MergedCaller, untilAll } from './support/merged-caller.ts';

const MERGED = 'node/merged/';

/** Size of the files with merged data. */
function sizeOf(disk: MemoryDisk): number {
  const files = disk.files().filter((file) => file.startsWith(MERGED));
  return files.reduce((sum, file) => sum + disk.content(file).length, 0);
}

/** Changes one bit of the journal, in a record that was written before others. */
function damage(disk: MemoryDisk, counter = 'likes'): void {
  const placeIn = (file: string): number => Buffer.from(disk.content(file)).indexOf(counter);
  const segments = disk.files().filter((name) => name.startsWith(`${MERGED}log/`) && name.endsWith('.log'));
  const file = segments.sort().find((name) => placeIn(name) >= 0)!;
  disk.corrupt(file, placeIn(file), 0xff);
}

/** Reads a counter out of the content of a snapshot. */
async function countIn(content: Iterable<Uint8Array>, counter: string): Promise<unknown> {
  const data = new CrdtData({ replica: replicaId(9, new Uint8Array(12)) });
  await loadCrdts(
    { data, keys: new RememberedKeys() },
    (async function* () {
      yield* content;
    })(),
  );
  const out = new ByteWriter(64);
  const query = encodeValue([MergedOp.get, counter]);
  data.query(query, 0, query.length, out);
  return decodeValue(out.take());
}

t.test('a node without merged data has no files for it', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  await cluster.settled();
  t.equal(await new MergedCaller(cluster.node(1)).count('likes'), 0);
  t.equal(sizeOf(cluster.disk(1)), 0);
  t.equal(cluster.node(1).merged()?.names, 0);
});

t.test('a key that is overwritten many times takes no more space than after the first time', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const caller = new MergedCaller(cluster.node(1));
  const value = 'x'.repeat(100);
  await caller.write(MergedOp.mapPut, 'm', 'k', value);
  const { memoryBytes } = cluster.node(1).merged()!;
  for (let i = 0; i < 40; i++)
    await Promise.all(Array.from({ length: 1000 }, () => caller.write(MergedOp.mapPut, 'm', 'k', value)));
  t.equal(cluster.node(1).merged()!.memoryBytes, memoryBytes);
  const disk = cluster.disk(1);
  await cluster.until('the journal is short again', () => sizeOf(disk) < 6 << 20);
  await cluster.stop(1, { transfer: false });
  await cluster.startNode(1);
  t.equal(cluster.node(1).merged()!.memoryBytes, memoryBytes);
});

t.test('damaged merged data is restored from the other nodes', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  const caller = new MergedCaller(cluster.node(1));
  for (let i = 0; i < 10; i++) await caller.add('likes', 1);
  await untilAll(cluster, 'likes', 10);
  await cluster.stop(1, { transfer: false });
  damage(cluster.disk(1));
  await cluster.startNode(1);
  await untilAll(cluster, 'likes', 10);
  const { findings } = cluster.node(1).explain();
  t.ok(findings.some(({ code }) => code === 'MERGED_DAMAGED'));
  await new MergedCaller(cluster.node(1)).add('likes', 1);
  await untilAll(cluster, 'likes', 11);
  await cluster.stop(1, { transfer: false });
  await cluster.startNode(1);
  t.equal(await new MergedCaller(cluster.node(1)).count('likes'), 11);
});

t.test('a single node does not start with damaged data, but the rest can be read', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const caller = new MergedCaller(cluster.node(1));
  await caller.add('first', 3);
  for (let i = 0; i < 10; i++) await caller.add('likes', 1);
  await cluster.stop(1, { transfer: false });
  const disk = cluster.disk(1);
  damage(disk);
  await t.rejects(cluster.startNode(1), { code: 'LOG_DAMAGED', message: /cordwood recover/ });
});

t.test('a recovery keeps the changes of a node that has missed a drop', async (t) => {
  const withCounters = (id: number): CrdtData => {
    const data = new CrdtData({ replica: replicaId(id, new Uint8Array(12)) });
    for (const name of ['kept', 'dropped']) {
      const command = encodeValue([MergedOp.add, name, id]);
      data.apply(command, 0, command.length, 0, new ByteWriter(64), new ByteWriter(64));
    }
    return data;
  };
  for (const knowing of [0, 1]) {
    const both = [withCounters(1), withCounters(2)] as const;
    both[knowing]!.decide(1, encodeDrop(MergedKind.counter, 'dropped'));
    absorb(...both);
    const view = saveCrdts({ data: both[0], keys: new RememberedKeys() });
    const content = Array.from(view.chunks(), (chunk) => Uint8Array.from(chunk));
    t.strictSame([await countIn(content, 'kept'), await countIn(content, 'dropped')], [3, 0]);
  }
});

/** Stops the only node. Returns a function that recovers its data, and reads counters from the result. */
async function stopForRecovery(cluster: NodeCluster) {
  await cluster.stop(1, { transfer: false });
  const disk = cluster.disk(1);
  const identity = { clusterId: 'test', nodeId: 1, incarnation: incarnationOf(disk) } as Identity;
  return async (decisions: Decision[], ...counters: string[]): Promise<unknown[]> => {
    const recovered = await salvageCrdts(disk, [{ identity, path: 'node' }], { decisions });
    const content = Array.from(recovered!(), (chunk) => Uint8Array.from(chunk));
    return Promise.all(counters.map((counter) => countIn(content, counter)));
  };
}

t.test('a recovery executes a drop that is in the log, but in no journal', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const caller = new MergedCaller(cluster.node(1));
  await caller.add('kept', 1);
  await caller.add('dropped', 2);
  const recover = await stopForRecovery(cluster);
  const what = encodeDrop(MergedKind.counter, 'dropped');
  t.strictSame(await recover([], 'kept', 'dropped'), [1, 2]);
  t.strictSame(await recover([{ number: 1, what }], 'kept', 'dropped'), [1, 0]);
  t.strictSame(await recover([{ number: 3, what }], 'kept', 'dropped'), [1, 0], 'earlier decisions are lost');
});

t.test('a recovery reads on after damage in records that a snapshot has replaced', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const caller = new MergedCaller(cluster.node(1));
  const disk = cluster.disk(1);
  for (let i = 0; i < 22; i++) {
    await caller.add('likes', 1);
    await caller.write(MergedOp.mapPut, 'm', 'k', 'x'.repeat(96_000));
  }
  await cluster.until('a snapshot', () => disk.files().some((file) => /merged.*\.snap$/.test(file)));
  for (let i = 0; i < 3; i++) await caller.add('later', 1);
  await caller.add('lost', 1);
  await caller.add('later', 1);
  const recover = await stopForRecovery(cluster);
  damage(disk);
  t.strictSame(await recover([], 'likes', 'later'), [22, 4]);
  damage(disk, 'lost');
  t.strictSame(await recover([], 'likes', 'later'), [22, 3], 'and stops at a record that is missing');
});

t.test('a backup contains the merged data', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const node = cluster.node(1);
  await node.ready();
  await new MergedCaller(node).add('likes', 12);
  const disk = new MemoryDisk();
  disk.mkdir('d');
  const fd = disk.open('d/b', 'create');
  let at = 0;
  for await (const piece of await node.backup()) at += disk.write(fd, [piece], at);
  const backup = BackupFile.open(disk, 'd/b');
  t.equal(await countIn(backup.journalContent(), 'likes'), 12);
  backup.close();
  disk.corrupt('d/b', at - 100, 1);
  t.throws(() => BackupFile.open(disk, 'd/b'), { code: 'SNAPSHOT_DAMAGED' });
});
