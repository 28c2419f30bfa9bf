/** `npm run bench -- objects`: pushes and pops of objects, beside Redis lists of JSON, with default settings throughout. */
import assert from 'node:assert/strict';
import path from 'node:path';
import { Redis } from 'ioredis';
import { Client } from '../lib/client.ts';
import { NO_REDIS, redisVersion, startRedisGroup } from './peers/stores/redis-server.ts';
import { ReplicatedList } from './peers/stores/replicated-list.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { closedLoop, LOOP_SPEED, type LoopSample } from './support/method/closed-loop.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import { comparisonTable, grouped } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- objects [options]

  --conc=1000          calls in flight
  --lines=20           lines of each order; 20 make about 2 kB of JSON
${METHOD_USAGE}
  --data=DIR           where the data goes
`;

type Order = ReturnType<typeof orderOf>;

interface OrderStack {
  readonly name: string;
  push(order: Order): Promise<unknown>;
  pop(): Promise<Order | undefined>;
}

const args = new Arguments(USAGE, { conc: '1000', lines: '20', ...METHOD_OPTIONS, data: '' });
const method = new SteadyState(args);
/** Each caller has a different order, because a repeated one would favour the decoder's cache of strings. */
const orders = Array.from({ length: args.number('conc', 1) }, (_, number) => orderOf(number));
const load = `objects of ${grouped(JSON.stringify(orders.at(-1)).length)} bytes as JSON, ${grouped(orders.length)} in flight`;

const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
await using cluster = await Cluster.start({ nodes: 3, directory });
await using client = await Client.connect({ addresses: cluster.addresses });
const stack = client.stack<Order>('orders');
const systems: OrderStack[] = [];
const stops: (() => unknown)[] = [];

try {
  if (await addRedis(0)) await addRedis(2);
  systems.push({ name: 'Cordwood', push: (order) => stack.push(order), pop: () => stack.pop() });
  const samples = await method.compare({ load, systems, measure, ...LOOP_SPEED });
  const rates = comparisonTable(samples, [{ title: 'operations/s', of: LOOP_SPEED.speedOf }]);
  process.stdout.write(`Pushes and pops of ${load}\n\n${rates}\n\n${method.summary()}\n`);
} finally {
  for (const stop of stops) await stop();
}

/** Resolves to false if Redis is not installed. */
async function addRedis(replicas: number): Promise<boolean> {
  const group = await startRedisGroup(path.join(directory, `redis-${replicas}`), replicas);
  if (group === null) {
    process.stderr.write(`Redis is left out: ${NO_REDIS}\n`);
    return false;
  }
  const redis = new Redis(group.port, '127.0.0.1', { enableAutoPipelining: true });
  stops.push(
    () => redis.disconnect(),
    () => group.kill(),
  );
  const list = replicas === 0 ? redis : new ReplicatedList(redis);
  systems.push({
    name: replicas === 0 ? redisVersion() : `the same with ${replicas} replicas and WAIT 1`,
    push: (order) => list.lpush('orders', JSON.stringify(order)),
    pop: async () => JSON.parse((await list.lpop('orders'))!) as Order,
  });
  return true;
}

/** Checks that each order is popped as often as it was pushed, and compares its last copy with the original. */
async function measure(system: OrderStack, seconds: number): Promise<LoopSample> {
  const stored = orders.map(() => 0);
  const pushAndPop = async (caller: number): Promise<Order> => {
    await system.push(orders[caller]!);
    stored[caller]!++;
    const order = (await system.pop())!;
    stored[order.number]!--;
    return order;
  };
  await disk.settled();
  const sample = await closedLoop(orders.length, seconds, pushAndPop, 2);
  for (const order of await Promise.all(orders.map(({ number }) => pushAndPop(number))))
    assert.deepEqual(order, orders[order.number]);
  assert.ok(
    stored.every((count) => count === 0),
    `${system.name} has lost or repeated an order`,
  );
  return sample;
}

function orderOf(number: number) {
  return {
    number,
    createdAt: new Date(1_800_000_000_000 + 61_001 * number).toISOString(),
    paid: true,
    total: 129.95 + number,
    customer: { id: 48_213 + number, email: `customer${number}@example.com`, city: 'Zürich' },
    lines: Array.from({ length: args.number('lines') }, (_, line) => ({
      sku: `SKU-${1000 + 20 * number + line}`,
      title: `Birch firewood, bag ${(7 * number + line) % 500}`,
      quantity: line + 1,
      price: 12.5 + line,
      tags: ['dry', 'split'],
    })),
  };
}
