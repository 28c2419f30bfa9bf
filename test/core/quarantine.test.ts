// @shares-process
import t from '../support/tap.ts';
import { RaftCore } from '../../lib/core/raft-core.ts';
import { EntryKind } from '../../lib/core/types.ts';
import { bootstrapOf } from '../../lib/node/0-base/options/options.ts';
import { Trio } from './support/trio.ts';

const isHealed = (core: RaftCore): boolean => core.recover([2, 3])?.kind === 'unmark';

/** A core that has lost its log and was never in a term: all it has ever heard of was lost with the log. */
function startedInTerm0(): RaftCore {
  return new RaftCore(
    {
      id: 1,
      heartbeatMs: 100,
      electionTimeoutMs: 1000,
      lostLeaderDelayMs: 8,
      maxMessageBytes: 1000,
      maxInflightMessages: 8,
      maxInflightBytes: 1000,
      emptyEntryBytes: 40,
      seed: 1,
    },
    {
      hardState: { term: 0, vote: 0 },
      snapshot: null,
      prevIndex: 0,
      prevTerm: 0,
      termRuns: [],
      lastIndex: 0,
      sizes: [],
      configs: [],
      bootstrap: bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `n${id}` }))),
      nowMs: 0,
    },
  );
}

t.test('no node is healed before a leader has said what it needs, not even in term 0', async (t) => {
  // A node whose first segment had rotted left its quarantine at once, and stopped at its first write, again and again.
  const core = startedInTerm0();
  core.enterQuarantine({ nonce: 7, isDamaged: true });
  t.notOk(isHealed(core));

  core.receive(2, {
    kind: 'append',
    term: 1,
    prevIndex: 0,
    prevTerm: 0,
    last: 0,
    commit: 0,
    entries: [],
  });
  core.tick();
  t.notOk(isHealed(core));
  const { persist, messages } = core.drain();
  core.durable(persist!.ticket);
  const told = [...messages, ...core.drain().messages].find(({ message }) => message.kind === 'lostLog');
  t.match(told, { to: 2, message: { nonce: 7, term: 1 } });

  core.receive(2, { kind: 'refetch', term: 1, nonce: 7, index: 0 });
  const { persist: restart } = core.drain();
  t.match(restart, { resetTo: { index: 0, term: 0 } }, 'the log is restarted first');
  t.notOk(isHealed(core));
  core.durable(restart!.ticket);
  t.ok(isHealed(core));
});

t.test('a loss counts as soon as it is noticed, before the quarantine begins', async (t) => {
  // "You have lost entry 9" and "take over" were read in one turn. The node became a candidate, then went into
  // quarantine, and was elected by another that had never had the entry.
  const trio = new Trio(false);
  const leader = trio.lead();
  const follower = trio.core(2);
  follower.receive(1, { kind: 'refetch', term: leader.term, nonce: 0, index: leader.lastIndex + 1 });
  t.strictSame(follower.recover([1, 3]), { kind: 'mark', index: leader.lastIndex + 1 });
  follower.receive(1, { kind: 'timeoutNow', term: leader.term });
  t.equal(follower.role, 'follower');

  follower.receive(3, {
    kind: 'voteRequest',
    term: leader.term + 1,
    lastIndex: leader.lastIndex,
    lastTerm: leader.term,
    pre: false,
    transfer: true,
  });
  const { messages } = follower.drain();
  const answer = messages.find(({ to }) => to === 3);
  t.match(answer, { message: { kind: 'voteResponse', granted: false } });

  follower.enterQuarantine({ nonce: 7 });
  t.equal(follower.role, 'follower');
});

t.test('a candidate that enters quarantine is not elected by votes that were in flight', async (t) => {
  const elect = (loses: boolean): string => {
    const trio = new Trio(false);
    const one = trio.core(1);
    one.campaignSoon();
    trio.now += 20;
    trio.turn(1);
    one.receive(2, { kind: 'voteResponse', term: 1, pre: true, granted: true });
    trio.turn(1);
    if (loses) one.enterQuarantine({ nonce: 7 });
    one.receive(3, { kind: 'voteResponse', term: 1, pre: false, granted: true });
    trio.turn(1);
    return one.role;
  };
  t.equal(elect(false), 'leader');
  t.not(elect(true), 'leader');
});

