/** The scopes of the search. docs/internals/testing.md says what they all leave out. */
import type { NodeId } from '../../../lib/core/types.ts';
import type { Input, LossKind } from './inputs.ts';
import type { Event, Scope, Setup } from './scope.ts';

const ALL = [1, 2, 3];
const FOUR = [1, 2, 3, 4];
const CAMPAIGN: Input = { kind: 'campaign' };
const WRITE: Input = { kind: 'write' };
const READ: Input = { kind: 'read' };
const CRASH: Input = { kind: 'crash' };
const SNAPSHOT: Input = { kind: 'snapshot' };
/** The leader's answer to an earlier loss of node 2, when its log had one entry. */
const STALE_REFETCH: Input = {
  kind: 'receive',
  from: 1,
  to: 2,
  message: { kind: 'refetch', term: 1, nonce: 99, index: 1 },
  last: null,
  amendment: null,
};
const DISCONNECT: Input = { kind: 'disconnect', peer: 2 };
const ADOPTION: Event = { times: 1, nodes: ALL, inputs: [], adopts: true };

const upTo = (times: number, nodes: readonly NodeId[], ...inputs: Input[]): Event => ({
  times,
  nodes,
  inputs,
});
const once = (nodes: readonly NodeId[], ...inputs: Input[]): Event => upTo(1, nodes, ...inputs);
const heartbeat = (peer: NodeId): Input => ({ kind: 'heartbeat', peer });
const amend = (index: number): Input => ({ kind: 'amend', index });
const lose = (loss: LossKind, entries = 0): Input => ({ kind: 'lose', loss, entries });
const change = (voters: readonly NodeId[], learners: readonly NodeId[] = [], copies?: number): Input => ({
  kind: 'change',
  target: { voters, learners, members: [], copies },
});

/** Nodes 1 and 2 have committed an entry, of which node 3 has heard nothing. */
const thirdLags = (s: Setup): Setup => s.input(1, WRITE).settle(1, 2).drop();

/** Node 3 wins term 2 with the vote of node 2. Node 1 has not heard of that yet, and node 2 has no entry of it. */
const thirdWins = (s: Setup): Setup => s.input(3, CAMPAIGN).deliver(3, 2).deliver(2, 3);

/** Many guards matter only where logs conflict or a change is unfinished, which a search from a settled cluster reaches late. */
const UNTIDY_STATES: Readonly<Record<string, (s: Setup) => unknown>> = {
  // Node 1 still leads term 1 with the log [1 1 1]. Node 3 leads term 2, and has committed [1 2 2] with node 2.
  'diverging logs': (s) =>
    thirdWins(s.input(1, WRITE).input(1, WRITE).drop()).input(3, WRITE).settle(2, 3).drop(),
  // Node 2 leads term 2 with the log [1 1 2], and does not know that node 1 has committed entry 2. Node 3 has [1].
  'a leader that has not committed': (s) =>
    thirdLags(s).input(2, CAMPAIGN).deliver(2, 3).deliver(3, 2).drop(),
  // Node 2 is being demoted. It has the joint configuration, but node 3, without which that cannot be committed, has not.
  'a joint configuration': (s) =>
    s
      .input(1, change([1, 3], [2]))
      .settle(1, 2)
      .drop(),
};

/** The first states have no messages on their way, so a leader needs a heartbeat to resume replication. */
const HEARTBEAT = once(ALL, ...ALL.map(heartbeat));

/** Each of these is searched from each untidy state. */
const UNTIDY_EVENTS: Readonly<Record<string, Scope>> = {
  'an election': { splitsAppends: true, events: [HEARTBEAT, once(ALL, CAMPAIGN)] },
  'a write and a read': { events: [HEARTBEAT, once(ALL, WRITE), once(ALL, READ)] },
  'a crash and delayed fsync': {
    slowDisks: [1],
    logAcks: true,
    events: [HEARTBEAT, once(ALL, CAMPAIGN), once([1], CRASH)],
  },
  'a snapshot': {
    hasNarrowWindow: true,
    events: [{ ...HEARTBEAT, times: 2 }, once(ALL, SNAPSHOT), once(ALL, WRITE), once(ALL, CRASH)],
  },
  'a damaged log': {
    events: [HEARTBEAT, once(ALL, CAMPAIGN), once(ALL, lose('knownEnd'), lose('unknownEnd', 1))],
  },
  'a change of members': { events: [HEARTBEAT, once(ALL, CAMPAIGN), once(ALL, change([2], [1, 3]))] },
};

const UNTIDY_SCOPES = Object.entries(UNTIDY_STATES).flatMap(([state, given]) =>
  Object.entries(UNTIDY_EVENTS).map(
    ([events, scope]) => [`${state}, then ${events}`, { ...scope, given }] as const,
  ),
);

