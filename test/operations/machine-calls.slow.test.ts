// @shares-process
// HTTP, the command, nc and RESP call a custom state machine in the same way.
import { Redis } from 'ioredis';
import t, { type Test } from '../support/tap.ts';
import {
  builtInMachine,
  Client,
  collection,
  CommandError,
  defineMachine,
  definePart,
  type StateMachine,
} from '../../lib/index.ts';
import { type ServerOptions, startServer } from '../../lib/server.ts';
import { run } from '../bin/support/run-command.ts';
import { AuthFile } from '../server/access/support/auth-file.ts';
import { typed } from '../server/resp/support/resp-client.ts';
import { ask } from '../server/support/http.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';

const book = () =>
  defineMachine({
    name: 'book',
    collections: { orders: collection() },
    commands: {
      place({ orders }, order: { id: string }) {
        if (orders.has(order.id)) throw new CommandError('This ID is taken.', { reason: 'duplicate' });
        return orders.set(order.id, order).size;
      },
      send: (_state, input: unknown) => input,
    },
    queries: { count: ({ orders }) => orders.size, echo: (_state, input: unknown) => input },
  });
const notes = () =>
  definePart({ name: 'notes', op: 500, collections: {}, commands: { place: () => 'in the part' } });
const combined = (): StateMachine => builtInMachine({ parts: [book(), notes()] });

async function serve(t: Test, machineOf: () => StateMachine, options: Partial<ServerOptions> = {}) {
  const node = await (await NodeCluster.start(t, 1, { machineOf })).leader();
  const server = await startServer({ node, listen: { port: 0 }, ...options });
  t.teardown(() => server.close());
  const post = async (path: string, body = '', headers: Record<string, string> = {}): Promise<string> => {
    const { status, text } = await ask(server.port, `/v1/machine/${path}`, { body, headers });
    return `${status} ${text.trim()}`;
  };
  const command = async (args: string[], input?: string): Promise<string> => {
    const { code, stdout, stderr } = await run(
      [...args, '--addr', server.address],
      input === undefined ? {} : { input },
    );
    return `${code} ${stdout}${stderr}`.trim();
  };
  const nc = async (lines: string[], ...flags: string[]): Promise<string[]> =>
    (await run(['nc', server.address, ...flags], { input: `${lines.join('\n')}\n` })).stdout
      .trim()
      .split('\n');
  return { node, port: server.port, post, command, nc };
}

const ERROR =
  '{"error":{"code":"BAD_COMMAND","message":"This ID is taken.","outcome":"not_applied","reason":"duplicate"}}';

t.test('a key holds across all interfaces, for a result and for a reason', async (t) => {
  const { node, port, post, command, nc } = await serve(t, book);
  await using client = Client.local(node);
  const order = { id: 'a --op 5', price: 1.5, qty: 300 };
  const json = JSON.stringify(order);
  t.equal(await client.for(book).send('place', order, { idempotencyKey: 'ok' }), 1);
  await t.rejects(client.for(book).send('place', order, { idempotencyKey: 'no' }), {
    code: 'BAD_COMMAND',
    reason: 'duplicate',
  });

  t.equal(await post('send/place', json, { 'idempotency-key': 'ok' }), '200 {"result":1}');
  t.equal(await post('send/place', json, { 'idempotency-key': 'no' }), `400 ${ERROR}`);
  t.match(await post('send/place', '{"id":"b"}', { 'idempotency-key': 'ok' }), /^422 .*KEY_REUSED/);
  t.equal(await command(['send', 'place', json, '--idempotency-key', 'ok']), '0 1');
  t.equal(
    await command(['send', 'place', '-', '--idempotency-key', 'no'], json),
    '2 cordwood: BAD_COMMAND [duplicate] This ID is taken. (not_applied)',
  );
  const lines = [...['ok', 'no'].map((key) => `send place '${json}' --idempotency-key ${key}`), 'ask count'];
  const replies = ['1', 'ERR BAD_COMMAND [duplicate] This ID is taken.', '1'];
  t.strictSame(await nc([...lines, ...lines.map((line) => line.replaceAll("'", ''))]), [
    ...replies,
    ...replies,
  ]);
  t.strictSame(await nc(lines, '--shell', '--json'), ['{"result":1}', ERROR, '{"result":1}']);
  t.equal(
    await typed(port, `${lines.join('\n')}\n`),
    ':1\r\n-BAD_COMMAND [duplicate] This ID is taken. (not_applied)\r\n:1\r\n',
  );
});

