// The clients that people have, as they are: they connect, pipeline, wait, and continue at another node.
import { createClient } from '@redis/client';
import { Redis } from 'ioredis';
import t from '../../support/tap.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { run } from '../../support/run-program.ts';

const cluster = await TestCluster.start(t);
const portOf = (address: string): number => Number(address.split(':')[1]);
const ports = cluster.addresses.map(portOf);
const port = ports[0]!;
const lacks = async (program: string, ...args: string[]) =>
  (await run(program, args)).code !== 0 && `no ${program}`;

for (const protocol of [2, 3] as const) {
  t.test(`ioredis, RESP ${protocol}`, async (t) => {
    const redis = new Redis({ port, host: '127.0.0.1', protocol, connectionName: 'test' });
    const waiter = new Redis({ port: ports[1]!, host: '127.0.0.1', protocol });
    t.teardown(() => [redis, waiter].forEach((one) => one.disconnect()));
    const name = `io${protocol}`;
    const replies = await redis
      .pipeline()
      .lpush(name, 'a', 'b')
      .llen(name)
      .lpop(name)
      .lpop(name)
      .lpop(name)
      .exec();
    t.strictSame(
      replies!.map(([error, reply]) => error ?? reply),
      [2, 2, 'b', 'a', null],
    );
    const popped = waiter.blpop(name, 0);
    await redis.call('push', name, 'c');
    t.strictSame(await popped, [name, 'c']);
    await t.rejects(redis.set('a', 1), /map put/);
    t.equal(await redis.quit(), 'OK');
  });

  t.test(`node-redis, RESP ${protocol}`, async (t) => {
    const redis = await createClient({
      url: `redis://127.0.0.1:${port}/0`,
      RESP: protocol,
      name: 'test',
    }).connect();
    t.teardown(() => redis.destroy());
    const name = `node${protocol}`;
    t.strictSame(await Promise.all([redis.lPush(name, 'a'), redis.lIndex(name, 0), redis.lLen(name)]), [
      1,
      'a',
      1,
    ]);
    t.strictSame(await redis.blPop(name, 1), { key: name, element: 'a' });
    t.equal(await redis.blPop(name, 0.01), null);
    t.equal(await redis.sendCommand(['counter', 'add', name, '7']), 7);
  });
}

t.test('redis-cli', { skip: await lacks('redis-cli', '--version') }, async (t) => {
  const cli = async (...args: string[]) =>
    (await run('redis-cli', ['-p', String(port), ...args])).stdout.trim();
  t.equal(await cli('push', 'cli', 'hello'), '1');
  t.equal(await cli('-3', 'pop', 'cli'), 'hello');
  const session = await run('sh', ['-c', `printf 'push cli "a b"\\ntop cli\\n' | redis-cli -p ${port}`]);
  t.equal(session.stdout, '1\na b\n');
});

t.test('redis-benchmark', { skip: await lacks('redis-benchmark', '--version') }, async (t) => {
  const args = ['-p', String(port), '-n', '3200', '-c', '4', '-P', '16', '-q', '-t', 'ping,lpush'];
  t.match(await run('redis-benchmark', args), {
    code: 0,
    stdout: /LPUSH: [\d.]+ requests per second/,
    stderr: /^$/,
  });
  t.equal(await (await cluster.client()).stack('mylist').size(), 3200);
});

// Debian's redis-py belongs to Debian's Python, which need not be the first on the PATH.
const python = (await lacks('python3', '-c', 'import redis')) === false ? 'python3' : '/usr/bin/python3';
t.test('redis-py', { skip: await lacks(python, '-c', 'import redis') }, async (t) => {
  const program = `
import redis
r = redis.Redis(host="127.0.0.1", port=${port}, decode_responses=True, client_name="test")
print(r.pipeline(transaction=False).lpush("py", "a", "b").llen("py").lpop("py").execute())
print(*r.blpop("py", 1), r.execute_command("counter", "add", "py"))
try: r.pipeline().lpush("py", "c").execute()
except redis.ResponseError: print(r.llen("py"))`;
  t.match(await run(python, ['-c', program]), { stdout: "[2, 2, 'b']\npy a 1\n0\n" });
});

t.test('ioredis continues at another node, and commands with keys run once', async (t) => {
  const leader = await cluster.leader();
  let next = cluster.nodes.indexOf(leader);
  const redis: Redis = new Redis({
    port: ports[next]!,
    host: '127.0.0.1',
    retryStrategy: () => {
      redis.options.port = ports[++next % ports.length]!;
      return 10;
    },
  });
  redis.on('error', () => {});
  t.teardown(() => redis.disconnect());
  const push = (i: number) => redis.call('push', 'once', i, '--idempotency-key', `once-${i}`);
  const pushes = Array.from({ length: 3000 }, (_, i) => push(i));
  await pushes[0];
  await leader.kill();
  t.equal(new Set(await Promise.all(pushes)).size, 3000);
  t.equal(await redis.llen('once'), 3000);
});
