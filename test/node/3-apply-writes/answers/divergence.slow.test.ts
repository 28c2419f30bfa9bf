// @shares-process
import t from '../../../support/tap.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import type { ApplyMeta } from '../../../../lib/machine/state-machine.ts';
import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { Caller } from '../../support/caller.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { hearReports } from '../../support/hear-reports.ts';
import { pushValues } from '../../support/stack-values.ts';
import type { Ending } from '../../../support/ending.ts';

/** Answers one command in another way than it should. */
class FaultyMachine extends StackMachine {
  readonly #at: number;

  constructor(at: number) {
    super();
    this.#at = at;
  }

  override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta?: ApplyMeta): number {
    const status = super.apply(bytes, start, end, out);
    if (meta?.index === this.#at) out.buffer[out.position - 1]! ^= 1;
    return status;
  }
}

interface Faulty {
  readonly cluster: NodeCluster;
  readonly leader: RaftNode;
  /** The replica that answers entry `at` in another way. */
  readonly node: RaftNode;
  readonly faulty: number;
}

async function startFaulty(t: Ending, at: number): Promise<Faulty> {
  const cluster = await NodeCluster.start(t, 3);
  const leader = await cluster.leader();
  const faulty = leader.id === 1 ? 2 : 1;
  await cluster.stop(faulty);
  cluster.machineOf = (id) => (id === faulty ? new FaultyMachine(at) : new StackMachine());
  const node = await cluster.startNode(faulty);
  return { cluster, leader, node, faulty };
}

t.test('a replica with different answers stops and reports it, and the others continue', async (t) => {
  const { cluster, leader, faulty, node } = await startFaulty(t, 100);
  await pushValues(cluster, 0, 300);
  await until('the replica to stop', () => node.failure !== null);
  t.match(node.failure, { code: 'STATE_DIVERGED' });
  await node.closed;
  t.equal(leader.failure, null);
  t.ok(
    cluster.errors.some(
      (line) => line.startsWith(`${faulty}:`) && line.includes('answers of this node and of another differ'),
    ),
  );
  await cluster.stop(faulty);
  await pushValues(cluster, 300, 310);
  t.strictSame(await new Caller(leader).query(StackOp.size, 's'), { status: Status.ok, value: 310 });
});

t.test('a quiet cluster also finds different answers, in each second with writes', async (t) => {
  const { cluster, leader, node } = await startFaulty(t, 5);
  let pushes = 0;
  await until('the replica to stop', async () => {
    // Some 240 pushes, 5 ms and more apart: a second begins among them, and the 256th entry is not.
    if (leader.status().commitIndex < 245) await pushValues(cluster, pushes, ++pushes);
    return node.failure !== null;
  });
  t.match(node.failure, { code: 'STATE_DIVERGED' });
  t.ok(leader.status().commitIndex < 256);
});

t.test('replicas that started from snapshots are compared, too', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { snapshotLogBytes: 3000 });
  const leader = await cluster.leader();
  const behind = leader.id === 1 ? 2 : 1;
  await cluster.stop(behind);
  await pushValues(cluster, 0, 200);
  await until('a compacted log', () => leader.status().firstIndex > 50);
  // The leader has a sum of its own of every entry that is summed up, so it compares whatever the other reports.
  let compared = 0;
  hearReports(cluster, leader.id, (from, { checkIndex }) => {
    if (from === behind) compared = checkIndex;
  });
  const node = await cluster.startNode(behind);
  await pushValues(cluster, 200, 600);
  // Its last snapshot may cover all of those that are summed up.
  let pushes = 600;
  await until('a sum of the node that was behind', async () => {
    await pushValues(cluster, pushes, ++pushes);
    return compared > 200;
  });
  t.equal(node.failure, null);
  t.strictSame(
    cluster.errors.filter((line) => line.includes('differ')),
    [],
  );
});