t.test('inputs and results', async (t) => {
  const { port, post, command, nc } = await serve(t, combined);
  t.equal(await post('ask/count'), '200 {"result":0}');
  t.equal(await post('ask/echo'), '200 {"result":null}');
  t.equal(await post('ask/echo', '"5"', { 'content-type': 'text/plain' }), '200 {"result":"5"}');
  t.equal(await post('ask/echo', '"ann"', { accept: 'text/plain' }), '200 ann');
  t.equal(await post('send/place?op=500'), '200 {"result":"in the part"}');
  t.match(await post('ask/echo', 'ann'), /^400 .*MALFORMED.*not JSON/);
  t.match(await post('send/place?op=1', '"stack"'), /^400 .*MALFORMED/, 'no built-in operation');
  t.match(await post('send/place?dryRun', '{"id":"a"}'), /^400 .*MALFORMED/);
  t.match(await post('ask/place', '{"id":"a"}'), /^400 .*There is no query.*count, echo/);
  t.match(await post('send/place', `"${'x'.repeat(5 << 20)}"`).catch(String), /^413 |EPIPE|ECONNRESET/);

  t.equal(await command(['ask', 'echo', '{"a": [1]}', '--json']), '0 {"result":{"a":[1]}}');
  t.equal(await command(['send', 'place', '--op', '500']), '0 in the part');
  t.match(await command(['ask', 'echo', 'ann']), /^2 cordwood: .* not JSON/);
  t.strictSame(
    await nc([
      'ask echo "5"',
      'ask echo "a \\" -- b"',
      'ask echo -5',
      'ask ["echo", 2]',
      'send place --op 500',
    ]),
    ['"5"', '"a \\" -- b"', '-5', '2', '"in the part"'],
  );

  const redis = new Redis({ port, lazyConnect: true });
  t.teardown(() => redis.disconnect());
  const large = 'x'.repeat(1 << 20);
  t.ok((await redis.call('ask', 'echo', `"${large}"`)) === large);
  t.equal(await redis.call('send', 'place', '--op', '500'), 'in the part');
  t.equal(await redis.call('send', 'place', '{"id":"a"}'), 1, 'beside a command that is named send');
  t.equal(await redis.call('send', '7'), 7, 'which keeps its short form');
  t.equal(await post('ask/count'), '200 {"result":1}', 'no refused request has run');
});

t.test('a call that reaches no command says what to change', async (t) => {
  for (const machine of [combined, book]) {
    const { post, command, nc } = await serve(t, machine);
    t.equal(
      await command(['send', 'plase']),
      '2 cordwood: BAD_COMMAND There is no command "plase". Use one of these names: place, send. (not_applied)',
    );
    t.match(await post('ask/cuont'), /^400 .*There is no query .*Use one of these names: count, echo\."/);
    t.match(
      await post('send/place?op=501', '{}'),
      /^400 .*BAD_COMMAND.*"no part has the op 501: leave op out/,
    );
    t.match(
      await command(['send', '{"id":"a"}']),
      /^2 .*the command has no name: put its name before the JSON/,
    );
    t.match(await nc(['ask 7']), [/^ERR BAD_COMMAND the query has no name/]);
    if (machine === combined)
      t.match(await command(['ask', 'count', '--namespace', 'x']), /^2 .*no custom machine .* "default"/);
    t.equal(await post('ask/count'), '200 {"result":0}');
  }
  const { post } = await serve(t, () => builtInMachine());
  t.match(await post('send/place'), /^400 .*no custom machine takes this command/);
});

t.test('JSON without a name is the whole call', async (t) => {
  const { port, post, command, nc } = await serve(t, () =>
    defineMachine({
      name: 'sum',
      version: 1,
      initial: () => ({ total: 0 }),
      apply: (state, { by }: { by: number }) => (state.total += by),
      query: (state) => state.total,
    }),
  );
  t.equal(await post('send', '{"by":1}'), '200 {"result":1}');
  t.match(await post('send'), /^400 .*MALFORMED.*is missing/);
  t.equal(await command(['send', '{"by":1}']), '0 2');
  t.strictSame(await nc(['send {"by": 1}', `send '{"by": 1}'`, 'ask null'], '--shell'), ['3', '4', '4']);
  t.equal(await typed(port, `send '{"by":1}'\nask null\n`), ':5\r\n:5\r\n');
});

t.test('permissions, namespaces and rates', async (t) => {
  const auth = new AuthFile(t);
  const users = ['reader', 'narrow', 'tenant', 'slow', 'all'] as const;
  const tokens = users.map((name) => auth.add(name, name === 'reader' ? ['read'] : ['read', 'write']));
  auth.users['narrow']!.only = [{ kind: 'commands', operations: ['place'] }];
  auth.users['tenant']!.namespace = 'shop';
  auth.users['slow']!.requestsPerSecond = 1;
  auth.write();
  const { post } = await serve(t, combined, { auth: auth.path });
  const as = (name: (typeof users)[number]) => ({ authorization: `Bearer ${tokens[users.indexOf(name)]}` });
  const order = '{"id":"a"}';
  t.match(await post('ask/count'), /^401 /);
  t.match(await post('send/place', order, as('reader')), /^403 /);
  t.match(await post('ask/count', '', as('narrow')), /^403 /);
  t.match(await post('send/place?op=500', '', as('narrow')), /^403 /);
  t.match(await post('send', '["send",1]', as('narrow')), /^403 /);
  // A custom machine exists only in the default namespace.
  t.match(await post('send/place', order, as('tenant')), /^400 /);
  t.match(await post('ask/count', '', as('tenant')), /^400 /);
  t.match(await post('send/place', order, { ...as('all'), 'cordwood-namespace': 'shop' }), /^400 /);
  t.equal(await post('ask/count', '', as('reader')), '200 {"result":0}');
  t.equal(await post('send/place', order, as('narrow')), '200 {"result":1}');
  const burst = await Promise.all(Array.from({ length: 30 }, () => post('ask/count', '', as('slow'))));
  t.ok(burst.some((reply) => reply.startsWith('429 ')));
});
