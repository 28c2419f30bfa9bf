// @shares-process
// Calls that wait for different things do not wait for each other.
import t, { type Test } from '../../support/tap.ts';
import { Client, Status } from '../../../lib/client.ts';
import { FrameStore } from '../../../lib/client/calls/call-queue.ts';
import { Kind, ReadLevel } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { FakeCluster, type FakeLink, type FakeNode, type Frame } from '../support/fake-cluster.ts';
import { ClockedClient } from '../support/fake-requests.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

async function setUp(t: Test, options: object = {}): Promise<{ client: Client; node: FakeNode }> {
  const cluster = await FakeCluster.start();
  const client = await Client.connect({ addresses: cluster.addresses, ...options });
  t.teardown(async () => {
    await client.close();
    await cluster.close();
  });
  await client.stack('a').push(1);
  return { client, node: cluster.node(1) };
}

const opOf = ({ body }: Frame): string => (decodeValue(body, 0, body.length) as { op: string }).op;

/** As a node whose cluster has no leader, and none it has heard of lately. */
function withoutLeader(frame: Frame, link: FakeLink): void {
  const isQuery = frame.kind === Kind.admin && ['members', 'explain'].includes(opOf(frame));
  const isLocal = frame.kind === Kind.query && frame.flags === ReadLevel.local;
  if (isQuery) link.respond(frame.requestId, Status.ok, encodeValue({ leader: null }));
  else if (isLocal || frame.kind === Kind.status) link.answer(frame);
  else link.respond(frame.requestId, Status.noLeader);
}

t.test('reads that any node can answer do not wait for calls that need a leader', async (t) => {
  const { client, node } = await setUp(t);
  node.onFrame = withoutLeader;
  const given = { timeoutMs: 2000 };
  const waiting = [
    client.stack('a').size(given),
    client.stack('a').size({ ...given, level: 'bounded' }),
    client.stack('b').push(2, given),
    client.admin.remove(9, given),
  ];
  for (const call of waiting) call.catch(() => {});
  // Each of them has been refused, and the next try of each is a probe.
  const refused = (kind: number, flags: number): number =>
    node.frames.filter((frame) => frame.kind === kind && frame.flags === flags).length;
  await node.until(
    () =>
      refused(Kind.query, ReadLevel.linearizable) > 1 &&
      refused(Kind.query, ReadLevel.bounded) > 1 &&
      refused(Kind.command, 0) > 2 &&
      refused(Kind.admin, 0) > 1,
  );
  t.equal(await client.stack('a').size({ level: 'local' }), 1);
  t.match(await client.status(), { role: 'leader' });
  t.match(await client.admin.members(), { leader: null });
  t.match(await client.admin.explain(), { leader: null });
  t.equal(client.outstanding, waiting.length, 'and those still wait');
});

t.test('a slow change that was refused before delays neither reads nor other changes', async (t) => {
  const { client, node } = await setUp(t);
  const held: (() => void)[] = [];
  let refusals = 1;
  node.onFrame = (frame, link) => {
    if (frame.kind !== Kind.admin) link.answer(frame);
    else if (refusals-- > 0) link.respond(frame.requestId, Status.busy);
    else if (opOf(frame) === 'add') {
      held.push(() => link.respond(frame.requestId, Status.ok, encodeValue({ done: true })));
    } else link.respond(frame.requestId, Status.ok, encodeValue({ leader: 2 }));
  };
  const adding = client.admin.add({ id: 4, address: '127.0.0.1:1' });
  await node.until(() => held.length === 1);
  t.equal(await client.stack('a').size(), 1);
  t.equal(await client.admin.transferLeadershipTo(2), 2);
  held[0]!();
  t.match(await adding, { done: true });
});

t.test('the error of a call has its own reason and not that of other calls', async (t) => {
  const { client, node } = await setUp(t);
  node.onFrame = withoutLeader;
  const first = client.stack('a').size({ level: 'bounded', maxStalenessMs: 1, timeoutMs: 3000 });
  first.catch(() => {});
  const bounded = (): number => node.frames.filter(({ flags }) => flags === ReadLevel.bounded).length;
  await node.until(() => bounded() > 1);
  // Of what happened long enough ago the node could tell it.
  await t.rejects(client.stack('a').size({ level: 'bounded', maxStalenessMs: 60_000, timeoutMs: 60 }), {
    code: 'TIMEOUT',
    outcome: 'not_applied',
  });
});

t.test('without a leader, all commands fail with NO_LEADER, whether they were sent or not', async (t) => {
  await using client = new ClockedClient();
  await client.stack('a').push(1);
  client.requests.refuseWith = Status.noLeader;
  const calls = [1, 2, 3].map((i) => client.stack('a').push(i, { timeoutMs: 150 }));
  const told = {
    code: 'NO_LEADER',
    outcome: 'not_applied',
    message: 'no leader was found in time; the request did not run',
  };
  await Promise.all([...calls.map((call) => t.rejects(call, told)), client.pass(200)]);
});

t.test('a queue that carries nothing holds hardly any memory', async (t) => {
  const store = new FrameStore();
  t.ok(store.chunkFor(100).writer.buffer.length <= 4096);
  store.chunkFor(100).writer.bytes(Buffer.alloc(4000));
  const next = store.chunkFor(100);
  t.ok(next.writer.buffer.length > 100_000, 'one that does gets more');
});
