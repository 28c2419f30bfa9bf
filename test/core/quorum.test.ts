// @shares-process
import t from '../support/tap.ts';
import {
  answersNeeded,
  areSafeCopies,
  canElect,
  canRead,
  canWrite,
  isMember,
  majority,
  memberIds,
  readValue,
  voteResult,
  votesNeeded,
  writeValue,
} from '../../lib/core/quorum.ts';
import type { Config } from '../../lib/core/types.ts';
import fc from '../support/fast-check.ts';

const ids = fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { maxLength: 7 });
const config: fc.Arbitrary<Config> = fc.record({
  voters: ids.filter((v) => v.length > 0),
  outgoing: ids,
  learners: ids,
  learnersNext: fc.constant([]),
  members: fc.constant([]),
});
const values = fc.array(fc.integer({ min: 0, max: 5 }), { minLength: 10, maxLength: 10 });

/** The definition: the highest value such that more than half of the voters have reached it. */
function bruteForce(voters: readonly number[], valueOf: (id: number) => number): number {
  if (voters.length === 0) return Infinity;
  let best = -1;
  for (let v = 0; v <= 5; v++)
    if (voters.filter((id) => valueOf(id) >= v).length * 2 > voters.length) best = v;
  return best;
}

t.test('majorities and joint quorums match their definition', async () => {
  await fc.assert(
    fc.property(config, values, (c, v) => {
      const of = (id: number): number => v[id]!;
      const expected = Math.min(bruteForce(c.voters, of), bruteForce(c.outgoing, of));
      return writeValue(c, of) === expected && readValue(c, of) === expected;
    }),
    { numRuns: 2000 },
  );
});

t.test('every write quorum shares a node with every election quorum', async () => {
  await fc.assert(
    fc.property(
      config,
      fc.array(fc.integer({ min: 0, max: 3 }), { minLength: 10, maxLength: 10 }),
      (c, side) => {
        // No node is on both sides.
        const isLeft = (id: number): boolean => side[id] === 1;
        const isRight = (id: number): boolean => side[id] === 2;
        const left = canWrite(c, isLeft) || canElect(c, isLeft) || canRead(c, isLeft);
        return !(left && canElect(c, isRight));
      },
    ),
    { numRuns: 2000 },
  );
});

/** All configurations with up to seven voters, with each number of copies that is safe. */
function* settings(): Generator<Config> {
  for (let n = 1; n <= 7; n++) {
    const voters = Array.from({ length: n }, (_, i) => i + 1);
    const plain: Config = { voters, outgoing: [], learners: [], learnersNext: [], members: [] };
    yield plain;
    for (let copies = 0; copies <= 9; copies++) if (areSafeCopies(n, copies)) yield { ...plain, copies };
  }
}

/** All sets of voters, as the ids they contain. */
function subsets({ voters }: Config): ((id: number) => boolean)[] {
  return Array.from(
    { length: 2 ** voters.length },
    (_, bits) => (id: number) => ((bits >> (id - 1)) & 1) === 1,
  );
}

t.test('quorums are safe for every number of copies, by brute force', (t) => {
  let tried = 0;
  for (const config of settings()) {
    const sets = subsets(config);
    const electing = sets.filter((set) => canElect(config, set));
    const { voters, copies = majority(voters.length) } = config;
    const meets = (a: (id: number) => boolean): boolean =>
      electing.every((b) => voters.some((id) => a(id) && b(id)));
    const name = `${copies} of ${voters.length}`;
    t.ok(electing.every(meets), `${name}: two elections share a voter`);
    t.ok(sets.filter((set) => canWrite(config, set)).every(meets), `${name}: an election knows each write`);
    t.ok(sets.filter((set) => canRead(config, set)).every(meets), `${name}: a read asks each election`);
    // None of them asks for more than it has to.
    const writing = sets.filter((set) => canWrite(config, set));
    const isExact = (set: (id: number) => boolean): boolean => {
      const size = voters.filter(set).length;
      const knows = writing.every((write) => voters.some((id) => write(id) && set(id)));
      return (
        canWrite(config, set) === size >= copies &&
        canElect(config, set) === (knows && size * 2 > voters.length)
      );
    };
    t.ok(sets.every(isExact), `${name}: no more than it takes`);
    tried++;
  }
  t.equal(tried, 7 + 1 + 1 + 2 + 3 + 4 + 5 + 6);
  t.end();
});

