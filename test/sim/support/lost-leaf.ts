// Loses one leaf on all nodes, under clients that retry for ever.
import type { Client } from '../../../lib/built-in/client.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { codeOf, DamagedCluster, upTo } from './damaged-cluster.ts';
import { isLeafOf, rot } from './rot.ts';

const HOUR_MS = 3_600_000;
const long = (n: number): string => `${n}`.padEnd(100, '.');

interface Workload {
  fill(client: Client, name: string, n: number): Promise<unknown>;
  /** Each is repeated once a second. */
  readonly calls: Record<string, (client: Client, name: string, n: number) => Promise<unknown>>;
}

const bull = (client: Client, queue: string, call: string, ...inputs: unknown[]): Promise<unknown> =>
  client.send([BULL_OP, call, [`bull:${queue}`, ...inputs]]);

async function addFlow(client: Client, name: string, n: number): Promise<void> {
  const parent = { id: `p${n}`, queueKey: `bull:${name}` };
  await bull(client, name, 'add', [
    [parent.id, 'j', '1', '{}', n, { awaitsChildren: true }],
    [`c${n}`, 'j', '1', '{}', n, { parent }],
    [null, 'j', '1', '{}', n, { deduplication: { id: long(n) } }],
  ]);
}

async function workOnFlow(client: Client, name: string, n: number): Promise<void> {
  const [id] = (await bull(client, name, 'take', n, [`t${n}`, 30_000, null, null, null])) as unknown[];
  if (typeof id !== 'string') return;
  await bull(client, name, 'log', id, 'line', 0);
  await bull(client, name, 'complete', id, `t${n}`, n, '1', [20, null, 10], 10, null);
}

const push = (client: Client, name: string, n: number): Promise<unknown> =>
  client
    .queue(name)
    .push(long(n), n % 4 === 3 ? {} : { group: long(n % 40), key: long(n), keepResultMs: 20_000 });

async function work(client: Client, name: string, n: number): Promise<void> {
  for (const job of await client.queue(name).takeMany(2))
    await (n % 3 === 0 ? job.fail('no', { final: n % 2 === 0 }) : job.finish(1));
}

const put = (client: Client, name: string, n: number): Promise<unknown> =>
  client.map(name).put(long(n % 50), n, { ttlMs: 30_000 });
const count = (client: Client, name: string, n: number): Promise<unknown> =>
  client.rateLimiter(name, { limit: 9, perMs: 30_000 }).take(long(n % 50));

async function lock(client: Client, name: string, n: number): Promise<void> {
  await client.send([LockOp.acquire, name + long(n % 50), 'a', 30_000, true]);
  await client.send([LockOp.renew, name + long(n % 50), 'a', 30_000]);
}

type Part = 'queue' | 'bullmq' | 'map' | 'counter' | 'lock';

const WORKLOADS: Record<Part, Workload> = {
  queue: {
    async fill(client, name, n) {
      const queue = client.queue(name);
      if (n === 0) {
        await queue.set({ maxFailed: 20 });
        await queue.schedule('s', { everyMs: 30_000 }, 1);
        await queue.pauseGroup('paused');
      }
      for (const i of upTo(3)) await push(client, name, 3 * n + i);
      await queue.push(long(n), { delayMs: n % 2 === 0 ? HOUR_MS : 30_000 });
      await (n % 5 === 1 ? queue.take() : work(client, name, n));
    },
    calls: { push, work, retry: (client, name, n) => client.queue(name).retry(n % 200) },
  },
  bullmq: {
    fill: (client, name, n) => addFlow(client, name, n).then(() => workOnFlow(client, name, n)),
    calls: { addFlow, workOnFlow },
  },
  map: { fill: put, calls: { put } },
  counter: { fill: count, calls: { count } },
  lock: {
    fill: lock,
    calls: {
      lock,
      fenced: (client, name, n) =>
        client.map(name).put('k', n, { ifLock: { name: name + long(0), token: 1 } }),
    },
  },
};

export interface Outcome {
  /** Of all nodes together, in each period. */
  readonly rewinds: number[];
  /** How often each call has failed in the last period. The lost leaf begins with keys of `a`, and may have those of `z`, too. */
  readonly failures: Record<string, number>;
  readonly afterDiscard: Record<string, number>;
}

/** Resolves to null if the workload leaves that table empty. */
export async function loseLeaf(
  part: Part,
  table: number,
  periodsMs: readonly number[],
): Promise<Outcome | null> {
  const cluster = new DamagedCluster(3);
  const { client, nodes, simulation } = cluster;
  const workload = WORKLOADS[part];
  for (const name of ['a', 'm', 'z']) await cluster.done(upTo(50).map((n) => workload.fill(client, name, n)));
  await cluster.saveAll();
  const hits = nodes.map((node) =>
    rot(node, (place, store) => store.part.machine.name === part && isLeafOf(place, table, ''), 20, 0x55, 20),
  );
  if (hits.includes(0)) return null;

  let n = 1000;
  const running = new Map<string, Promise<unknown>>();
  const run = async (ms: number): Promise<Record<string, number>> => {
    const failures: Record<string, number> = {};
    for (const _ of upTo(ms / 1000)) {
      n++;
      for (const name of ['a', 'z'])
        for (const [what, call] of Object.entries(workload.calls)) {
          const id = `${name} ${what}`;
          const end = (code: string): void => {
            running.delete(id);
            if (!['ok', 'CONFLICT', 'NOT_FOUND'].includes(code))
              failures[`${id} ${code}`] = (failures[`${id} ${code}`] ?? 0) + 1;
          };
          if (!running.has(id)) running.set(id, codeOf(call(client, name, n)).then(end));
        }
      await simulation.run(1000);
    }
    await cluster.done([...running.values()], false);
    return failures;
  };
  const rewinds: number[] = [];
  let failures = {};
  for (const ms of periodsMs) {
    const before = cluster.count('rewinds');
    failures = await run(ms);
    rewinds.push(cluster.count('rewinds') - before);
  }
  await cluster.lostInBackup();
  await cluster.one(client.admin.discardLost());
  const afterDiscard = await run(3000);
  await cluster.verify();
  return { rewinds, failures, afterDiscard };
}
