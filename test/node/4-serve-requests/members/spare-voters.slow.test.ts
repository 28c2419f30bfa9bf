// @shares-process
// How many voters may fail, beside a count that tries out every way in which they can.
import t from '../../../support/tap.ts';
import {
  areSafeCopies,
  canElect,
  canRead,
  canWrite,
  majority,
  zonesOf,
} from '../../../../lib/core/quorum.ts';
import type { Config, NodeId } from '../../../../lib/core/types.ts';
import { spareVoters } from '../../../../lib/node/4-serve-requests/members/quorum-view.ts';

const MOST_VOTERS = 5;
const ZONES = [undefined, 'a', 'b', 'c'];

/** Returns every way to put so many nodes into zones, without those that only swap nodes. */
function placesOf(count: number, from = 0): (string | undefined)[][] {
  if (count === 0) return [[]];
  return ZONES.slice(from).flatMap((zone, i) => placesOf(count - 1, from + i).map((rest) => [zone, ...rest]));
}

function* configsOf(count: number): Generator<Config> {
  const voters = Array.from({ length: count }, (_, i) => i + 1);
  for (const places of placesOf(count)) {
    const members = places.map((zone, i) => ({
      id: i + 1,
      peerAddress: '',
      ...(zone === undefined ? {} : { zone }),
    }));
    const config = { voters, outgoing: [], learners: [], learnersNext: [], members };
    for (let copies = 1; copies <= count; copies++) {
      if (!areSafeCopies(count, copies)) continue;
      for (let zones = 1; zones <= Math.max(1, Math.min(copies, zonesOf(voters, members).size)); zones++)
        yield { ...config, copies, zones };
    }
  }
}

/** Sets of nodes are bits. Returns how many there are. */
function sizeOf(set: number): number {
  let size = 0;
  for (let rest = set; rest > 0; rest &= rest - 1) size++;
  return size;
}

const has = (set: number, id: NodeId): boolean => ((set >> (id - 1)) & 1) === 1;

/** Returns how many nodes of `up` may go in the worst case, or negative how many must come at least. */
function spareIn(up: number, all: number, works: (set: number) => boolean): number {
  let spare = works(up) ? sizeOf(up) - 1 : -Infinity;
  for (let set = 0; set <= all; set++) {
    if ((set & ~all) !== 0) continue;
    if (works(up) && (set | up) === up && !works(set)) spare = Math.min(spare, sizeOf(up) - sizeOf(set) - 1);
    if (!works(up) && (set & up) === up && works(set)) spare = Math.max(spare, sizeOf(up) - sizeOf(set));
  }
  return spare;
}

/** Remembers which sets of nodes can do everything, and which can continue writing. */
function worksIn(config: Config, all: number): readonly (readonly [all: boolean, writes: boolean])[] {
  return Array.from({ length: all + 1 }, (_, set) => {
    const isIn = (id: NodeId): boolean => has(set, id);
    const writes = canWrite(config, isIn) && canRead(config, isIn);
    return [writes && canElect(config, isIn), writes] as const;
  });
}

t.test('the number of further failures is right for up to five nodes in three zones', async (t) => {
  let checked = 0;
  for (let count = 1; count <= MOST_VOTERS; count++)
    for (const config of configsOf(count)) {
      const all = 2 ** count - 1;
      const works = worksIn(config, all);
      for (let up = 1; up <= all; up++) {
        const isUp = (id: NodeId): boolean => has(up, id);
        const leaders = config.voters.filter(isUp);
        const any = spareIn(up, all, (set) => works[set]![0]);
        const besides = leaders.map((leader) =>
          spareIn(up, all, (set) => !has(set, leader) || works[set]![1]),
        );
        const found = leaders.map((leader) => spareVoters(config, isUp, leader));
        const unnamed = spareVoters(config, isUp);
        checked++;
        if (
          unnamed.any === any &&
          unnamed.besidesLeader === Math.min(...besides) &&
          found.every((spare, i) => spare.any === any && spare.besidesLeader === besides[i])
        )
          continue;
        t.strictSame({ any, besides }, { any: unnamed.any, besides: found }, JSON.stringify({ config, up }));
        return;
      }
    }
  t.ok(checked > 10_000);
});

t.test('the number of further failures is right while the voters are being changed', async (t) => {
  const all = 2 ** MOST_VOTERS - 1;
  let checked = 0;
  for (let old = 1; old <= all; old++)
    for (const copies of [2, 3]) {
      const outgoing = [1, 2, 3, 4, 5].filter((id) => has(old, id));
      const voters = [1, 2, 3];
      for (const outgoingCopies of new Set([majority(outgoing.length), outgoing.length])) {
        const config = {
          voters,
          outgoing,
          learners: [],
          learnersNext: [],
          members: [],
          copies,
          outgoingCopies,
        };
        const works = worksIn(config, all);
        for (let up = 1; up <= all; up++) {
          const spare = spareVoters(config, (id) => has(up, id)).any;
          const any = spareIn(up, all, (set) => works[set]![0]);
          // Those that must come back may be different ones for each half.
          const isRight = any >= 0 ? spare === any : spare < 0 && spare >= any;
          checked++;
          if (isRight) continue;
          t.equal(spare, any, JSON.stringify({ config, up }));
          return;
        }
      }
    }
  t.ok(checked > 1_000);
});
