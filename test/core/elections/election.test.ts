// @shares-process
import t from '../../support/tap.ts';
import type { Message } from '../../../lib/core/types.ts';
import { bootstrapOf } from '../../../lib/node/0-base/options/options.ts';
import { T, Trio } from '../support/trio.ts';

/** Node 1 as a candidate of term 1, and whether it would help node 2 to win term 2. */
function candidate(): { trio: Trio; helps(): boolean } {
  const trio = new Trio(false);
  const one = trio.core(1);
  one.campaignSoon();
  trio.now += 20;
  trio.turn(1);
  one.receive(2, { kind: 'voteResponse', term: 1, pre: true, granted: true });
  trio.turn(1);
  const helps = (): boolean => {
    trio.queue = [];
    const query: Message = {
      ...{ kind: 'voteRequest', term: 2, pre: true },
      ...{ lastIndex: 0, lastTerm: 0, transfer: false },
    } as const;
    one.receive(2, query);
    trio.turn(1);
    const [answer] = trio.queue.filter(({ to, message }) => to === 2 && message.kind === 'voteResponse');
    return (answer?.message as { granted: boolean }).granted;
  };
  return { trio, helps };
}

t.test(
  'a candidate that is waiting for votes refuses the pre-vote of a rival (test/node/disk-full)',
  async (t) => {
    const { trio, helps } = candidate();
    const one = trio.core(1);
    t.equal(one.role, 'candidate');
    t.equal(helps(), false);
    trio.now += 10;
    trio.turn(1);
    t.equal(helps(), false, 'machines under load take their time');
    one.receive(3, { kind: 'voteResponse', term: 1, pre: false, granted: true });
    trio.turn(1);
    t.equal(one.role, 'leader');
  },
);

t.test('candidates that have split the votes grant each other’s pre-vote', async (t) => {
  const { trio, helps } = candidate();
  trio.core(1).receive(2, { kind: 'voteResponse', term: 1, pre: false, granted: false });
  trio.now += 50;
  trio.turn(1);
  t.equal(trio.core(1).role, 'preCandidate', 'it tries again itself');
  trio.core(1).receive(2, { kind: 'voteResponse', term: 1, pre: true, granted: false });
  t.equal(helps(), true);
});

t.test('if two nodes miss the leader at once, one goes first and the other votes for it', async (t) => {
  const trio = new Trio(false);
  trio.lead();
  for (const id of [2, 3]) trio.core(id).leaderConnectionRefused(1);
  const asked = new Set<number>();
  // Both ask before either hears of it.
  while (asked.size < 2) {
    trio.pass(1);
    for (const id of [2, 3]) {
      if (asked.has(id)) continue;
      trio.turn(id);
      if (trio.core(id).role === 'preCandidate') asked.add(id);
    }
  }
  const { term } = trio.core(2);
  trio.settle((from, to) => from !== 1 && to !== 1);
  t.equal(trio.core(2).role, 'leader');
  t.equal(trio.core(2).term, term + 1, 'without a term that nobody won');
});

t.test('a node that has granted a pre-vote lets the other node ask for votes first', async (t) => {
  const trio = new Trio(false);
  trio.lead();
  const three = trio.core(3);
  for (const id of [2, 3]) trio.core(id).leaderConnectionRefused(1);
  three.receive(2, {
    ...{ kind: 'voteRequest', term: three.term + 1, pre: true },
    ...{ lastIndex: three.lastIndex, lastTerm: three.term, transfer: false },
  });
  trio.turn(3);
  trio.pass(10);
  trio.turn(3);
  t.equal(three.role, 'follower', 'though its own pause is over');
  trio.pass(10);
  trio.turn(3);
  t.equal(three.role, 'preCandidate', 'if nothing comes of it');
});

