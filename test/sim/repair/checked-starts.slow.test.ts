// @shares-process
// A node of a user's machine replays its log while it starts, and may meet a bad page before it has any peer.
import t from '../../support/tap.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import { AnswerRecorder } from '../../../lib/node/0-base/opened/answer-recorder.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, keepPageFiles } from '../support/damaged-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const MARK = 'the account that rots';

/** Has a deposit and a later command in its log that the snapshots lack. */
async function bank(size: number) {
  const code = { amount: 1 };
  const errors: Error[] = [];
  const machine = () => {
    const { amount } = code;
    return defineMachine({
      name: 'bank',
      collections: { accounts: collection<number>(), totals: collection<number>() },
      commands: {
        deposit({ accounts, totals }) {
          accounts.set(MARK, (accounts.get(MARK) ?? 0) + amount);
          totals.set('all', (totals.get('all') ?? 0) + amount);
        },
        total: ({ totals }) => totals.get('all'),
      },
    });
  };
  const cluster = new DamagedCluster(size, { machine, onDiverged: (_, error) => errors.push(error) });
  const send = (name: 'deposit' | 'total') => cluster.one(cluster.client.for(machine).send(name));
  await send('deposit');
  await cluster.saveAll();
  await send('deposit');
  await send('total');
  await cluster.simulation.run(300);
  const restart = async (node: SimNode): Promise<void> => {
    crashAndRot(node, Buffer.from(MARK));
    node.start();
    await cluster.simulation.run(2500);
  };
  return { cluster, code, errors, restart, send };
}

t.test('it gets the page as it was before that command, and still knows what it has answered', async (t) => {
  const { cluster, errors, restart } = await bank(3);
  const { leader } = cluster;
  const { answeredIndex } = leader.raft![INTERNALS].state.effects!;
  await restart(leader);
  t.strictSame(errors, []);
  t.equal(new Set(cluster.nodes.map(({ raft }) => raft![INTERNALS].state.hash())).size, 1);
  t.equal(cluster.count('snapshots installed'), 0);
  t.equal(leader.raft![INTERNALS].state.effects!.answeredIndex, answeredIndex);
});

t.test('other code is refused after the repair, and the old code starts again', async (t) => {
  const { cluster, code, errors, restart, send } = await bank(3);
  const { leader } = cluster;
  code.amount = 5;
  await restart(leader);
  t.match(errors, [{ code: 'INCOMPATIBLE_VERSION', message: /"deposit"/ }]);
  code.amount = 1;
  leader.start();
  await cluster.healed();
  t.equal(await send('total'), 2);
  t.equal(errors.length, 1);
});

t.test('a single node waits for the page, and then has all that it has answered', async (t) => {
  const { cluster, errors, restart, send } = await bank(1);
  const putBack = keepPageFiles(cluster.nodes);
  await restart(cluster.leader);
  await cluster.halted();
  putBack();
  t.equal(await send('total'), 2);
  t.strictSame(errors, []);
});

t.test('an operator cannot activate a version whose code is still being checked', async (t) => {
  let version = 1;
  const machine = () =>
    defineMachine({
      name: 'm',
      version,
      oldestVersion: 1,
      collections: { c: collection() },
      commands: { one: () => 1 },
    });
  const cluster = new DamagedCluster(1, { machine, onDiverged: () => void t.fail('diverged') });
  await cluster.one(cluster.client.for(machine).send('one'));
  const { leader, simulation } = cluster;
  const real = Object.getOwnPropertyDescriptor(AnswerRecorder.prototype, 'isChecking')!;
  Object.defineProperty(AnswerRecorder.prototype, 'isChecking', { get: () => true });
  leader.crash(false);
  version = 2;
  leader.start();
  await simulation.run(1000);
  await t.rejects(cluster.one(leader.raft!.activateFeatures()), { code: 'BUSY' });
  Object.defineProperty(AnswerRecorder.prototype, 'isChecking', real);
  await cluster.one(leader.raft!.activateFeatures());
});
