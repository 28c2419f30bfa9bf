// @shares-process
// A copy of the journal that is missing leaves no hole in the log.
import t from '../../support/tap.ts';
import { type Extent, listExtents } from '../../../lib/backup/choose-history.ts';
import { readJournal } from '../../../lib/backup/images.ts';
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

await t.test('a leader that is still fetching the CRDTs ships no copy of them', async (t) => {
  const large = new ShippingCluster();
  const { simulation: world, store: bucket } = large;
  await large.shipped();
  const late = world.nodes.find((node) => node !== world.leader)!;
  late.crash(false);
  const map = large.client.merged.map('documents');
  for (let i = 0; i < 40; i++) await large.finish(map.put(`key ${i}`, 'x'.repeat(100_000)));
  const sizes = async (): Promise<number[]> => {
    const repository = bucket.repository();
    const [{ history: own }] = (await listExtents(repository)) as [Extent];
    const all: number[] = [];
    for (const copy of await Journals.all(repository, own)) {
      let bytes = 0;
      for await (const chunk of (await readJournal(repository, own, copy)).content()) bytes += chunk.length;
      all.push(bytes);
    }
    return all;
  };
  await world.run(70_000);
  const before = await sizes();
  t.ok(before.at(-1)! > 4_000_000);

  // Each round trip brings it 256 KiB.
  Object.assign(world.conditions, { minDelayMs: 40, maxDelayMs: 50 });
  late.start();
  await world.until('its first CRDTs', () => (late.raft?.metrics().merged?.names ?? 0) > 0, 10_000);
  const leader = world.leader!;
  await world.until('its report', () => leader.raft!.members().members.every(({ live }) => live), 10_000);
  leader.run(() => void leader.raft!.transferLeadershipTo(late.id));
  await world.until('its leadership', () => world.leader === late, 10_000);
  t.ok(late.raft!.metrics().merged!.memoryBytes < 4_000_000, 'it leads before it has all');
  await world.run(10_000);
  const added = (await sizes()).slice(before.length);
  t.ok(added.length > 0 && added.every((bytes) => bytes > 4_000_000), added.join());
});