t.test('after a split vote over a silent leader, a candidate soon tries again', async (t) => {
  const trio = new Trio(false);
  trio.lead();
  const two = trio.core(2);
  const waitFor = (role: string): number => {
    const sinceMs = trio.now;
    for (; two.role !== role; trio.turn(2)) trio.pass(1);
    return trio.now - sinceMs;
  };
  t.ok(waitFor('preCandidate') >= T - 100);
  const answer = { kind: 'voteResponse', term: two.term + 1 } as const;
  two.receive(3, { ...answer, pre: true, granted: true });
  trio.turn(2);
  t.equal(two.role, 'candidate');
  two.receive(3, { ...answer, pre: false, granted: false });
  t.ok(waitFor('preCandidate') <= 10, 'not after another timeout');
  trio.queue = [];
  for (let ms = 0; ms < 60; ms++) {
    trio.pass(1);
    trio.turn(2);
  }
  const asked = trio.queue.filter(({ to, message }) => to === 3 && message.kind === 'voteRequest');
  t.ok(asked.length >= 2, 'and again, if nobody answers');
});

/** A leader falls silent; who of its followers asks for votes first, when, and when one of them leads. */
function frozenLeader(holdsMore: 0 | 2 | 3): { first: number; askedMs: number; ledMs: number; by: number } {
  const trio = new Trio(false);
  const leader = trio.lead();
  if (holdsMore !== 0) {
    leader.propose(40);
    trio.settle((from, to) => from === 1 && to === holdsMore);
  }
  const silentSince = trio.now;
  let first = 0;
  let askedMs = 0;
  for (;;) {
    trio.pass(1);
    trio.settle((from, to, message) => {
      if (message.kind === 'voteRequest' && first === 0) {
        first = from;
        askedMs = trio.now - silentSince;
      }
      return from !== 1 && to !== 1;
    });
    const by = [2, 3].find((id) => trio.core(id).role === 'leader');
    if (by !== undefined) return { first, askedMs, ledMs: trio.now - silentSince, by };
  }
}

t.test('one refusal out of five does not end a candidacy that can still win', async (t) => {
  const trio = new Trio(false);
  const members = [1, 2, 3, 4, 5].map((id) => ({ id, peerAddress: `n${id}` }));
  const core = trio.start(2, false, { bootstrap: bootstrapOf(members) });
  const heartbeat = { kind: 'heartbeat', term: 1, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 } as const;
  core.receive(1, heartbeat);
  const answer = (from: number, pre: boolean, granted: boolean): void => {
    core.receive(from, { kind: 'voteResponse', term: 2, pre, granted });
    trio.turn(2);
  };
  trio.turn(2);
  trio.now += 2 * T;
  trio.turn(2);
  answer(3, true, true);
  answer(4, true, true);
  t.equal(core.role, 'candidate');
  answer(3, false, false);
  trio.now += 50;
  trio.turn(2);
  t.equal(core.role, 'candidate', 'the disks of the others take their time');
  answer(4, false, true);
  answer(5, false, true);
  t.equal(core.role, 'leader');
});

t.test('a voter that misses the leader and refuses a shorter log campaigns itself', async (t) => {
  const equal = frozenLeader(0);
  t.equal(equal.by, equal.first);
  const longer = equal.first === 2 ? 3 : 2;
  const { first, askedMs, ledMs, by } = frozenLeader(longer);
  t.equal(first, equal.first, 'the one with the shorter log asks first');
  t.equal(by, longer);
  t.ok(ledMs - askedMs <= 10, `${ledMs - askedMs} ms later, not after a timeout of its own`);
});

t.test('a node that hears the leader does not campaign against a shorter log', async (t) => {
  const trio = new Trio(false);
  trio.lead().propose(40);
  trio.settle();
  const follower = trio.core(2);
  const { lastIndex } = follower;
  follower.receive(3, {
    ...{ kind: 'voteRequest', term: follower.term + 1, pre: true },
    ...{ lastIndex: lastIndex - 1, lastTerm: follower.term, transfer: false },
  });
  for (let i = 0; i < 20; i++) {
    trio.pass(1);
    trio.turn(2);
  }
  t.equal(follower.role, 'follower');
});

