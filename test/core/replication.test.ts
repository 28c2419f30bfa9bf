// @shares-process
import t from '../support/tap.ts';
import { EntryKind, type Append } from '../../lib/core/types.ts';
import { Trio } from './support/trio.ts';

t.test('acks from an earlier term of the same leader do not count', async (t) => {
  const trio = new Trio(false);
  const leader = trio.lead();
  const { term } = leader;
  leader.stepDown();
  trio.lead();
  t.ok(leader.term > term);
  const index = leader.propose(40);
  trio.turn(1);
  t.equal(leader.durableIndex, index);
  const ack = {
    kind: 'appendAck',
    match: index,
    rejected: false,
    prevIndex: 0,
    hintIndex: 0,
    hintTerm: 0,
  } as const;
  // Another leader may have replaced what stood there.
  trio.receive(2, 1, { ...ack, term });
  t.ok(leader.commitIndex < index);
  trio.receive(2, 1, { ...ack, term: leader.term });
  t.equal(leader.commitIndex, index);
});

t.test('entries replaced within a turn are written from the first changed one on', async (t) => {
  const trio = new Trio(false);
  const { term, lastIndex } = trio.lead();
  const follower = trio.core(2);
  const append = (of: number, prevIndex: number): Append => ({
    kind: 'append',
    term: of,
    prevIndex,
    prevTerm: term,
    last: prevIndex + 1,
    commit: 0,
    entries: [{ term: of, kind: EntryKind.batch, sizeBytes: 40 }],
  });
  follower.receive(1, append(term, lastIndex));
  follower.drain();
  // A process that stood still hears of two leaders in one turn.
  follower.receive(1, append(term, lastIndex + 1));
  follower.receive(3, append(term + 1, lastIndex));
  t.match(follower.drain().persist, { first: lastIndex + 1, last: lastIndex + 1 });
});
