import t from 'tap';
import { EntryKind } from '../../../lib/core/types.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { refusalOfLeader } from '../../../lib/node/health/older-leader.ts';
import { until } from '../../support/until.ts';
import { ask, MemoryCluster, putBack } from '../support/memory-cluster.ts';

t.jobs = 2;

t.test('older copies that have reached the same term again are known by their commit index', async (t) => {
  const refusal = (term: number, commit: number, lastIndex = 20): unknown => {
    const termAt = (index: number): number => (index > lastIndex ? -1 : 2);
    const core = { prevIndex: 0, lastIndex, termAt, sizeAt: () => 0, commitIndex: 0, term: 2 };
    const append = { kind: 'append', term, commit, prevIndex: 8, prevTerm: 2, last: 8, entries: [] } as const;
    return refusalOfLeader(core, { index: 20, term: 2 }, 1, append)?.code;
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

t.test('once they have committed more, they are known by entries of another size', async (t) => {
  const log = { prevIndex: 7, lastIndex: 9, termAt: () => 2, sizeAt: () => 100 };
  const core = { ...log, commitIndex: 7, term: 2 };
  const refusal = (sizes: number[], kind: EntryKind = EntryKind.batch): unknown => {
    const entries = sizes.map((sizeBytes) => ({ term: 2, kind, sizeBytes }));
    const append = {
      kind: 'append',
      term: 2,
      commit: 40,
      prevIndex: 6,
      prevTerm: 2,
      last: 10,
      entries,
    } as const;
    return refusalOfLeader(core, undefined, 1, append)?.message;
  };
  t.match(refusal([100, 100, 108, 100]), /without entry 9.*two histories/);
  t.equal(refusal([108, 100, 100, 108]), undefined, 'only entries that this log has are compared');
  t.equal(refusal([100, 100, 108, 100], EntryKind.config), undefined);
});

for (const proof of ['vote file', 'snapshot'])
  t.test(
    `a node keeps what its ${proof} shows to be committed, although two older copies elect a leader`,
    async (t) => {
      const cluster = await MemoryCluster.start(t, 3);
      const stopAll = (): Promise<unknown> => Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
      const copyTwo = (): typeof cluster.disks => cluster.disks.slice(0, 2).map((disk) => disk.clone());
      await cluster.push(0, 5);
      const older = copyTwo();
      await cluster.push(5, 20);
      const third = cluster.nodes.get(3)!;
      t.equal(await ask(third, StackOp.size), 20);
      const { appliedIndex } = third.status();
      await until('the entries to be durable', () => third.status().durableIndex >= appliedIndex);
      if (proof === 'vote file') await cluster.logs.get(3)!.checkFiles(appliedIndex, false);
      else {
        third.snapshot();
        await until('the snapshot', () => third.status().snapshotIndex >= appliedIndex);
      }
      await stopAll();
      const newest = copyTwo();

      for (const [i, copy] of older.entries()) putBack(cluster.disks[i]!, copy);
      for (const id of [1, 2]) await cluster.boot(id);
      // On a busy host, the first run may have gone through several terms.
      while ((await cluster.leader()).status().term <= third.status().term) {
        const { id } = await cluster.leader();
        await cluster.stop(id);
        await cluster.boot(id);
      }
      const refusing = await cluster.boot(3);
      await refusing.closed.catch(() => undefined);
      t.match(refusing.failure, { code: 'LOG_DAMAGED', message: /older copies.*cordwood recover/ });
      await stopAll();

      for (const [i, copy] of newest.entries()) putBack(cluster.disks[i]!, copy);
      for (const id of [1, 2, 3]) await cluster.boot(id);
      t.equal(await ask(cluster.nodes.get(3)!, StackOp.size), 20);
    },
  );