t.test('a node that has just voted refuses the pre-vote of another candidate', async (t) => {
  const trio = new Trio(false);
  const two = trio.core(2);
  const ask = (from: number, term: number, pre: boolean): boolean => {
    trio.queue = [];
    trio.receive(from, 2, { kind: 'voteRequest', term, pre, lastIndex: 0, lastTerm: 0, transfer: false });
    trio.turn(2);
    const answer = trio.queue.find(({ to, message }) => to === from && message.kind === 'voteResponse');
    return (answer?.message as { granted: boolean }).granted;
  };
  trio.pass(20);
  t.equal(ask(1, 1, false), true);
  t.equal(two.term, 1);
  t.equal(ask(3, 2, true), false);
  t.equal(ask(1, 2, true), true, 'that one may try again');
  trio.pass(100);
  t.equal(ask(3, 2, true), true, 'it should have been heard of by now');
});

t.test('only the leader sends a heartbeat at once to a node that comes within reach', async (t) => {
  const trio = new Trio(false);
  const leader = trio.lead();
  trio.queue = [];
  leader.peerReached(3);
  leader.peerReached(9);
  trio.core(2).peerReached(3);
  trio.turn(1);
  trio.turn(2);
  t.match(trio.queue, [{ from: 1, to: 3, message: { kind: 'heartbeat', term: leader.term } }]);
});

t.test('only refused connections to the leader’s own host count as the loss of the leader', async (t) => {
  for (const [id, hurries] of [
    [1, true],
    [3, false],
  ] as const) {
    const trio = new Trio(false);
    trio.lead();
    const two = trio.core(2);
    two.leaderConnectionRefused(id);
    for (let ms = 0; ms < 50; ms++) {
      trio.pass(1);
      trio.turn(2);
    }
    t.equal(two.role, hurries ? 'preCandidate' : 'follower', `${id}`);
  }
});

t.test('votes that were requested in another term do not elect a node', async (t) => {
  const trio = new Trio(false);
  const two = trio.core(2);
  two.campaignSoon();
  trio.pass(20);
  trio.turn(2);
  t.equal(two.role, 'preCandidate');
  for (const term of [0, 2, 9]) {
    trio.receive(3, 2, { kind: 'voteResponse', term, pre: true, granted: true });
    trio.turn(2);
    t.equal(two.role, 'preCandidate', `${term}`);
  }
  trio.receive(3, 2, { kind: 'voteResponse', term: 1, pre: true, granted: true });
  trio.turn(2);
  t.equal(two.role, 'candidate');
});

t.test('a vote granted in an earlier term does not elect a node', async (t) => {
  const trio = new Trio(false);
  const two = trio.core(2);
  while (two.term < 2) {
    two.campaignSoon();
    trio.pass(20);
    trio.turn(2);
    if (two.role !== 'preCandidate') continue;
    trio.receive(3, 2, { kind: 'voteResponse', term: two.term + 1, pre: true, granted: true });
    trio.turn(2);
  }
  t.equal(two.role, 'candidate');
  // Node 3 may have voted for somebody else since.
  trio.receive(3, 2, { kind: 'voteResponse', term: 1, pre: false, granted: true });
  t.equal(two.role, 'candidate');
  trio.receive(3, 2, { kind: 'voteResponse', term: 2, pre: false, granted: true });
  t.equal(two.role, 'leader');
});

t.test('quick campaigns after the loss of a leader end when there is a new leader', async (t) => {
  const trio = new Trio(false);
  const { term } = trio.lead();
  const two = trio.core(2);
  two.leaderConnectionRefused(1);
  trio.receive(3, 2, {
    kind: 'heartbeat',
    term: term + 1,
    commit: 0,
    readSeq: 0,
    sentAtMs: trio.now,
    restMs: 0,
  });
  const askedAt: number[] = [];
  while (askedAt.length < 3) {
    trio.pass(1);
    trio.queue = [];
    trio.turn(2);
    if (trio.queue.some(({ message }) => message.kind === 'voteRequest')) askedAt.push(trio.now);
  }
  t.ok(askedAt[1]! - askedAt[0]! >= T / 2, askedAt.join());
  t.ok(askedAt[2]! - askedAt[1]! >= T / 2);
});

