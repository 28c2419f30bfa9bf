// Polls through a server: each interface spares the log, and permissions and the audit log see each poll as one pop.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import t from '../support/tap.ts';
import { builtInMachine, Client } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { isPoll } from '../../protocol/client/client-codec.ts';
import { until } from '../support/until.ts';
import { AuthFile } from './access/support/auth-file.ts';
import { RespClient } from './resp/support/resp-client.ts';

t.test('LPOP and /sPop of an empty stack write no entries', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.settled();
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  const socket = connect(server.port, '127.0.0.1');
  t.teardown(() => socket.destroy());
  const resp = async (command: string): Promise<string> => {
    socket.write(`${command}\r\n`);
    return String(await once(socket, 'data'));
  };
  await using client = Client.local(node);
  await client.stack('s').create();
  const polls = {
    LPOP: async () => t.equal(await resp('LPOP list'), '$-1\r\n'),
    sPop: async () => {
      const url = `http://127.0.0.1:${server.port}/sPop`;
      t.equal((await fetch(url, { method: 'POST', body: 's' })).status, 204);
    },
  };
  for (const [name, poll] of Object.entries(polls)) {
    for (let i = 0; i < 2; i++) await poll();
    const { lastIndex } = node.status();
    for (let i = 0; i < 5; i++) await poll();
    t.equal(node.status().lastIndex, lastIndex, name);
  }
  await client.stack('list').create();
  await polls.LPOP();
  t.equal(await client.stack('list').exists(), false, 'LPOP still deletes an empty list');
});

t.test('a Redis poller delays no other connection', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.settled();
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  const submit = node.submit.bind(node);
  let stuck: (() => void)[] | null = null;
  t.intercept(node, 'submit', {
    value: (...[bytes, start, end, sink]: Parameters<typeof submit>) => {
      if (stuck === null || !isPoll(bytes, start)) return submit(bytes, start, end, sink);
      const frames = Buffer.from(bytes.subarray(start, end));
      return void stuck.push(() => submit(frames, 0, frames.length, sink));
    },
  });
  for (const count of [1, 2]) {
    const open = (): ((line: string) => Promise<unknown>) => {
      const resp = new RespClient(server.port);
      t.teardown(() => resp.socket.destroy());
      return async (line) => {
        resp.socket.write(`${line}\r\n`.repeat(count));
        await until('the replies', () => resp.text.split('\r\n').length > count);
        return [resp.text, (resp.text = '')][0];
      };
    };
    const [poller, writer] = [open(), open()];
    for (let i = 0; i < 2; i++) await poller('LPOP empty');
    const polls: (() => void)[] = (stuck = []);
    const polled = poller('LPOP empty');
    await until('a poll is under way', () => polls.length > 0);
    t.match(await writer(`LPUSH list${count} a`), /^:1/, `${count} at once`);
    stuck = null;
    for (const send of polls) send();
    t.equal(await polled, '$-1\r\n'.repeat(count));
  }
});

t.test('under a rate, polls write no entries and get each value once', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.settled();
  const file = new AuthFile(t);
  const token = file.add('consumer', ['write']);
  file.users['consumer']!.requestsPerSecond = 200;
  file.write();
  const server = await startServer({ node, listen: { port: 0 }, auth: file.path });
  t.teardown(() => server.close());
  await using producer = Client.local(node);
  await using client = await Client.connect({ addresses: [`127.0.0.1:${server.port}`], token });
  await producer.stack('s').create();
  const stack = client.stack<number>('s');
  for (let i = 0; i < 2; i++) await stack.pop();
  const { lastIndex } = node.status();
  await Promise.all(Array.from({ length: 300 }, () => stack.pop()));
  t.equal(node.status().lastIndex, lastIndex, 'more polls than a burst allows write no entry');
  const popped: number[] = [];
  const poll = async (): Promise<void> => {
    while (popped.length < 3) popped.push(...(await stack.popMany(1)));
  };
  await Promise.all([poll(), poll(), poll(), producer.stack('s').pushMany([3, 2, 1])]);
  t.strictSame(popped, [1, 2, 3]);
});

t.test('a user who may pop but not read polls, and the audit log counts each pop once', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { machineOf: () => builtInMachine() });
  const node = await cluster.settled();
  const file = new AuthFile(t);
  const token = file.add('consumer', ['write']);
  file.users['consumer']!.namespace = 'shop';
  file.write();
  const audit = `${file.path}.audit`;
  const server = await startServer({
    node,
    listen: { port: 0 },
    auth: file.path,
    audit: { file: audit, writes: true },
  });
  t.teardown(() => server.close());
  const client = await Client.connect({ addresses: [`127.0.0.1:${server.port}`], token });
  t.teardown(() => client.close());
  const stack = client.stack('s');
  await stack.create();
  for (let i = 0; i < 2; i++) await stack.pop();
  const { lastIndex } = node.status();
  for (let i = 0; i < 5; i++) t.equal(await stack.pop(), undefined);
  t.equal(node.status().lastIndex, lastIndex);
  await stack.push('a');
  t.equal(await stack.pop(), 'a');
  await client.close();
  await server.close();
  const lines = readFileSync(audit, 'utf8').trimEnd().split('\n');
  const events = lines.map(
    (line) => JSON.parse(line) as { action: string; count?: number; outcome?: string },
  );
  const pops = events.filter(({ action }) => action.endsWith('pop'));
  t.equal(
    pops.reduce((sum, { count = 1 }) => sum + count, 0),
    8,
  );
  t.notOk(events.some(({ outcome }) => outcome === 'refused'));
});
