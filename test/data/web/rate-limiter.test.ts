// @shares-process
import t from '../../support/tap.ts';
import { CounterPart } from '../../../lib/data/counters/state/counter-part.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { Client, combine, defineMachine, type StateMachine } from '../../../lib/index.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { until } from '../../support/until.ts';

const node = await startOneNode(t);
const client = Client.local(node);

t.test('the limit holds over all clients, for each key', async (t) => {
  const rule = { limit: 3, perMs: 600_000 };
  const [one, other] = [client, Client.local(node)].map((each) => each.rateLimiter('logins', rule));
  const answers = await Promise.all([one, other, one, other, one].map((limiter) => limiter!.take('ann')));
  t.equal(answers.filter(({ allowed }) => allowed).length, 3);
  t.strictSame(answers.map(({ remaining }) => remaining).sort(), [0, 0, 0, 1, 2]);
  t.ok(answers.every(({ resetMs }) => resetMs > 0 && resetMs <= rule.perMs));
  for (const key of ['bob', 'x'.repeat(1000), `${'x'.repeat(1000)}y`])
    t.match(await one!.take(key), { allowed: true, remaining: 2 });
  await other!.reset('ann');
  t.match(await one!.take('ann'), { allowed: true, remaining: 2 });
});

t.test('refused calls do not prolong a window', async (t) => {
  const limiter = client.rateLimiter('short', { limit: 1, perMs: 50 });
  await limiter.take('ann');
  await until('the next window', async () => (await limiter.take('ann')).allowed);
  t.throws(() => client.rateLimiter('a/b', { limit: 1, perMs: 1 }), { code: 'BAD_OPTION' });
  t.throws(() => client.rateLimiter('a', { limit: 1 } as never), { message: /^perMs must be/ });
  await t.rejects(limiter.take(undefined as never), TypeError);
});

t.test('limiters of one name with different windows do not share a count', async (t) => {
  const take = (of: Client, perMs: number): Promise<number> =>
    of
      .rateLimiter('api', { limit: 10, perMs })
      .take('ann')
      .then(({ remaining }) => remaining);
  const other = Client.local(node);
  t.strictSame(await Promise.all([take(client, 600_000), take(other, 900_000)]), [9, 9]);
  t.strictSame(await Promise.all([take(client, 900_000), take(other, 600_000)]), [8, 8]);
  t.equal(
    await client.counter('limit:api/ann').get(),
    2,
    'the first window keeps the name that it has always had',
  );
});

t.test("beside a program's own machine, the window is recorded only if there are maps", async (t) => {
  for (const hasMaps of [false, true]) {
    const machineOf = (): StateMachine => {
      const base = defineMachine<unknown[]>({
        name: 'journal',
        version: 1,
        initial: () => [],
        apply: (lines, line) => lines.push(line),
        query: (lines) => lines,
      });
      return combine({
        name: 'journal',
        base,
        parts: [new CounterPart(), ...(hasMaps ? [new MapPart()] : [])],
      });
    };
    const own = Client.local(await (await NodeCluster.start(t, 1, { machineOf })).leader());
    for (const perMs of [600_000, 900_000])
      t.match(await own.rateLimiter('logins', { limit: 5, perMs }).take('ann'), { remaining: 4 });
    t.strictSame(await own.ask(null), [], 'the machine has got no command');
    if (hasMaps) t.equal(await own.map('limit:logins').get('perMs'), 600_000);
    await own.close();
  }
});
