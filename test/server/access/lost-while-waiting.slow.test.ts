// @shares-process
// A client that has lost its right while it waited must not get what comes then.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeLogin, encodePing, encodeQuery } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, type Right } from '../../../protocol/constants.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { BinaryClient } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, errorOf, type HttpAnswer } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { AuthFile } from './support/auth-file.ts';
import { testDir } from '../../support/test-dir.ts';

const file = new AuthFile(t);
file.write();
const { node, server } = await serveOneNode(t, { auth: file.path });
const local = Client.local(node);
t.teardown(() => local.close());

async function enter(name: string, rights: readonly Right[]): Promise<string> {
  const token = file.add(name, [...rights]);
  file.write();
  await server.reload();
  return token;
}

async function narrow(name: string, rights: readonly Right[]): Promise<void> {
  file.users[name]!.rights = [...rights];
  file.write();
  await server.reload();
}

t.test('a watch of a map ends when its caller loses the right', async (t) => {
  const tokenFile = path.join(testDir(t), 'token');
  writeFileSync(tokenFile, await enter('watcher', ['read', 'write']));
  const client = await Client.connect({ addresses: [server.address], tokenFile });
  t.teardown(() => client.close());
  const events = client.map('m').watch();
  const first = events.next();
  await local.map('m').put('k', 'public');
  t.match(await first, { value: { value: 'public' } });
  const next = events.next();
  next.catch(() => undefined);
  await client.stack('s').push('behind the query of the watch');
  await narrow('watcher', ['write']);
  await local.map('m').put('k', 'secret');
  await t.rejects(next, { code: 'UNAUTHORIZED' });
});

t.test('a connection whose token is gone does not stay open for a waiting query', async (t) => {
  const out = new ByteWriter(256);
  encodeLogin(out, 1, await enter('leaver', ['read']));
  encodeQuery(out, 2, ReadLevel.local, encodeValue([MapOp.changes, 'quiet', '', 0, 60_000]));
  encodePing(out, 3);
  const binary = new BinaryClient(server.port);
  t.teardown(() => binary.destroy());
  binary.socket.write(out.take());
  t.equal((await binary.frame(3)).requestId, 3, 'the query waits');
  delete file.users['leaver'];
  file.write();
  await server.reload();
  await binary.closed;
  t.strictSame(
    binary.frames.slice(3).map(({ value }) => value),
    [{ revoked: true }],
    'it is told so, and gets no answer',
  );
});

t.test('a request with a slow body is refused when its caller has lost the right', async (t) => {
  const token = await enter('sender', ['write']);
  const socket = connect(server.port, '127.0.0.1').setEncoding('latin1');
  t.teardown(() => socket.destroy());
  let told = '';
  socket.on('data', (text: string) => (told += text));
  const head = ['POST /v1/stacks/slow/push HTTP/1.1', 'Host: localhost', `Authorization: Bearer ${token}`];
  const rest = ['Content-Type: text/plain', 'Content-Length: 2', 'Expect: 100-continue', 'Connection: close'];
  socket.write(`${[...head, ...rest].join('\r\n')}\r\n\r\n`);
  await until('the request to be allowed', () => told.includes('100 Continue'));
  await narrow('sender', ['read']);
  socket.write('no');
  await once(socket, 'close');
  t.match(told, /HTTP\/1\.1 403 /);
  t.equal(await local.stack('slow').exists(), false);
});

t.test('a caller that loses the right while it waits does not get the lock', async (t) => {
  const headers = { authorization: `Bearer ${await enter('waiter', ['read', 'write'])}` };
  const lock = local.lock('l');
  const held = await lock.acquire();
  const claim = ask(server.port, '/v1/locks/l', { method: 'POST', body: '{"waitMs":60000}', headers });
  const news = ask(server.port, `/v1/locks/l?token=${held.token}`, { headers });
  await until('the claim to wait', async () => (await lock.state()).waiting === 1);
  await narrow('waiter', []);
  for (const answer of [await claim, await news]) {
    t.match(errorOf(answer), { code: 'UNAUTHORIZED', outcome: 'not_applied' });
    t.equal(answer.headers['connection'], 'close');
  }
  await until('the claim to be given up', async () => (await lock.state()).waiting === 0);
  await held.release();
});

t.test('HTTP requests that wait for a leader or an answer end when the right is lost', async (t) => {
  const headers = {
    authorization: `Bearer ${file.add('patient', ['read', 'write'])}`,
    'x-timeout-ms': '60000',
  };
  file.write();
  const fake = new FakeNode();
  const other = await startServer({ node: fake, listen: { port: 0 }, auth: file.path });
  t.teardown(() => other.close());
  const push = (): Promise<HttpAnswer> =>
    ask(other.port, '/v1/stacks/s/push', { body: '{"value":1}', headers });
  const change = async (rights: readonly Right[]): Promise<void> => {
    file.users['patient']!.rights = [...rights];
    file.write();
    await other.reload();
  };

  const { leader } = fake;
  fake.setLeader(null);
  const early = push();
  await until('it to wait for a leader', () => fake.refused > 0);
  await change(['read']);
  t.match(errorOf(await early), { code: 'UNAUTHORIZED', outcome: 'not_applied' });
  fake.setLeader(leader);

  await change(['read', 'write']);
  t.match((await push()).text, '"size":1', 'the early one was never executed');
  fake.holding = true;
  const late = push();
  await until('it to be on its way', () => fake.waiting === 1);
  await change(['read']);
  fake.work();
  t.match((await late).text, '"size":2', 'it had begun, and its client is told what came of it');
  await change(['read', 'write']);
  const unanswered = push();
  await until('it to be on its way', () => fake.waiting === 1);
  await change(['read']);
  t.match(errorOf(await unanswered), { code: 'OUTCOME_UNKNOWN', outcome: 'unknown' });

  const tops = [
    ask(other.port, '/v1/stacks/s/top', { headers }),
    ask(other.port, '/sTop', { body: 's', headers: { ...headers, accept: 'application/json' } }),
  ];
  await until('the queries to be on their way', () => fake.waiting === 3);
  await change([]);
  fake.holding = false;
  fake.work();
  for (const top of tops) t.match(errorOf(await top), { code: 'UNAUTHORIZED' }, 'what was read is not sent');
});
