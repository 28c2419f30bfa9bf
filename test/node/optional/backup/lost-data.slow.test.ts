// @shares-process
// A backup of a cluster that has lost data on all of its nodes.
import t from '../../../support/tap.ts';
import { listExtents } from '../../../../lib/backup/choose-history.ts';
import { findRestorePoint } from '../../../../lib/backup/restore-point.ts';
import { Stacks } from '../../../../lib/data/stacks/operations.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { REFUSALS_LEVEL } from '../../../../lib/machine/engine-levels.ts';
import { CLUSTER_FEATURES, engineFeature, supportedFeatures } from '../../../../lib/machine/features.ts';
import { afterRefusal, NO_REFUSALS } from '../../../../lib/machine/sessions/refusals.ts';
import { askMachine } from '../../../../lib/machine/state-machine.ts';
import { AnsweredCommands } from '../../../../lib/node/7-repair/data/loss/answered-commands.ts';
import { encoded } from '../../../../lib/operations/data-copy.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { MemoryStore, stateAt } from '../../../backup/support/memory-store.ts';
import { crashAndRot } from '../../../sim/support/damaged-cluster.ts';
import { PagedCluster, valueOf } from '../../../sim/support/paged-cluster.ts';
import { rot } from '../../../sim/support/rot.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

/** Starts a cluster whose stack "bad" has four values, which are in the backup, and then rot on all nodes. */
async function rotten(nodes: number, keepMs: number, features?: readonly string[]) {
  const store = new MemoryStore();
  const backupTo = { store, intervalMs: 100, keepMs };
  const cluster = new PagedCluster(nodes, {
    options: { snapshotLogBytes: 1 << 30, backupTo },
    features: () => features,
  });
  const { simulation } = cluster;
  const client = simulation.client({ timeoutMs: 60_000 });
  const shipped = async (): Promise<number> => {
    await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 10_000);
    const index = cluster.leader.core.commitIndex;
    const isShipped = (): boolean => (simulation.leader?.raft?.metrics().backup?.shippedIndex ?? 0) >= index;
    await simulation.until('the backup', isShipped, 60_000);
    return index;
  };
  await shipped();
  await cluster.done(
    [0, 1, 2, 3].flatMap((n) => [client.stack('bad').push(valueOf(n)), client.stack('good').push(n)]),
  );
  for (const node of simulation.nodes) await cluster.save(node);
  await shipped();
  for (const node of simulation.nodes) rot(node, ({ key, span }) => span !== null && key.length === 3);
  return { client, cluster, shipped, simulation, store };
}

for (const nodes of [1, 3])
  await t.test(
    `a restore refuses what ${nodes} nodes have refused, though all have restarted since`,
    async (t) => {
      const { client, cluster, shipped, simulation, store } = await rotten(nodes, 86_400_000);
      store.before = () => Promise.reject(new Error('it answers 503'));
      const calls = ['good', 'bad', 'good'].map((name) =>
        client
          .stack(name)
          .pop()
          .catch((error: unknown) => (error as { code: string }).code),
      );
      t.strictSame(await cluster.done(calls, false), [3, 'DATA_LOST', 2]);
      for (const node of simulation.nodes) node.crash(true);
      store.before = () => undefined;
      await cluster.done([client.stack('good').push(9)]);
      const index = await shipped();
      const { answersHash, machine, revision, timeMs } = await stateAt(
        await findRestorePoint(store.repository(), { index }),
      );
      t.equal(answersHash, cluster.leader.raft![INTERNALS].state.answersHash);
      const [query, out] = [encoded(Stacks.size, { name: 'bad' }), new ByteWriter()];
      askMachine(machine, query, 0, query.length, out, { index, revision, timeMs });
      t.equal(decodeValue(out.take()), 4);

      await cluster.done([client.stack('bad').drop()]);
      const point = await findRestorePoint(store.repository(), { index: await shipped() });
      t.equal((await stateAt(point)).hash(), cluster.leader.raft![INTERNALS].state.hash());
    },
  );

for (const restarts of [false, true])
  await t.test(`before an upgrade is finalized, refusals are ${restarts ? 'lost' : 'shipped'}`, async (t) => {
    const features = [...supportedFeatures(builtInMachine()), ...CLUSTER_FEATURES].map((feature) =>
      feature.startsWith(engineFeature(2).slice(0, -1)) ? engineFeature(REFUSALS_LEVEL - 1) : feature,
    );
    const { client, cluster, shipped, simulation, store } = await rotten(1, 86_400_000, features);
    t.equal(cluster.leader.raft![INTERNALS].state.engineLevel, REFUSALS_LEVEL - 1);
    store.before = () => Promise.reject(new Error('it answers 503'));
    await cluster.done([client.stack('good').push(8)]);
    await simulation.run(500);
    for (let i = 0; i < 2; i++)
      await t.rejects(cluster.done([client.stack('bad').pop()]), { code: 'DATA_LOST' });
    if (restarts) await cluster.save(cluster.leader).then(() => cluster.leader.crash(true));
    store.before = () => undefined;
    await cluster.done([client.stack('good').push(9)]);
    const point = await findRestorePoint(store.repository(), { index: await shipped() });
    t.equal(point.history.generation, restarts ? 2 : 1, 'entries whose refusals are unknown are not shipped');
    if (!restarts)
      t.equal((await stateAt(point)).answersHash, cluster.leader.raft![INTERNALS].state.answersHash);
  });

