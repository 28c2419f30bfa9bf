// @shares-process
// A job that no node can read holds up no other, and a little damage loses nothing.
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../support/tap.ts';
import { describePlace } from '../../lib/node/7-repair/data/stores.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { DamagedCluster, keyOf, upTo } from './support/damaged-cluster.ts';
import { pageFilesOf, valueOf } from './support/paged-cluster.ts';
import { forgetReadAhead, rot } from './support/rot.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const rotJob = (node: SimNode, id: number): number =>
  rot(node, (place, store) => describePlace(store, place) === `job ${id} in the queue "q"`);

/** Acknowledges all jobs that can be taken, and resolves to their ids. The take that finds the damage may fail. */
async function drain(cluster: DamagedCluster): Promise<number[]> {
  const ids: number[] = [];
  for (let failures = 0; ;) {
    const job = await cluster.one(cluster.client.queue('q').take()).catch((error: unknown) => {
      if ((error as { code: string }).code !== 'DATA_LOST' || ++failures > 1) throw error;
      return cluster.simulation.run(1500).then(() => 'again' as const);
    });
    if (job === 'again') continue;
    if (job === undefined) return ids;
    ids.push(job.id);
    await cluster.one(job.ack());
  }
}

for (const [nodes, options] of [
  [1, {}],
  [3, { key: 'k' }],
  [1, { group: 'g', priority: 1 }],
] as const)
  t.test(`a job that all of ${nodes} have lost is set aside: ${JSON.stringify(options)}`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const queue = cluster.client.queue('q');
    const ids = await cluster.done(upTo(4).map((n) => queue.push(valueOf(n), n === 1 ? options : {})));
    await cluster.saveAll();
    for (const node of cluster.nodes) {
      t.equal(rotJob(node, ids[1]!), 1);
      node.crash(false);
    }
    await cluster.done([cluster.client.stack('s').push(1)]);
    t.strictSame(await drain(cluster), ids.toSpliced(1, 1));
    t.match(await cluster.one(queue.stats()), { waiting: 0, delayed: 1, taken: 0 });

    await cluster.saveAll();
    for (const node of cluster.nodes) node.crash(true);
    await cluster.done([cluster.client.stack('s').push(1)]);
    await cluster.simulation.run(2000);
    t.match(
      cluster.leader.raft!.explain().findings.find(({ code }) => code === 'DATA_LOST'),
      {
        message: `job ${ids[1]} in the queue "q"`,
      },
    );
    t.match(await cluster.one(cluster.client.admin.discardLost()), { discarded: { length: 1 } });
    t.match(await cluster.one(queue.stats()), { waiting: 0, delayed: 0 });
    await cluster.healed();
  });

t.test(
  'a worker that runs into a lost job continues, and so does a promotion of all delayed jobs',
  async (t) => {
    const cluster = new DamagedCluster(3);
    const queue = cluster.client.queue('q');
    const ids = await cluster.done(
      upTo(4).map((n) => queue.push(valueOf(n), { delayMs: n === 3 ? 1e7 : 0 })),
    );
    await cluster.saveAll();
    for (const node of cluster.nodes) {
      rotJob(node, ids[1]!);
      node.crash(false);
    }
    await cluster.done([cluster.client.stack('s').push(1)]);
    const done: number[] = [];
    const stop = new AbortController();
    const worker = queue.work(({ id }) => void done.push(id), { concurrency: 4, signal: stop.signal });
    /** A worker pauses on the real clock. */
    const until = async (count: number): Promise<void> => {
      while (done.length < count)
        await Promise.race([worker, cluster.simulation.run(20).then(() => sleep(5))]);
    };
    await until(2);
    t.ok(cluster.count('rewinds') > 0);
    t.equal(await cluster.one(queue.promote()), 1);
    await until(3);
    t.strictSame(done, ids.toSpliced(1, 1));
    stop.abort();
    await cluster.one(worker);
  },
);

t.test('a lost failed job does not end a worker with onFailed', async (t) => {
  const cluster = new DamagedCluster(1);
  const queue = cluster.client.queue('q');
  const stop = new AbortController();
  const lost = await cluster.one(queue.push(valueOf(0), { maxTries: 1 }));
  await cluster.one((await cluster.one(queue.take()))!.fail('no'));
  await cluster.saveAll();
  t.equal(rotJob(cluster.leader, lost), 1);
  await t.rejects(cluster.one(queue.job(lost)), { code: 'DATA_LOST' });
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
  const warned = once(process, 'warning');
  const done: unknown[] = [];
  const worker = queue.work(({ value }) => void done.push(value), {
    onFailed: () => undefined,
    signal: stop.signal,
  });
  t.match(await cluster.one(Promise.race([worker, warned])), [{ code: 'CORDWOOD_ON_FAILED_LATER' }]);
  await cluster.one(queue.push('next'));
  await cluster.simulation.until('the job', () => done.length > 0, 5000);
  stop.abort();
  await cluster.one(worker);
});

