// All nodes crash, and a job that their logs have worked on is lost on all of them.
import t from 'tap';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { wrapMachine } from '../../../lib/machine/combined/wrap-machine.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { valueOf } from '../support/paged-cluster.ts';

const LOST = Buffer.alloc(3000, 'lost ');

const undoneOn = ({ storage: { disk } }: SimNode): string =>
  disk
    .files()
    .filter((path) => /undone-.*\.txt$/.test(path))
    .map((path) => Buffer.from(disk.content(path)).toString())
    .join('');

/** Takes jobs, and acknowledges each in a transaction that records it. */
async function work(cluster: DamagedCluster, count: number): Promise<void> {
  const { client } = cluster;
  for (const n of upTo(count)) {
    const job = (await cluster.one(client.queue('q').take()))!;
    await cluster.one(
      client.transaction((tx) => {
        tx.ack(job);
        tx.map('done').put(`order ${n}`, job.id);
      }),
    );
  }
}

async function restart(cluster: DamagedCluster, lost = LOST): Promise<void> {
  for (const node of cluster.nodes) crashAndRot(node, lost);
  for (const node of cluster.nodes) node.start();
  await cluster.one(cluster.client.push('s', 1));
  await cluster.simulation.run(1000);
}

for (const [size, options] of [
  [1, {}],
  [3, { key: 'k' }],
  [3, { key: 'k', group: 'g', keepResultMs: 60_000 }],
  [1, { delayMs: 1500 }],
] as const)
  t.test(`a job that is done costs nothing: ${size} nodes, ${JSON.stringify(options)}`, async (t) => {
    const cluster = new DamagedCluster(size);
    const { client, nodes, simulation } = cluster;
    const queue = client.queue('q');
    await cluster.one(queue.push(LOST, options));
    await cluster.one(queue.pushMany([valueOf(1), LOST, 3, 4, valueOf(5)]));
    await cluster.saveAll();
    await simulation.run(1500);
    await work(cluster, 5);
    await restart(cluster);

    t.ok(cluster.leader.raft!.state.refusals.commands.length > 0, 'the log has met the damage');
    t.equal(await cluster.one(client.map('done').count()), 5);
    t.equal(nodes.map(undoneOn).join(''), '');
    await cluster.one(queue.push('again', { key: 'k' }));
    t.match(await cluster.one(queue.status()), { waiting: 2, taken: 0, delayed: 0 });
    t.ok(valueOf(5).equals((await cluster.one(queue.take()))!.value as Buffer));
    await cluster.verify();
  });

for (const end of ['taken', 'delayed', 'failed', 'debounced'] as const)
  t.test(`a job that is ${end} costs only its value`, async (t) => {
    const cluster = new DamagedCluster(3);
    const { client, nodes } = cluster;
    const queue = client.queue('q');
    const id = await cluster.one(queue.push(LOST, { key: 'k', maxTries: 1 }));
    await cluster.one(queue.pushMany([1, 2, 3]));
    await cluster.saveAll();
    const job = (await cluster.one(queue.take()))!;
    if (end === 'delayed') await cluster.one(job.giveBack(600_000));
    if (end === 'failed') await cluster.one(job.fail('why'));
    if (end === 'debounced') await cluster.one(queue.push('next', { key: 'k', debounce: true }));
    await work(cluster, 2);
    const { waiting, delayed, taken, failed } = (await cluster.one(queue.status()))!;

    for (let round = 0; round < 2; round++) {
      await restart(cluster, round === 0 ? LOST : Buffer.from('nowhere on the disk'));
      t.match(await cluster.one(queue.status()), { waiting, delayed, taken, failed });
      t.equal(await cluster.one(client.map('done').count()), 2);
      await t.rejects(cluster.one(queue.job(id)), { code: 'DATA_LOST' });
    }
    t.equal(nodes.map(undoneOn).join(''), '');
    await cluster.one(client.admin.discardLost());
    t.equal((await cluster.one(queue.take()))!.value, 3);
    await cluster.verify();
  });

/** Returns a cluster that has just begun to replay the take and the failure of a lost job. */
async function replayingFailure(size: number, maxTries: number): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(size);
  const queue = cluster.client.queue('q');
  await cluster.one(queue.push(LOST, { maxTries, backoffMs: 600_000 }));
  await cluster.saveAll();
  await cluster.one((await cluster.one(queue.take()))!.fail('why'));
  for (const node of cluster.nodes) crashAndRot(node, LOST);
  for (const node of cluster.nodes) node.start();
  return cluster;
}

t.test('a node that saves the decision after the others have gone on catches up', async () => {
  const { nodes, simulation } = await replayingFailure(3, 2);
  const [first, , late] = nodes as [SimNode, SimNode, SimNode];
  await simulation.until('the decision', () => Boolean(first.raft?.state.refused.length), 10_000);
  const { index } = first.raft!.state.refused[0]!;
  late.crash(true);
  await simulation.until('the others', () => first.raft!.state.appliedIndex > index, 10_000);
  late.start();
  await simulation.until('the late node', () => (late.raft?.state.appliedIndex ?? 0) > index, 10_000);
});

