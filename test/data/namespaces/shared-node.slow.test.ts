// @shares-process
// What users of one node have in common besides names: sessions, keys, waits, quotas, the audit log and the --auth file.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client } from '../../../lib/client.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { Scope } from '../../../lib/operations/scope.ts';
import { readIdentities } from '../../../lib/server/access/identities.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeCloseSession,
  encodeCommand,
  encodeLogin,
  encodeOpenSession,
} from '../../../protocol/client/client-codec.ts';
import { Limits, Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { encode } from '../../server/resp/support/resp-client.ts';
import { BinaryClient, type TestFrame } from '../../server/support/binary.ts';
import { FakeNode } from '../../server/support/fake-node.ts';
import { errorOf } from '../../server/support/http.ts';
import { until } from '../../support/until.ts';
import { shareOneNode, type User } from './support/tenants.ts';
import { testDir } from '../../support/test-dir.ts';

const auditFile = path.join(testDir(t), 'audit.log');
const shared = await shareOneNode(t, { audit: { file: auditFile, writes: true } });
const { node, server, file } = shared;
const shop = await shared.user('shop', { namespace: 'shop' });
const blog = await shared.user('blog', { namespace: 'blog' });
const old = await shared.user('old', { namespace: 'default' });
const operator = await shared.user('operator', { rights: ['read', 'write', 'metrics', 'admin'] });
const denied = { code: 'UNAUTHORIZED', outcome: 'not_applied' };
const post = (
  value: unknown,
  headers = {},
): { method: string; body: string; headers: Record<string, string> } => ({
  method: 'POST',
  body: JSON.stringify({ value }),
  headers,
});
const waiting = (count: number): Promise<unknown> =>
  until(`${count} waiters`, () => node.metrics().takers === count);

/** Returns a function that sends one frame as `user`, and resolves to its answer. */
async function framesOf({ token }: User): Promise<(write: (out: ByteWriter) => void) => Promise<TestFrame>> {
  const client = new BinaryClient(server.port);
  t.teardown(() => client.destroy());
  await client.frame(1);
  const send = (write: (out: ByteWriter) => void): Promise<TestFrame> => {
    const out = new ByteWriter();
    write(out);
    client.socket.write(out.take());
    return client.frame(client.frames.length + 1);
  };
  await send((out) => encodeLogin(out, 1, token));
  return send;
}

t.test('a session belongs to the user that has opened it', async (t) => {
  const [own, again, ...others] = await Promise.all([shop, shop, blog, old].map(framesOf));
  const open = (out: ByteWriter): void => encodeOpenSession(out, 2, { nonce: 'same' });
  const session = (await own!(open)).value as number;
  const push = (out: ByteWriter): void =>
    encodeCommand(out, 3, session, 1, 0, encodeValue([StackOp.push, 'mine', 1]));
  t.match(await own!(push), { status: Status.ok, value: 1 });
  for (const other of others) {
    t.not((await other(open)).value, session);
    t.equal((await other(push)).status, Status.sessionExpired);
    t.equal((await other((out) => encodeCloseSession(out, 4, session))).status, Status.sessionExpired);
  }
  t.match(await again!(push), { status: Status.ok, value: 1 }, 'a repeat on another connection');
  t.equal((await again!((out) => encodeCloseSession(out, 4, session + 1e9))).status, Status.busy);
});

t.test('an idempotency key holds within its namespace, in every API', async (t) => {
  const once = { idempotencyKey: 'order-1' };
  const clients = await Promise.all([shop, blog, old].map((user) => user.connect()));
  for (const [i, client] of clients.entries()) t.equal(await client.stack('keyed').push(`v${i}`, once), 1);
  t.equal(
    (await shop.http('/v1/stacks/keyed/push', post('v0', { 'idempotency-key': 'order-1' }))).text,
    '{"size":1}\n',
  );
  t.equal(await (await blog.resp()).say('push keyed v1 --idempotency-key order-1'), ':1');
  t.equal(await (await operator.connect({ namespace: 'shop' })).stack('keyed').push('v0', once), 1);
  for (const [i, client] of [...clients, ...clients].entries())
    t.equal(await client.transaction((tx) => (tx.counter('tx').add(i), i), { idempotencyKey: 'tx' }), i % 3);
  const stored = Buffer.from(new Scope({ namespace: 'shop' }).keyOf(Buffer.from('order-1'))).toString();
  t.equal(stored, '\0ns:nIXRM04jsMi5O1eYzePV_7XaX-yIWceEeFmIEDf6e2w', 'keys outlive upgrades');
  t.equal(await clients[2]!.stack('keyed').push('x', { idempotencyKey: stored }), 2);
});

t.test('waits and watches see only their namespace', async (t) => {
  const [inShop, inBlog] = await Promise.all([shop.connect(), blog.connect()]);
  const pops = [
    inShop.stack('waited').pop({ waitMs: 60_000 }),
    shop.http('/v1/stacks/waited/pop?waitMs=50000', { method: 'POST' }),
  ] as const;
  const after = await inShop.map('watched').put('k', 'first');
  const changes = inShop.map('watched').watch('', { after });
  const change = changes.next();
  await waiting(2);
  await inBlog.stack('waited').pushMany(['blog', 'blog']);
  await inBlog.map('watched').put('k', 'blog');
  await inShop.stack('waited').pushMany(['shop', 'shop']);
  await inShop.map('watched').put('k', 'shop');
  t.strictSame([await pops[0], (await pops[1]).text], ['shop', '{"value":"shop"}\n']);
  t.match((await change).value, { key: 'k', value: 'shop' });
  await changes.return();
});

t.test('who is not confined chooses, and who is cannot', async (t) => {
  await (await shop.connect()).counter('chosen').add(7);
  t.equal(await (await operator.connect({ namespace: 'shop' })).counter('chosen').get(), 7);
  t.equal(await (await operator.connect()).counter('chosen').get(), 0);
  t.equal(await Client.local(node, { namespace: 'shop' }).counter('chosen').get(), 7);
  t.equal(
    (await operator.http('/v1/counters/chosen', { headers: { 'cordwood-namespace': 'shop' } })).text,
    '{"value":7}\n',
  );
  t.equal((await operator.http('/v1/counters/chosen?namespace=shop')).text, '{"value":7}\n');
  t.equal(
    await (
      await operator.resp()
    )
      .say('select shop', 'value x', 'select default', 'counter get chosen')
      .then((text) => text.slice(-6)),
    '+OK :0',
  );
  t.equal(await (await operator.resp()).say('select shop', 'counter get chosen'), '+OK :7');
  t.equal(await (await shop.connect({ namespace: 'shop' })).counter('chosen').get(), 7);
  t.equal((await operator.http('/v1/counters/chosen?namespace=a%20b')).status, 400);
  for (const user of [blog, old]) {
    await t.rejects(user.connect({ namespace: 'shop' }), { message: /is confined to the namespace/ });
    t.equal((await user.http('/v1/counters/chosen?namespace=shop')).status, 403);
    t.match(await (await user.resp()).say('select shop', 'counter add chosen'), /^-NOPERM [^:]*$/);
    await t.rejects((await user.connect()).send([IN_NAMESPACE_OP, 'shop', [StackOp.drop, 'mine']]), denied);
    for (const route of ['/v1/overview', '/v1/overview/history', '/v1/explain', '/v1/namespaces', '/metrics'])
      t.equal((await user.http(route)).status, 403, route);
    t.equal((await user.http('/v1/members')).status, 200);
  }
});

t.test('a node without namespaces is not taken for one that has them', async (t) => {
  const plain = await startServer({ node: new FakeNode(), listen: { port: 0 } });
  t.teardown(() => plain.close());
  await using client = await Client.connect({ addresses: [plain.address], namespace: 'shop' });
  await t.rejects(client.stack('s').push(1), { code: 'UNSUPPORTED', outcome: 'not_applied' });
});

t.test('a full namespace refuses growth and can be emptied, and no other notices', async (t) => {
  file.namespaces = { small: { maxBytes: 10_000 } };
  const user = await shared.user('small', { namespace: 'small' });
  const client = await user.connect();
  const full = {
    code: 'MEMORY_FULL',
    outcome: 'not_applied',
    message: /namespace small has reached its quota/,
  };
  await client.stack('s').push('x'.repeat(10_000), { idempotencyKey: 'big' });
  await t.rejects(client.stack('s').push(1), full);
  await t.rejects(client.map('m').put('k', 1, { idempotencyKey: '\0give-back:1' }), full);
  await t.rejects((await operator.connect({ namespace: 'small' })).counter('c').add(1), full);
  t.match(errorOf(await user.http('/v1/stacks/s/push', post(1))), full);
  t.match(await (await user.resp()).say('lpush s 1'), /MEMORY_FULL/);
  t.equal(
    await client.stack('s').push('x'.repeat(10_000), { idempotencyKey: 'big' }),
    1,
    'a repeat gets its answer',
  );
  t.equal(await (await blog.connect()).stack('s').push('x'.repeat(20_000)), 1);
  const { text } = await operator.http('/metrics');
  t.match(text, /^cordwood_namespace_bytes\{namespace="small"\} 10\d\d\d$/m);
  t.match(text, /^cordwood_namespace_quota_bytes\{namespace="small"\} 10000$/m);
  t.match(text, /^cordwood_namespace_commands_total\{namespace="small"\} 1$/m);
  await client.stack('s').pop();
  t.equal(await client.stack('s').push(1), 1);
  t.match(JSON.parse((await operator.http('/v1/namespaces?prefix=sm')).text), {
    namespaces: [{ name: 'small', commands: 3 }],
  });
  t.equal((await operator.http('/v1/namespaces/small', { method: 'DELETE' })).status, 200);
  t.equal(await client.stack('s').exists(), false);
});

t.test('when only shrinks, waits and watches end', async (t) => {
  const only = [{ kind: 'stacks', prefix: 'kept' }, { kind: 'stacks', prefix: 'lost' }, { kind: 'maps' }];
  const user = await shared.user('worker', { namespace: 'shop', only });
  const [client, resp, owner] = [await user.connect(), await user.resp(), await shop.connect()];
  const kept = client.stack('kept').pop({ waitMs: 60_000 });
  const lost = t.rejects(client.stack('lost').pop({ waitMs: 60_000 }), denied);
  const overHttp = user.http('/v1/stacks/lost/pop?waitMs=50000', { method: 'POST' });
  const overResp = resp.say('blpop lost 0');
  const after = await owner.map('secret').put('k', 1);
  const watch = t.rejects(client.map('secret').watch('', { after }).next(), denied);
  const events = await fetch(`http://${server.address}/v1/maps/secret?watch`, {
    headers: { authorization: `Bearer ${user.token}` },
  });
  const streamed = t.rejects(events.text());
  await waiting(4);
  file.users['worker']!.only = [...only, { kind: 'counters' }];
  await shared.reload();
  t.equal(await client.counter('grown').add(1), 1);
  t.equal(node.metrics().takers, 4, 'a list that grows ends nothing');
  file.users['worker']!.only = only.slice(0, 1);
  await shared.reload();
  await owner.map('secret').put('k', 2);
  await Promise.all([lost, watch, streamed]);
  t.equal((await overHttp).status, 403);
  t.match(await overResp, /^-NOPERM/);
  await owner.stack('lost').push('stays');
  await owner.stack('kept').push('comes');
  t.strictSame([await kept, await owner.stack('lost').pop()], ['comes', 'stays']);
  t.match(await resp.say('lpush lost 1', 'lpush kept 1'), /^-NOPERM .* :1$/);
});

t.test('when the namespace changes, connections end, and nothing runs in the wrong one', async (t) => {
  const user = await shared.user('mover', { namespace: 'here' });
  const [client, resp] = [await user.connect(), await user.resp()];
  await client.stack('s').push('here');
  resp.socket.write(Buffer.concat([encode('blpop', 'w', '0'), encode('lpush', 's', 'queued')]));
  await waiting(1);
  const disconnected = new Promise((resolve) => client.on('disconnect', resolve));
  file.users['mover']!.namespace = 'there';
  await shared.reload();
  await Promise.all([resp.closed, disconnected]);
  t.equal(await client.stack('s').push('there'), 1);
  for (const namespace of ['here', 'there'])
    t.strictSame(await Client.local(node, { namespace }).stack('s').popMany(9), [namespace]);
});

t.test('audit lines name the namespace, and what was refused', async (t) => {
  const user = await shared.user('signup', { namespace: 'shop', only: [{ kind: 'queues', prefix: 'mail' }] });
  const [client, resp] = [await user.connect(), await user.resp()];
  for (const name of ['mail', 'bills']) {
    await client
      .queue(`${name}/1`)
      .push(1)
      .catch(() => undefined);
    await user.http(`/v1/queues/${name}%2F2/push`, post(1));
    await resp.say(`queue push ${name}/3 1`);
  }
  await client.transaction((tx) => tx.queue('mail/4').push(1));
  await (await operator.connect()).send([IN_NAMESPACE_OP, 'blog', [StackOp.create, 'raw']]);
  const lines = await until('the lines', () => {
    const all = readFileSync(auditFile, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Record<string, string>);
    const own = all.filter(({ name, target }) => name === 'signup' || target === 'raw');
    return (
      own.length >= 9 &&
      own.map(({ namespace, action, target, outcome }) => `${namespace} ${action} ${target} ${outcome}`)
    );
  });
  t.strictSame(lines.toSorted(), [
    'blog create raw ok',
    ...[1, 2, 3].map((n) => `shop queue.push bills/${n} refused`),
    ...[1, 2, 3, 4].map((n) => `shop queue.push mail/${n} ok`),
    'shop transaction.commit  ok',
  ]);
});

t.test('a follower passes on the largest command, and serves a new session at once', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { machineOf: builtInMachine });
  const leader = await cluster.leader();
  const follower = cluster.node((leader.id % 3) + 1);
  await follower.ready();
  const own = new AuthFile(t);
  const token = own.add('app', ['read', 'write']);
  own.users['app']!.namespace = 'n'.repeat(64);
  own.write();
  await using port = await startServer({ node: follower, listen: { port: 0 }, auth: own.path });
  await using client = await Client.connect({
    addresses: [port.address],
    token,
    preferLeader: false,
    timeoutMs: 60_000,
  });
  t.strictSame(await Promise.all([1, 2, 3].map((n) => client.stack('s').push(n))), [1, 2, 3]);
  const largest = (extra: number): Buffer =>
    Buffer.alloc(Limits.maxFrameBytes - WRITE_HEADER_BYTES - 9 + extra);
  t.equal(await client.stack('s').push(largest(0)), 4);
  await t.rejects(client.stack('s').push(largest(1)), { code: 'TOO_LARGE' });
});

