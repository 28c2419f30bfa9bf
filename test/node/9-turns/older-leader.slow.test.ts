// @shares-process
import t from '../../support/tap.ts';
import { EntryKind } from '../../../lib/core/types.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { refusalOfLeader, refusalOfRecords } from '../../../lib/node/9-turns/older-leader.ts';
import { EntryCache } from '../../../lib/node/2-batch-writes/entry-cache.ts';
import { ArenaSlab, SlabArena } from '../../../lib/node/2-batch-writes/slab-arena.ts';
import { readRecordHeader, recordsIn, writeRecordHeader } from '../../../protocol/record.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { ask, pushValues } from '../support/stack-values.ts';
import { putBack } from '../support/disk-faults.ts';

t.jobs = 2;

t.test('older copies that have reached the same term again are known by their commit index', async (t) => {
  const refusal = (term: number, commit: number, lastIndex = 20): unknown => {
    const termAt = (index: number): number => (index > lastIndex ? -1 : 2);
    const core = { termAt, commitIndex: 0, term: 2 };
    const append = { kind: 'append', term, commit, prevIndex: 8, prevTerm: 2, last: 8, entries: [] } as const;
    const error = refusalOfLeader(core, { index: 20, term: 2 }, 1, append, 3);
    if (error !== null)
      t.match(error.message, /\(1\).* loses .*member replace 3.*\(2\).* loses .*cordwood recover/);
    return error?.code;
  };
  t.equal(refusal(2, 8), 'LOG_DAMAGED');
  t.equal(refusal(2, 20), undefined);
  t.equal(refusal(3, 8), undefined, 'a new leader may not know yet what is committed');
  t.strictSame(
    [refusal(2, 5), refusal(2, 12), refusal(2, 0)],
    [undefined, undefined, undefined],
    'an amendment holds the index back',
  );
  t.equal(refusal(2, 8, 8), undefined, 'a node that has lost the entry has nothing to keep');
});

t.test('once they have committed more, they are known by their records', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  await pushValues(cluster, 0, 3);
  const { lastIndex: last, term } = (await cluster.leader()).status();
  const refusals = async (): Promise<unknown[]> => {
    const log = cluster.store(1);
    const { bytes } = await log.read(last - 1, last, 1 << 20);
    const [first, second] = [...recordsIn(bytes)] as [number, number];
    const entry = { term, kind: EntryKind.batch, sizeBytes: second - first };
    const append = { kind: 'append', term, commit: 40, prevIndex: last - 2, prevTerm: term, last } as const;
    const own = { id: 3, core: { lastIndex: last, termAt: () => term }, cache, log };
    const refusal = (): unknown =>
      refusalOfRecords(own, 2, { ...append, entries: [entry, entry] }, bytes, 0)?.message.split(',')[0];
    const same = refusal();
    const header = readRecordHeader(bytes, second)!;
    writeRecordHeader(bytes, second, { ...header, timeMs: header.timeMs + 1 });
    return [same, refusal()];
  };
  const found = [undefined, `node 2 is the leader but lacks entry ${last}`];
  const cache = new EntryCache(last);
  t.strictSame(await refusals(), [undefined, undefined], 'a record that is not in memory proves nothing');

  const arena = new SlabArena(4096);
  const { bytes } = await cluster.store(1).read(last, last, 1 << 20);
  const slab = new ArenaSlab(bytes.length);
  slab.bytes.set(bytes);
  cache.add(last, { slab, arena, offset: 0, length: bytes.length });
  t.strictSame(await refusals(), found, 'in a running node');

  cache.reset(last + 1);
  await cluster.stop(1);
  await cluster.startNode(1);
  t.strictSame(await refusals(), found, 'after a start');
});

for (const proof of ['vote file', 'snapshot'])
  t.test(
    `a node keeps what its ${proof} shows to be committed, although two older copies elect a leader`,
    async (t) => {
      const cluster = await NodeCluster.start(t, 3);
      const stopAll = (): Promise<unknown> => Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
      const copyTwo = (): typeof cluster.disks => cluster.disks.slice(0, 2).map((disk) => disk.clone());
      await pushValues(cluster, 0, 5);
      const older = copyTwo();
      await pushValues(cluster, 5, 20);
      const third = cluster.node(3);
      t.equal(await ask(third, StackOp.size), 20);
      const { appliedIndex } = third.status();
      await until('the entries to be durable', () => third.status().durableIndex >= appliedIndex);
      if (proof === 'vote file') await cluster.store(3).checkFiles(appliedIndex, false);
      else {
        third.snapshot();
        await until('the snapshot', () => third.status().snapshotIndex >= appliedIndex);
      }
      await stopAll();
      const newest = copyTwo();

      for (const [i, copy] of older.entries()) putBack(cluster.disks[i]!, copy);
      for (const id of [1, 2]) await cluster.startNode(id);
      // On a busy host, the first run may have gone through several terms.
      while ((await cluster.leader()).status().term <= third.status().term) {
        const { id } = await cluster.leader();
        await cluster.stop(id);
        await cluster.startNode(id);
      }
      const refusing = await cluster.startNode(3);
      await refusing.closed.catch(() => undefined);
      t.match(refusing.failure, { code: 'LOG_DAMAGED', message: /older copies.*cordwood recover/ });
      await stopAll();

      for (const [i, copy] of newest.entries()) putBack(cluster.disks[i]!, copy);
      for (const id of [1, 2, 3]) await cluster.startNode(id);
      t.equal(await ask(cluster.node(3), StackOp.size), 20);
    },
  );
