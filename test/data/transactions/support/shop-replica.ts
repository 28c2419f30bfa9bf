// One replica of a shop, which sells until it is stopped, and prints the id of each order. The argument is
// the release: the second one sells two apples at a time, and stores a price.
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, RaftNode } from '../../../../lib/index.ts';

export interface Order {
  /** The apples that it has got, by their numbers. */
  readonly apples: readonly number[];
  readonly cents?: number;
}

const [dataDir, release] = process.argv.slice(2) as [string, string];
const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir });
const client = Client.local(node, { timeoutMs: 60_000 });
node.onLeader(() => console.log(node.status().role === 'leader' ? 'leads' : 'follows'));
let isOpen = true;
let isRush = false;

async function sell(): Promise<void> {
  while (isOpen) {
    const sold = await client.transaction(async (tx) => {
      const next = (await tx.map<number>('stock').get('apple')) ?? 0;
      const order: Order = release === '1' ? { apples: [next] } : { apples: [next, next + 1], cents: 90 };
      const id = randomUUID();
      tx.map('stock').put('apple', next + order.apples.length);
      tx.map('orders').put(id, order);
      tx.queue('mail').push(id);
      return id;
    });
    console.log(`sold ${sold}`);
    for (let i = 0; i < 20 && !isRush; i++) await sleep(50);
  }
}

const selling = Promise.all([sell(), sell()]);
void client.queue<string>('mail').work(
  (job) =>
    client.transaction((tx) => {
      tx.stack('sent').push(job.value);
      tx.ack(job);
    }),
  { concurrency: 4, leaseMs: 2000, onError: () => undefined },
);

async function report(): Promise<void> {
  while ((await client.transaction((tx) => tx.queue('mail').size())) > 0) await sleep(200);
  const orders: Record<string, unknown> = {};
  for await (const { key, value } of client.map('orders').list()) orders[key] = value;
  const sent = await client.stack('sent').popMany(100_000);
  console.log(JSON.stringify({ orders, sent, stock: await client.map('stock').get('apple') }));
}

const COMMANDS: Readonly<Record<string, () => unknown>> = {
  rush: () => (isRush = true),
  calm: () => (isRush = false),
  async stop() {
    isOpen = false;
    await selling;
    console.log('stopped');
  },
  report,
  async close() {
    await COMMANDS['stop']!();
    await node.close();
    process.exit(0);
  },
};
createInterface(process.stdin).on('line', (line) => void COMMANDS[line]!());
