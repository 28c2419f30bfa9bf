// @shares-process
// Admin requests with an idempotency key run once, whatever happens between the attempts.
import t, { type Test } from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import type { Config } from '../../../../lib/core/types.ts';
import { encodeReceipt, isReceipt } from '../../../../lib/machine/sessions/receipt.ts';
import { checkpointOf, mustNotUndo } from '../../../../lib/node/8-api/admin/membership-checkpoint.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { checkWriteFrame } from '../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../protocol/constants.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.jobs = 3;

/** A transfer fails if it takes an election timeout, which a short one may on a busy host. */
const PATIENT = { electionTimeoutMs: 20_000, heartbeatMs: 100 };

function clientOf(t: Test, node: RaftNode): Client {
  const client = Client.local(node, { timeoutMs: 60_000 });
  t.teardown(() => client.close());
  return client;
}

t.test(
  'a repeat gets the first answer after a later change, a new leader and a restart of all',
  async (t) => {
    const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...PATIENT, spares: 1 });
    const { admin } = clientOf(t, await cluster.settled());
    const once = { idempotencyKey: 'set' };
    t.equal((await admin.set({ voters: [1, 2] }, { ...once, dryRun: true })).done, false, 'uses up no key');
    const first = await admin.set({ voters: [1, 2, 3] }, once);
    await cluster.startNode(4, { join: true });
    await admin.add({ id: 4, address: cluster.peerAddress(4) });
    await admin.transferLeadershipTo(4);
    t.strictSame(await admin.set({ voters: [1, 2, 3] }, { ...once, timeoutMs: 30_000, force: false }), first);
    for (const id of [1, 2, 3, 4]) await cluster.stop(id, { transfer: false });
    for (const id of [1, 2, 3, 4]) await cluster.startNode(id, { join: id === 4 });
    const client = clientOf(t, cluster.node(2));
    t.strictSame(await client.admin.set({ voters: [1, 2, 3] }, once), first);
    t.strictSame((await cluster.settled()).status().config.voters, [1, 2, 3, 4]);

    await t.rejects(client.admin.remove(4, once), { code: 'KEY_REUSED', outcome: 'not_applied' });
    await t.rejects(client.stack('jobs').push(1, once), { code: 'KEY_REUSED' });
    await client.stack('jobs').push(1, { idempotencyKey: 'push' });
    await t.rejects(client.admin.remove(4, { idempotencyKey: 'push' }), { code: 'KEY_REUSED' });
  },
);

t.test('a transfer moves leadership once, and the new leader has its answer', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...PATIENT });
  await cluster.meet();
  const old = await cluster.settled();
  const once = { idempotencyKey: 'transfer' };
  const next = await clientOf(t, old).admin.transferLeadershipTo(undefined, once);
  t.not(next, old.id);
  const { admin } = clientOf(t, cluster.node(next));
  const third = await admin.transferLeadershipTo(6 - old.id - next);
  t.equal(await admin.transferLeadershipTo(undefined, once), next);
  t.equal((await cluster.settled()).id, third);
});

t.test('an attempt that left no answer is continued, unless that would undo a later change', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...PATIENT, spares: 2 });
  const leader = await cluster.settled();
  const { admin } = clientOf(t, leader);
  const [four, five] = [4, 5].map((id) => ({ id, peerAddress: cluster.peerAddress(id) }));
  const setFive = (): Promise<unknown> =>
    admin.set({ voters: [1, 2, 3, 5], members: [five!] }, { idempotencyKey: 'five' });
  const addFour = (): Promise<{ changed: boolean }> =>
    admin.add({ id: 4, address: four!.peerAddress }, { idempotencyKey: 'four' });
  await t.rejects(setFive(), { code: 'UNREACHABLE', outcome: 'not_applied' });
  await t.rejects(addFour(), { code: 'UNREACHABLE', outcome: 'not_applied' });
  await admin.transferLeadershipTo();
  for (const id of [4, 5]) await cluster.startNode(id, { join: true });
  t.equal((await addFour()).changed, true);
  await t.rejects(setFive(), { code: 'CONFIG_MISMATCH', outcome: 'unknown', message: /role of node 4/ });
  t.strictSame((await cluster.settled()).status().config.voters, [1, 2, 3, 4]);
});

t.test('a key does not block the change that lets writes continue', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const { admin } = clientOf(t, leader);
  await admin.set({ copies: 3 });
  await cluster.stop((leader.id % 3) + 1, { transfer: false });
  const first = await admin.set({ copies: 2 }, { idempotencyKey: 'way out' });
  t.match(first, { changed: true, config: { copies: 2 } });
  t.strictSame(await admin.set({ copies: 2 }, { idempotencyKey: 'way out' }), first);
});

t.test("a change's own first step is no other change", async (t) => {
  const before = bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `n${id}:1` })));
  const four = { id: 4, peerAddress: 'n4:1' };
  const joined: Config = { ...before, learners: [4], members: [...before.members, four] };
  const target = { voters: [1, 2, 4], members: [four] };
  t.doesNotThrow(() => mustNotUndo(checkpointOf(before), joined, target));
  t.doesNotThrow(() => mustNotUndo(checkpointOf(before), { ...joined, copies: 3 }, target));
  t.throws(() => mustNotUndo(checkpointOf(before), joined, { voters: [1, 2] }), /role of node 4/);
  t.throws(
    () => mustNotUndo(checkpointOf(before), { ...joined, copies: 3 }, { ...target, copies: 2 }),
    /copies/,
  );
});

t.test('clients cannot send receipts', async (t) => {
  const frame = encodeReceipt(Buffer.from('key'), new Uint8Array(32), Uint8Array.of(0xc0));
  t.ok(isReceipt(frame, 0, frame.length));
  t.equal(checkWriteFrame(frame, 0, frame.length), Status.unsupported);
});