t.test('a job may fail before the node knows that its value is lost', async (t) => {
  const cluster = await replayingFailure(1, 1);
  const node = cluster.nodes[0]!;
  const isSaved = (): boolean =>
    (node.raft?.status().snapshotIndex ?? 0) >= (node.raft?.state.refused[0]?.index ?? Infinity);
  await cluster.simulation.until('the snapshot of the take', isSaved, 10_000);
  await restart(cluster, Buffer.from('nowhere on the disk'));
  t.match(await cluster.one(cluster.client.queue('q').status()), { taken: 0, failed: 1 });
  t.equal(undoneOn(node), '');
});

t.test('lost jobs stay promoted and discarded, and a wrapper sees no blank value', async (t) => {
  let blanks = 0;
  const cluster = new DamagedCluster(1, {
    machine() {
      const inner = builtInMachine();
      return wrapMachine(inner, {
        apply(bytes, start, end, out, meta) {
          const at = out.position;
          const status = inner.apply(bytes, start, end, out, meta);
          if (out.buffer.subarray(at, out.position).includes(Buffer.alloc(100))) blanks++;
          return status;
        },
      });
    },
  });
  const queue = cluster.client.queue('q');
  await cluster.one(queue.push(LOST, { delayMs: 600_000, maxTries: 1 }));
  await cluster.saveAll();
  await cluster.one(queue.promote());
  await cluster.one((await cluster.one(queue.take()))!.fail('why'));
  await cluster.one(queue.discard());
  await restart(cluster);
  t.equal(undoneOn(cluster.leader), '');
  t.equal(blanks, 0);
  await cluster.verify();
});

for (const size of [1, 3])
  t.test(
    `after a lost page of jobs, all that is undone is listed, in few steps: ${size} nodes`,
    async (t) => {
      const cluster = new DamagedCluster(size);
      const short = LOST.subarray(0, 100);
      await cluster.one(cluster.client.queue('q').pushMany([short, ...upTo(19)]));
      await cluster.saveAll();
      await work(cluster, 20);
      await restart(cluster, short);

      for (const node of cluster.nodes) {
        node.raft!.explain();
        const undone = undoneOn(node);
        t.strictSame(
          upTo(20).filter((n) => !undone.includes(`'order ${n}'`)),
          [],
        );
        t.ok(
          node.raft!.metrics().integrity!.rewinds <= 10,
          `${node.raft!.metrics().integrity!.rewinds} rewinds`,
        );
      }
    },
  );

t.test('many puts on a lost page of keys are undone together, and no others', async (t) => {
  const cluster = new DamagedCluster(3);
  const map = cluster.client.map('v');
  const short = LOST.subarray(0, 100);
  await cluster.done(upTo(100).map((n) => map.put(keyOf(n), n === 0 ? short : 'x'.repeat(300))));
  await cluster.saveAll();
  for (const n of upTo(30)) await cluster.done([map.put(keyOf(1), n), map.put(keyOf(70 + n), n)]);
  await restart(cluster, short);
  t.strictSame(await cluster.done(upTo(30).map((n) => map.get(keyOf(70 + n)))), upTo(30));
  t.ok(cluster.leader.raft!.metrics().integrity!.rewinds <= 10);
});

for (const reads of [false, true])
  t.test(`an undone push leaves its id to no other job, its transaction reads: ${reads}`, async (t) => {
    const cluster = new DamagedCluster(1);
    const { client } = cluster;
    const [queue, short] = [client.queue('q'), LOST.subarray(0, 100)];
    await cluster.one(client.map('v').put('k', short));
    await cluster.saveAll();
    await cluster.one(
      client.transaction(async (tx) => {
        if (reads) await tx.map('v').get('k');
        tx.map('v').put('k', 1);
        tx.queue('mail').push(1);
      }),
    );
    const id = await cluster.one(queue.push('cancel me'));
    await cluster.one(queue.push('keep me'));
    await cluster.one(queue.cancel(id));
    await restart(cluster, short);

    const jobs = await cluster.done([queue.take(), queue.take()]);
    t.strictSame(
      jobs.flatMap((job) => job?.value ?? []),
      reads ? ['cancel me', 'keep me'] : ['keep me'],
    );
    t.equal(undoneOn(cluster.leader).includes("'q'"), reads, 'a cancel that has failed is listed');
  });

t.test('a transaction that had failed before the loss, too, gives no job the id of another', async (t) => {
  const cluster = new DamagedCluster(1);
  const { client } = cluster;
  const queue = client.queue('q');
  await cluster.done<unknown>([client.push('a', LOST), queue.push(0)]);
  const gone = (await cluster.one(queue.take()))!;
  await cluster.one(queue.cancel(gone.id));
  await cluster.saveAll();
  await cluster.one(client.pop('a'));
  const late = client.transaction((tx) => {
    tx.queue('mail').push(1);
    tx.ack(gone);
  });
  await t.rejects(cluster.one(late), { code: 'NOT_FOUND' });
  await cluster.one(queue.push('keep me'));
  await cluster.one(queue.cancel(await cluster.one(queue.push('cancel me'))));
  await restart(cluster);
  t.equal((await cluster.one(queue.take()))?.value, 'keep me');
});
