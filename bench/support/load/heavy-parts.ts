import type { Client } from '../../../lib/client.ts';
import type { HeavyRequest } from './heavy-requests.ts';

/** Maximum size of the values in one command, without their overhead. */
const VALUE_BYTES = 4_000_000;
/** Maximum number of steps in a transaction, and of jobs that are pushed at once. */
const AT_ONCE = 10_000;
const KEYS = 100_000;
const WAITING = 5_000;

type Run = (client: Client) => Promise<unknown>;

const asked = (name: string, run: Run): HeavyRequest => ({ name, run: (_, client) => run(client) });
const bytes = new Uint8Array(VALUE_BYTES);
const numbers = Array.from({ length: 2_000_000 }, () => 1);
const keyOf = (number: number): string => `key ${String(number).padStart(9, '0')}`;

async function all(list: AsyncIterable<unknown>): Promise<unknown[]> {
  const items: unknown[] = [];
  for await (const item of list) items.push(item);
  return items;
}

/** Puts as many keys as are needed to bring each answer about all of them to its limit. */
async function fillMap(client: Client): Promise<void> {
  const map = client.map<number>('many');
  if ((await map.count()) < KEYS)
    await Promise.all(Array.from({ length: KEYS }, (_, i) => map.put(keyOf(i), i)));
}

async function fillQueue(client: Client, name: string): Promise<void> {
  const queue = client.queue<number>(name);
  for (let i = 0; i < KEYS; i += AT_ONCE) await queue.pushMany(numbers.slice(0, AT_ONCE));
}

/** Lets this many jobs fail permanently. */
async function failMany(client: Client): Promise<void> {
  const queue = client.queue<number>('failed');
  await queue.set({ maxTries: 1 });
  await queue.pushMany(numbers.slice(0, AT_ONCE));
  await Promise.all(Array.from({ length: AT_ONCE }, async () => (await queue.take())?.fail('no')));
}

const maps: readonly HeavyRequest[] = [
  asked('map: put 4 MB', (client) => client.map<Uint8Array>('large').put('bytes', bytes)),
  asked('map: get them', (client) => client.map('large').get('bytes')),
  asked('map: put 2,000,000 numbers', (client) => client.map<number[]>('large').put('list', numbers)),
  asked('map: list both', (client) => all(client.map('large').list())),
  asked('map: delete them', (client) => client.map('large').delete('list')),
  asked('map: 10,000 changes in a transaction', (client) =>
    client.map('changes').transact({
      changes: Array.from({ length: AT_ONCE }, (_, i) => ({ key: keyOf(i), value: i })),
    }),
  ),
  asked('map: 10,000 conditions in a transaction', (client) =>
    client.map('changes').transact({
      conditions: Array.from({ length: AT_ONCE - 1 }, (_, i) => ({ key: `no ${i}`, revision: 0 })),
      changes: [{ key: 'all', value: true }],
    }),
  ),
  asked('map: put 100,000 keys', fillMap),
  asked('map: a page of 100,000 keys', (client) => all(client.map('many').list('', { pageSize: KEYS }))),
  asked('map: count 100,000 keys', (client) => client.map('many').count()),
];

const locks: readonly HeavyRequest[] = [
  asked('lock: 5,000 wait, and give up', async (client) => {
    const lock = client.lock('wanted');
    const held = await lock.acquire();
    await Promise.all(Array.from({ length: WAITING }, () => lock.tryAcquire({ waitMs: 2_000 })));
    await held.release();
  }),
  asked('lock: a semaphore for 5,000', async (client) => {
    const semaphore = client.semaphore('wide', WAITING);
    const claims = await Promise.all(Array.from({ length: WAITING }, () => semaphore.acquire()));
    await semaphore.state();
    await Promise.all(claims.map((held) => held.release()));
  }),
];

const queues: readonly HeavyRequest[] = [
  asked('queue: push 4 MB', (client) => client.queue<Uint8Array>('large').push(bytes)),
  asked('queue: take them', async (client) => (await client.queue('large').take())?.ack()),
  asked('queue: push 10,000 jobs', (client) =>
    client.queue<number>('jobs').pushMany(numbers.slice(0, AT_ONCE)),
  ),
  asked('queue: push 10,000 delayed jobs', (client) =>
    client.queue<number>('later').pushMany(numbers.slice(0, AT_ONCE), { delayMs: 1_000 }),
  ),
  asked('queue: their time comes', () => new Promise((resolve) => setTimeout(resolve, 1_200))),
  asked('queue: 10,000 jobs fail', failMany),
  asked('queue: list them', (client) => all(client.queue('failed').failed())),
  asked('queue: retry them', (client) => client.queue('failed').retry()),
  asked('queue: push 100,000 jobs', (client) => fillQueue(client, 'full')),
  asked('queue: drop them', (client) => client.queue('full').drop()),
];

/** The largest requests to maps, locks and queues. */
export const HEAVY_PARTS: readonly HeavyRequest[] = [...maps, ...locks, ...queues];