// A follower that was cut off deposed a leader when it was back (once, in test/cluster/partitions): a process that
// stood still reads its sockets in any order.
for (const hears of [true, false]) {
  const heartbeat = (trio: Trio, to: number): void => {
    const { term } = trio.core(1);
    if (hears)
      trio.receive(1, to, { kind: 'heartbeat', term, commit: 0, readSeq: 0, sentAtMs: trio.now, restMs: 0 });
  };

  t.test(`a stalled node that ${hears ? 'hears' : 'misses'} a leader answers a pre-vote`, async (t) => {
    const trio = new Trio(false);
    const { term } = trio.lead();
    trio.pass(T + 50);
    const log = { lastIndex: 100, lastTerm: term };
    trio.receive(3, 2, { kind: 'voteRequest', term: term + 1, pre: true, transfer: false, ...log });
    heartbeat(trio, 2);
    trio.queue = [];
    trio.turn(2);
    const answers = trio.queue.filter(({ to, message }) => to === 3 && message.kind === 'voteResponse');
    t.match(answers, [{ message: { pre: true, granted: !hears } }]);
  });

  t.test(
    `after an old pre-vote arrives, a node ${hears ? 'follows the leader if it then hears it' : 'campaigns if it does not hear the leader'}`,
    async (t) => {
      const trio = new Trio(false);
      const { term } = trio.lead();
      const three = trio.core(3);
      trio.pass(2 * T);
      trio.turn(3);
      t.equal(three.role, 'preCandidate');
      trio.receive(2, 3, { kind: 'voteResponse', term: term + 1, pre: true, granted: true });
      heartbeat(trio, 3);
      trio.turn(3);
      t.equal(three.role, hears ? 'follower' : 'candidate');
      t.equal(three.term, hears ? term : term + 1);
    },
  );
}

t.test('a node that may not campaign forgets a silent leader until it returns', async (t) => {
  // A learner named a dead leader forever, and sent its clients there.
  const bootstrap = { ...bootstrapOf([1, 2].map((n) => ({ id: n, peerAddress: `n${n}` }))), learners: [3] };
  const learner = new Trio(false).start(3, false, { bootstrap });
  const stalled = new Trio(false).core(3);
  stalled.diskStalled = true;
  const sick = new Trio(false).core(3);
  sick.enterQuarantine({ nonce: 7 });
  for (const [name, core] of Object.entries({ learner, stalled, sick })) {
    const hear = (): void => {
      core.receive(1, { kind: 'heartbeat', term: 1, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 });
      core.tick();
      for (let { persist } = core.drain(); persist !== null; { persist } = core.drain())
        core.durable(persist.ticket);
    };
    hear();
    t.equal(core.leader, 1, name);
    core.readIndex(5);
    core.drain();
    core.clock(T - 1);
    core.tick();
    t.equal(core.leader, 1, `${name}: within the timeout it may be at work`);
    core.clock(2 * T + 1);
    core.tick();
    t.match(core, { leader: 0, role: 'follower', term: 1 }, name);
    t.match(core.drain(), { messages: [], failedReads: [5] }, `${name}: it asks for nothing`);
    hear();
    t.match(core, { leader: 1, role: 'follower', term: 1 }, name);
  }
});

t.test('a term higher than any election can have reached is not adopted', async (t) => {
  const trio = new Trio();
  const leader = trio.lead();
  const { term } = leader;
  trio.core(2).receive(3, { kind: 'rouse', term: Number.MAX_SAFE_INTEGER });
  trio.settle();
  t.equal(trio.core(2).term, term);
  trio.core(2).receive(3, { kind: 'rouse', term: term + 1e6 });
  t.equal(trio.core(2).term, term + 1e6, 'a node that was away for long has missed many');
});
