// @shares-process
// Commands, queries, timers and jobs wait for the disk once for a group, and are answered as if all were in memory.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { CounterOp } from '../../../lib/data/counters/operations.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { keyed } from '../../machine/support/run-machine.ts';
import { checkPrefetch, checkWaits, dueMsOf, keyOf, scattered, Twins, valueOf } from './twins.ts';
import { PREFETCH } from '../../../lib/machine/abilities.ts';
import type { Askable } from '../../../lib/machine/router.ts';

const put = (n: number): unknown[] => [MapOp.put, 'm', keyOf(n), valueOf(n)];
const get = (n: number): unknown[] => [MapOp.get, 'm', keyOf(n)];
const add = (n: number): unknown[] => [CounterOp.add, keyOf(n), 1];
const inNamespace = (command: unknown[]): unknown[] => [IN_NAMESPACE_OP, 'shop', command];
const passTime = (twins: Twins): void => twins.apply([add(0)], 20_000);

const CASES: Record<string, [add: (n: number) => unknown, use: (twins: Twins) => void]> = {
  gets: [put, (twins) => twins.ask(scattered.map(get))],
  puts: [put, (twins) => twins.apply(scattered.map(put))],
  'puts in a namespace': [
    (n) => inNamespace(put(n)),
    (twins) => twins.apply(scattered.map(put).map(inNamespace)),
  ],
  transactions: [put, (twins) => twins.apply(scattered.map((n) => [TransactionOp.commit, [], [put(n)]]))],
  'transactions of a map': [
    put,
    (twins) => twins.apply(scattered.map((n) => [MapOp.transact, [], [['m', keyOf(n), valueOf(n + 1)]]])),
  ],
  'puts with idempotency keys': [put, (twins) => twins.write(scattered.map((n) => keyed(`${n}`, put(n))))],
  counters: [add, (twins) => twins.apply(scattered.map(add))],
  'entries that expire': [(n) => [...put(n), null, dueMsOf(n)], passTime],
  'counters that expire': [
    (n) => [CounterOp.addExpiring, `${n}`.padStart(4, '0').padEnd(60), 1, dueMsOf(n)],
    passTime,
  ],
  'delayed jobs': [(n) => [QueueOp.push, 'q', valueOf(n), dueMsOf(n)], passTime],
};

for (const [name, [fill, use]] of Object.entries(CASES))
  t.test(name, async (t) => checkPrefetch(t, fill, use));

t.test("the keys of a user's machine are guessed from its inputs, and its code runs once", async (t) => {
  let runs = 0;
  const shop = () =>
    defineMachine({
      name: 'shop',
      collections: { items: collection<Uint8Array>() },
      commands: {
        put({ items }, { shelf, id, size }: { shelf: string; id: string; size: number }) {
          runs++;
          items.set(`item:${shelf}/${id}`, valueOf(size));
        },
      },
      queries: { get: ({ items }, id: string) => items.get(`item:a/${id}`) },
    });
  const store = (n: number): unknown[] => ['put', { shelf: 'a', id: keyOf(n), size: 1 }];
  const fetches = (from: number): unknown[] => scattered.map((n) => ['get', keyOf(n + from)]);
  const twins = new Twins(store, shop);
  twins.ask([['get', keyOf(0)]]);
  checkWaits(t, twins, () => twins.ask(fetches(20)));
  twins.apply([store(1000), store(1001)]);
  runs = 0;
  checkWaits(t, twins, () => twins.apply(scattered.map(store)));
  t.equal(runs, 2 * scattered.length, 'once in each twin');
  twins.ask([['get', 7], ['get', { id: 'x' }], ['get', 'x'.repeat(2000)], ['none'], 7]);
});

t.test('what a prefetch finds damaged or does not get is read again when it is needed', async (t) => {
  const twins = new Twins(put);
  const { device } = twins.disk;
  const readMany = device.readMany.bind(device);
  device.readMany = (ranges) =>
    readMany(ranges).map((bytes, i) => (i % 2 === 0 ? bytes.subarray(0, 100) : bytes.fill(7, 200, 210)));
  twins.ask(scattered.map(get));
  twins.apply(scattered.map(put));
  t.equal(twins.paged.hash(), twins.plain.hash());
});

t.test(
  'a disk that fails during a prefetch fails the state, and a machine that throws does not',
  async (t) => {
    const twins = new Twins(put);
    const machine: Askable = twins.paged.machine;
    machine[PREFETCH] = () => assert.fail('a bug');
    twins.apply(scattered.slice(0, 10).map(put));
    Reflect.deleteProperty(machine, PREFETCH);
    twins.disk.device.readMany = () => assert.fail('the disk is gone');
    t.throws(() => twins.apply(scattered.map(put)), /the disk is gone/);
    t.throws(() => twins.paged.snapshot(), /the disk is gone/);
  },
);
