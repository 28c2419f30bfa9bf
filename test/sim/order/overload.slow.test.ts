// @shares-process
// A refused command makes its successors enter the log in vain, which must not feed the overload that caused the refusal.
import t from '../../support/tap.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { Replies } from '../../../lib/node/loop/replies.ts';
import { clientAddressOf } from '../../../lib/testing/cluster/sim-network.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';
import { Status } from '../../../protocol/constants.ts';

const [CLIENTS, WRITES, IN_FLIGHT] = [12, 400, 64];

t.test(
  'under overload, writes keep their order, and the log has at most 1.1 commands for each',
  async (t) => {
    const refusals = t.capture(Replies.prototype, 'refuseRun', Reflect.get(Replies.prototype, 'refuseRun'));
    const options = { maxUncommittedBytes: 64 << 10, snapshotLogBytes: 64 << 20 };
    const simulation = new Simulation({ seed: 1, nodes: 3, machine: () => new StackMachine(), options });
    await simulation.until('a leader', () => simulation.leader !== undefined, 5000);
    const leader = simulation.leader!;
    const { term } = leader.core;
    let [done, misplaced] = [0, 0];
    for (let i = 0; i < CLIENTS; i++) {
      const client = simulation.client({ addresses: [clientAddressOf(1 + (i % 3))], preferLeader: false });
      let sent = 0;
      const loop = async (): Promise<void> => {
        for (; sent < WRITES; done++)
          if (++sent !== (await client.push(`s${i}`, 'x'.repeat(480)))) misplaced++;
      };
      for (let n = 0; n < IN_FLIGHT; n++) loop().catch((error: unknown) => simulation.fail(error as Error));
    }
    await simulation.until('all answers', () => done === CLIENTS * WRITES, 30_000);
    const logged = leader.raft!.state.frames / done;
    t.ok(
      refusals().some(({ args }) => args[4] === Status.busy),
      'the leader was overloaded',
    );
    t.strictSame([misplaced, leader.core.term], [0, term]);
    t.ok(logged <= 1.1, `${logged} commands for each call`);
  },
);
