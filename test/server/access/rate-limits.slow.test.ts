// @shares-process
// Clients that send more than they may: held back themselves, and nobody else.
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeLogin, encodePing } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import { AuthFile } from './support/auth-file.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, errorOf } from '../support/http.ts';
import { openServer } from '../support/open-server.ts';

function frame(write: (out: ByteWriter) => void): Buffer {
  const out = new ByteWriter(64);
  write(out);
  return out.take();
}

function pushes(count: number): Buffer {
  return Buffer.concat(Array.from({ length: count }, (_, i) => pushFrame(i + 1, 'many', i)));
}

t.test(
  'a user that sends too much is slowed down, without an error and without effect on others',
  async (t) => {
    const file = new AuthFile(t);
    const greedy = file.add('greedy', ['read', 'write']);
    const other = file.add('other', ['read', 'write', 'metrics']);
    file.users['greedy']!.requestsPerSecond = 10;
    file.write();
    const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, auth: file.path });
    t.teardown(() => server.close());

    const count = 100_000;
    const slow = new BinaryClient(server.port);
    t.teardown(() => slow.destroy());
    slow.socket.write(
      frame((out) => {
        encodeLogin(out, 0, greedy);
      }),
    );
    slow.socket.write(pushes(count));
    // The welcome, the login, and the first answers.
    await slow.frame(5);

    const second = new BinaryClient(server.port);
    t.teardown(() => second.destroy());
    second.socket.write(
      Buffer.concat([frame((out) => encodeLogin(out, 0, greedy)), frame((out) => encodePing(out, 1))]),
    );
    t.match(await second.frame(3), { requestId: 1, status: Status.ok }, 'queries about the node do not wait');

    const headers = { authorization: `Bearer ${other}` };
    for (let i = 0; i < 100; i++)
      t.equal((await ask(server.port, '/sPush', { body: 'other,1', headers })).status, 200);
    t.ok(slow.frames.length < count, 'the others did not wait until the greedy one was done');
    t.equal((await ask(server.port, '/metrics', { headers })).status, 200);

    delete file.users['greedy']!.requestsPerSecond;
    file.write();
    await server.reload();
    await slow.frame(count + 2);
    t.strictSame(
      slow.frames.slice(2).filter(({ status }) => status !== Status.ok),
      [],
      'all are served, and the rest at once when the limit has gone',
    );
    t.equal(slow.frames.at(-1)!.value, count);
  },
);

t.test('an HTTP client over its limit learns when to retry, and then succeeds', async (t) => {
  const { port } = await openServer(t, { requestsPerSecondPerAddress: 1 });
  let answer = await ask(port, '/sPush', { body: 'slow,1' });
  t.equal(answer.status, 200);
  while (answer.status === 200) {
    const both = await Promise.all([1, 2].map(() => ask(port, '/sPush', { body: 'slow,1' })));
    answer = both.find(({ status }) => status !== 200) ?? answer;
  }
  t.equal(answer.status, 429);
  t.match(errorOf(answer), { code: 'BUSY', outcome: 'not_applied', message: /try again in \d+ s/ });
  for (const path of ['/healthz', '/readyz', '/v1/status', '/'])
    t.equal((await ask(port, path)).status, 200, path);
  const seconds = Number(answer.headers['retry-after']);
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  t.equal((await ask(port, '/sPush', { body: 'slow,1' })).status, 200);
});

t.test('users behind one address do not slow each other down', async (t) => {
  const file = new AuthFile(t);
  const tokens = Array.from({ length: 200 }, (_, i) => file.add(`user${i}`, ['read', 'write']));
  for (const user of Object.values(file.users)) user.requestsPerSecond = 1;
  file.anonymous = ['read', 'write'];
  file.write();
  const limits = { requestsPerSecondPerAddress: 1 };
  const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, auth: file.path, limits });
  t.teardown(() => server.close());
  const push = async (headers: Record<string, string>): Promise<number> =>
    (await ask(server.port, '/sPush', { body: 's,1', headers })).status;
  while (!(await Promise.all([push({}), push({})])).includes(429));
  const statuses = await Promise.all(tokens.map((token) => push({ authorization: `Bearer ${token}` })));
  t.strictSame(new Set(statuses), new Set([200]));
});

t.test('bytes are limited, too', async (t) => {
  const { port } = await openServer(t, { bytesPerSecondPerAddress: 1_000 });
  const client = new BinaryClient(port);
  t.teardown(() => client.destroy());
  // At this rate, the write takes a minute to arrive.
  client.socket.write(pushFrame(1, 'large', 'x'.repeat(60_000)));
  while ((await ask(port, '/sTop', { body: 'large' })).status !== 429) await new Promise(setImmediate);
  t.equal(client.frames.length, 1, 'the address shares its limit, and the write is still on its way');
});

t.test('a connection that only asks about the cluster never waits', async (t) => {
  const { port } = await openServer(t, { requestsPerSecondPerAddress: 1 });
  const client = new BinaryClient(port);
  t.teardown(() => client.destroy());
  const queries = 5_000;
  client.socket.write(
    Buffer.concat(Array.from({ length: queries }, (_, i) => frame((out) => encodePing(out, i)))),
  );
  await client.frame(queries + 1);
  t.equal(client.frames.length, queries + 1);
});