await t.test('a shipped take of a job whose value is lost in a crash', async (t) => {
  const { client, cluster, shipped, store } = await rotten(1, 86_400_000);
  const [queue, lost] = [client.queue('q'), Buffer.alloc(3000, 'lost ')];
  await cluster.done<unknown>([client.stack('bad').drop(), queue.push(lost)]);
  await cluster.save(cluster.leader);
  const [job] = await cluster.done([queue.take()]);
  await cluster.done([job!.ack()]);
  await shipped();
  crashAndRot(cluster.leader, lost);
  await cluster.done([client.stack('good').push(9)]);
  const point = await findRestorePoint(store.repository(), { index: await shipped() });
  t.equal(point.history.generation, 1);
  t.equal((await stateAt(point)).revision, cluster.leader.raft![INTERNALS].state.revision);

  cluster.leader.crash(true);
  await cluster.done([client.stack('good').push(10)]);
  const later = await findRestorePoint(store.repository(), { index: await shipped() });
  t.equal(later.history.name, point.history.name);
});

await t.test('a shipped command that version 0.3.0 has undone ends the history', async (t) => {
  const { client, cluster, shipped, simulation, store } = await rotten(1, 86_400_000);
  const lost = Buffer.alloc(100, 'lost ');
  // The piece has an earlier refusal, too.
  store.before = () => Promise.reject(new Error('it answers 503'));
  await t.rejects(cluster.done([client.stack('bad').pop()]), { code: 'DATA_LOST' });
  await cluster.done([client.stack('bad').drop()]);
  await simulation.run(500);
  await cluster.done([client.queue('q').push(lost)]);
  await cluster.save(cluster.leader);
  await cluster.done([client.queue('q').take()]);
  store.before = () => undefined;
  await shipped();
  // That version refuses a command whether or not it was answered.
  t.capture(AnsweredCommands.prototype, 'unansweredThrough', ({ index }: { index: number }) => index);
  crashAndRot(cluster.leader, lost);
  await cluster.done([client.stack('good').push(9)]);
  const point = await findRestorePoint(store.repository(), { index: await shipped() });
  t.equal(cluster.leader.raft![INTERNALS].state.refusals.recorded.commands.length, 2);
  t.equal(point.history.generation, 2);
});

await t.test('a restore does not run the timers that the cluster could not', async (t) => {
  const { client, cluster, shipped, simulation, store } = await rotten(1, 86_400_000);
  await cluster.done([client.map('v').put('soon gone', 1, { ttlMs: 2000 })]);
  await cluster.save(cluster.leader);
  t.ok(rot(cluster.leader, (_, { owner }) => owner === '"map"') > 0);
  await simulation.run(4000);
  await cluster.done([client.stack('good').push(1)]);
  const point = await findRestorePoint(store.repository(), { index: await shipped() });
  const [{ refusals, revision }, own] = [await stateAt(point), cluster.leader.raft![INTERNALS].state];
  t.ok(refusals.recorded.commands.length > 0);
  t.strictSame([refusals.recorded, revision], [own.refusals.recorded, own.revision]);
});

await t.test('the last whole base outlasts those with gaps, and a restore begins with it', async (t) => {
  const { client, cluster, shipped, simulation, store } = await rotten(1, 2000);
  const repository = store.repository();
  const gapsAfter = async (seconds: number): Promise<boolean[]> => {
    for (let i = 0; i < seconds; i++) {
      await cluster.done([client.stack('good').push(i)]);
      await simulation.run(1000);
    }
    return (await listExtents(repository))[0]!.bases.map(({ gaps }) => gaps !== undefined);
  };
  const findings = (): string[] =>
    cluster.leader.raft!.explain().findings.flatMap(({ topic, code }) => (topic === 'backup' ? [code] : []));
  const [oldest, ...others] = await gapsAfter(10);
  t.equal(oldest, false);
  t.ok(others.length <= 4 && others.every(Boolean), 'those in between expire');
  t.ok(findings().includes('DATA_LOST'));
  const index = await shipped();
  const point = await findRestorePoint(repository, {});
  t.match(point, { gaps: 0, end: { index } });
  t.equal((await stateAt(point)).answersHash, cluster.leader.raft![INTERNALS].state.answersHash);
  t.ok((await findRestorePoint(repository, { acceptsGaps: true })).gaps > 0);

  const holed = new MemoryStore(new Map(store.objects));
  holed.objects.delete(store.namesIn('log').at(-8)!);
  t.ok((await findRestorePoint(holed.repository(), {})).gaps > 0, 'unless its log has a hole');

  await cluster.done([client.stack('bad').drop()]);
  t.notOk((await gapsAfter(6)).includes(true));
  t.ok((await listExtents(repository))[0]!.bases[0]!.index > index, 'it expires when nothing is lost');
  t.strictSame(findings(), ['BACKUP_CURRENT']);
});

await t.test('the state remembers a limited number of refusals, and all that are yet to come', async (t) => {
  const coming = { index: 5000, offset: 0 };
  let refusals = { ...NO_REFUSALS, commands: [coming] as typeof NO_REFUSALS.commands };
  t.strictSame(afterRefusal(refusals, 1, [{ index: 1, offset: 0 }], false), refusals);
  for (let index = 1; index <= 1030; index++)
    refusals = afterRefusal(refusals, index, [{ index, offset: 0 }], true);
  t.match(refusals, { forgottenIndex: 6, commands: { length: 1025, 0: { index: 7 }, 1024: coming } });
});