export const SCOPES: Readonly<Record<string, Scope>> = {
  ...Object.fromEntries(UNTIDY_SCOPES),

  // --- elections and replication ---
  'a write and a read': { events: [once(ALL, CAMPAIGN), once(ALL, WRITE), once(ALL, READ)] },
  'a write, a crash and delayed fsync': {
    slowDisks: ALL,
    events: [once(ALL, CAMPAIGN), once(ALL, WRITE), once(ALL, CRASH)],
  },
  'two writes and acks from the log': {
    slowDisks: [2],
    logAcks: true,
    events: [once([3], CAMPAIGN), upTo(2, [1], WRITE), once([2], CRASH), once([1], heartbeat(2))],
  },
  'a crash of a slow leader and two elections': {
    slowDisks: [1],
    given: (s) => s.input(1, WRITE).drop(),
    events: [once([3], CAMPAIGN), once([1, 2], CAMPAIGN), once([1], CRASH)],
  },
  'two candidates and a crash of their voter': {
    slowDisks: [1],
    events: [once([2], CAMPAIGN), once([3], CAMPAIGN), once([1], CRASH)],
  },
  'figure 8': {
    splitsAppends: true,
    given: (s) => thirdWins(s.input(1, WRITE).drop()).deliver(3, 1),
    events: [once([1], CAMPAIGN), once([3], CAMPAIGN)],
  },
  'a beaten candidate with a stale entry': {
    slowDisks: [1, 2],
    given: (s) => {
      s.input(1, WRITE).deliver(1, 2).settle(2).input(1, CRASH).drop();
      s.input(2, CAMPAIGN).input(3, CAMPAIGN).deliver(3, 1).settle(1).deliver(1, 3).drop();
    },
    events: [once([3], heartbeat(2)), once([1, 2], CAMPAIGN)],
  },
  'reordered and repeated appends': {
    reorders: true,
    splitsAppends: true,
    events: [upTo(2, [1], WRITE), once([1], DISCONNECT), once([2], CRASH)],
  },
  'two reads': { events: [once([3], CAMPAIGN), upTo(2, [1, 2], READ)] },
  'overlapping read rounds': {
    overlapsRounds: true,
    reorders: true,
    events: [once([3], CAMPAIGN), upTo(2, [1], READ)],
  },
  'pre-votes': { given: thirdLags, events: [upTo(2, ALL, { kind: 'timeout' })] },
  snapshots: {
    hasNarrowWindow: true,
    given: (s) => s.input(1, change(ALL)).settle(1, 2).drop(),
    events: [once(ALL, CAMPAIGN), once(ALL, SNAPSHOT), once([3], CRASH), once([1], heartbeat(3))],
  },
  amendments: {
    given: (s) => s.input(1, WRITE).settle(1, 2),
    events: [once([2], CAMPAIGN), once([1], amend(2)), once([1], heartbeat(3))],
  },
  'a compacted amendment': {
    given: (s) => s.input(1, WRITE).settle(1, 2, 3).input(1, amend(2)).settle(1, 2).drop(),
    events: [once([2], CAMPAIGN), once([1], amend(3)), once([1, 2], SNAPSHOT), once([1], heartbeat(3))],
  },
  'a rewind': {
    events: [
      once(ALL, CAMPAIGN),
      once([1], WRITE),
      once([2], SNAPSHOT),
      once([2], { kind: 'rewind', index: 1 }),
    ],
  },

  'a snapshot of entries that the follower has': {
    given: (s) => thirdLags(s.input(1, WRITE).settle(1, 2, 3).input(1, SNAPSHOT)),
    events: [once([1], { kind: 'shortcut', peer: 2 }), once([2], SNAPSHOT, CRASH), once([2, 3], CAMPAIGN)],
  },

  // --- quorums ---
  'a change of members and an election': {
    events: [once(ALL, change([1], [2, 3]), change([2, 3])), once(ALL, CAMPAIGN)],
  },
  'rival changes of members': {
    given: (s) => thirdWins(s.input(1, change([1], [2, 3])).drop()),
    events: [once([3], change([3], [1, 2])), once([1], CAMPAIGN)],
  },
  'a learner that reads and is promoted': {
    isLarge: true,
    learners: [4],
    events: [once([3], CAMPAIGN), once([1], change([1, 4], [2, 3])), once([4], READ)],
  },
  'four voters and two candidates': {
    voters: FOUR,
    copies: 3,
    events: [once([3], CAMPAIGN), once([4], CAMPAIGN)],
  },
  'four voters and two changes of copies': {
    isLarge: true,
    voters: FOUR,
    events: [once(FOUR, CAMPAIGN), once([1], change(FOUR, [], 2)), once(FOUR, change(FOUR, [], 4))],
  },
  'five voters and two copies': {
    voters: [...FOUR, 5],
    copies: 2,
    given: thirdLags,
    events: [once([2, 5], CAMPAIGN)],
  },

  // --- recovery ---
  'a log with an unknown end and delayed fsync': {
    isLarge: true,
    slowDisks: ALL,
    events: [once(ALL, CAMPAIGN), once(ALL, WRITE), once(ALL, lose('unknownEnd'), lose('unknownEnd', 1))],
  },
  'a follower with an unknown end and delayed fsync': {
    slowDisks: [1, 2],
    events: [once([2, 3], CAMPAIGN), once([1], WRITE), once([2], lose('unknownEnd', 1))],
  },
  'two damaged logs': {
    isLarge: true,
    events: [once(ALL, CAMPAIGN), once(ALL, WRITE), upTo(2, ALL, lose('knownEnd'), lose('unknownEnd', 1))],
  },
  'damage to both copies of an entry': {
    given: thirdLags,
    events: [
      once(ALL, CAMPAIGN),
      once([1], lose('knownEnd'), lose('seenEnd'), lose('unknownEnd', 1)),
      once([2], lose('knownEnd'), lose('unknownEnd', 1), lose('wholeLog')),
    ],
  },
  'a log that the leader replaces': {
    splitsAppends: true,
    slowDisks: [2],
    given: thirdLags,
    events: [
      once([3], CAMPAIGN),
      once([2], lose('wholeLog')),
      once([2], CRASH),
      upTo(2, [1], heartbeat(2)),
      once([2], STALE_REFETCH),
    ],
  },
  "a vote after the leader's answer": {
    given: thirdLags,
    events: [once([2], lose('unknownEnd', 1)), upTo(2, [1], heartbeat(2)), once([3], CAMPAIGN)],
  },
  'a damaged log behind a later term': {
    slowDisks: [1],
    given: (s) => thirdWins(s).settle(2, 3).drop(),
    events: [once([1], lose('unknownEnd')), once([1], CRASH), once(ALL, CAMPAIGN)],
  },
  'a snapshot and a damaged log': {
    slowDisks: [3],
    given: (s) => thirdLags(s).input(1, SNAPSHOT),
    events: [once([3], lose('knownEnd')), once([2], CAMPAIGN), once([2], SNAPSHOT), once([1], heartbeat(3))],
  },
  'damage and adoption in two elections': {
    given: thirdLags,
    events: [upTo(2, ALL, CAMPAIGN), once([1, 2], lose('knownEnd')), ADOPTION],
  },
  'a write, damage and adoption on any node': {
    isLarge: true,
    events: [upTo(2, ALL, CAMPAIGN), once(ALL, WRITE), once(ALL, lose('knownEnd')), ADOPTION],
  },
  'adoption of diverging logs': {
    given: (s) => {
      thirdWins(s.input(1, WRITE).input(1, WRITE).drop()).input(3, WRITE).settle(2, 3).drop();
    },
    events: [once(ALL, CAMPAIGN), upTo(2, [1, 2], CRASH), ADOPTION],
  },
  'adoption by a follower of a running leader': {
    isLarge: true,
    splitsAppends: true,
    given: (s) => {
      thirdWins(s.input(1, WRITE).drop()).deliver(3, 1).drop();
      s.input(1, CAMPAIGN).deliver(1, 2).deliver(2, 1);
    },
    events: [once([2], { kind: 'timeout' }), { ...ADOPTION, nodes: [2] }, once([1], heartbeat(2))],
  },
  'damage and a membership change in two elections': {
    isLarge: true,
    events: [upTo(2, ALL, CAMPAIGN), once(ALL, change([1, 2], [3])), once(ALL, lose('unknownEnd', 1))],
  },
  'lost vote files': {
    given: thirdLags,
    events: [
      once(ALL, CAMPAIGN),
      once([1], lose('voteFile'), lose('voteFile', 1)),
      once([2], lose('voteFile', 1)),
    ],
  },
  'a lost vote and two candidates': {
    given: (s) => s.input(1, CAMPAIGN).input(3, CAMPAIGN),
    events: [once([2], lose('voteFile'))],
  },
  'older files and a deposed leader': {
    given: (s) => thirdWins(s).settle(2, 3).drop(),
    events: [once([2], lose('olderFiles', 1)), once([1], WRITE), once([1], READ), once([1, 3], heartbeat(2))],
  },
  'a forgotten term and a read': {
    keepsMark: true,
    given: (s) => thirdWins(s).settle(2, 3).drop(),
    events: [once([2], lose('forgottenTerm', 1)), once([1], READ), once([1, 3], heartbeat(2))],
  },
  'a loss that only the leader can notice': {
    given: thirdLags,
    events: [once([2], lose('noTrace', 1)), upTo(2, [1], DISCONNECT), once([2], CRASH)],
  },
  'a noticed loss and an election': {
    given: (s) => {
      thirdLags(s).input(2, lose('noTrace', 1)).input(1, DISCONNECT);
      s.deliver(1, 2).deliver(2, 1).deliver(1, 2);
    },
    events: [once(ALL, CAMPAIGN)],
  },
  'the only voter with an unknown end': {
    voters: [1],
    learners: [2],
    events: [
      once([1], CAMPAIGN),
      upTo(2, [1], WRITE),
      once([1], lose('unknownEnd', 1), lose('voteFile', 1), lose('seenEnd')),
    ],
  },
};
