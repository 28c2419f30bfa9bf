// @shares-process
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { RespClient } from '../../server/resp/support/resp-client.ts';
import { ask } from '../../server/support/http.ts';
import { until } from '../../support/until.ts';

const cluster = await NodeCluster.start(t, 3, { machineOf: builtInMachine });
const leader = await cluster.leader();
const follower = cluster.nodes.find((node) => node !== leader)!;
const server = await startServer({ node: follower, listen: { port: 0 } });
const client = Client.local(follower);
const redis = new RespClient(server.port);
const host = new CommandHost();
t.teardown(() => {
  redis.socket.destroy();
  return Promise.all([client.close(), server.close(), host.close()]);
});

const LONG = { waitMs: 600_000 };
const waiting = (count: number) => until(`${count} to wait`, () => leader.metrics().takers === count);
const overHttp = (name: string, body: object, headers = {}) =>
  ask(server.port, `/v1/stacks/${name}/move`, { method: 'POST', body: JSON.stringify(body), headers });

t.test('moves and pops of every interface wait in one line', async (t) => {
  const stack = client.stack('line');
  const calls = [
    () => stack.move('first', LONG),
    () => redis.say('BLMOVE line second LEFT LEFT 0'),
    () => stack.pop(LONG),
    () => overHttp('line', { to: 'third', waitMs: 50_000 }).then((reply) => reply.text),
    () => host.run(['move', 'line', 'fourth', '--wait', '60s'], { CORDWOOD_ADDR: server.address }),
    () => stack.move('first', LONG),
  ];
  const pending: Promise<unknown>[] = [];
  for (const call of calls) await waiting(pending.push(call()));
  const results = [];
  for (const [n, result] of pending.entries()) {
    await stack.push(`v${n}`);
    results.push(await result);
    t.equal(leader.metrics().takers, pending.length - n - 1, 'no other waiter was called');
  }
  t.match(results, ['v0', '$2 v1', 'v2', '{"value":"v3"}\n', { code: 0, stdout: 'v4\n' }, 'v5']);
  t.strictSame(
    await Promise.all(['first', 'second', 'third', 'fourth'].map((name) => client.stack(name).range())),
    [['v5', 'v0'], ['v1'], ['v3'], ['v4']],
  );
});

t.test('the stacks of two namespaces have separate lines', async (t) => {
  await using other = Client.local(follower, { namespace: 'other' });
  const own = client.stack('twin').move('got', LONG);
  await waiting(1);
  const foreign = other.stack('twin').move('got', LONG);
  await waiting(2);
  await other.stack('twin').push('theirs');
  t.equal(await foreign, 'theirs');
  await client.stack('twin').push('ours');
  t.equal(await own, 'ours');
});

t.test('a move wakes those who wait on its target', async (t) => {
  const chain = [
    client.stack('a').move('b', LONG),
    client.stack('b').move('c', LONG),
    client.stack('c').pop(LONG),
  ];
  await waiting(3);
  await client.stack('a').push(1);
  t.strictSame(await Promise.all(chain), [1, 1, 1]);
});

t.test('a move that gets nothing changes nothing', async (t) => {
  t.equal(await client.stack('none').move('nowhere', { waitMs: 10 }), undefined);
  t.match(await overHttp('none', { to: 'nowhere', waitMs: 10 }), { status: 204 });
  const stopping = new AbortController();
  const aborted = client.stack('none').move('nowhere', { ...LONG, signal: stopping.signal });
  await waiting(1);
  stopping.abort();
  await t.rejects(aborted, { code: 'ABORTED', outcome: 'not_applied' });
  await waiting(0);
  t.strictSame([await client.stack('none').exists(), await client.stack('nowhere').exists()], [false, false]);
});

t.test('a move onto its own stack does not delay the next waiter', async (t) => {
  await client.stack('same').push(1);
  for (let n = 0; n < 3; n++) t.equal(await client.stack('same').move('same', { waitMs: 0 }), 1);
});

t.test('a move that is repeated with its key gets its first result', async (t) => {
  const move = (idempotencyKey: string) => client.stack('keyed').move('kept', { waitMs: 10, idempotencyKey });
  t.equal(await move('early'), undefined);
  await client.stack('keyed').pushMany([1, 2]);
  t.strictSame([await move('early'), await move('late'), await move('late')], [undefined, 2, 2]);
  t.strictSame(await client.stack('kept').range(), [2]);
});

t.test('a move waits in a pipe, and the next line may supply its value', async (t) => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const done = converse(client, input, output, { timeout: 5000, window: 16 }, false);
  input.write('move piped mine --wait 600s\n');
  await waiting(1);
  input.end('push piped 7\n');
  t.equal(await done, 0);
  t.equal(await text(output.end()), '7\n1\n');
  t.equal(await client.stack('mine').size(), 1);
});

t.test('a leader that cannot let a move wait refuses it', async (t) => {
  const machineOf = () => Object.assign(new StackMachine(), { stock: () => null });
  const older = await NodeCluster.start(t, 1, { machineOf });
  await using own = Client.local(await older.leader());
  await own.stack('s').push(1);
  await t.rejects(own.stack('s').move('t', LONG), {
    code: 'UNSUPPORTED',
    outcome: 'not_applied',
    message: /cannot wait/,
  });
  t.equal(await own.stack('s').size(), 1);
});
