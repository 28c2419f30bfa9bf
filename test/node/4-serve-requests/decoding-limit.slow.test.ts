// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import {
  builtInMachine,
  Client,
  collection,
  defineMachine,
  definePart,
  type RaftNode,
  wrapMachine,
} from '../../../lib/index.ts';
import { namespacePrefix } from '../../../protocol/namespaces.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../support/cluster/node-cluster.ts';
import { Pretended } from '../support/pretended-memory.ts';

class SmallHeap extends Pretended {
  override heapLimitBytes = 32 << 20;
}

const objects = (count: number): object[] => Array.from({ length: count }, () => ({}));
/** 300 kB, which take 19 MB when they are decoded. */
const TOO_MANY = objects(300_000);
const REFUSED = { code: 'TOO_LARGE', outcome: 'not_applied', message: /about 19 MiB.* limit of 32 MiB/ };
const PART_OP = 500;

const lengthOf = (_state: unknown, list: unknown[]): number => list.length;
const definition = {
  collections: { unused: collection() },
  commands: { count: lengthOf },
  queries: { length: lengthOf },
};
const machine = (): ReturnType<typeof builtInMachine> =>
  wrapMachine(
    builtInMachine({
      parts: [
        defineMachine({ name: 'own', ...definition }),
        definePart({ name: 'part', op: PART_OP, ...definition }),
      ],
    }),
    {},
  );

const smallHeap = new SmallHeap();
const cluster = await NodeCluster.start(t, 3, {
  ...FAST_ELECTIONS,
  machineOf: machine,
  ramOf: () => smallHeap,
});
const leader = await cluster.settled();
const follower = cluster.nodes.find((node) => node !== leader)!;

function clientOf(node: RaftNode): Client {
  const client = Client.local(node, { timeoutMs: 60_000 });
  t.teardown(() => client.close());
  return client;
}

/** Sends the pieces of a BullMQ call and the command that runs it, without waiting in between. */
function stage(client: Client, callId: string, data: unknown): Promise<unknown> {
  const call = encode(['setData', ['no-job', data]]);
  const size = Math.ceil(call.length / 12);
  for (let n = 0; n < 12; n++)
    void client.send([
      BULL_OP,
      'stageCall',
      ['bull:mail', callId, n, call.subarray(n * size, (n + 1) * size)],
    ]);
  return client.send([BULL_OP, 'runStaged', ['bull:mail', callId, 12]]);
}

for (const [role, node] of Object.entries({ leader, follower })) {
  const client = clientOf(node);

  t.test(`commands and queries that are too large to decode are refused at a ${role}`, async (t) => {
    const bull = [BULL_OP, 'add', ['bull:mail', TOO_MANY]];
    const own = ['count', TOO_MANY];
    for (const command of [bull, own, [PART_OP, ...own], [TransactionOp.commit, [], [own]]])
      await t.rejects(client.send(command), REFUSED);
    await t.rejects(client.send(own, { idempotencyKey: role }), REFUSED);
    await t.rejects(client.command(Buffer.concat([namespacePrefix('shop'), encode(bull)])), REFUSED);
    await t.rejects(client.ask([BULL_OP, 'counts', ['bull:mail', TOO_MANY]]), REFUSED);
    for (const level of ['local', 'linearizable'] as const)
      await t.rejects(client.ask(['length', TOO_MANY], { level }), REFUSED);
  });

  t.test(`the writes around a refused command run in order at a ${role}`, async (t) => {
    const pile = client.stack(`around-${role}`);
    const calls = [pile.push(1), client.send(['count', TOO_MANY]), pile.push(2)];
    t.match(await Promise.allSettled(calls), [{ value: 1 }, { reason: REFUSED }, { value: 2 }]);
  });

  t.test(`large requests that fit, or that are not decoded, still run at a ${role}`, async (t) => {
    t.equal(await client.send(['count', Array.from({ length: 1_000_000 }, () => 1)]), 1_000_000);
    t.equal(await client.send(['count', objects(200_000)]), 200_000);
    t.equal(await client.stack(`kept-${role}`).push(TOO_MANY), 1);
  });

  t.test(`a staged call is measured whole, while its pieces are in flight, at a ${role}`, async (t) => {
    const pile = client.stack(`staged-${role}`);
    // As single values, the bytes of this text would be empty objects and arrays.
    const text = '\u0800'.repeat(1_000_000);
    const calls = [
      stage(client, `many-${role}`, TOO_MANY),
      pile.push(1),
      stage(client, `text-${role}`, text),
      pile.push(2),
    ];
    const [many, first, fitting, second] = await Promise.allSettled(calls);
    t.match(many, { reason: REFUSED });
    t.match(fitting, { status: 'fulfilled', value: { length: 1 } });
    t.match([first, second], [{ value: 1 }, { value: 2 }]);
  });
}

t.test('writes behind a staged call survive a change of leader', async (t) => {
  const client = clientOf(follower);
  const pile = client.stack('moved');
  await pile.push(0);
  for (const { id } of cluster.nodes) cluster.gate(id).stall();
  const calls = Promise.allSettled([stage(client, 'moved', TOO_MANY), pile.push(1)]);
  const before = leader.status().lastIndex;
  await cluster.until('the pieces are in the log', () => leader.status().lastIndex > before);
  const stopped = cluster.stop(leader.id, { transfer: false });
  for (const id of [1, 2, 3]) cluster.gate(id).resume();
  await stopped;
  t.match(await calls, [{ reason: { code: 'TOO_LARGE' } }, { value: 2 }]);
});

t.test('entries that are already in the log still run', async (t) => {
  const ram = Object.assign(new SmallHeap(), { heapLimitBytes: 1 << 30 });
  const counting = (): ReturnType<typeof defineMachine> =>
    defineMachine({
      name: 'counting',
      collections: { counts: collection<number>() },
      commands: { count: ({ counts }, list: unknown[]) => void counts.set('last', list.length) },
      queries: { last: ({ counts }) => counts.get('last') },
    });
  const one = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machineOf: counting, ramOf: () => ram });
  const command = ['count', TOO_MANY];
  await Client.local(await one.settled()).send(command, { idempotencyKey: 'first' });
  await one.stop(1, { transfer: false });
  ram.heapLimitBytes = 32 << 20;
  await using client = Client.local(await one.startNode(1));
  t.equal(await client.ask(['last']), TOO_MANY.length);
  await t.resolves(client.send(command, { idempotencyKey: 'first' }), 'a retry gets the recorded response');
  await t.rejects(client.send(command), REFUSED);
});
