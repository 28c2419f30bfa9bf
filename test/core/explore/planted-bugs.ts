/** A search that cannot fail shows nothing. So each scope must find at least one bug that is planted in the sources. */
import { replacedOnce } from '../../sim/known-bugs/changed-copy.ts';
import { coreBugs } from '../../sim/known-bugs/core-bugs.ts';
import type { Invariant } from './invariants.ts';

export interface PlantedBug {
  readonly name: string;
  /** Relative to the package. */
  readonly file: string;
  readonly change: readonly (readonly [from: string, to: string])[];
  /** A name in scopes.ts. */
  readonly scope: string;
  /** The invariant that the shortest trace violates. */
  readonly breaks: Invariant;
}

/** The bugs of the core simulator that no scope can show, by reason. */
export const OUT_OF_SCOPE: Readonly<Record<string, readonly string[]>> = {
  'the cluster stops making progress, but breaks no invariant': [
    'one copy of several is enough for a write',
    'acknowledged bytes are not given back to the window',
    'a removed leader leads on',
    'a joint configuration whose leader died is never left',
    'a node that alone has the entry that removes it does not campaign',
    'a node that was a voter two configurations ago does not campaign',
  ],
  'leases depend on the rates of clocks': [
    'a lease outlives the promises it stands on',
    'a leader that has asked for a transfer keeps its lease',
  ],
  'a turn has only one input': ['a leader elected and deposed in one turn leaves its no-op behind'],
};

/** A bug of the core simulator, by its name. */
function known(name: string): Pick<PlantedBug, 'name' | 'file' | 'change'> {
  const bug = coreBugs.find((candidate) => candidate.name === name);
  if (bug === undefined) throw new Error(`core-bugs.ts has no bug named "${name}"`);
  return { name, file: `lib/core/${bug.file}.ts`, change: bug.change };
}

const bug = (name: string, file: string, from: string, to: string): ReturnType<typeof known> => ({
  name,
  file,
  change: [[from, to]],
});

const LOG_ENDS = 'lib/core/recovery/log-ends.ts';
const QUARANTINE = 'lib/core/recovery/quarantine.ts';
const STEPS = 'lib/core/recovery/steps.ts';

const SNAPSHOT_MATCHES = 's.log.termAt(meta.index) === meta.term';
const NO_TERM_CHECK = bug(
  'an append is taken behind an entry of another term',
  'lib/core/replication.ts',
  'log.termAt(m.prevIndex) !== m.prevTerm',
  'false',
);
const ANY_LOG_WINS = bug(
  'a voter does not compare the logs',
  'lib/core/elections/election.ts',
  's.log.isUpToDate(m.lastIndex, m.lastTerm)',
  'true',
);
const NO_JOINT_PHASE = bug(
  'a change of members skips the joint configuration',
  'lib/core/membership.ts',
  'outgoing: [...old.voters]',
  'outgoing: []',
);

