// @shares-process
import { setImmediate } from 'node:timers/promises';
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { encodeAdminRequest } from '../../../../protocol/client/client-codec.ts';
import { Lane, PeerKind, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { until } from '../../../support/until.ts';
import { type Answer, Caller } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { pushValues } from '../../support/stack-values.ts';
import { replacing } from '../../../support/replacing.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

function ask(caller: Caller, request: object): Promise<Answer> {
  return caller.send((out, id) => encodeAdminRequest(out, id, request));
}

function waitToPop(caller: Caller, ticket: string): Promise<Answer> {
  const command = encodeValue([StackOp.pop, 'jobs']);
  return ask(caller, { op: 'waitToTake', command, waitMs: 600_000, ticket });
}

t.test('a client that has gone gets no answer: the server no longer counts its request', async (t) => {
  const node = await startOneNode(t);
  const gone = new Caller(node);
  void waitToPop(gone, 'a');
  node.detach(gone);
  const other = new Caller(node);
  await other.command(StackOp.push, 'jobs', 1);
  await until('the wait to end', () => node.metrics().takers === 0);
  await other.command(StackOp.push, 'jobs', 2);
  t.equal(gone.waiting, 1);
});

t.test('a wait that is repeated on another connection takes the place of the first', async (t) => {
  const node = await startOneNode(t);
  const [first, second] = [new Caller(node), new Caller(node)];
  const waits = [waitToPop(first, 'a'), waitToPop(second, 'a')];
  await ask(second, { op: 'stopWaiting', ticket: 'a' });
  await second.command(StackOp.push, 'jobs', 1);
  t.match(await Promise.all(waits), [{ value: { ready: false } }, { value: { ready: false } }]);
  t.equal(node.metrics().takers, 0);
});

t.test('a follower that stops answers the requests that it has passed on', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 600_000 });
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  await follower.ready();
  const wait = waitToPop(new Caller(follower), 'a');
  await until('it to wait', () => leader.metrics().takers === 1);
  await cluster.stop(follower.id);
  t.match(await Promise.race([wait, setImmediate(null)]), { status: Status.unknown });
});

t.test('new learners without the voters are refused, and not ignored', async (t) => {
  await using client = Client.local(await startOneNode(t));
  const target = { learners: [2], members: [{ id: 1, zone: 'a' }] };
  await t.rejects(client.admin.set(target), { code: 'BAD_OPTION', message: /learners.*voters/ });
  t.match(await client.admin.set({ ...target, learners: [] }, { dryRun: true }), { done: false });
});

t.test('learners stay unless a change lists the learners', async (t) => {
  const cluster = await NodeCluster.start(t, 4);
  const leader = await cluster.settled();
  await using client = Client.local(leader);
  const [first, second, third] = [1, 2, 3, 4].filter((id) => id !== leader.id) as [number, number, number];
  const force = { force: true };
  await client.admin.set({ voters: [leader.id, first], learners: [second, third] }, force);
  const changed = await leader.reconfigure({ voters: [leader.id] }, force);
  t.strictSame(changed.config.learners, [second, third]);
  const { config } = await client.admin.set({ voters: [leader.id, second] }, force);
  t.strictSame([config.learners, config.members.length], [[third], 3], 'one is promoted, and one stays');
  const last = await client.admin.set({ voters: [leader.id, second], learners: [] }, force);
  t.strictSame(last.config.learners, []);
});

t.test('a change that waits for another one starts from the result of that', async (t) => {
  let held: (() => boolean)[] | null = null;
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: 600_000,
    through: (_id, transport) =>
      replacing(transport, {
        send(to, lane, parts) {
          const frame = Buffer.concat(parts);
          const send = (): boolean => transport.send(to, lane, [frame]) && (transport.flush(), true);
          return held === null ? transport.send(to, lane, parts) : held.push(send) > 0;
        },
      }),
  });
  await pushValues(cluster, 0, 1);
  const leader = await cluster.leader();
  await until('all voters to be up', () => leader.members().members.every(({ live }) => live));
  const learners = [(leader.id % 3) + 1];
  const voters = [1, 2, 3].filter((id) => !learners.includes(id));

  // The joint configuration stays in the log, and its caller gives up. It does not name the future learner as one.
  held = [];
  const stop = new AbortController();
  const demotion = leader.reconfigure({ voters, learners }, { force: true, signal: stop.signal });
  await until('the joint configuration', () => leader[INTERNALS].core.config.outgoing.length > 0);
  stop.abort();
  await t.rejects(demotion, { code: 'ABORTED', outcome: 'unknown' });

  const removal = ask(new Caller(leader), { op: 'remove', id: 9, force: true });
  const frames = held;
  held = null;
  for (const send of frames) send();
  t.match(await removal, { status: Status.ok, value: { changed: false } });
  t.strictSame(leader[INTERNALS].core.config.learners, learners, 'the learner is still a member');
});

t.test('a call whose signal has aborted already changes nothing', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 600_000 });
  await pushValues(cluster, 0, 1);
  const leader = await cluster.leader();
  const { configIndex, term } = leader[INTERNALS].core;
  const signal = AbortSignal.abort();
  const nothing = { code: 'ABORTED', outcome: 'not_applied' };
  await t.rejects(leader.reconfigure({ voters: [leader.id] }, { force: true, signal }), nothing);
  await t.rejects(leader.activateFeatures({ signal }), nothing);
  await t.rejects(leader.transferLeadershipTo(0, { signal }), nothing);
  await pushValues(cluster, 1, 2);
  t.match(leader[INTERNALS].core, { configIndex, term, role: 'leader' });
});

t.test('a follower that has stopped passes no request on, because it would miss the answer', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 600_000 });
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  await follower.ready();
  const closed = follower.close({ transfer: false });
  const wait = waitToPop(new Caller(follower), 'a');
  await closed;
  t.match(await Promise.race([wait, setImmediate(null)]), { status: Status.noLeader });
});

t.test('a wait whose call was lost with a connection of the leader is repeated', async (t) => {
  let losesCalls = true;
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: 600_000,
    through: (_id, transport) =>
      replacing(transport, {
        send(to, lane, parts) {
          if (!losesCalls || peerFrameKind(parts[0]!, 0) !== PeerKind.adminReply)
            return transport.send(to, lane, parts);
          losesCalls = false;
          return false;
        },
      }),
  });
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  await follower.ready();
  await using client = Client.local(follower);
  const popped = client.stack('jobs').pop({ waitMs: 600_000 });
  await until('it to wait', () => leader.metrics().takers === 1);
  await new Caller(leader).command(StackOp.push, 'jobs', 1);
  await until('the call to be lost', () => !losesCalls);
  cluster.inbox(follower.id).onRedialled!(leader.id, Lane.data);
  t.equal(await popped, 1);
});
