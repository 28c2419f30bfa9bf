// @shares-process
import t from '../support/tap.ts';
import type { RaftCore } from '../../lib/core/raft-core.ts';
import type { Message, NodeId } from '../../lib/core/types.ts';
import { T, Trio } from './support/trio.ts';

const REST = 5000;
const IDLE = 700;

type Passes = (from: NodeId, to: NodeId, message: Message) => boolean;
const everything: Passes = () => true;
/** As if the process of `id` stood still: its connections stay, and nothing comes. */
const without =
  (id: NodeId): Passes =>
  (from, to) =>
    from !== id && to !== id;

/** Time goes by until `done`, or for `limitMs`. How long it took. */
function until(trio: Trio, done: () => boolean, passes: Passes = everything, limitMs = 20_000): number {
  const since = trio.now;
  while (!done() && trio.now < since + limitMs) {
    trio.pass(10);
    trio.settle(passes);
  }
  return trio.now - since;
}

const wait = (trio: Trio, ms: number, passes?: Passes): number => until(trio, () => false, passes, ms);

/** Three nodes led by node 1, at rest for `restedMs`. */
function resting(restedMs = 1000, options = {}): { trio: Trio; leader: RaftCore } {
  const trio = new Trio(false, { idleHeartbeatMs: IDLE, restMs: REST, ...options });
  const leader = trio.lead();
  until(trio, () => leader.state.quiescenceMs > 0);
  wait(trio, restedMs);
  return { trio, leader };
}

const leads = (trio: Trio, ...ids: NodeId[]): boolean => ids.some((id) => trio.core(id).role === 'leader');

t.test('an idle leader quiesces, and its followers do not suspect it', async (t) => {
  const { trio, leader } = resting(0);
  const { term } = leader;
  let turns = 0;
  const times: number[] = [];
  until(
    trio,
    () => times.length >= 4,
    (_from, to, { kind }) => {
      if (to === 2 && kind === 'heartbeat') times.push(trio.now);
      turns++;
      return true;
    },
    60_000,
  );
  const gaps = times.slice(1).map((time, i) => time - times[i]!);
  t.strictSame(gaps, [REST, REST, REST]);
  t.equal(turns, 4 * times.length, 'a query and an answer for each follower, and nothing else is said');
  t.strictSame([leader.role, leader.term], ['leader', term]);
  t.ok([2, 3].every((id) => leader.isActive(leader.progressOf(id)!, trio.now)));
});

t.test('a leader quiesces only if that is allowed and all followers have answered', async (t) => {
  const off = new Trio(false, { idleHeartbeatMs: IDLE });
  const leased = new Trio(true, { idleHeartbeatMs: IDLE, restMs: REST });
  for (const trio of [off, leased]) {
    const leader = trio.lead();
    t.equal(
      until(trio, () => leader.state.quiescenceMs > 0),
      20_000,
    );
  }
  const trio = new Trio(false, { idleHeartbeatMs: IDLE, restMs: REST });
  const leader = trio.lead();
  until(trio, () => leader.state.quiescenceMs > 0, without(3));
  t.equal(leader.state.quiescenceMs, 0, 'one that is silent may need a new connection');
  t.equal(leader.role, 'leader');
  t.notOk(leader.isActive(leader.progressOf(3)!, trio.now));
  t.ok(until(trio, () => leader.state.quiescenceMs > 0) <= 2 * IDLE, 'it is there again');
});

