// @shares-process
import t from '../support/tap.ts';
import { type ListClient, ListLoad } from '../../bench/peers/stores/list-load.ts';
import type { Operation } from '../../bench/support/load/load-job.ts';
import type { Verdict } from '../../bench/support/load/verify.ts';

/** Makes two calls in each of four slots, and lets `damage` change the list before it is verified. */
async function verdictOf(operation: Operation, damage?: (list: Buffer[]) => unknown): Promise<Verdict> {
  const list: Buffer[] = [];
  const client: ListClient = {
    // Like ioredis, this reads the value after the call has returned.
    lpush: (_, value) => Promise.resolve().then(() => list.unshift(Buffer.from(value))),
    lpopBuffer: async () => list.shift() ?? null,
    lindexBuffer: async (_, index) => list[index] ?? null,
    rpopBuffer: async (_, count) => (list.length === 0 ? null : list.splice(-count)),
  };
  const load = new ListLoad([client], { operation, outstanding: 4, valueBytes: 16 });
  await load.prefill();
  for (let turn = 0; turn < 2; turn++)
    await Promise.all([0, 1, 2, 3].map(async (slot) => load.onSuccess(slot, await load.send(slot))));
  damage?.(list);
  return load.verify();
}

t.test('every value of a correct list is verified', async (t) => {
  t.strictSame(await verdictOf('push'), { verified: 8, faults: [] });
  t.strictSame(await verdictOf('mixed'), { verified: 8, faults: [] });
  t.strictSame(await verdictOf('top'), { verified: 4, faults: [] });
});

t.test('lost, duplicated and invented values of a list are found', async (t) => {
  t.match(await verdictOf('mixed', (list) => list.pop()), { faults: ['1 acknowledged pushes are lost'] });
  t.match(await verdictOf('mixed', (list) => list.push(list[0]!)), { faults: ['a value was popped twice'] });
  t.match(await verdictOf('push', (list) => list.push(Buffer.alloc(16))), {
    faults: ['a response is not a value that was pushed'],
  });
});
