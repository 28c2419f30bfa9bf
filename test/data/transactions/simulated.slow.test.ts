import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { simulate } from '../../../lib/testing/simulate.ts';
import { findBugs } from '../../sim/known-bugs/find-bugs.ts';
import { transactionScenario } from './support/transaction-scenario.ts';
import { checkSeeds } from '../../support/sampled-seeds.ts';

t.test('transactions are strictly serializable and opaque under all faults', (t) =>
  checkSeeds(t, [1, 12], transactionScenario, { operations: 200, retries: 20 }),
);

t.test('a transaction with a key that meets a conflict commits, as on a real node', async (t) => {
  let [started, attempts, committed] = [0, 0, 0];
  await simulate({
    machine: builtInMachine,
    seed: 1,
    nodes: 1,
    clients: 1,
    faults: [],
    expectedErrors: ['CLOSED', 'TIMEOUT'],
    step: async ({ client }) => {
      const idempotencyKey = `order-${++started}`;
      const first = attempts + 1;
      await client.transaction(
        async (tx) => {
          const isFirst = ++attempts === first;
          const stock = (await tx.map<number>('stock').get('apple')) ?? 0;
          if (isFirst) await client.map('stock').put('apple', stock + 1, { independent: true });
          tx.map('orders').put(idempotencyKey, stock);
        },
        { idempotencyKey },
      );
      committed++;
    },
  });
  t.ok(committed > 3 && attempts >= 2 * committed, `${committed} of ${started} in ${attempts} attempts`);
});

findBugs(t, { module: 'test/data/transactions/support/transaction-scenario', name: 'transactionScenario' }, [
  {
    name: 'write skew: only the keys that are written are checked',
    seenIn: 'snapshot isolation',
    file: 'data/transactions/client/commit',
    change: [
      [
        'const hasFailed =',
        `observed = observed.filter(({ fields }) =>
          fields.key === undefined || attempt.changes.some((change) => change.fields.key === fields.key));
        const hasFailed =`,
      ],
    ],
    within: 60,
    foundBy: 9,
  },
  {
    name: 'a phantom: a range that was empty is not checked',
    seenIn: 'repeatable read',
    file: 'data/maps/state/map-entries',
    change: [['while (cursor.next()) {', 'while (missing > 0 && cursor.next()) {']],
    within: 60,
  },
  {
    name: 'an attempt reads from different moments',
    seenIn: 'optimistic concurrency control without opacity',
    file: 'data/transactions/state/view-queries',
    change: [['view.index === meta.index', 'true']],
    within: 200,
  },
]);
