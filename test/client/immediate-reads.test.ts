// @shares-process
import { setImmediate as nextTurn } from 'node:timers/promises';
import { builtInMachine, Client, type QueryOptions } from '../../lib/index.ts';
import { ReadBudget } from '../../lib/node/4-serve-requests/reads/read-budget.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import t from '../support/tap.ts';
import { pause, until } from '../support/until.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const cluster = await NodeCluster.start(t, 3, { machineOf: () => builtInMachine() });
const leader = await cluster.leader();
const follower = cluster.nodes.find((node) => node !== leader)!;
const LEVELS: QueryOptions[] = [{ level: 'local' }, { level: 'bounded', maxStalenessMs: 60_000 }];

for (const options of LEVELS) {
  t.test(`a ${options.level} read in an embedded node needs no turn, in any namespace`, async (t) => {
    for (const namespace of [undefined, 'shop']) {
      const map = Client.local(follower, { namespace }).map('m');
      await map.put('k', `in ${namespace}`);
      await map.get('k');
      await nextTurn();
      t.equal(await Promise.race([nextTurn('a turn'), map.get('k', options)]), `in ${namespace}`);
    }
  });

  t.test(`a loop of ${options.level} reads lets the node replicate`, async (t) => {
    const map = Client.local(follower).map(`loop-${options.level}`);
    await map.get('k');
    const written = map.put('k', 1);
    let value: unknown;
    for (let i = 0; i < 5_000_000 && value === undefined; i++) value = await map.get('k', options);
    t.equal(value, 1);
    await written;
  });
}

t.test('linearizable reads skip maintenance, but do not keep it from running', async (t) => {
  const map = Client.local(follower).map('m');
  const { pager } = follower[INTERNALS].state;
  const maintenance = t.capture(pager, 'work', pager.work.bind(pager));
  await until('a read without maintenance', async () => {
    maintenance();
    await map.get('k');
    return maintenance().length === 0;
  });
  // Reads at the leader postpone its periodic heartbeat, so the follower receives only those that confirm reads.
  const atLeader = Client.local(leader).map('m');
  let runs = 0;
  for (let i = 0; i < 100_000 && runs < 3; i++) {
    await atLeader.get('k');
    runs += maintenance().length;
  }
  t.ok(runs >= 3);
});

t.test('slow callers exhaust the budget by time', async (t) => {
  let nowMs = 0;
  const deferred: (() => void)[] = [];
  const budget = new ReadBudget({ now: () => (nowMs += 3), defer: (reset) => deferred.push(reset) });
  t.strictSame([budget.take(), budget.take(), budget.take()], [true, true, false]);
  deferred[0]!();
  t.equal(budget.take(), true);
});

t.test('results are copies, and errors are those of any other read', async (t) => {
  const client = Client.local(follower, { maxResponseBytes: 70_000 });
  const map = client.map<Uint8Array>('bytes');
  await Promise.all([1, 2, 80_000].map((n) => map.put(String(n), new Uint8Array(n).fill(n))));
  await map.get('1');
  const local = { level: 'local' } as const;
  const values = await Promise.all([map.get('1', local), map.get('2', local)]);
  t.strictSame(
    values.map((value) => Array.from(value!)),
    [[1], [2, 2]],
  );
  await t.rejects(map.get('80000', local), { code: 'TOO_LARGE' });
  await t.rejects(map.get('1', { ...local, signal: AbortSignal.abort() }), { code: 'ABORTED' });
  await client.close();
  await t.rejects(map.get('1', local), { code: 'CLOSED' });
});

t.test('without a majority, a bounded read fails once its bound has passed', async (t) => {
  const map = Client.local(follower).map('m');
  await map.get('k');
  for (const id of [1, 2, 3]) if (id !== follower.id) await cluster.stop(id);
  await pause(20);
  await t.rejects(map.get('k', { level: 'bounded', maxStalenessMs: 10, timeoutMs: 100 }), {
    code: /NO_LEADER|TIMEOUT/,
  });
});
