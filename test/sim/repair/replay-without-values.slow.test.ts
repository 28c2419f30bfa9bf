// @shares-process
// All nodes crash, and a job that their logs have worked on is lost on all of them.
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { wrapMachine } from '../../../lib/machine/combined/wrap-machine.ts';
import { skipsLostValues } from '../../../lib/machine/sessions/refusals.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, upTo } from '../support/damaged-cluster.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const LOST = Buffer.alloc(3000, 'lost ');

/** Returns the commands that a node has refused, rather than run without their values. */
const refusedOn = ({ raft }: SimNode): unknown[] =>
  raft![INTERNALS].state.refusals.recorded.commands.filter((command) => !skipsLostValues(command));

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
  await cluster.one(cluster.client.stack('s').push(1));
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

    t.ok(
      cluster.leader.raft![INTERNALS].state.refusals.recorded.commands.length > 0,
      'the log has met the damage',
    );
    t.equal(await cluster.one(client.map('done').count()), 5);
    t.strictSame(nodes.flatMap(refusedOn), []);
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
    t.strictSame(nodes.flatMap(refusedOn), []);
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

t.test('a node that saves the decision after the others have continued catches up', async () => {
  const { nodes, simulation } = await replayingFailure(3, 2);
  const [first, , late] = nodes as [SimNode, SimNode, SimNode];
  await simulation.until(
    'the decision',
    () => Boolean(first.raft?.[INTERNALS].state.refusals.agreed.length),
    10_000,
  );
  const { index } = first.raft![INTERNALS].state.refusals.agreed[0]!;
  late.crash(true);
  await simulation.until('the others', () => first.raft![INTERNALS].state.appliedIndex > index, 10_000);
  late.start();
  await simulation.until(
    'the late node',
    () => (late.raft?.[INTERNALS].state.appliedIndex ?? 0) > index,
    10_000,
  );
});

t.test('a job may fail before the node knows that its value is lost', async (t) => {
  const cluster = await replayingFailure(1, 1);
  const node = cluster.nodes[0]!;
  const isSaved = (): boolean =>
    (node.raft?.status().snapshotIndex ?? 0) >=
    (node.raft?.[INTERNALS].state.refusals.agreed[0]?.index ?? Infinity);
  await cluster.simulation.until('the snapshot of the take', isSaved, 10_000);
  await restart(cluster, Buffer.from('nowhere on the disk'));
  t.match(await cluster.one(cluster.client.queue('q').status()), { taken: 0, failed: 1 });
  t.strictSame(refusedOn(node), []);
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
  t.strictSame(refusedOn(cluster.leader), []);
  t.equal(blanks, 0);
  await cluster.verify();
});
