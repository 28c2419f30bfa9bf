// @shares-process
// Memory, disk and quota follow one policy, so each test runs for all three.
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { CounterOp } from '../../../../lib/data/counters/operations.ts';
import { wrapMachine } from '../../../../lib/machine/combined/wrap-machine.ts';
import { spaceUseOf } from '../../../../lib/machine/lookups.ts';
import { judge, type Shortage } from '../../../../lib/node/4-serve-requests/shortage/policy.ts';
import { Reserve, RESERVE_BYTES } from '../../../../lib/node/4-serve-requests/shortage/reserve.ts';
import { nodeWithin } from '../../../../lib/operations/namespace-view.ts';
import { Quota } from '../../../../lib/operations/quota.ts';
import { Scope } from '../../../../lib/operations/scope.ts';
import { SimMemory } from '../../../../lib/testing/cluster/sim-memory.ts';
import { CLASSIFY, type SpaceUse } from '../../../../lib/machine/abilities.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { until } from '../../../support/until.ts';
import { MIN_FREE_BYTES, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { intercepted } from '../../../data/stacks/support/workers.ts';
import { LockOp } from '../../../../lib/data/locks/operations.ts';
import { setFree } from '../../support/disk-faults.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const KINDS = {
  memory: { code: 'MEMORY_FULL', message: /^the memory of this node is full, .*more memory$/ },
  disk: { code: 'DISK_FULL', message: /^the disk of the leader is nearly full, .*free space on the disks$/ },
  quota: {
    code: 'MEMORY_FULL',
    message: /^the namespace shop has reached its quota (?!.*memory).*raise maxBytes/,
  },
};
const text = (bytes: number): string => 'x'.repeat(bytes);

for (const [kind, refusal] of Object.entries(KINDS))
  t.test(`while the ${kind} is full`, async (t) => {
    const ram = new SimMemory();
    const options = { ramOf: () => ram, machineOf: builtInMachine, electionTimeoutMs: 600_000 };
    const cluster = await NodeCluster.start(t, 1, options);
    const node = await cluster.leader();
    const clientOf = (quota?: Quota): Client =>
      Client.local(nodeWithin(node, new Scope({ namespace: 'shop', quota })));
    const [before, client] = [clientOf(), clientOf(kind === 'quota' ? new Quota(100) : undefined)];
    await before.queue('q').pushMany([text(500), text(500), text(500), text(500)]);
    await before.queue('q').schedule('old', { everyMs: 3_600_000 }, null);
    const keyed = await before.queue('keyed').push(text(200), { key: 'k' });
    await before.counter('c').add(1);
    await before.map('m').put('a', text(200));
    await before.stack('s').push(text(300));
    await before.stack('backlog').pushMany([1, 2, 3, 4, 5]);
    if (kind === 'memory') ram.fill();
    if (kind === 'disk') setFree(cluster, 1, MIN_FREE_BYTES - 1);
    await until('a refusal', () =>
      client
        .stack('probe')
        .push(1)
        .then(
          () => false,
          () => true,
        ),
    );
    const full = { ...refusal, outcome: 'not_applied' };
    const queue = client.queue('q');

    t.test('what adds data is refused, with the step that helps', async (t) => {
      await t.rejects(queue.push(1), full);
      await t.rejects(client.counter('new').add(1), full);
      await t.rejects(client.map('m').put('new', 1), full);
      await t.rejects(client.map('m').put('a', text(201)), full);
    });

    t.test('a transaction passes if it frees more than it adds', async (t) => {
      const withJob = async (
        add: (tx: Parameters<Parameters<Client['transaction']>[0]>[0]) => void,
      ): Promise<void> => {
        const job = (await queue.take())!;
        await client.transaction((tx) => {
          add(tx);
          tx.ack(job);
        });
      };
      await withJob((tx) => tx.counter('first use').add(1));
      await withJob((tx) => tx.map('done').put('1', text(300)));
      await withJob((tx) => tx.queue('next').push(text(400)));
      await t.rejects(
        withJob((tx) => tx.map('done').put('2', text(600))),
        full,
      );
      await client.transaction(async (tx) => {
        await tx.stack('s').pop();
        tx.map('done').put('3', text(100));
      });
      t.match(await queue.status(), { waiting: 0, taken: 1 });
    });

    t.test('what only replaces passes, and a key that is deleted twice is freed once', async (t) => {
      t.equal(await client.counter('c').add(1), 2);
      await client.map('m').put('a', text(200));
      const deletion = { key: 'a', delete: true as const };
      const move = (bytes: number): Promise<unknown> =>
        client.map('m').transact({ changes: [deletion, deletion, { key: 'b', value: text(bytes) }] });
      await t.rejects(move(300), full);
      await t.resolves(move(200));
    });

    t.test('a push passes if it only finds or replaces the job with its key', async (t) => {
      const push = (bytes: number, key: string, debounce = false): Promise<number> =>
        client.queue('keyed').push(text(bytes), { key, debounce });
      t.strictSame([await push(300, 'k'), await push(200, 'k', true)], [keyed, keyed]);
      await t.rejects(push(201, 'k', true), full);
      await t.rejects(push(1, 'other'), full);
      await client.queue('keyed').take();
      await t.rejects(push(1, 'k', true), full, 'a successor is a new job');
      await client.queue('keyed').cancel('k');
      await t.rejects(push(1, 'k'), full, 'so is the next after a cancelled one');
    });

    t.test("a stack's worker starts, and drains its stack", async (t) => {
      const stopping = new AbortController();
      const handle = (value: unknown): void => {
        if (value === 1) stopping.abort();
        if (value === 3) throw new Error('rotten');
      };
      await client.stack('backlog').work(handle, { signal: stopping.signal, onError: () => undefined });
      t.strictSame(
        [await client.stack('backlog').size(), await client.stack('backlog/failed').range()],
        [0, [3]],
      );
    });

    t.test('an app can start, also with a queue that is new', async (t) => {
      for (const name of ['q', 'fresh']) {
        await t.resolves(client.queue(name).set({ maxTries: 3 }));
        await t.resolves(client.queue(name).schedule('old', { everyMs: 3_600_000 }, null));
      }
      await t.resolves(client.stack('stack').create());
      t.ok(await (await client.lock('migration').acquire()).release());
    });
  });

