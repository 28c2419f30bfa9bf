// @shares-process
// A refused command makes its successors enter the log in vain, which must not feed the overload that caused the refusal.
import t from '../../support/tap.ts';
import { Replies } from '../../../lib/node/0-base/loop/replies.ts';
import { Status } from '../../../protocol/constants.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const [CLIENTS, WRITES, IN_FLIGHT] = [12, 400, 64];

t.test(
  'under overload, writes keep their order, and the log has at most 1.1 commands for each',
  async (t) => {
    const refusals = t.capture(Replies.prototype, 'refuseRun', Reflect.get(Replies.prototype, 'refuseRun'));
    const options = { maxUncommittedBytes: 64 << 10, snapshotLogBytes: 64 << 20 };
    const simulation = await SimulatedCluster.start({ machine: stacksOnly, options });
    const leader = simulation.leader!;
    const { term } = leader.core;
    let [done, misplaced] = [0, 0];
    for (let i = 0; i < CLIENTS; i++) {
      const client = simulation.clientAt(1 + (i % 3));
      let sent = 0;
      const loop = async (): Promise<void> => {
        for (; sent < WRITES; done++)
          if (++sent !== (await client.stack(`s${i}`).push('x'.repeat(480)))) misplaced++;
      };
      for (let n = 0; n < IN_FLIGHT; n++) loop().catch((error: unknown) => simulation.fail(error as Error));
    }
    await simulation.until('all answers', () => done === CLIENTS * WRITES, 30_000);
    const logged = leader.raft![INTERNALS].state.frames / done;
    t.ok(
      refusals().some(({ args }) => args[4] === Status.busy),
      'the leader was overloaded',
    );
    t.strictSame([misplaced, leader.core.term], [0, term]);
    t.ok(logged <= 1.1, `${logged} commands for each call`);
  },
);
