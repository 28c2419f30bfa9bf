// @shares-process
import { connect } from 'node:net';
import { createReadStream } from 'node:fs';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { ask } from '../../server/support/http.ts';

const cluster = await NodeCluster.start(t, 3);
const leader = await cluster.leader();
const follower = cluster.nodes.find((node) => node !== leader)!;
const server = await startServer({ node: follower, listen: { port: 0 } });
const client = await Client.connect({ addresses: [server.address] });
const host = new CommandHost();
t.teardown(() => Promise.all([client.close(), server.close(), host.close()]));

async function waiting(count: number): Promise<void> {
  await until(`${count} to wait`, () => leader.metrics().takers === count);
}

const pop = (body: string, headers = {}) =>
  ask(server.port, '/v1/stacks/jobs/pop', { method: 'POST', body, headers });

t.test('a pop waits although the longest timeout is below the default one', async (t) => {
  const strict = await startServer({
    node: leader,
    listen: { port: 0 },
    limits: { maxCommandTimeoutMs: 20 },
  });
  t.teardown(() => strict.close());
  const answer = await ask(strict.port, '/v1/stacks/none/pop', { method: 'POST', body: '{"waitMs":30000}' });
  t.match(answer, { status: 204, text: '' });
});

t.test('a pop waits over HTTP at a follower', async (t) => {
  const answer = pop('{"waitMs":30000}');
  await waiting(1);
  await client.stack('jobs').push({ id: 1 });
  t.match(await answer, { status: 200, text: '{"value":{"id":1}}\n' });
  t.match(await pop('{"waitMs":10}'), { status: 204, text: '' });
  t.match(
    await pop('{"waitMs":30000}', { 'x-timeout-ms': '1000' }),
    { status: 204 },
    'no longer than asked for',
  );
  for (const wrong of ['{"waitMs":1,"count":2}', '{"waitMs":"1"}', '{"waitMs":-1}'])
    t.equal((await pop(wrong)).status, 400, wrong);
});

t.test('a disconnected HTTP client takes nothing', async (t) => {
  const body = '{"waitMs":30000}';
  const socket = connect(server.port, '127.0.0.1');
  socket.write(
    `POST /v1/stacks/jobs/pop HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
  );
  await waiting(1);
  socket.destroy();
  await waiting(0);
  await client.stack('jobs').push('still there');
  t.equal(await client.stack('jobs').pop(), 'still there');
});

t.test('a pop that waited in vain takes nothing when it is repeated with its key', async (t) => {
  for (const key of ['vain', 'k'.repeat(255)]) {
    const again = (): ReturnType<typeof pop> => pop('{"waitMs":10}', { 'idempotency-key': key });
    t.equal((await again()).status, 204);
    await client.stack('jobs').push('for others');
    t.equal((await again()).status, 204, 'it gets the first answer');
    t.equal(await client.stack('jobs').pop(), 'for others');
    t.equal(
      await client.stack('jobs').pop({ waitMs: 10, idempotencyKey: key }),
      undefined,
      'in the library, too',
    );
  }
  await client.stack('jobs').push(1, { idempotencyKey: 'push' });
  t.equal(
    (await pop('{"waitMs":10}', { 'idempotency-key': 'push' })).status,
    422,
    'a key of another command',
  );
  t.equal(await client.stack('jobs').pop(), 1);
});

t.test('a pop waits in the shell', async (t) => {
  const env = { CORDWOOD_ADDR: server.address };
  const popped = host.run(['pop', 'jobs', '--wait', '30s'], env);
  await waiting(1);
  await client.stack('jobs').push('for the shell');
  t.match(await popped, { code: 0, stdout: 'for the shell\n' });
  t.match(await host.run(['pop', 'jobs', '--wait', '1s'], env), { code: 1, stderr: /EMPTY/ });
  t.match(await host.run(['pop', 'jobs', '--wait', '1s', '--count', '2'], env), {
    code: 2,
    stderr: /--count/,
  });
});

t.test('a wait at the end of a slowly read chunk of a file delays the next line', async (t) => {
  const chunks = ['pop filed --wait 500ms\n', 'push filed 1\n', ''];
  const output = new PassThrough();
  const read = (_fd: number, buffer: Buffer, ...rest: unknown[]): void => {
    const done = rest.at(-1) as (error: null, bytes: number, buffer: Buffer) => void;
    const isDue = (): boolean =>
      chunks.length !== 2 || leader.metrics().takers > 0 || output.readableLength > 0;
    void until('the pop waits', isDue).then(() => done(null, buffer.write(chunks.shift()!), buffer));
  };
  const close = (_fd: number, done: () => void): void => done();
  const input = createReadStream('', { fd: 0, fs: { read, close } });
  await converse(client, input, output, { timeout: 5000, window: 16 }, false);
  t.match(await text(output.end()), /^ERR EMPTY .*\n1\n$/);
  await client.stack('filed').drop();
});

t.test('a pop waits in a pipe', async (t) => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const done = converse(client, input, output, { timeout: 5000, window: 16 }, false);
  input.write('pop jobs --wait 30s\n');
  await waiting(1);
  // Lines behind it do not wait.
  input.end('push jobs 1\npop jobs --wait\npop jobs --wait x\n');
  t.equal(await done, 2);
  output.end();
  t.match((await text(output)).split('\n'), ['1', '1', /ERR MALFORMED/, /ERR MALFORMED/, '']);
});
