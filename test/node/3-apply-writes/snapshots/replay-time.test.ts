import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { Client } from '../../../../lib/index.ts';
import type { NodeOptions } from '../../../../lib/node/0-base/options/node-options.ts';
import { ReplayTime } from '../../../../lib/node/3-apply-writes/snapshots/replay-time.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import t, { type Test } from '../../../support/tap.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

/** Starts a node whose clock jumps by `commandMs` in each command. */
async function startSlowNode(
  t: Test,
  commandMs: number,
  options: Partial<NodeOptions>,
): Promise<NodeCluster> {
  let workMs = 0;
  const machine = new StackMachine();
  const apply = machine.apply.bind(machine);
  machine.apply = (...args) => {
    workMs += commandMs;
    return apply(...args);
  };
  const runtime = { ...systemRuntime, now: () => systemRuntime.now() + workMs, waitedMs: () => 0 };
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine, runtime, ...options });
  await cluster.node(1).ready();
  return cluster;
}

async function push(cluster: NodeCluster, count: number, bytes: number): Promise<void> {
  await using client = Client.local(cluster.node(1), { timeoutMs: 600_000 });
  for (let i = 0; i < count; i++) await client.stack('s').push(new Uint8Array(bytes));
}

async function snapshotIndexAfterRestart(cluster: NodeCluster): Promise<number> {
  await cluster.stop(1, { transfer: false });
  return (await cluster.startNode(1, { machine: new StackMachine() })).status().snapshotIndex;
}

t.test('a short log of slow commands gets a snapshot', async (t) => {
  const cluster = await startSlowNode(t, 50, {});
  await push(cluster, 8, 1);
  await t.resolves(cluster.until('a snapshot', () => cluster.node(1).status().snapshotIndex > 0));
});

t.test('a program that sets snapshotLogBytes keeps its schedule', async (t) => {
  const cluster = await startSlowNode(t, 50, { snapshotLogBytes: 2 ** 30 });
  await push(cluster, 8, 50_000);
  t.equal(await snapshotIndexAfterRestart(cluster), 0);
});

t.test('a shutdown leaves nothing to replay, unless the replay is short', async (t) => {
  for (const commandMs of [0, 1500]) {
    const cluster = await startSlowNode(t, commandMs, { snapshotReplayMs: 20_000 });
    await push(cluster, 8, 50_000);
    const { appliedIndex, snapshotIndex } = cluster.node(1).status();
    t.equal(snapshotIndex, 0);
    t.equal(await snapshotIndexAfterRestart(cluster), commandMs === 0 ? 0 : appliedIndex);
  }
});

t.test('time spent waiting for a core is not replay time', async (t) => {
  const applier = { busyMs: 30 };
  let [threadMs, waitedMs] = [0, 0];
  const time = new ReplayTime(applier, { busyMs: () => threadMs, waitedMs: () => waitedMs });
  t.equal(time.totalMs, 30, 'the replay at startup counts');
  [applier.busyMs, threadMs, waitedMs] = [130, 400, 200];
  t.equal(time.totalMs, 80);
});
