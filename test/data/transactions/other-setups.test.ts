// @shares-process
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client, type Transaction } from '../../../lib/client.ts';
import type { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { shareOneNode } from '../namespaces/support/tenants.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** Reads two keys that are always equal, and changes both in between, once. */
async function readPair(client: Client, other: Client): Promise<{ seen: unknown[][]; result: unknown[] }> {
  const setBoth = (value: number) =>
    other.map('pair').transact({ changes: ['a', 'b'].map((key) => ({ key, value })) }, { independent: true });
  await setBoth(0);
  const seen: unknown[][] = [];
  const result = await client.transaction(async (tx) => {
    const a = await tx.map('pair').get('a');
    if (seen.length === 0) await setBoth(1);
    seen.push([a, await tx.map('pair').get('b')]);
    return seen.at(-1)!;
  });
  return { seen, result };
}

t.test('a view in a namespace obeys permissions, and is released', async (t) => {
  const shared = await shareOneNode(t);
  const owner = await (await shared.user('owner', { namespace: 'shop' })).connect();
  const only = [{ kind: 'maps', name: 'pair', operations: ['get', 'list'] }];
  const client = await (await shared.user('auditor', { namespace: 'shop', only })).connect();
  t.strictSame((await readPair(client, owner)).seen, [[0, 0]]);
  const last = async (tx: Transaction) =>
    (await tx.map('pair').list('', { reverse: true }).next()).value?.key;
  t.equal(await client.transaction(last), 'b');
  t.equal(await client.transaction(last, { idempotencyKey: 'audit' }), 'b');
  for (const isFirst of [true, false]) {
    const peek = async (tx: Transaction) => [isFirst || (await last(tx)), await tx.map('secrets').get('a')];
    await t.rejects(client.transaction(peek), { code: 'UNAUTHORIZED' });
  }
  t.strictSame((await readPair(client, owner)).seen, [[0, 0]], 'a denial does not end the use of views');
  await until(
    'the end of the views',
    () => (shared.node[INTERNALS].replica as ReplicatedState).views.count === 0,
  );
});

t.test('at a node without views, nothing inconsistent reaches the caller', async (t) => {
  const machineOf = (): ReturnType<typeof builtInMachine> => {
    const machine = builtInMachine();
    const query = machine.query.bind(machine) as (...given: unknown[]) => number;
    machine.query = (...given: unknown[]) => {
      const { index, timeMs, revision } = given[4] as Record<string, number>;
      return query(...given.slice(0, 4), { index, timeMs, revision });
    };
    return machine;
  };
  const client = Client.local(await (await NodeCluster.start(t, 1, { machineOf })).leader(), {
    timeoutMs: 30_000,
  });
  t.strictSame(await readPair(client, client), {
    seen: [
      [0, 1],
      [1, 1],
    ],
    result: [1, 1],
  });

  await client.stack('tasks').push('first');
  let runs = 0;
  const task = await client.transaction(async (tx) => {
    await tx.stack('tasks').size();
    if (runs++ > 0) return tx.stack('tasks').pop();
    await client.stack('tasks').pop({ independent: true });
    return tx
      .stack('tasks')
      .pop()
      .finally(() => client.stack('tasks').push('second', { independent: true }));
  });
  t.strictSame([task, await client.stack('tasks').size()], ['second', 0]);
});
