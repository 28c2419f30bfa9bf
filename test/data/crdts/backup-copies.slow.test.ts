// A copy of the journal that is missing leaves no hole in the log.
import t from 'tap';
import { listExtents } from '../../../lib/backup/choose-history.ts';
import { missingCopies } from '../../../lib/backup/journal-chain.ts';
import { Journals, Parts } from '../../../lib/backup/object-names.ts';
import { findRestorePoint } from '../../../lib/backup/restore-point.ts';
import { Problems, surveyHistory } from '../../../lib/backup/survey.ts';
import { MemoryStore } from '../../backup/support/memory-store.ts';
import { ShippingCluster } from '../../backup/support/shipping-cluster.ts';

const cluster = new ShippingCluster();
const { client, simulation, store } = cluster;
await cluster.shipped();
const counter = client.merged.counter('likes');
for (let round = 0; round < 5; round++) {
  await cluster.finish(counter.add(1));
  await simulation.run(1000);
  if (round === 2) simulation.leader!.run(() => void simulation.leader!.raft!.resign());
}
await cluster.write(1);
await cluster.shipped();
const [extent] = await listExtents(store.repository());
const { history } = extent!;
const copies = await Journals.all(store.repository(), history);

function without(lost: typeof copies): MemoryStore {
  const damaged = new MemoryStore(new Map(store.objects));
  for (const copy of lost) damaged.objects.delete(Journals.nameOf(history, copy));
  return damaged;
}

async function problemsOf(damaged: MemoryStore): Promise<string[]> {
  const problems = new Problems(damaged.repository(), history);
  await surveyHistory(damaged.repository(), extent!, problems, {
    onVerified: null,
    onPiece: () => undefined,
  });
  return problems.all;
}

await t.test('each copy is missed by a restore that needs it, and by inspect', async (t) => {
  t.ok(copies.length >= 5 && new Set(copies.map(({ writer }) => writer)).size === 2);
  t.strictSame(await problemsOf(store), []);
  for (const [i, copy] of copies.entries()) {
    const target = { timeMs: copy.takenMs };
    t.equal((await findRestorePoint(store.repository(), target)).journal!.takenMs, copy.takenMs);
    const repository = without([copy]).repository();
    await t.rejects(findRestorePoint(repository, target), {
      code: 'BACKUP_DAMAGED',
      message: /CRDTs.*--accept-gaps/,
    });
    const accepted = await findRestorePoint(repository, { ...target, acceptsGaps: true });
    t.equal(accepted.journal?.takenMs, copies[i - 1]?.takenMs);
    if (i < copies.length - 1) t.ok(await findRestorePoint(repository, {}), 'a later one replaces it');
    t.match(await problemsOf(without([copy])), [/CRDTs of .* is missing/]);
  }
  await t.rejects(findRestorePoint(without(copies).repository(), {}), { code: 'BACKUP_DAMAGED' });
  t.ok(await findRestorePoint(without(copies).repository(), { skipsJournal: true }));
});

await t.test('old copies that a large one of the same hour has replaced are not missed', async (t) => {
  const [hourMs, other] = [3_600_000, new MemoryStore()];
  const heir = { takenMs: 10 * hourMs + 2, claim: 0, writer: 1 };
  const missing = (seenMs: number): Promise<number[]> =>
    missingCopies(other.repository(), { history, seenMs }, [heir], [9 * hourMs, 10 * hourMs]);
  t.strictSame(await missing(20 * hourMs), [9 * hourMs, 10 * hourMs]);
  other.objects.set(Parts.nameOf(history, { ...heir, kind: 2, number: 0 }), new Uint8Array(0));
  t.strictSame(await missing(20 * hourMs), [9 * hourMs]);
  t.strictSame(await missing(11 * hourMs), [9 * hourMs, 10 * hourMs]);
});
