// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { Transactions } from '../../../lib/data/transactions/operations.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { parseField, requestOf } from '../../../lib/operations/operation-request.ts';
import { runOperation } from '../../../lib/operations/run-operation.ts';
import { jsonToMsgpack } from '../../../protocol/msgpack/json-reader.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { encode, RespClient } from '../../server/resp/support/resp-client.ts';
import { ask, errorOf } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { node, port } = await serveOneNode(t);
const post = (body: object, headers = {}) =>
  ask(port, '/v1/transactions', { body: JSON.stringify(body), headers });

const conditions = [{ op: 'maps.expect', name: 'orders', key: '17', revision: 0 }];
const changes = [
  { op: 'maps.put', name: 'orders', key: '17', value: { item: 'apple' } },
  { op: 'counters.add', name: 'sold', add: 2, ttlMs: 60_000 },
  { op: 'stacks.push', name: 'log', values: ['a', 'b'] },
  { op: 'queues.push', name: 'mail', value: 17, priority: 1 },
];

t.test('conditions and changes over HTTP', async (t) => {
  const first = await post({ conditions, changes }, { 'idempotency-key': 'order-17' });
  const { revision, answers } = JSON.parse(first.text) as { revision: number; answers: unknown };
  t.strictSame(answers, [revision, [2, 60_000], 2, 1]);
  t.equal((await post({ conditions, changes }, { 'idempotency-key': 'order-17' })).text, first.text);
  const again = await post({ conditions, changes });
  t.equal(again.status, 412);
  t.match(errorOf(again), { code: 'CONFLICT', outcome: 'not_applied', message: /maps.expect "orders" "17"/ });
  t.equal((await ask(port, '/v1/counters/sold')).text, '{"value":2}\n');
});

t.test('a key is refused for another transaction, but not for another try', async (t) => {
  const key = { 'idempotency-key': 'refund-1' };
  const add = (name: string, by: number) => [{ op: 'counters.add', name, add: by }];
  const first = await post({ changes: add('refunds', 5) }, key);
  const expect = (name: string) => [{ op: 'counters.expect', name, value: 5 }];
  t.equal((await post({ conditions: expect('refunds'), changes: add('refunds', 6) }, key)).text, first.text);
  for (const other of [
    { changes: add('refunds', 7) },
    { conditions: expect('fees'), changes: add('fees', 5) },
  ])
    t.match(errorOf(await post(other, key)), { code: 'KEY_REUSED' });
});

t.test('what cannot take part is refused by name', async (t) => {
  const wrong: [object, RegExp][] = [
    [{ op: 'queues.take', name: 'mail' }, /"queues.take" cannot be among the changes .* maps.put/],
    [{ op: 'maps.put', name: 'm', key: 'k', value: 1, ttl: 5 }, /maps.put takes .* but not "ttl"/],
    [{ op: 'maps.put', name: 'm', key: 'k' }, /"value" of maps.put is missing/],
    [{ op: 'maps.put', name: 'm', key: 'k', value: 1, ifRevision: 0 }, /as separate conditions/],
    [{ op: 'stacks.pop', name: 'log', waitMs: 5 }, /but not "waitMs"/],
    [{ op: 'maps.clearAtOnce', name: 'm', prefix: null }, /"prefix" of maps.clearAtOnce must be a string/],
  ];
  for (const [change, message] of wrong) {
    const reply = await post({ changes: [change] });
    t.equal(reply.status, 400);
    t.match(errorOf(reply), { message });
  }
});

t.test('a step that checks nothing is refused', async (t) => {
  const put = { op: 'maps.put', name: 'nulls', key: 'k', value: 1 };
  for (const fields of [{}, { size: null }]) {
    const reply = await post({
      conditions: [{ op: 'stacks.expect', name: 'log', ...fields }],
      changes: [put],
    });
    t.match(errorOf(reply), { message: /has only a name/ });
  }
  for (const field of ['ifRevision', 'ifLock'])
    t.match(errorOf(await post({ changes: [{ ...put, [field]: null }] })), { message: `${field} is null` });
  const conditions = [{ op: 'maps.expect', name: 'nulls', key: 'k', revision: 0 }];
  t.equal((await post({ conditions, changes: [put] })).status, 200, 'the key is still new');
});

t.test('the routes of maps refuse null in place of a condition or a prefix', async (t) => {
  const change = { map: 'm', key: 'k', value: 1 };
  for (const [method, path, body] of [
    ['PUT', '/v1/maps/m/k', { value: 1, ifRevision: null }],
    ['DELETE', '/v1/maps/m/k', { ifRevision: null }],
    ['DELETE', '/v1/maps/m', { prefix: null }],
    ['POST', '/v1/maps', { changes: [{ ...change, ifRevision: null }] }],
    ['POST', '/v1/maps', { conditions: [{ map: 'm', key: 'k', revision: null }], changes: [change] }],
  ] as const)
    t.equal(
      (await ask(port, path, { method, body: JSON.stringify(body) })).status,
      400,
      JSON.stringify(body),
    );
});