const BUGS_BY_SCOPE: Record<string, readonly (readonly [ReturnType<typeof known>, Invariant])[]> = {
  'diverging logs, then an election': [[NO_TERM_CHECK, 'log matching']],
  'diverging logs, then a write and a read': [
    [known('reads are answered without asking anyone'), 'no stale read'],
  ],
  'diverging logs, then a crash and delayed fsync': [
    [known('logs are compared by length alone'), 'leader completeness'],
  ],
  'diverging logs, then a snapshot': [
    [
      bug(
        'a snapshot keeps a log of another term',
        'lib/core/snapshot.ts',
        SNAPSHOT_MATCHES,
        's.log.lastIndex >= meta.index',
      ),
      'log matching',
    ],
  ],
  'diverging logs, then a damaged log': [[NO_TERM_CHECK, 'log matching']],
  'diverging logs, then a change of members': [
    [known('a configuration outlives its entry'), 'configuration in force'],
  ],
  'a leader that has not committed, then an election': [[ANY_LOG_WINS, 'leader completeness']],
  'a leader that has not committed, then a write and a read': [
    [known('reads are answered before the first commit of the term'), 'no stale read'],
  ],
  'a leader that has not committed, then a crash and delayed fsync': [[ANY_LOG_WINS, 'leader completeness']],
  'a leader that has not committed, then a snapshot': [
    [
      bug(
        'a snapshot leaves the log as it is',
        'lib/core/snapshot.ts',
        's.log.reset(meta.index, meta.term);',
        '',
      ),
      'assertion of the core',
    ],
  ],
  'a leader that has not committed, then a damaged log': [
    [known('a damaged node that knows its end votes for any log'), 'leader completeness'],
  ],
  'a leader that has not committed, then a change of members': [[NO_JOINT_PHASE, 'leader completeness']],
  'a joint configuration, then an election': [[ANY_LOG_WINS, 'leader completeness']],
  'a joint configuration, then a write and a read': [
    [
      bug(
        'a follower reads at its own commit index',
        'lib/core/reads.ts',
        'token: m.token, index: m.index',
        'token: m.token, index: s.commitIndex',
      ),
      'no stale read',
    ],
  ],
  'a joint configuration, then a crash and delayed fsync': [
    [known('a configuration outlives its entry'), 'configuration in force'],
  ],
  'a joint configuration, then a snapshot': [
    [
      bug(
        'a compaction drops the later configurations',
        'lib/core/config-stack.ts',
        'c.index > base.index',
        'false',
      ),
      'configuration in force',
    ],
  ],
  'a joint configuration, then a damaged log': [[ANY_LOG_WINS, 'leader completeness']],
  'a joint configuration, then a change of members': [
    [known('only the new half of a joint configuration is asked'), 'leader completeness'],
  ],
  'a snapshot of entries that the follower has': [
    [
      bug('a snapshot discards the entries behind it', 'lib/core/snapshot.ts', SNAPSHOT_MATCHES, 'false'),
      'log matching',
    ],
  ],
  'a change of members and an election': [[NO_JOINT_PHASE, 'leader completeness']],
  'rival changes of members': [
    [
      bug(
        'only the new half of a joint configuration elects',
        'lib/core/quorum.ts',
        'outgoing.length === 0 ||',
        'true ||',
      ),
      'election safety',
    ],
  ],
  'a write and a read': [
    [known('one answer too few confirms a read'), 'no stale read'],
    [known('reads are answered without asking anyone'), 'no stale read'],
    [known('reads are answered before the first commit of the term'), 'no stale read'],
    [known('a request confirms its read before the first commit of the term'), 'no stale read'],
  ],
  'a write, a crash and delayed fsync': [
    [known('the leader counts itself before its own disk has the entry'), 'leader completeness'],
  ],
  'two writes and acks from the log': [
    [known('followers acknowledge what is not durable'), 'leader completeness'],
  ],
  'a crash of a slow leader and two elections': [
    [known('a write that was overtaken by a truncation still counts (ABA)'), 'leader completeness'],
  ],
  'two candidates and a crash of their voter': [
    [known('votes and vote requests leave before they are durable'), 'election safety'],
  ],
  'figure 8': [
    [known('entries of earlier terms are committed by counting'), 'leader completeness'],
    [known('logs are compared by length alone'), 'leader completeness'],
  ],
  'a beaten candidate with a stale entry': [
    [known('what was verified with a leader outlives a candidacy'), 'leader completeness'],
  ],
  'reordered and repeated appends': [
    [known('a short append drops what stands behind it'), 'log matching'],
    [
      known('the commit index of a leader counts for entries that were not compared with its own'),
      'comparison before commit',
    ],
  ],
  'two reads': [[known('a request also confirms the reads of others'), 'no stale read']],
  'overlapping read rounds': [
    [
      bug(
        'an ack confirms later rounds too',
        'lib/core/reads.ts',
        'Math.min(round, s.readRound)',
        's.readRound',
      ),
      'no stale read',
    ],
    [
      bug(
        'a confirmed round answers the reads of all rounds',
        'lib/core/reads.ts',
        ' || read.round > s.confirmedRound',
        '',
      ),
      'no stale read',
    ],
  ],
  'pre-votes': [
    [
      bug('a pre-vote counts as a vote', 'lib/core/elections/election.ts', 'if (m.pre) return;', ''),
      'election safety',
    ],
  ],
  snapshots: [
    [known('a snapshot keeps the configuration of the log it replaces'), 'configuration in force'],
    [known('an append asks behind an entry that is compacted away'), 'log matching'],
  ],
  amendments: [
    [known('a follower commits an amended entry without the amendment'), 'amendment before commit'],
  ],
  'a compacted amendment': [
    [
      bug(
        'a compaction forgets an amendment',
        'lib/core/config-stack.ts',
        'last < this.#foldedIndex',
        'false',
      ),
      'amendment before commit',
    ],
  ],
  'a rewind': [
    [
      bug(
        'a node rewinds to an entry that is compacted away',
        'lib/core/snapshot.ts',
        'meta.index < s.log.prevIndex',
        'false',
      ),
      'assertion of the core',
    ],
  ],
  'a learner that reads and is promoted': [
    [known('only the new half of a joint configuration is asked'), 'leader completeness'],
    [known('a configuration outlives its entry'), 'configuration in force'],
    [known("any follower's request confirms its own read"), 'no stale read'],
    [known("a learner's request counts as a voter's"), 'no stale read'],
    [known('a request confirms its read in only the new half of a joint configuration'), 'no stale read'],
  ],
  'four voters and two candidates': [
    [known('a node votes twice in a term'), 'election safety'],
    [known('half of the voters are a majority'), 'election safety'],
    [known('a write needs all copies but one, and two votes elect a leader'), 'election safety'],
  ],
  'four voters and two changes of copies': [
    [
      bug(
        'a write has one copy too few',
        'lib/core/quorum.ts',
        'valueOfMany(voters, copies, valueOf)',
        'valueOfMany(voters, copies - 1, valueOf)',
      ),
      'leader completeness',
    ],
  ],
  'five voters and two copies': [
    [
      known('a write needs fewer copies than a majority, and a majority elects a leader'),
      'leader completeness',
    ],
  ],
  'a log with an unknown end and delayed fsync': [
    [known('the ends of a majority of the logs bound a loss'), 'leader completeness'],
  ],
  'a follower with an unknown end and delayed fsync': [
    [
      bug(
        'a member reports its end before its queued writes',
        'test/core/explore/model-node.ts',
        'if (this.#writes.length > 0) return null;',
        '',
      ),
      'leader completeness',
    ],
  ],
  'two damaged logs': [[known('a node with a damaged log votes'), 'leader completeness']],
  'damage to both copies of an entry': [
    [known('a damaged node that knows its end votes for any log'), 'leader completeness'],
    [known('nodes that may have lost every copy of an entry continue'), 'leader completeness'],
    [
      bug(
        'a lower bound counts as the exact end',
        QUARANTINE,
        'ending?.isExact === true ?',
        'ending !== null ?',
      ),
      'leader completeness',
    ],
    [
      bug(
        'a node that knows its end is not in quarantine',
        'lib/core/elections/election.ts',
        'return s.quarantine !== null || s.lossNoticed !== 0;',
        'return s.quarantine?.lostEnd === null;',
      ),
      'leader completeness',
    ],
  ],
  "a vote after the leader's answer": [
    [known("the leader's answer lets a damaged node vote for any log"), 'leader completeness'],
  ],
  'a log that the leader replaces': [
    [known('the leader does not forget what a damaged node acknowledged'), 'leader completeness'],
    [
      bug(
        'a node is healed before it has the entries',
        QUARANTINE,
        'Math.min(s.durableIndex, s.verifiedIndex) < q.needed',
        'false',
      ),
      'damaged log untouched',
    ],
    [
      bug('the answer to an earlier loss counts', QUARANTINE, 'm.nonce !== q.nonce || ', ''),
      'leader completeness',
    ],
    [
      bug(
        'a restart forgets the quarantine mark',
        'test/core/explore/model-node.ts',
        "damage !== null || mark !== 'none'",
        'damage !== null',
      ),
      'leader completeness',
    ],
    [
      bug(
        'entries are taken before the damaged log is given up',
        'lib/core/replication.ts',
        '  restartLog(s);\n',
        '',
      ),
      'damaged log untouched',
    ],
  ],
  'a damaged log behind a later term': [
    [
      bug(
        'a log is rebuilt before its term is durable',
        STEPS,
        'return s.durableTerm >= term;',
        'return true;',
      ),
      'assertion of the core',
    ],
  ],
  'a snapshot and a damaged log': [
    [known('a snapshot replaces a log that is being repaired'), 'damaged log untouched'],
  ],
  'damage and adoption in two elections': [[known('a damaged node adopts a log'), 'damaged log untouched']],
  'a write, damage and adoption on any node': [
    [known('a damaged node adopts a log'), 'damaged log untouched'],
  ],
  'adoption of diverging logs': [
    [known('a log is adopted where the terms do not match'), 'log matching'],
    [known('a log is adopted that is not up to date'), 'assertion of the core'],
    [known('a log is adopted without its term'), 'assertion of the core'],
  ],
  'adoption by a follower of a running leader': [
    [
      bug(
        'adoption replaces entries that the leader has verified',
        'lib/core/recovery/adoption.ts',
        'if (first <= s.verifiedIndex) return 0;',
        '',
      ),
      'agreement on commits',
    ],
  ],
  'damage and a membership change in two elections': [
    [
      bug(
        'a node takes its own lower bound instead of the furthest end',
        LOG_ENDS,
        '.reduce(laterOf, own)',
        '.reduce(() => own, own)',
      ),
      'leader completeness',
    ],
  ],
  'lost vote files': [
    [
      known('a node that has lost its vote file takes part again although another log is further'),
      'leader completeness',
    ],
    [known('the bound of a loss is ignored but lets the node vote'), 'leader completeness'],
    [
      bug(
        'a member without its vote file reports a certain end',
        LOG_ENDS,
        "{ end: last, isExact: mark === 'none' }",
        '{ end: last, isExact: true }',
      ),
      'leader completeness',
    ],
  ],
  'a lost vote and two candidates': [
    [
      bug(
        'a node votes again in the term of its lost vote',
        LOG_ENDS,
        'return 1 + Math.max(',
        'return Math.max(',
      ),
      'election safety',
    ],
  ],
  'older files and a deposed leader': [
    [
      bug(
        'a deposed leader heals a node that has forgotten a later term',
        QUARANTINE,
        's.term < q.reachedTerm',
        'false',
      ),
      'agreement on commits',
    ],
  ],
  'a forgotten term and a read': [
    [
      bug(
        'a node in quarantine confirms a read',
        'lib/core/replication.ts',
        'hasLost(s) ? { readSeq: 0, sentAtMs: 0 } : m',
        'm',
      ),
      'no stale read',
    ],
  ],
  'a loss that only the leader can notice': [
    [
      bug(
        'a noticed loss is reported before its mark is stored',
        QUARANTINE,
        's.lossNoticed = m.index',
        'enterQuarantine(s, { nonce: 99 })',
      ),
      'mark before report',
    ],
  ],
  'a noticed loss and an election': [
    [
      bug(
        'a noticed loss counts only once its mark is stored',
        'lib/core/elections/election.ts',
        ' || s.lossNoticed !== 0;',
        ';',
      ),
      'leader completeness',
    ],
  ],
  'the only voter with an unknown end': [
    [
      bug(
        'the only voter continues without its last entry',
        LOG_ENDS,
        ' || commitsAlone(q.config, s.id)',
        '',
      ),
      'agreement on commits',
    ],
  ],
};

export const PLANTED_BUGS: readonly PlantedBug[] = Object.entries(BUGS_BY_SCOPE).flatMap(([scope, bugs]) =>
  bugs.map(([planted, breaks]) => ({ ...planted, scope, breaks })),
);

/** Returns the text of `file` with the bug. */
export function planted({ file: changed, change }: PlantedBug, file: string, source: string): string {
  return file === changed
    ? change.reduce((code, [from, to]) => replacedOnce(code, from, to), source)
    : source;
}
