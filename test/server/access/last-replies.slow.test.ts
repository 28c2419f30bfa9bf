// A client whose token is revoked still gets the values that it has popped.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeCommand,
  encodeLogin,
  encodePing,
  encodeQuery,
} from '../../../protocol/client/client-codec.ts';
import { ReadLevel } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { RespClient } from '../resp/support/resp-client.ts';
import { BinaryClient } from '../support/binary.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { AuthFile } from './support/auth-file.ts';

/** Together, they are larger than the buffers of the kernel. */
const COUNT = 100;
const VALUE = '.'.repeat(200_000);

t.test('slow consumers get all that they have popped, and nothing else runs or is read', async (t) => {
  const file = new AuthFile(t);
  const token = file.add('consumer', ['read', 'write']);
  file.write();
  const { node, server } = await serveOneNode(t, { auth: file.path, limits: { pauseOutputBytes: 1 << 20 } });
  await using local = Client.local(node);
  const names = ['redis', 'writing', 'binary'];
  for (const name of names) for (let n = 0; n < COUNT; n++) await local.stack(name).push(VALUE);
  const sizes = (): Promise<number[]> => Promise.all(names.map((name) => local.stack(name).size()));

  const [redis, writing] = [new RespClient(server.port), new RespClient(server.port)];
  for (const client of [redis, writing]) await client.say(`AUTH ${token}`);
  redis.socket.pause().write('LPOP redis\r\n'.repeat(COUNT));
  writing.socket.pause().write('LPOP writing\r\n'.repeat(COUNT));
  const waitingWith = async (pops: number): Promise<BinaryClient> => {
    const client = new BinaryClient(server.port);
    const out = new ByteWriter(256);
    encodeLogin(out, 1, token);
    encodeQuery(out, 2, ReadLevel.local, encodeValue([MapOp.changes, 'quiet', '', 0, 60_000]));
    encodePing(out, 3);
    client.socket.write(out.take());
    await client.frame(3);
    const frames = new ByteWriter(256);
    for (let n = 0; n < pops; n++)
      encodeCommand(frames, 4 + n, 0, 0, 0, encodeValue([StackOp.pop, 'binary']));
    if (pops > 0) client.socket.pause().write(frames.take());
    return client;
  };
  const [binary, reader] = [await waitingWith(COUNT), await waitingWith(0)];
  t.teardown(() => [redis, writing, binary, reader].forEach(({ socket }) => socket.destroy()));
  await until('all to have popped', async () => (await sizes()).every((size) => size < COUNT - 10));

  delete file.users['consumer'];
  file.write();
  await server.reload();
  await reader.closed;
  t.pass('a connection that has changed nothing is closed after the time for its last answers');
  const left = await sizes();
  await local.map('quiet').put('key', 'secret');
  // Like redis-py, this client reads only when it has written its whole pipeline.
  await new Promise((resolve) => writing.socket.write('LPOP writing\r\n'.repeat(600_000), resolve));
  for (const { socket } of [redis, writing, binary]) socket.resume();
  await Promise.all([redis.closed, writing.closed, binary.closed]);

  const received = [
    ...[redis, writing].map(({ text }) => text.split(`${VALUE}\r\n`).length - 1),
    binary.frames.filter(({ value }) => value === VALUE).length,
  ];
  t.strictSame(
    received,
    left.map((size) => COUNT - size),
  );
  t.strictSame(await sizes(), left, 'no pop has run since');
  t.match(redis.text.slice(-300), /-(NOAUTH|UNAUTHENTICATED) /);
  t.notOk(
    binary.frames.some(({ requestId }) => requestId === 2),
    'the waiting query gets no answer',
  );
});
