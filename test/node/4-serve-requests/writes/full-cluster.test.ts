// @shares-process
// What a leader still accepts or answers while memory or disks are full.
import { Socket } from 'node:net';
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { Stacks } from '../../../../lib/data/stacks/operations.ts';
import type { OperationRequest } from '../../../../lib/operations/operation-request.ts';
import { CALLER_LEFT, runWhileConnected } from '../../../../lib/operations/while-connected.ts';
import { SimMemory } from '../../../../lib/testing/cluster/sim-memory.ts';
import { GIVE_BACK_KEY_PREFIX } from '../../../../protocol/constants.ts';
import { until } from '../../../support/until.ts';
import { FULL_DISK_BYTES, setFree } from '../../support/disk-faults.ts';
import { MIN_FREE_BYTES, NodeCluster } from '../../../support/cluster/node-cluster.ts';

const ram = new SimMemory();
const cluster = await NodeCluster.start(t, 1, { ramOf: () => ram, electionTimeoutMs: 600_000 });
const node = await cluster.leader();
const client = Client.local(node);
t.teardown(() => client.close());

/** Resolves when pushes are refused with `code`, or accepted if it is null. */
function untilPushes(code: string | null): Promise<unknown> {
  const refusal = (): Promise<unknown> =>
    client
      .stack('probe')
      .push(1)
      .then(
        () => null,
        (error: unknown) => (error as { code: string }).code,
      );
  return until(`pushes to end with ${code}`, async () => (await refusal()) === code);
}

/** A waiting pop whose caller leaves just when the value has been taken. */
function popAndLeave(name: string): Promise<unknown> {
  const pops = (): number | undefined => node.metrics().machine['pop_total'];
  const before = pops();
  const socket = Object.defineProperty(new Socket(), 'destroyed', {
    get: () => pops() !== before,
  });
  const request = { operation: Stacks.pop, fields: { name, waitMs: 60_000 } } as unknown as OperationRequest;
  return runWhileConnected(client, request, { timeoutMs: 60_000 }, { socket, endings: [] }).catch(
    (error: unknown) => error,
  );
}

t.test('with a full memory, a popped value goes back, and a repeat gets its first answer', async (t) => {
  const once = { idempotencyKey: 'order' };
  await client.stack('orders').push('only one', once);
  ram.fill();
  await untilPushes('MEMORY_FULL');
  t.equal(await popAndLeave('orders'), CALLER_LEFT);
  t.equal(await client.stack('orders').top(), 'only one');
  t.equal(await client.stack('orders').push('only one', once), 1);
  await t.rejects(client.stack('orders').push('another', once), { code: 'KEY_REUSED' });
  await t.rejects(client.stack('orders').push('another', { idempotencyKey: 'new' }), { code: 'MEMORY_FULL' });
  ram.empty();
  await untilPushes(null);
});

t.test('a client that calls its writes give-backs gets only a few past a full memory', async (t) => {
  const claim = (n: number): Promise<unknown> =>
    client.stack('flood').push(new Uint8Array(1 << 19), { idempotencyKey: GIVE_BACK_KEY_PREFIX + n });
  ram.fill();
  await untilPushes('MEMORY_FULL');
  for (let n = 0; n < 15; n++) await claim(n);
  await t.rejects(claim(15), { code: 'MEMORY_FULL', outcome: 'not_applied' });
  const popping = popAndLeave('flood');
  await until('the pop', async () => (await client.stack('flood').size()) === 14);
  ram.empty();
  t.equal(await popping, CALLER_LEFT);
  t.equal(await client.stack('flood').size(), 15, 'a true give-back has waited for room');
});

t.test('with a disk that takes nothing, it goes back as soon as there is room', async (t) => {
  const once = { idempotencyKey: 'parcel' };
  await client.stack('parcels').push('only one', once);
  const { lastIndex } = node.status();
  cluster.gate(1).stall();
  const popping = popAndLeave('parcels');
  await until('the pop to be in the log', () => node.status().lastIndex > lastIndex);
  setFree(cluster, 1, FULL_DISK_BYTES);
  cluster.gate(1).resume();
  await until('the pop', async () => (await client.stack('parcels').size()) === 0);
  await untilPushes('DISK_FULL');
  t.equal(await client.stack('parcels').push('only one', once), 1);
  setFree(cluster, 1, 100 * MIN_FREE_BYTES);
  t.equal(await popping, CALLER_LEFT);
  t.equal(await client.stack('parcels').size(), 1);
});
