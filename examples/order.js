// An order takes goods out of stock in one transaction: it is executed completely or not at all, even if others
// order at the same time.
import { Client, CordwoodError, RaftNode } from 'cordwood';
import { combine, MapPart } from 'cordwood/primitives';

const machine = combine({ name: 'shop', parts: [new MapPart()] });
const cluster = ['127.0.0.1:7301']; // in production three or five, each on its own machine
const node = await RaftNode.start({ id: 1, cluster, dataDir: 'data/shop', machine });
const client = Client.local(node);
const stock = client.map('stock');
const orders = client.map('orders');

/**
 * Places an order, such as `{ apple: 2, pear: 1 }`. It can be repeated with its number, and is still placed only once.
 */
async function order(number, items) {
  for (;;) {
    if ((await orders.get(number)) !== undefined) return 'done';
    const entries = await Promise.all(Object.keys(items).map((name) => stock.entry(name)));
    const isThere = entries.every((entry) => entry !== undefined && entry.value >= items[entry.key]);
    if (!isThere) return 'sold out';
    try {
      await stock.transact({
        conditions: [
          // The conditions: the stock has not changed since it was read, and the order is new.
          ...entries.map(({ key, revision }) => ({ key, revision })),
          { map: 'orders', key: number, revision: 0 },
        ],
        changes: [
          ...entries.map(({ key, value }) => ({ key, value: value - items[key] })),
          { map: 'orders', key: number, value: items },
        ],
      });
      return 'done';
    } catch (error) {
      // Another order was faster: read the stock again.
      if (!CordwoodError.is(error) || error.code !== 'CONFLICT') throw error;
    }
  }
}

await stock.put('apple', 5);
await stock.put('pear', 2);
const placed = await Promise.all(['1', '2', '3', '4'].map((number) => order(number, { apple: 2, pear: 1 })));
console.log(placed.sort().join(', ')); // done, done, sold out, sold out
console.log(await stock.get('apple'), await stock.get('pear')); // 1 0
console.log(await orders.count()); // 2

await client.close();
await node.close();
