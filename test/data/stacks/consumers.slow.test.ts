// @shares-process
// What the manual tells consumers, on a server: the recipe for Redis clients, and the permissions of a worker.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { runInThisContext } from 'node:vm';
import { Redis } from 'ioredis';
import t from '../../support/tap.ts';
import { readDocument } from '../../docs/support/fences.ts';
import type { UserEntry } from '../../server/access/support/auth-file.ts';
import { until } from '../../support/until.ts';
import { shareOneNode } from '../namespaces/support/tenants.ts';
import { contentsOf } from './support/workers.ts';

const shared = await shareOneNode(t);

t.test('the recipe for Redis clients loses nothing when ioredis resends its commands', async (t) => {
  const recipe = /^async function consume[^]*?^}/m.exec(readDocument('docs/redis.md'))![0];
  const consume = runInThisContext(`(${recipe})`) as (
    redis: Redis,
    consumer: string,
    handle: (value: string) => void,
  ) => Promise<never>;
  const user = await shared.user('redis', { namespace: 'redis' });
  const client = await user.connect();
  await client.pushMany('work', ['value-1', 'value-2', 'value-3']);
  await client.push('work/ann/left', 'value-4');
  await client.create('work/ann/empty');
  await client.push('work/anna/other', 'not hers');

  // The connection is cut instead of the first reply to each command that carries a value.
  const answered = new Set<string>();
  const relay = createServer((near) => {
    const far = connect(shared.server.port, '127.0.0.1');
    let request = '';
    near.on('error', () => undefined).on('close', () => far.destroy());
    far.on('error', () => undefined).on('close', () => near.destroy());
    near.on('data', (bytes) => far.write((request = bytes.toString())));
    far.on('data', (reply) => {
      if (!reply.includes('value-') || answered.has(request)) near.write(reply);
      else {
        answered.add(request);
        far.destroy();
      }
    });
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  const redis = new Redis((relay.address() as AddressInfo).port, '127.0.0.1', { password: user.token });
  const seen: string[] = [];
  const ended = consume(redis, 'ann', (value) => seen.push(value)).catch((error: unknown) => error);
  await until('all values are handled', () => seen.length === 4 && answered.size === 9);
  redis.disconnect();
  relay.close();
  t.match(await ended, { message: /closed/ });
  t.strictSame(seen, ['value-4', 'value-3', 'value-2', 'value-1']);
  t.strictSame(await contentsOf(client), { work: [], 'work/anna/other': ['not hers'] });
});

t.test('a worker needs exactly the permissions that the manual lists', async (t) => {
  const listed = /^"only": (\[[^]*?^\])/m.exec(readDocument('docs/stacks.md'))![1]!;
  const only = JSON.parse(listed) as { operations: string[] }[];
  const owner = await (await shared.user('owner', { namespace: 'shop' })).connect();
  await owner.pushMany('logs', ['rotten', 'oak']);
  await owner.push(`logs/taken/w-${'0'.repeat(24)}/1`, 'abandoned');
  const workerWith = async (name: string, entries: unknown) =>
    (
      await (await shared.user(name, { namespace: 'shop', only: entries } as Partial<UserEntry>)).connect()
    ).stack('logs');

  const seen: unknown[] = [];
  for (const [at, entry] of only.entries())
    for (const missing of entry.operations) {
      const operations = entry.operations.filter((operation) => operation !== missing);
      const fewer = only.toSpliced(at, 1, ...(operations.length === 0 ? [] : [{ ...entry, operations }]));
      const stack = await workerWith(`${missing}${at}`, fewer);
      const error = (await stack
        .work((value) => seen.push(value))
        .catch((thrown: unknown) => thrown)) as Error;
      t.match(error, { code: 'UNAUTHORIZED' });
      t.ok(error.message.endsWith(JSON.stringify(only)), `without ${missing}, the error has the remedy`);
    }
  t.strictSame(seen, []);

  const stopping = new AbortController();
  const handle = (value: unknown): void => {
    if (seen.push(value) === 3) stopping.abort();
    if (value === 'rotten') throw new Error('rotten');
  };
  await (
    await workerWith('worker', only)
  ).work(handle, { signal: stopping.signal, onError: () => undefined });
  t.strictSame(await contentsOf(owner), { logs: [], 'logs/failed': ['rotten'] });
});