t.test('a node reports its loss to the leader only after recording it on disk', async (t) => {
  // It forgot at once; the power failed before the mark of the quarantine was on the disk; and nobody noticed again.
  const trio = new Trio(false);
  const leader = trio.lead();
  const follower = trio.core(2);
  const { term, lastIndex } = leader;
  follower.receive(1, { kind: 'refetch', term, nonce: 0, index: lastIndex + 1 });
  t.ok(follower.quarantined);
  const heard = (): string[] => {
    const entries = [{ term, kind: EntryKind.batch, sizeBytes: 40 }];
    const logs = { prevIndex: lastIndex, prevTerm: term, last: lastIndex + 1, commit: 0, entries };
    follower.receive(1, { kind: 'append', term, ...logs });
    follower.receive(1, { kind: 'heartbeat', term, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 });
    return follower.drain().messages.map(({ message }) => message.kind);
  };
  t.strictSame(heard(), ['heartbeatAck']);
  t.equal(follower.lastIndex, lastIndex, 'and nothing is taken from it');
  follower.enterQuarantine({ nonce: 7 });
  t.strictSame(heard(), ['lostLog', 'lostLog', 'heartbeatAck']);
});

/** A follower of term 2 that has lost a part of its log and still has five entries of term 1. */
function shortened(): RaftCore {
  const trio = new Trio(false);
  trio.terms.set(2, { term: 2, vote: 0 });
  const termRuns = [{ first: 1, term: 1 }];
  const core = trio.start(2, false, { lastIndex: 5, termRuns, sizes: [40, 40, 40, 40, 40] });
  core.enterQuarantine({ nonce: 7 });
  core.receive(1, { kind: 'heartbeat', term: 2, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 });
  return core;
}

t.test('a node’s own entries do not heal it, because the leader may have others there', async (t) => {
  const core = shortened();
  core.receive(1, { kind: 'refetch', term: 2, nonce: 7, index: 5 });
  core.drain();
  t.equal(core.durableIndex, 5);
  t.notOk(isHealed(core));
  const entries = Array.from({ length: 5 }, () => ({ term: 1, kind: EntryKind.batch, sizeBytes: 40 }));
  const logs = { prevIndex: 0, prevTerm: 0, last: 5, commit: 5, entries };
  core.receive(1, { kind: 'append', term: 2, ...logs });
  core.drain();
  t.ok(isHealed(core));
});

t.test('the answer to an earlier loss does not count for a later one', async (t) => {
  // What was acknowledged after the earlier one, and lost since, the leader still counts on.
  const core = shortened();
  core.drain();
  core.receive(1, { kind: 'refetch', term: 2, nonce: 6, index: 0 });
  t.notOk(isHealed(core));
  core.receive(1, { kind: 'heartbeat', term: 2, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 });
  t.match(
    core.drain().messages.find(({ message }) => message.kind === 'lostLog'),
    { to: 1, message: { nonce: 7 } },
    'the leader is told again',
  );
});

/** Entries of term 2 from the leader, which has forgotten what this node said and needs it up to `needed`. */
function refetching(core: RaftCore, needed: number) {
  let last = 0;
  core.receive(1, { kind: 'append', term: 2, prevIndex: 0, prevTerm: 0, last: 0, commit: 0, entries: [] });
  core.drain();
  core.receive(1, { kind: 'refetch', term: 2, nonce: 7, index: needed });
  return (count: number): void => {
    const entries = Array.from({ length: count }, () => ({ term: 2, kind: EntryKind.batch, sizeBytes: 40 }));
    const prevTerm = last === 0 ? 0 : 2;
    core.receive(1, {
      kind: 'append',
      term: 2,
      prevIndex: last,
      prevTerm,
      last: last + count,
      commit: 0,
      entries,
    });
    last += count;
  };
}

/** A follower of term 2 that has lost its whole log, which must be restarted. */
function emptied(): RaftCore {
  const trio = new Trio(false);
  trio.terms.set(2, { term: 2, vote: 0 });
  const core = trio.start(2, false);
  core.enterQuarantine({ nonce: 7, isDamaged: true });
  return core;
}

