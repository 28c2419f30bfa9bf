// @shares-process
import t from '../../support/tap.ts';
import { GrowingPause } from '../../../lib/node/5-leadership/growing-pause.ts';
import {
  type Demands,
  rankSuccessors,
  Reach,
  type VoterFacts,
} from '../../../lib/node/5-leadership/rank-successors.ts';

type Differences = Partial<VoterFacts>;

const FIT: Omit<VoterFacts, 'id'> = {
  priority: 0,
  connectedMs: 60_000,
  link: 'working',
  reach: Reach.withoutLeader,
  hasPassedSurvey: false,
  match: 1000,
  isReplicating: true,
  isUpToDate: true,
  isLagging: false,
  inflightBytes: 0,
  silentMs: 0,
  isSilent: false,
  backlogMs: 0,
  missingMs: 0,
  appliedIndex: 1000,
  isStopping: false,
  hasSpace: true,
  freeBytes: 1e9,
  hasState: true,
  isBlocked: false,
  isUnwell: false,
  wellTimeouts: 60,
};

/** Returns the indexes of `voters`, best first. */
function rank(voters: readonly Differences[], demands?: Demands): number[] {
  return rankSuccessors(
    voters.map((voter, id) => ({ ...FIT, ...voter, id })),
    demands,
  ).map(({ id }) => id);
}

/** Each voter is better than all those in later rows. */
const BEST_FIRST: readonly (readonly Differences[])[] = [
  [{}],
  [{ match: 999 }],
  [{ connectedMs: 5000 }],
  [{ isUnwell: true }],
  [{ match: 500 }],
  [{ backlogMs: 400 }],
  [{ link: 'lossy' }],
  [{ reach: Reach.writes }],
  [{ backlogMs: 1000 }, { missingMs: 1000 }],
  [{ hasSpace: false }],
  [{ reach: Reach.election }],
  [{ isBlocked: true }, { hasState: false }],
  [{ isReplicating: false }, { isSilent: true }, { link: 'slow' }],
  [{ isLagging: true }],
  [{ reach: Reach.tooFew }],
  [{ link: 'failed' }, { isStopping: true }],
];

t.test('voters are ranked by their worst flaw, and none is left out', async (t) => {
  for (const [row, betters] of BEST_FIRST.entries())
    for (const better of betters) {
      const misplaced = BEST_FIRST.slice(row + 1)
        .flat()
        .filter((worse) => rank([worse, better]).join() !== '1,0' || rank([better, worse]).join() !== '0,1');
      t.strictSame(misplaced, [], JSON.stringify(better));
    }
  t.strictSame(rank([]), []);
});

const PAIRS: Record<string, [worse: Differences, better: Differences]> = {
  'a second flaw decides between equal first flaws': [
    { hasSpace: false, link: 'lossy' },
    { hasSpace: false },
  ],
  'a short backlog does not count': [{ match: 999 }, { backlogMs: 200 }],
  'the shorter of two long backlogs wins': [{ backlogMs: 9000 }, { backlogMs: 2000, match: 999 }],
  'silence may hide a backlog': [{ silentMs: 280, match: 999 }, { backlogMs: 400 }],
  'nodes that started together are equally cold': [{ connectedMs: 5900, match: 999 }, { connectedMs: 5000 }],
  'all warm nodes are equal': [{ connectedMs: Infinity, match: 999 }, { connectedMs: 30_000 }],
  'a warm node must have answered recently': [{ silentMs: 60, match: 999 }, { connectedMs: 0 }],
  'a warm node must lack few bytes': [{ inflightBytes: 2 << 20, match: 999 }, { connectedMs: 0 }],
};

t.test('small differences and combinations', async (t) => {
  for (const [name, pair] of Object.entries(PAIRS)) t.strictSame(rank(pair), [1, 0], name);
});

t.test('a reason excludes voters, and its preference counts after the flaws', async (t) => {
  const voters = [
    { priority: 0 },
    { priority: 9, backlogMs: 5000 },
    { priority: 1 },
    { priority: 2, match: 1 },
  ];
  t.strictSame(
    rank(voters, { requires: ({ priority }) => priority > 0, prefers: ({ priority }) => priority }),
    [3, 2, 1],
  );
});

t.test('a pause grows up to its limit, and starts again after a calm period', async (t) => {
  const pause = new GrowingPause({ first: 5, growth: 2, max: 20, resetAfter: 40 }, 10);
  let nowMs = 0;
  const lengthAfter = (calmMs: number): number => {
    const beganMs = (nowMs += calmMs);
    pause.begin(beganMs);
    while (!pause.isOver(nowMs)) nowMs++;
    return nowMs - beganMs;
  };
  t.ok(pause.isOver(0));
  t.strictSame([0, 0, 0, 0, 199, 200].map(lengthAfter), [50, 100, 200, 200, 200, 50]);
  pause.reset();
  t.equal(lengthAfter(0), 50);
});
