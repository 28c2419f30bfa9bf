// @shares-process
import t from '../support/tap.ts';
import type { Effects, Persist } from '../../lib/core/effects.ts';
import type { RaftCore } from '../../lib/core/raft-core.ts';
import { EntryKind } from '../../lib/core/types.ts';
import { Trio } from './support/trio.ts';

/** A leader, and a follower that has everything it has. */
function pair(): { trio: Trio; leader: RaftCore; follower: RaftCore } {
  const trio = new Trio(false);
  const leader = trio.lead();
  return { trio, leader, follower: trio.core(2) };
}

/** The follower takes an entry of `term` behind `prevIndex`. */
function append(follower: RaftCore, from: number, term: number, prevIndex: number): Effects {
  follower.receive(from, {
    kind: 'append',
    term,
    prevIndex,
    prevTerm: follower.termAt(prevIndex),
    commit: 0,
    last: prevIndex + 1,
    entries: [{ term, kind: EntryKind.batch, sizeBytes: 40 }],
  });
  return follower.drain();
}

const acks = ({ messages }: Effects): unknown[] =>
  messages.filter(({ message }) => message.kind === 'appendAck').map(({ message }) => message);

t.test('a write carries the ack that the follower will send for it', async (t) => {
  const { leader, follower } = pair();
  const { term, lastIndex } = leader;
  const { persist } = append(follower, leader.state.id, term, lastIndex);
  t.strictSame(persist!.ack, { to: leader.state.id, term, match: lastIndex + 1 });
  t.notOk(follower.awaitsDisk, 'the ack can leave without it');

  follower.durable(persist!.ticket, persist!.ticket);
  t.strictSame(acks(follower.drain()), [], 'it has left');
});

t.test('the node sends an ack that the log could not send', async (t) => {
  const { leader, follower } = pair();
  const { term, lastIndex } = leader;
  const first = append(follower, leader.state.id, term, lastIndex).persist!;
  const second = append(follower, leader.state.id, term, lastIndex + 1).persist!;
  follower.durable(second.ticket, first.ticket);
  t.match(acks(follower.drain()), [{ match: lastIndex + 2 }]);
});

t.test('a write with which the follower enters a new term carries no ack', async (t) => {
  const { leader, follower } = pair();
  const { term, lastIndex } = leader;
  // Nothing of the new term may be said before the term is on the disk, not of the writes behind it either.
  const entering = append(follower, 3, term + 1, lastIndex).persist!;
  const behind = append(follower, 3, term + 1, lastIndex + 1).persist!;
  t.strictSame([entering.ack, behind.ack], [null, null]);
  t.ok(follower.awaitsDisk);
  follower.durable(behind.ticket);
  t.match(acks(follower.drain()), [{ term: term + 1, match: lastIndex + 2 }]);
  const next: Persist = append(follower, 3, term + 1, lastIndex + 2).persist!;
  t.match(next.ack, { to: 3, term: term + 1 });
});

t.test('an ack sent in an earlier term does not count in a later one', async (t) => {
  const { leader, follower } = pair();
  const { term, lastIndex } = leader;
  const old = append(follower, leader.state.id, term, lastIndex).persist!;
  // A new leader replaces the entry before the disk has it.
  const replacing = append(follower, 3, term + 1, lastIndex).persist!;
  follower.durable(replacing.ticket, old.ticket);
  t.match(acks(follower.drain()), [{ term: term + 1, match: lastIndex + 1 }]);
});

t.test('writes of a node in quarantine carry no ack', async (t) => {
  const { leader, follower } = pair();
  const { term, lastIndex } = leader;
  follower.enterQuarantine({ nonce: 7 });
  follower.receive(leader.state.id, { kind: 'refetch', term, nonce: 7, index: lastIndex + 1 });
  const { persist } = append(follower, leader.state.id, term, lastIndex);
  t.equal(persist!.ack, null);
  t.ok(follower.awaitsDisk);
});