t.test('a quarantine can end while clients write', async (t) => {
  // Something is always on its way to the disk then, and the node never voted again: its cluster was one loss away from
  // standing still as long as it had work.
  const core = emptied();
  const append = refetching(core, 5);
  const tickets: number[] = [];
  let healedAt = 0;
  for (let round = 1; round <= 10 && healedAt === 0; round++) {
    append(1);
    tickets.push(core.drain().persist!.ticket);
    if (tickets.length > 2) core.durable(tickets.shift()!);
    if (isHealed(core)) healedAt = core.durableIndex;
  }
  t.equal(healedAt, 5);
  t.ok(core.state.pendingPersists.length > 0);
});

t.test('a quarantine does not end before the needed entries are durable', async (t) => {
  const core = emptied();
  const append = refetching(core, 5);
  t.equal(core.drain().persist, null, 'the damaged log stays until entries replace it');
  append(8);
  t.notOk(isHealed(core));
  const { persist } = core.drain();
  t.match(persist, { resetTo: { index: 0 }, first: 1, last: 8 });
  t.notOk(isHealed(core));
  core.durable(persist!.ticket);
  t.ok(isHealed(core));
});

t.test('a quarantine does not end while the log is being restarted', async (t) => {
  const core = emptied();
  const append = refetching(core, 0);
  append(3);
  const { persist } = core.drain();
  t.match(persist, { resetTo: { index: 0 }, first: 1, last: 3 });
  append(3);
  const { persist: next } = core.drain();
  t.equal(core.durableIndex, 0);
  t.notOk(isHealed(core), 'a crash now would find the damage again');
  core.durable(persist!.ticket);
  t.ok(isHealed(core));
  t.equal(next!.last, 6);
});

t.test('a quarantine does not end before the term in which the leader answered is durable', async (t) => {
  const core = shortened();
  core.receive(3, { kind: 'heartbeat', term: 3, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 });
  core.receive(3, { kind: 'refetch', term: 3, nonce: 7, index: 5 });
  const entries = [1, 1, 1, 1, 1, 3].map((term) => ({ term, kind: EntryKind.batch, sizeBytes: 40 }));
  core.receive(3, { kind: 'append', term: 3, prevIndex: 0, prevTerm: 0, last: 6, commit: 0, entries });
  const { persist } = core.drain();
  t.match(persist, { hardState: { term: 3 }, first: 6 });
  t.equal(core.durableIndex, 5);
  t.notOk(isHealed(core));
  core.durable(persist!.ticket);
  t.ok(isHealed(core));
});

t.test('a node that knows where its log ended votes as that log would', async (t) => {
  const grants = (lastIndex: number, lastTerm: number): boolean => {
    const core = startedInTerm0();
    core.enterQuarantine({
      nonce: 7,
      isDamaged: true,
      ending: { index: 5, term: 2, isExact: true, isSeen: true },
    });
    core.receive(2, { kind: 'voteRequest', term: 4, lastIndex, lastTerm, pre: false, transfer: false });
    return core.vote === 2;
  };
  t.strictSame([grants(9, 1), grants(4, 2), grants(5, 2), grants(1, 3)], [false, false, true, true]);
});

t.test('no leader replaces a log that is being repaired', async (t) => {
  const core = startedInTerm0();
  core.enterQuarantine({
    nonce: 7,
    isDamaged: true,
    ending: { index: 2, term: 1, isExact: true, isSeen: true },
  });
  t.ok(core.keepDamagedLog(true));
  core.receive(2, { kind: 'heartbeat', term: 1, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 });
  core.receive(2, { kind: 'refetch', term: 1, nonce: 7, index: 0 });
  t.notOk(core.beginInstall({ index: 9, term: 1, config: core.config, configIndex: 0 }));
  t.equal(core.drain().persist!.resetTo, null);
  const termRuns = [{ first: 1, term: 1 }];
  core.logRebuilt({ prevIndex: 0, prevTerm: 0, lastIndex: 2, termRuns, sizes: [40, 40], configs: [] });
  t.strictSame([core.lastIndex, core.durableIndex, core.keepDamagedLog(true)], [2, 2, false]);
});