t.test('a job that was set aside returns with the member that has it', async (t) => {
  const cluster = new DamagedCluster(3);
  const queue = cluster.client.queue('q');
  const ids = await cluster.done(upTo(3).map((n) => queue.push(valueOf(n), { key: `k${n}` })));
  await cluster.saveAll();
  const away = cluster.nodes.find((node) => node !== cluster.leader)!;
  away.crash(true);
  for (const node of cluster.nodes) if (node !== away) rotJob(node, ids[0]!);
  for (const node of cluster.nodes) if (node !== away) forgetReadAhead(node);
  await t.rejects(cluster.one(queue.job(ids[0]!)), { code: 'DATA_LOST' });
  t.strictSame(await drain(cluster), ids.slice(1));
  t.equal(await cluster.one(queue.push('again', { key: 'k0' })), ids[0], 'it keeps its key');
  away.start();
  await cluster.healed();
  await cluster.simulation.run(1500);
  const job = await cluster.one(queue.take());
  t.ok(valueOf(0).equals(job!.value as Buffer));
  await cluster.verify();
});

for (const nodes of [1, 3])
  t.test(`a sector in each page file of ${nodes} nodes costs nothing`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const { client } = cluster;
    await cluster.done([client.stack('other').push(1)]);
    for (const node of cluster.nodes) {
      node.hasPageParity = true;
      node.crash(false);
    }
    const values = upTo(40).map((n) => keyOf(n).padEnd(300));
    await cluster.done<unknown>(
      values.flatMap((value) => [client.stack('s').push(value), client.queue('q').push(value)]),
    );
    await cluster.saveAll();
    for (const node of cluster.nodes) {
      node.crash(false);
      for (const path of pageFilesOf(node))
        for (const at of upTo(4096)) node.storage.disk.corrupt(path, at, 1 + (at % 200));
      node.storage.tainted = true;
    }
    t.strictSame(await cluster.done([client.stack('s').popMany(40)]), [values.toReversed()]);
    t.equal((await drain(cluster)).length, 40);
    t.ok(cluster.leader.raft![INTERNALS].state.pager.files!.corrector.count > 0);
    t.equal(cluster.count('rewinds'), 0);
    await cluster.healed();
  });

for (const [nodes, restarts] of [
  [1, false],
  [3, false],
  [3, true],
] as const)
  t.test(`takes that are in the log of ${nodes} are refused together, restarts: ${restarts}`, async (t) => {
    // With this seed, all nodes know that several entries are committed before the leader meets the damage.
    const cluster = new DamagedCluster(nodes, {
      seed: 500_000_002,
      options: { snapshotLogBytes: 1 << 30, maxBatchBytes: 200 },
    });
    const { client, simulation } = cluster;
    const workers = upTo(12).map(() => simulation.client({ timeoutMs: 60_000 }));
    const ids = await cluster.done(upTo(4).map((n) => client.queue('q').push(valueOf(n))));
    await cluster.done(upTo(12).map((n) => workers[n]!.queue('other').push('job')));
    await cluster.saveAll();
    for (const node of cluster.nodes) rotJob(node, ids[0]!);
    const take = (n: number, name: string): Promise<unknown> =>
      workers[n]!.queue(name)
        .take()
        .then(
          (job) => (name === 'q' ? job?.id : job?.value),
          (error: unknown) => (error as { code: string }).code,
        );
    const takes = upTo(12).flatMap((n) => [take(n, 'q'), take(n, 'other')]);
    const last = cluster.nodes.at(-1)!;
    await simulation.until(
      'a refusal',
      () => last.raft![INTERNALS].state.refusals.recorded.commands.length > 0,
      30_000,
    );
    if (nodes > 1)
      t.ok(
        new Set(last.raft![INTERNALS].state.refusals.agreed.map(({ index }) => index)).size > 1,
        'in several entries',
      );
    if (restarts) last.crash(false);
    const results = await cluster.done(takes, restarts);
    t.equal(results.filter((each) => each === 'job').length, 12);
    t.ok(cluster.count('rewinds') <= 4 * nodes, `${cluster.count('rewinds')} rewinds`);
    // A take that was not in the log yet may run after the lost job has been set aside.
    const taken = results.filter(
      (each) => each !== 'job' && each !== 'DATA_LOST' && each !== undefined,
    ) as number[];
    // After a restart, takes run without values, and their jobs return when the leases end.
    if (restarts) await simulation.run(35_000);
    t.strictSame(
      [...(restarts ? [] : taken), ...(await drain(cluster))].sort((a, b) => a - b),
      ids.slice(1),
    );
    await cluster.one(client.admin.discardLost());
    await cluster.healed();
  });

t.test('a backup waits for a node that applies its log again', async (t) => {
  const cluster = new DamagedCluster(3);
  const queue = cluster.client.queue('q');
  const ids = await cluster.done(upTo(4).map((n) => queue.push(valueOf(n))));
  await cluster.saveAll();
  const raft = cluster.leader.raft!;
  for (const node of cluster.nodes) rotJob(node, ids[0]!);
  cluster.nodes.forEach(forgetReadAhead);
  const refused = t.rejects(queue.take(), { code: 'DATA_LOST' });
  await cluster.simulation.until(
    'the damage',
    () => raft.explain().findings.some(({ code }) => code === 'QUARANTINED'),
    30_000,
  );
  (await cluster.one(raft.backup())).close();
  await cluster.one(refused);
});
