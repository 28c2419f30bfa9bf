// @shares-process
import t, { type Test } from '../support/tap.ts';
import { Client, Status } from '../../lib/client.ts';
import { Kind } from '../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { FakeCluster, type FakeNode } from './support/fake-cluster.ts';

type Told = readonly [status: number, body: object];

const done: Told = [Status.ok, { done: true, changed: true }];

/** A node that answers requests of admin with `answers`, one after the other. */
async function setUp(t: Test, answers: Told[]): Promise<{ client: Client; node: FakeNode }> {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const node = cluster.node(1);
  node.onFrame = (frame, link) => {
    if (frame.kind !== Kind.admin) {
      link.answer(frame);
      return;
    }
    const [status, body] = answers.shift()!;
    link.respond(frame.requestId, status, encodeValue(body));
  };
  const client = await Client.connect({ addresses: cluster.addresses });
  t.teardown(() => client.close());
  return { client, node };
}

t.test('a change that was not committed in time is reported as such', async (t) => {
  const message = 'timed out waiting for the change to be committed; it may yet take effect';
  const { client, node } = await setUp(t, [
    [Status.unknown, { code: 'TIMEOUT', message }],
    [Status.refused, { code: 'CHANGE_PENDING', message: 'another change is under way' }],
  ]);
  await t.rejects(client.admin.remove(3), { code: 'TIMEOUT', outcome: 'unknown', message });
  t.equal(node.seen(Kind.admin).length, 1);
});

for (const code of ['OUTCOME_UNKNOWN', 'NOT_LEADER', 'SHUTTING_DOWN', 'of a later version']) {
  t.test(`a change is repeated after the answer ${code}`, async (t) => {
    const { client, node } = await setUp(t, [[Status.unknown, { code, message: '' }], done]);
    t.match(await client.admin.remove(3), { done: true });
    t.equal(node.seen(Kind.admin).length, 2);
  });
}

t.test('a change that must not be repeated ends with the answer of its node', async (t) => {
  const { client } = await setUp(t, [[Status.unknown, { code: 'NOT_LEADER', message: 'lost it' }]]);
  await t.rejects(client.admin.remove(3, { expectedConfigIndex: 7 }), {
    code: 'NOT_LEADER',
    outcome: 'unknown',
    message: 'lost it',
  });
});

t.test('a change without a time limit is sent with the longest one that nodes accept', async (t) => {
  const { client, node } = await setUp(t, [done, done]);
  await client.admin.remove(3, { timeoutMs: Infinity });
  await client.admin.remove(3, { timeoutMs: 1000 });
  t.match(
    node.seen(Kind.admin).map(({ body }) => decodeValue(body, 0, body.length)),
    [{ timeoutMs: 86_400_000 }, { timeoutMs: 900 }],
  );
});

t.test(
  'a member of an argument replaces no other argument, and no misplaced option is ignored',
  async (t) => {
    const answers = [done];
    const { admin } = (await setUp(t, answers)).client;
    const address = 'host:1';
    const refusals = [
      [admin.replace(1, { id: 4, address } as never), /"id".*name the new node with "by"/],
      [admin.replace(1, { by: 4, dryRun: true } as never), /"dryRun".*last argument/],
      [admin.add({ id: 4, address, op: 'remove' } as never), /"op"/],
      [admin.set({ copies: 2, expectedConfigIndex: 7 } as never), /"expectedConfigIndex"/],
    ] as const;
    await Promise.all(refusals.map(([call, message]) => t.rejects(call, { code: 'BAD_OPTION', message })));
    t.equal(answers.length, 1, 'nothing was sent');
    t.match(await admin.replace(1, { by: 4, address }, { dryRun: true }), { done: true });
  },
);
