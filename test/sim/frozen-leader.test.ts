// @shares-process
// A frozen leader keeps its connections, so nothing tells a follower that the requests which it has passed on are stuck.
import t from '../support/tap.ts';
import { encodeAdminRequest } from '../../protocol/client/client-codec.ts';
import { Status } from '../../protocol/constants.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { Caller } from '../node/support/caller.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

/** Freezes the leader and sends `request` to both followers. Returns the statuses of their answers after `forMs`. */
async function answersTo(request: object, forMs: number): Promise<number[]> {
  const options = { electionTimeoutMs: 300, heartbeatMs: 50 };
  const simulation = new SimulatedCluster({ machine: stacksOnly, options });
  await simulation.run(1500);
  const leader = simulation.leader!;
  leader.pause();
  const statuses: number[] = [];
  for (const node of simulation.nodes.filter((one) => one !== leader))
    node.run(() => {
      const answer = new Caller(node.raft!).send((out, id) => encodeAdminRequest(out, id, request));
      void answer.then(({ status }) => statuses.push(status));
    });
  await simulation.run(forMs);
  return statuses;
}

t.test('clients that wait for a value are told to ask the next leader', async (t) => {
  const wait = { op: 'waitToTake', command: encodeValue([StackOp.pop, 's']), waitMs: 60_000, ticket: 'a' };
  t.strictSame(await answersTo(wait, 1500), [Status.unknown, Status.unknown]);
});

t.test('other requests are given up a few election timeouts later', async (t) => {
  t.strictSame(await answersTo({ op: 'activate' }, 5000), [Status.unknown, Status.unknown]);
});
