// @shares-process
// What happens to connections that are in use when the --auth file changes.
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { writeFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import type { Backup } from '../../../lib/node/7-repair/files/backup.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeLogin, encodePing } from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { BinaryClient, pushFrame, topFrame } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask } from '../support/http.ts';
import { AuthFile } from './support/auth-file.ts';

/** A node whose backup never ends. */
class BackupNode extends FakeNode {
  override async backup(): Promise<Backup> {
    const origin = { clusterId: 'c', nodeId: 1, createdMs: 1, machine: 'stack', machineVersion: 1 };
    return {
      index: 7,
      origin,
      close: () => undefined,
      async *[Symbol.asyncIterator]() {
        for (;;) {
          yield new Uint8Array(1000);
          await new Promise((resolve) => setTimeout(resolve, 20));
        }
      },
    };
  }
}

const file = new AuthFile(t);
file.add('ci', ['read', 'write', 'backup']);
file.write();
const node = new BackupNode();
const server = await startServer({ node, listen: { port: 0 }, auth: file.path });
t.teardown(() => server.close());
const { port } = server;

function login(token: string, ...behind: Buffer[]): Buffer {
  const out = new ByteWriter(64);
  encodeLogin(out, 1, token);
  return Buffer.concat([out.take(), ...behind]);
}

function ping(requestId: number): Buffer {
  const out = new ByteWriter(64);
  encodePing(out, requestId);
  return out.take();
}

t.test('removed rights are lost on all open connections', async (t) => {
  const token = file.add('soon gone'.replace(' ', '-'), ['read', 'write', 'backup']);
  const other = file.add('narrowed', ['read', 'write']);
  file.write();
  await server.reload();
  const headers = { authorization: `Bearer ${token}` };

  const binary = new BinaryClient(port);
  binary.socket.write(login(token, pushFrame(2, 'a', 1)));
  t.equal((await binary.frame(3)).status, Status.ok);
  const narrowed = new BinaryClient(port);
  narrowed.socket.write(login(other, pushFrame(2, 'a', 1)));
  t.equal((await narrowed.frame(3)).status, Status.ok);
  const watcher = new WebSocket(`ws://${server.address}/v1/live`, { headers });
  await once(watcher, 'message');
  const backup = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ port, host: '127.0.0.1', path: '/v1/admin/backup', headers }, resolve)
      .on('error', reject)
      .end();
  });
  await once(backup, 'data');

  delete file.users['soon-gone'];
  file.users['narrowed']!.rights = ['read'];
  const ended = [once(watcher, 'close'), once(backup, 'error'), binary.closed];
  backup.resume();
  file.write();
  await server.reload();
  const [[code]] = (await Promise.all(ended)) as [[number]];
  t.equal(code, 1008, 'the WebSocket is told why');
  t.match(binary.frames.at(-1), { kind: Kind.error, value: { code: 'UNAUTHENTICATED' } });
  t.equal((await ask(port, '/v1/status', { headers })).status, 401);

  narrowed.socket.write(Buffer.concat([pushFrame(3, 'a', 1), topFrame(4, 'a')]));
  await narrowed.frame(5);
  const statusOf = (id: number): number => narrowed.frames.find(({ requestId }) => requestId === id)!.status;
  t.equal(statusOf(3), Status.unauthorized);
  t.equal(statusOf(4), Status.ok, 'the right that it kept still counts');
  narrowed.destroy();
});

t.test('a token can be replaced while both are valid', async (t) => {
  const first = file.add('rotating', ['read', 'write']);
  file.write();
  await server.reload();
  const old = new BinaryClient(port);
  old.socket.write(login(first, topFrame(2, 'none')));
  t.equal((await old.frame(3)).status, Status.notFound);
  const second = file.add('rotating', ['read', 'write']);
  file.write();
  await server.reload();
  old.socket.write(topFrame(3, 'none'));
  t.equal((await old.frame(4)).status, Status.notFound, 'the old one still counts');
  old.socket.write(login(second));
  t.match((await old.frame(5)).value, { name: 'rotating' }, 'a connection can change over without a break');
  file.users['rotating']!.tokens.shift();
  file.write();
  await server.reload();
  old.socket.write(topFrame(6, 'none'));
  t.equal((await old.frame(6)).status, Status.notFound);
  old.destroy();
});

t.test('a file that cannot be used changes nothing until it is corrected', async (t) => {
  const token = file.add('steady', ['read']);
  file.write();
  await server.reload();
  const headers = { authorization: `Bearer ${token}` };
  writeFileSync(file.path, '{"users":');
  await server.reload();
  t.equal((await ask(port, '/v1/status', { headers })).status, 200);
  file.write();
  await server.reload();
  t.equal((await ask(port, '/v1/status', { headers })).status, 200);
});

t.test('a server does not start without a usable file', async (t) => {
  for (const auth of [`${file.path}.missing`, '/dev/null']) {
    await t.rejects(startServer({ node, listen: { port: 0 }, auth }), { code: 'BAD_OPTION' });
  }
});

t.test('a failed login gets the same answer for any token, and later requests do not run', async (t) => {
  const before = node.commandsApplied;
  const answers = [];
  for (const name of ['ci', 'nobody']) {
    const client = new BinaryClient(port);
    client.socket.write(login(`cw_${name}_${'0'.repeat(48)}`, pushFrame(2, 'a', 1), ping(3)));
    await client.closed;
    answers.push(client.frames.slice(1).map(({ status, value }) => ({ status, value })));
  }
  t.strictSame(answers[0], answers[1]);
  t.match(answers[0], Array(3).fill({ status: Status.unauthorized, value: { code: 'UNAUTHENTICATED' } }));
  t.equal(node.commandsApplied, before);
});

t.test('the number of connections of an identity is limited', async (t) => {
  const token = file.add('few', ['read'], 1);
  file.write();
  await server.reload();
  const first = new BinaryClient(port);
  first.socket.write(login(token));
  t.match((await first.frame(2)).value, { name: 'few' });
  const second = new BinaryClient(port);
  second.socket.write(login(token));
  await second.closed;
  t.match(second.frames[1], { status: Status.busy, value: { code: 'BUSY' } });
  t.equal((await ask(port, '/v1/status', { headers: { authorization: `Bearer ${token}` } })).status, 429);
  const health = await ask(port, '/healthz', { headers: { authorization: `Bearer ${token}` } });
  t.equal(health.status, 200, 'health checks need no place');
  first.destroy();
  await first.closed;
  const third = new BinaryClient(port);
  // The place is free once the server has noticed that the first connection is gone.
  for (let answer: number | null = null; answer !== 200;)
    answer = (await ask(port, '/v1/status', { headers: { authorization: `Bearer ${token}` } })).status;
  third.destroy();
});

t.test('a connection that must log in and does not is closed', async (t) => {
  const hasty = await startServer({
    node: new FakeNode(),
    listen: { port: 0 },
    auth: file.path,
    limits: { handshakeTimeoutMs: 300 },
  });
  t.teardown(() => hasty.close());
  const client = new BinaryClient(hasty.port);
  await client.closed;
  t.match(client.frames.at(-1), { kind: Kind.error, value: { code: 'UNAUTHORIZED' } });
});