t.test('a condition in the address is refused by changes that cannot obey it', async (t) => {
  const body = JSON.stringify({ changes: [{ op: 'maps.put', name: 'm', key: 'k', value: 1 }] });
  for (const condition of ['ifLock=leader:5', 'ifRevision=7']) {
    t.equal((await ask(port, `/v1/transactions?${condition}`, { body })).status, 400);
    t.equal((await ask(port, `/v1/queues/q/push?${condition}`, { body: '{"value":1}' })).status, 400);
  }
  t.equal((await ask(port, '/v1/maps/m/k')).status, 404);
});

t.test('the same over RESP', async (t) => {
  const client = new RespClient(port);
  t.teardown(() => client.socket.destroy());
  const pop = JSON.stringify([{ op: 'stacks.pop', name: 'log' }]);
  const top = JSON.stringify([{ op: 'stacks.expect', name: 'log', values: ['b'] }]);
  const command = encode('transaction', pop, '--conditions', top);
  t.match(await client.say(command), /^\*4 \$8 revision :\d+ \$7 answers \$5 \["b"\]$/);
  t.match(await client.say(command), /^-CONFLICT .*stacks.expect "log"/);
});

t.test('a value may be nested as deeply in a transaction as outside', async (t) => {
  const resp = new RespClient(port);
  t.teardown(() => resp.socket.destroy());
  for (const depth of [62, 63, 64, 65]) {
    const json = '['.repeat(depth) + ']'.repeat(depth);
    const value: unknown = JSON.parse(json);
    const ways = [
      ['/v1/transactions', ['transaction'], { op: 'maps.put', name: 'deep', value, key: 'k' }],
      ['/v1/maps', ['map', 'transact'], { map: 'deep', value, key: 'k' }],
    ] as const;
    for (const [path, words, step] of ways) {
      await ask(port, '/v1/maps/deep/k', { method: 'DELETE' });
      const answer = await ask(port, path, { body: JSON.stringify({ changes: [step], conditions: [] }) });
      const reply = await resp.say(encode(...words, JSON.stringify([step])));
      if (depth > 64)
        t.match([answer.status, answer.text, reply], [400, /nested too deeply/, /nested too deeply/]);
      else {
        t.match([answer.status, reply], [200, /^[^-]/], `${path}, depth ${depth}`);
        t.match((await ask(port, '/v1/maps/deep/k')).text, `"value":${json}}`);
      }
    }
  }
});

t.test(
  'steps that stay encoded give the command of decoded steps, so that keys are recognized',
  async (t) => {
    const client = Client.local(node);
    t.teardown(() => client.close());
    const many = JSON.stringify(Array.from({ length: 20 }, (_, i) => i));
    const values = [
      'null',
      '"\\ufeffa"',
      '[]',
      '{}',
      many,
      '{"b":1,"404":[-0,1.5,1e20,1.5e19],"b":2,"7":null}',
    ];
    values.push('{"__proto__":{"toJSON":18446744073709551615}}');
    for (const value of values)
      for (const [operation, step] of [
        [Transactions.commit, `{"op":"maps.put","name":"same","key":"k","value":${value}}`],
        [Transactions.commit, `{"op":"stacks.push","name":"same","values":[${value},${value}]}`],
        [Transactions.commit, `{"op":"queues.push","name":"same","values":${many}}`],
        [Maps.transact, `{"value":${value},"map":"same","key":"k","ttlMs":60000}`],
      ] as const) {
        const field = operation.takes.find(({ name }) => name === 'changes')!;
        const commands: string[] = [];
        const onCommand = (body: unknown) =>
          void commands.push(Buffer.from(body as Uint8Array).toString('hex'));
        const decoded = decodeValue(jsonToMsgpack(Buffer.from(`[${step}]`)).bytes);
        for (const changes of [decoded, parseField(field, `[${step}]`, 'changes')])
          await runOperation(client, requestOf(operation, { changes }), { timeoutMs: 30_000, onCommand });
        t.equal(commands[1], commands[0], step);
      }
  },
);

t.test('too many steps are refused with their limit', async (t) => {
  const steps = Array.from({ length: 10_001 }, () => changes[1]);
  t.match(errorOf(await post({ changes: steps })), {
    code: 'LIMIT',
    outcome: 'not_applied',
    message: /10000/,
  });
  t.equal((await post({ changes: steps.slice(1) })).status, 200);
});