t.test('transactions that only seem to free space are stopped', async (t) => {
  const node = await (
    await NodeCluster.start(t, 1, { machineOf: builtInMachine, electionTimeoutMs: 600_000 })
  ).leader();
  const value = text(1 << 20);
  await Client.local(node).map('m').put('original', value);
  const client = Client.local(nodeWithin(node, new Scope({ namespace: 'default', quota: new Quota(100) })));
  let passed = 0;
  const copy = async (): Promise<void> => {
    for (; passed < 20; passed++)
      await client.transaction((tx) => {
        tx.map('m').delete('original');
        tx.map('m').put('original', value);
        tx.map('m').put(String(passed), value);
      });
  };
  await t.rejects(copy(), { code: 'MEMORY_FULL', message: /the reserve .* is used up/ });
  t.equal(passed, 2 * (RESERVE_BYTES >> 20));
});

t.test('the margin and the reserve decide as the table says', async (t) => {
  let heldBytes = 0;
  const reserve = new Reserve(() => heldBytes);
  const passing = (of: Shortage['of'], margin: Shortage['margin'], end: number): string =>
    (['frees', 'offsets', 'replaces', 'supports', 'adds'] satisfies SpaceUse[])
      .filter((use) => {
        const shortage = { of, margin, reserve, what: 'full', admitsUnclassified: () => false };
        const write = { bytes: new Uint8Array(end), start: 0, end, isGiveBack: false, inFlightBytes: 0 };
        return judge(shortage, { [CLASSIFY]: () => use }, write) === null;
      })
      .join(' ');
  t.equal(passing('disk', 'wide', 2000), 'frees offsets replaces supports');
  t.equal(passing('memory', 'narrow', 100), 'frees offsets replaces supports');
  t.equal(passing('memory', 'narrow', 2000), '');
  t.equal(passing('disk', 'narrow', 100), 'frees offsets');
  t.equal(passing('disk', 'none', 100), '');
  heldBytes = RESERVE_BYTES;
  t.equal(passing('quota', 'wide', 100), 'frees offsets replaces');
  t.equal(passing('quota', 'wide', 2000), 'frees offsets');
  heldBytes = 2 * RESERVE_BYTES + 1;
  t.equal(passing('quota', 'wide', 2000), 'frees');
  heldBytes = RESERVE_BYTES - 2000;
  t.equal(
    passing('quota', 'wide', 2000),
    'frees offsets replaces supports',
    'what is removed refills the reserve',
  );
});

t.test("all commands of a stack's worker pass the narrow margin of a disk, unlike other locks", async (t) => {
  const node = await startOneNode(t);
  await using client = Client.local(node);
  await client.stack('s').pushMany(['fails', 'succeeds']);
  const usesOf = new Set<SpaceUse | null>();
  const useOf = (command: unknown[]): SpaceUse | null => {
    const bytes = encodeValue(command);
    return spaceUseOf(node[INTERNALS].state.machine, bytes, 0, bytes.length);
  };
  const stack = intercepted(client, 's', (command, send) => (usesOf.add(useOf(command)), send()));
  const stopping = new AbortController();
  const handle = (value: unknown) => (value === 'fails' ? Promise.reject(new Error()) : undefined);
  await stack.work(handle, { signal: stopping.signal, onError: () => stopping.abort() });
  t.strictSame([...usesOf].sort(), ['frees', 'offsets']);
  t.equal(useOf([LockOp.acquire, 's/workers/ann', 'ann', 1000]), 'supports');
});

t.test("a wrapper's makesRoom wins over what the parts say", async (t) => {
  const machine = wrapMachine(builtInMachine(), {
    makesRoom: (bytes, start) => bytes[start + 1] === StackOp.push,
  });
  const uses = [
    [StackOp.push, 's', 1],
    [CounterOp.delete, 'c'],
  ].map((command) => {
    const bytes = encodeValue(command);
    return spaceUseOf(machine, bytes, 0, bytes.length);
  });
  t.strictSame(uses, ['frees', 'adds']);
});

t.test('a proxy decides about commands of its own, although the parts behind it classify', async (t) => {
  const inner = builtInMachine();
  const purge = encodeValue(['purge']);
  const makesRoom = (bytes: Uint8Array): boolean => bytes === purge;
  const machine = new Proxy(inner, {
    get: (_, key): unknown => (key === 'makesRoom' ? makesRoom : Reflect.get(inner, key)),
  });
  t.strictSame(
    [inner, machine].map((one) => spaceUseOf(one, purge, 0, purge.length)),
    ['adds', 'frees'],
  );
});
