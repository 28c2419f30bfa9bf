// @shares-process
// What the manual tells consumers, on a server: the recipes for Redis clients, and the permissions of a worker.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { runInThisContext } from 'node:vm';
import { createClient } from '@redis/client';
import { Redis } from 'ioredis';
import t from '../../support/tap.ts';
import { fences, readDocument } from '../../docs/support/fences.ts';
import type { UserEntry } from '../../server/access/support/auth-file.ts';
import { run } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { shareOneNode } from '../namespaces/support/tenants.ts';
import { contentsOf } from './support/workers.ts';

const shared = await shareOneNode(t);
const page = readDocument('docs/redis.md');

type Consume = (redis: Redis, consumer: string, handle: (value: string) => unknown) => Promise<never>;

function recipeFor(wait: string): Consume {
  const recipe = /^async function consume[^]*?^}/m.exec(page)![0];
  return runInThisContext(`(${recipe.replace("'30'", `'${wait}'`)})`) as Consume;
}

t.test('the recipe for Redis clients loses nothing when ioredis resends its commands', async (t) => {
  const consume = recipeFor('30');
  const user = await shared.user('redis', { namespace: 'redis' });
  const client = await user.connect();
  await client.stack('work').pushMany(['value-1', 'value-2', 'value-3']);
  await client.stack('work/ann/left').push('value-4');
  await client.stack('work/ann/empty').create();
  await client.stack('work/anna/other').push('not hers');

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
  t.strictSame(await contentsOf(client), { 'work/anna/other': ['not hers'] });
});

for (const replyMapping of ['legacy', 'resp3'] as const)
  t.test(
    `the recipe finds a value that an old move takes after its start (${replyMapping} replies)`,
    async (t) => {
      const user = await shared.user(replyMapping, { namespace: replyMapping });
      const client = await user.connect();
      await client.stack('work').push('first');
      const redis = new Redis(shared.server.port, '127.0.0.1', {
        password: user.token,
        protocol: 3,
        replyMapping,
      });
      const seen: string[] = [];
      const handle = (value: string): unknown =>
        seen.push(value) === 1 && client.stack('work/ann/old').push('stranded');
      const ended = recipeFor('0.05')(redis as never, 'ann', handle).catch((error: unknown) => error);
      await until(
        'both values are deleted',
        async () => seen.length === 2 && !(await client.stacks('work/').next()).value,
      );
      redis.disconnect();
      await ended;
      t.strictSame(seen, ['first', 'stranded']);
    },
  );

// Debian's redis-py belongs to Debian's Python, which need not be the first on the PATH.
const hasRedisPy = async (program: string): Promise<boolean> =>
  (await run(program, ['-c', 'import redis'])).code === 0;
const python = (await hasRedisPy('python3')) ? 'python3' : '/usr/bin/python3';

for (const decodes of ['True', 'False'])
  t.test(
    `the recipe for redis-py passes each value to its handler (decode_responses=${decodes})`,
    { skip: !(await hasRedisPy(python)) && 'no redis-py' },
    async (t) => {
      const user = await shared.user(`python${decodes}`, { namespace: `python${decodes}` });
      const client = await user.connect();
      await client.stack('work').pushMany(['ash', '', 'oak']);
      await client.stack('work/ann/left').push('left');
      await client.stack('work/anna/other').push('not hers');
      const recipe = fences('docs/redis.md').find(({ language }) => language === 'python')!.code;
      const connect = /# (r = .*)/.exec(recipe)![1]!;
      const program = `
import json, redis, sys
${recipe.replace('"LEFT", 30', '"LEFT", 0.05')}
${connect.replace('12380', `${shared.server.port}, host="127.0.0.1", password="${user.token}", decode_responses=${decodes}`)}
seen = []
def handle(value):
    if isinstance(value, bytes): value = value.decode()
    seen.append(value)
    if value == "ash": r.lpush("work/ann/old", "stranded")
    if value == "stranded": r.lpush("work", "last")
    if value == "last" or len(seen) > 9:
        print(json.dumps(seen))
        sys.exit()
consume(r, "ann", handle)`;
      const { stdout, stderr } = await run(python, ['-c', program]);
      t.equal(stderr, '');
      t.strictSame(JSON.parse(stdout), ['left', 'oak', '', 'ash', 'stranded', 'last']);
      t.strictSame(
        Object.values(await contentsOf(client)).flat(),
        ['last', 'not hers'],
        'only a finished value is deleted',
      );
    },
  );

t.test('the call for node-redis returns the value, or null', async (t) => {
  const user = await shared.user('node-redis', { namespace: 'node-redis' });
  await (await user.connect()).stack('work').push('oak');
  const redis = createClient({
    socket: { host: '127.0.0.1', port: shared.server.port },
    password: user.token,
  });
  await redis.connect();
  const call = /`(redis\.sendCommand\(\['blmove'.*?)`/.exec(page)![1]!.replace('30', '0.05');
  const move = runInThisContext(`(redis, to, id) => ${call}`) as (...inputs: unknown[]) => Promise<unknown>;
  t.strictSame([await move(redis, 'work/ann/1', '1'), await move(redis, 'work/ann/2', '2')], ['oak', null]);
  redis.destroy();
});

t.test('a worker without its role needs exactly these permissions, and is told the role', async (t) => {
  const only = [
    { kind: 'stacks', name: 'logs', operations: ['move'] },
    { kind: 'stacks', prefix: 'logs/', operations: ['move', 'trim', 'list'] },
    { kind: 'locks', prefix: 'logs/workers/', operations: ['acquire', 'locks'] },
  ];
  const owner = await (await shared.user('owner', { namespace: 'shop' })).connect();
  await owner.stack('logs').pushMany(['rotten', 'oak']);
  await owner.stack(`logs/taken/w-${'0'.repeat(24)}/1`).push('abandoned');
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
      t.ok(
        error.message.endsWith('{"role":"stack-worker","name":"logs"}'),
        `without ${missing}, the error has the remedy`,
      );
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
