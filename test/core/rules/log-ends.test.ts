// @shares-process
import t from '../../support/tap.ts';
import { type DamagedEnd, endToReport, type StoredEnd } from '../../../lib/core/recovery/log-ends.ts';
import type { Loss } from '../../../lib/core/recovery/quarantine.ts';
import { LoneCore, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';

const LOWER_BOUND: DamagedEnd = { index: 2, term: 1, isExact: false, isSeen: false };
const SEEN: DamagedEnd = { ...LOWER_BOUND, isSeen: true };
const EXACT: DamagedEnd = { ...LOWER_BOUND, isExact: true };
const EMPTY_LOG = { prevIndex: 0, prevTerm: 0, termRuns: [], lastIndex: 0, sizes: [], configs: [] };
const LATER = { end: { index: 3, term: 2 }, term: 2 };

const damaged = (ending: DamagedEnd, loss: Partial<Loss> = {}): LoneCore =>
  new LoneCore({}, EMPTY_LOG).quarantine({ isDamaged: true, ending, ...loss });
const withoutVotes = (loss: Partial<Loss> = {}): LoneCore =>
  new LoneCore().quarantine({ lacksOnlyVotes: true, ...loss });

/** Returns the step that follows once the disk has what the core has asked for. */
function settled(n: LoneCore): ReturnType<LoneCore['step']> {
  n.step();
  return n.flush().step();
}

t.test('a member reports an end only as far as it can vouch for it', async (t) => {
  const [last, end] = [
    { index: 1, term: 1 },
    { index: 2, term: 1 },
  ];
  const report = (stored: Partial<StoredEnd>): unknown =>
    Object.values(endToReport({ mark: 'none', isDamaged: false, last, ending: null, ...stored }));
  t.strictSame(report({}), [last, true]);
  t.strictSame(report({ mark: 'votes' }), [last, false]);
  t.strictSame(report({ mark: 'entries' }), [null, false]);
  t.strictSame(report({ isDamaged: true }), [null, false]);
  t.strictSame(report({ isDamaged: true, ending: LOWER_BOUND }), [end, false]);
  t.strictSame(report({ isDamaged: true, ending: SEEN }), [end, true]);
  t.strictSame(report({ isDamaged: true, ending: EXACT }), [end, true]);
  t.strictSame(report({ isDamaged: true, ending: EXACT, mark: 'votes' }), [end, false]);
  const snapshot = { index: 9, term: 1 };
  t.strictSame(report({ isDamaged: true, ending: EXACT, last: snapshot }), [snapshot, true]);
});

for (const [kind, start] of Object.entries({
  'a lower bound': (loss?: Partial<Loss>) => damaged(LOWER_BOUND, loss),
  'no vote file': withoutVotes,
})) {
  t.test(`a node with ${kind} needs the end of every member`, async (t) => {
    const n = start();
    t.strictSame(settled(n), { kind: 'ask', silent: [1, 3] });
    t.strictSame(settled(n.report(1).report(3, { end: null })), { kind: 'ask', silent: [3] });
    t.notOk(n.grants({ lastIndex: 9, lastTerm: 1 }));
    t.equal(n.heartbeat().step(), null, 'unless it has a leader');
  });

  t.test(`a node with ${kind} waits if every copy of an entry may be lost`, async (t) => {
    const n = start().report(1).report(3, { isExact: false });
    t.strictSame(settled(n), { kind: 'inDoubt', others: [3] });
    t.notOk(n.grants({ lastIndex: 9, lastTerm: 1 }));
    t.equal(n.core.term, 1, 'and changes nothing, so that the files can be put back');
    t.match(settled(n.report(3)), { kind: /rebuild|unmark/ }, 'until the other node is certain');
  });

  rule(`a node with ${kind} is in doubt for that reason alone`, {
    holds: (n) => n.report(1).report(3).step()?.kind === 'inDoubt',
    yes: { 'as the only voter': () => start({ config: { ...THREE, voters: [2] } }) },
    no: {
      'as one of two voters': () => start({ config: { ...THREE, voters: [2, 3] } }),
      'as a learner': () => start({ config: { ...THREE, voters: [3] } }),
    },
  });
}

t.test('a log with an exact end is rebuilt without the ends of others', async (t) => {
  const step = { kind: 'rebuild', end: { index: 2, term: 1 } };
  t.strictSame(damaged(EXACT).step(), step);
  t.strictSame(damaged(EXACT).report(1, LATER).report(3).heartbeat().step(), step);
  const abandoned = damaged(EXACT).do((core) => core.abandonRepair());
  t.equal(abandoned.step(), null);
});

t.test(
  'a log with a lower bound is rebuilt up to the most up-to-date end, once its term is durable',
  async (t) => {
    const n = damaged(LOWER_BOUND)
      .report(1, LATER)
      .report(3, { end: { index: 9, term: 1 } });
    t.throws(() => n.core.logRebuilt(EMPTY_LOG), { code: 'LOG_RANGE' });
    t.strictSame([n.step(), n.core.term], [null, 2]);
    t.strictSame(n.flush().step(), { kind: 'rebuild', end: LATER.end });
    t.notOk(n.grants({ lastIndex: 9, lastTerm: 1 }));
    t.ok(n.grants({ lastIndex: 3, lastTerm: 2 }));
  },
);

t.test('the lower bound itself counts as an end', async (t) => {
  const behind = { end: { index: 1, term: 1 } };
  const n = damaged(LOWER_BOUND).report(1, behind).report(3, behind);
  t.strictSame(n.step(), { kind: 'rebuild', end: { index: 2, term: 1 } });
});

t.test('a log whose last block is whole, as after a power cut, is never in doubt', async (t) => {
  const n = damaged(SEEN).report(1, { isExact: false }).report(3, { isExact: false });
  t.match(n.step(), { kind: 'rebuild' });
});

t.test('a node without its vote file continues in a term in which it cannot have voted', async (t) => {
  const n = withoutVotes().report(1).report(3, { term: 5 });
  t.strictSame([n.step(), n.core.term], [null, 6]);
  t.strictSame([n.flush().step(), n.core.term], [{ kind: 'unmark' }, 6]);
  n.core.markCleared();
  t.strictSame([n.core.quarantined, n.step()], [false, null]);
});

rule('a node without its vote file leaves its quarantine', {
  given: () => withoutVotes(),
  holds: (n) => settled(n)?.kind === 'unmark',
  yes: {
    'if no log is further than its own': (n) => n.report(1).report(3, { end: { index: 1, term: 1 } }),
    'even if a leader appears meanwhile': (n) =>
      n
        .report(1)
        .report(3)
        .do(() => settled(n))
        .heartbeat(3),
  },
  no: {
    'if another log is longer': (n) => n.report(1).report(3, { end: { index: 3, term: 1 } }),
    'if another log is newer': (n) => n.report(1).report(3, { end: { index: 2, term: 2 }, term: 2 }),
    'while it installs a snapshot': (n) => n.report(1).report(3).install(),
    'if it has lost more than that file': () => new LoneCore().quarantine().report(1).report(3),
  },
});

t.test('a node without its vote file counts only its durable entries', async (t) => {
  const n = withoutVotes()
    .report(1)
    .report(3, { end: { index: 3, term: 1 } });
  t.strictSame(settled(n), { kind: 'behind' });
  n.heartbeat().refetch(9).append([2]).timeOut();
  t.equal(n.step(), null);
  t.strictSame(n.flush().step(), { kind: 'unmark' });
});

t.test('a cleared mark does not end a quarantine that has begun since', async (t) => {
  const n = withoutVotes().report(1).report(3);
  t.strictSame(settled(n), { kind: 'unmark' });
  n.quarantine().core.markCleared();
  t.ok(n.core.quarantined);
});