t.test('an entry, a read or a change of leader ends quiescence at once', async (t) => {
  const ends: [string, (leader: RaftCore, follower: RaftCore) => unknown][] = [
    ['entry', (leader) => leader.propose(40)],
    ['read', (leader) => leader.readIndex(1)],
    ['read elsewhere', (_leader, follower) => follower.readIndex(1)],
    ['need elsewhere', (_leader, follower) => follower.wakeLeader()],
    ['a peer comes back', (leader) => leader.peerReached(2)],
  ];
  for (const [name, end] of ends) {
    const { trio, leader } = resting();
    const { term } = leader;
    trio.pass(10);
    for (const core of trio.cores.values()) core.clock(trio.now);
    end(leader, trio.core(2));
    trio.settle();
    wait(trio, 100);
    t.strictSame(
      [...trio.cores.values()].map(({ state }) => state.quiescenceMs),
      [0, 0, 0],
      name,
    );
    t.ok(wait(trio, 3000) > 0 && leader.role === 'leader' && leader.term === term, 'the leader stays');
    t.ok([2, 3].every((id) => leader.isActive(leader.progressOf(id)!, trio.now)));
    until(trio, () => leader.state.quiescenceMs > 0);
    t.equal(leader.state.quiescenceMs, REST, 'and then it rests again');
  }
});

t.test('leadership can be transferred out of quiescence', async (t) => {
  const { trio, leader } = resting();
  leader.clock(trio.now);
  t.not(leader.transfer(0), 0, 'followers that were not asked are not silent');
  t.ok(until(trio, () => leads(trio, 2, 3)) <= 20);
});

t.test('a leader that froze during quiescence is replaced as usual once it is needed', async (t) => {
  for (let restedMs = 0; restedMs < REST; restedMs += 900) {
    const { trio } = resting(restedMs);
    wait(trio, 100, without(1));
    t.notOk(leads(trio, 2, 3));
    trio.core(2).clock(trio.now);
    trio.core(2).wakeLeader();
    const tookMs = until(trio, () => leads(trio, 2, 3), without(1));
    t.ok(tookMs >= T && tookMs <= 2 * T, `after ${tookMs} ms, rested ${restedMs}`);
  }
});

t.test('a leader that froze during quiescence is replaced even if nobody needs it', async (t) => {
  const { trio } = resting(0);
  const tookMs = until(trio, () => leads(trio, 2, 3), without(1));
  t.ok(tookMs > REST && tookMs <= REST + 3 * T, `after ${tookMs} ms`);
});

t.test('a quiescent leader that is cut off steps down as soon as it has a reason to check', async (t) => {
  const { trio, leader } = resting();
  leader.clock(trio.now);
  leader.propose(40);
  const tookMs = until(trio, () => leader.role !== 'leader', without(1));
  t.ok(tookMs <= 2 * T, `after ${tookMs} ms`);
});

t.test('a node that alone cannot hear the leader wakes the others and does not depose it', async (t) => {
  const { trio, leader } = resting();
  const { term } = leader;
  const deaf: Passes = (from, to) => !(from === 1 && to === 3) && !(from === 3 && to === 1);
  until(trio, () => trio.core(3).role === 'preCandidate', deaf);
  t.equal(trio.core(3).role, 'preCandidate');
  wait(trio, 10_000, deaf);
  t.strictSame([leader.role, leader.term, trio.core(2).leader], ['leader', term, 1]);
  t.equal(trio.core(2).state.quiescenceMs, 0);
});

t.test('a request to a node that the leader cannot reach does not depose the leader', async (t) => {
  const { trio, leader } = resting();
  const { term } = leader;
  trio.core(3).clock(trio.now);
  trio.core(3).wakeLeader();
  // Nor does it reach the leader to rouse it: who hears it passes that on.
  wait(trio, 10_000, (from, to) => from + to !== 1 + 3);
  t.strictSame([leader.role, leader.term, trio.core(2).leader], ['leader', term, 1]);
});

t.test('a single node does not wake up without a reason', async (t) => {
  const { trio, leader } = resting();
  leader.clock(trio.now);
  const [member] = leader.config.members;
  t.type(leader.proposeConfig({ voters: [1], learners: [], members: [member!] }, 0), 'number');
  until(trio, () => leader.config.voters.length === 1 && leader.config.outgoing.length === 0);
  until(trio, () => leader.state.quiescenceMs > 0);
  const { nextDeadlineMs } = leader.drain();
  t.ok(nextDeadlineMs - trio.now > IDLE, `the next time in ${nextDeadlineMs - trio.now} ms`);
});