t.test('quorum sizes match the figures in the manual', (t) => {
  const figures = [2, 3, 4, 5].map((copies) => [copies, votesNeeded(5, copies), answersNeeded(5, copies)]);
  t.strictSame(figures, [
    [2, 4, 2],
    [3, 3, 3],
    [4, 3, 3],
    [5, 3, 3],
  ]);
  t.notOk(areSafeCopies(5, 1), 'one copy of several');
  t.notOk(areSafeCopies(5, 6), 'more copies than voters');
  t.ok(areSafeCopies(1, 1));
  t.end();
});

t.test('a write needs its copies in the configured number of zones', (t) => {
  const members = ['a', 'a', 'a', 'b', 'b', undefined].map((zone, i) => ({
    id: i + 1,
    peerAddress: '',
    ...(zone === undefined ? {} : { zone }),
  }));
  const voters = members.map(({ id }) => id);
  const config: Config = {
    voters,
    outgoing: [],
    learners: [],
    learnersNext: [],
    members,
    copies: 3,
    zones: 2,
  };
  const has = (...ids: number[]): boolean => canWrite(config, (id) => ids.includes(id));
  t.notOk(has(1, 2, 3), 'one zone');
  t.notOk(has(1, 2, 3, 6), 'a node without a zone counts for none');
  t.notOk(has(1, 4), 'too few copies');
  t.ok(has(1, 2, 4));
  t.ok(has(1, 4, 6), 'it still counts as a copy');
  const match = [9, 9, 8, 7, 3, 9];
  t.equal(
    writeValue(config, (id) => match[id - 1]!),
    7,
    'the second zone has got this far',
  );
  t.equal(
    readValue(config, (id) => match[id - 1]!),
    9,
    'reads do not care',
  );
  t.end();
});

t.test('a number of copies that can no longer be reached can be lowered', (t) => {
  const voters = [1, 2, 3, 4, 5];
  const old: Config = { voters, outgoing: [], learners: [], learnersNext: [], members: [], copies: 4 };
  const joint: Config = { ...old, outgoing: voters, outgoingCopies: 4, copies: 3 };
  const alive = (id: number): boolean => id <= 3;
  t.notOk(canWrite(old, alive));
  t.ok(canWrite(joint, alive));
  // What the joint configuration commits is known to each election, also of nodes that have only the old one.
  const electing = subsets(old).filter((set) => canElect(old, set));
  const writing = subsets(joint).filter((set) => canWrite(joint, set));
  t.ok(writing.every((a) => electing.every((b) => voters.some((id) => a(id) && b(id)))));
  t.end();
});

t.test('voteResult matches the result of trying all possible remaining votes', async () => {
  await fc.assert(
    fc.property(
      config,
      fc.array(fc.constantFrom(true, false, undefined), { minLength: 10, maxLength: 10 }),
      (c, v) => {
        const cast = new Map<number, boolean>();
        v.forEach((vote, id) => vote !== undefined && cast.set(id, vote));
        const wins = (absent: boolean): boolean =>
          [c.voters, c.outgoing].every(
            (half) =>
              half.length === 0 || half.filter((id) => cast.get(id) ?? absent).length * 2 > half.length,
          );
        const expected = wins(false) ? 'won' : wins(true) ? 'open' : 'lost';
        return voteResult(c, cast) === expected;
      },
    ),
    { numRuns: 2000 },
  );
});

t.test('memberIds lists the voters of both halves and the learners, each once', async () => {
  await fc.assert(
    fc.property(config, (c) => {
      const all = [...new Set([...c.voters, ...c.outgoing, ...c.learners])].sort((a, b) => a - b);
      const found = memberIds(c);
      return found.length === all.length && found.every((id, i) => id === all[i] && isMember(c, id));
    }),
  );
});