t.test('the --auth file', async (t) => {
  const read = (entry: object, more = {}): ReturnType<typeof readIdentities> =>
    readIdentities(JSON.stringify({ users: { app: { rights: ['read'], ...entry } }, ...more }));
  t.equal(
    read({}).digest,
    'ca15e726b018d8786d37ae1e35e77497e81426a4dd43223649de673abbae8351',
    'has the digest of earlier versions without the new keys',
  );
  const different = [
    read({}),
    read({ namespace: 'a' }),
    read({ only: [] }),
    read({ only: [{ kind: 'maps' }] }),
    read({}, { namespaces: { a: { maxBytes: 1 } } }),
  ];
  t.equal(new Set(different.map(({ digest }) => digest)).size, different.length);
  for (const entry of [
    ...['admin', 'backup', 'metrics'].flatMap((right) => [
      { namespace: 'a', rights: [right] },
      { only: [], rights: [right] },
    ]),
    ...[null, '', 'a/b'].map((namespace) => ({ namespace })),
    ...[
      null,
      {},
      [{}],
      [{ kind: 'maps', prefix: '' }],
      [{ kind: 'maps', names: ['a'] }],
      [{ kind: 'maps', operations: 'get' }],
    ].map((only) => ({ only })),
  ])
    t.throws(() => read(entry), { code: 'BAD_OPTION' }, JSON.stringify(entry));

  const user = await shared.user('later', {
    only: [{ kind: 'streams' }, { kind: 'maps', operations: ['get', 'scan'] }],
  });
  await t.rejects(
    (await user.connect()).map('m').put('k', 1),
    denied,
    'what a later version allows does not keep wider permissions in force',
  );
  file.anonymous = ['read'];
  await shared.reload();
  const messages = node
    .explain()
    .findings.filter(({ code }) => code === 'AUTH_FILE')
    .map(({ message }) => message);
  t.match(messages, [
    /without a token reach all namespaces/,
    /later has less access.*"streams"/,
    /later has less access.*"scan"/,
  ]);
});
