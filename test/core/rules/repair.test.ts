// @shares-process
import { hasDamagedLog } from '../../../lib/core/recovery/quarantine.ts';
import { appendOf, LoneCore, snapshotAt, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';

const EXACT = { index: 2, term: 1, isExact: true, isSeen: true };
const emptied = (ending: typeof EXACT | null = null): LoneCore =>
  new LoneCore({}, { termRuns: [], lastIndex: 0, sizes: [] }).quarantine({ isDamaged: true, ending });

rule('a node adopts a longer log', {
  holds: (n) => n.core.adopt(appendOf(2, 1, [1])) === 3,
  yes: {
    'without a leader': (n) => n,
    'while it asks for pre-votes': (n) => n.timeOut(),
  },
  no: {
    'while it has a leader': (n) => n.follow(),
    'as a candidate': (n) => n.campaign(),
    'while it installs a snapshot': (n) => n.install(),
    'in quarantine': (n) => n.quarantine(),
  },
});

rule('a node adopts entries in place of its own', {
  given: () =>
    new LoneCore(
      {},
      {
        hardState: { term: 4, vote: 0 },
        termRuns: [
          { first: 1, term: 1 },
          { first: 2, term: 2 },
        ],
      },
    ),
  yes: {
    'from a newer log': (n) => n.core.adopt(appendOf(1, 1, [3])) > 0,
  },
  no: {
    'from a longer log that is older': (n) => n.core.adopt(appendOf(1, 1, [1, 1])) > 0,
    'if the terms before them differ': (n) => n.core.adopt(appendOf(2, 1, [3])) > 0,
    'if the leader of its term has verified its own': (n) =>
      n
        .follow()
        .timeOut()
        .core.adopt(appendOf(1, 1, [3])) > 0,
    'from an equal log': (n) => n.core.mayAdopt({ index: 2, term: 2 }),
  },
});

rule('a node whose loss is bounded votes', {
  given: () =>
    new LoneCore()
      .quarantine({ lacksOnlyVotes: true })
      .report(1, { end: { index: 5, term: 2 }, term: 2 })
      .report(3)
      .do((core) => core.recover([1, 3]))
      .flush()
      .do((core) => core.recover([1, 3])),
  yes: {
    'for a log that reaches the bound': (n) => n.grants({ lastIndex: 5, lastTerm: 2 }),
    'for a newer log': (n) => n.grants({ lastIndex: 3, lastTerm: 3 }),
  },
  no: {
    'for a shorter log': (n) => n.grants({ lastIndex: 4, lastTerm: 2 }),
    'for an older log': (n) => n.grants({ lastIndex: 9, lastTerm: 1 }),
  },
});

/** The node lets its leader replace the log. */
const offered = (n: LoneCore): LoneCore => n.heartbeat().do((core) => core.keepDamagedLog(false));

/** A node without an exact end gets the leader's answer that it needs entry 5, and then loses that leader. */
const answered = (n: LoneCore): LoneCore => offered(n).refetch(5).timeOut();
const inexact = (): LoneCore => emptied({ ...EXACT, isExact: false });

rule('a node that has given up its repair for a leader votes', {
  given: () => answered(inexact()),
  yes: {
    "for that leader's log": (n) => n.grants({ lastIndex: 5, lastTerm: 1 }),
    'for a newer log': (n) => n.grants({ lastIndex: 3, lastTerm: 2, term: 3 }),
    'after its repair has failed': () =>
      answered(inexact().do((core) => core.abandonRepair())).grants({ lastIndex: 5, lastTerm: 1 }),
    'for its own exact end': () => answered(emptied(EXACT)).grants({ lastIndex: 2, lastTerm: 1 }),
  },
  no: {
    'for a shorter log': (n) => n.grants({ lastIndex: 4, lastTerm: 1 }),
    'before the leader has answered': () =>
      offered(inexact()).timeOut().grants({ lastIndex: 5, lastTerm: 1 }),
    'if it may have forgotten a vote': () => answered(emptied()).grants({ lastIndex: 5, lastTerm: 1 }),
  },
});

rule('a damaged log can be kept', {
  given: () => emptied(EXACT),
  holds: (n) => n.core.keepDamagedLog(true),
  yes: {
    'until the leader has answered': (n) => n.heartbeat(),
  },
  no: {
    'after that': (n) => offered(n).refetch(5),
    'while a snapshot replaces it': (n) => offered(n).install(),
    'after a snapshot has replaced it': (n) => offered(n).install().installed(),
    'after the repair has failed': (n) => n.do((core) => core.abandonRepair()),
    'if its end is not known': () => emptied(),
    'without a quarantine': () => new LoneCore().do((core) => core.abandonRepair()),
  },
});

rule('a damaged log is on the disk', {
  holds: (n) => hasDamagedLog(n.state),
  yes: { 'after a start with one': () => emptied() },
  no: {
    'after a snapshot has replaced it': () => emptied().install().installed(),
    'in a quarantine with a whole log': (n) => n.quarantine(),
  },
});

rule('a damaged node reports its loss to the leader', {
  given: () => emptied(EXACT),
  holds: (n) => n.heartbeat().sends({ kind: 'lostLog' }),
  yes: {
    'once it gives up the repair': (n) => n.do((core) => core.abandonRepair()),
    'if the leader cannot supply the entries': (n) => offered(n),
    'if its end is not exact': () =>
      emptied({ ...EXACT, isExact: false })
        .heartbeat()
        .do((core) => core.keepDamagedLog(true)),
    'if there is no log left to repair': (n) =>
      offered(n)
        .install()
        .installed()
        .do((core) => core.keepDamagedLog(true)),
  },
  no: {
    'during the repair': (n) => n,
    'while the leader may supply the entries': (n) => n.heartbeat().do((core) => core.keepDamagedLog(true)),
    'if it had no leader when it last decided': (n) => n.do((core) => core.keepDamagedLog(false)),
  },
});

rule("a node's ack confirms a read round and a lease", {
  given: () => new LoneCore().heartbeat().flush(),
  holds: (n) => {
    n.hear(1, { kind: 'heartbeat', term: 1, commit: 0, readSeq: 3, sentAtMs: 5, restMs: 0 });
    const [ack] = n.sent().filter((m) => m.kind === 'heartbeatAck');
    return ack!.readSeq === 3 || ack!.sentAtMs === 5;
  },
  yes: {
    'with a whole log': (n) => n,
    'after its quarantine': (n) =>
      n
        .quarantine()
        .refetch(2)
        .follow()
        .do(() => n.step())
        .do((core) => core.markCleared()),
  },
  no: {
    'in quarantine': (n) => n.quarantine(),
    'once the leader has noticed a loss': (n) => n.refetch(5, 0),
  },
});

const replacedByOlder = (): LoneCore => new LoneCore().quarantine({ isDamaged: true, reachedTerm: 3 });

rule('a node whose files have forgotten term 3 fetches its log', {
  given: replacedByOlder,
  holds: (n) => n.sends({ kind: 'lostLog' }),
  yes: { 'from a leader of that term': (n) => n.heartbeat(3) },
  no: { 'from an earlier one': (n) => n.heartbeat(2) },
});

rule('a node whose files have forgotten term 3 enters it', {
  given: replacedByOlder,
  holds: (n) => n.sends({ term: 3 }) || n.core.term === 3,
  yes: { 'to depose an earlier leader': (n) => n.heartbeat(2) },
  no: { 'without a leader': (n) => n.timeOut() },
});

rule('a damaged log is dropped to make room', {
  given: () => emptied().heartbeat(2).refetch(5),
  holds: (n) => n.state.resetTo !== null,
  yes: {
    'for the present leader': (n) => n.do((core) => core.dropDamagedLog(2)),
  },
  no: {
    'before the leader has answered': (n) => n.heartbeat(3).do((core) => core.dropDamagedLog(3)),
    'after a snapshot has replaced it': (n) =>
      n
        .install()
        .installed()
        .flush()
        .do((core) => core.dropDamagedLog(2)),
    'for a former one': (n) => n.do((core) => core.dropDamagedLog(1)),
    'while a snapshot is installed': (n) => n.install().do((core) => core.dropDamagedLog(2)),
  },
});

rule('a node is healed', {
  given: () => new LoneCore().quarantine().heartbeat(),
  holds: (n) => n.step()?.kind === 'unmark',
  yes: {
    'with what the leader has named': (n) => n.refetch(2).follow(),
    'with what the leader has named first': (n) => n.refetch(2).refetch(9).follow(),
  },
  no: {
    'with what another node has named': (n) => n.refetch(2, 7, 3).follow(),
    'with what a former leader has named': (n) => n.refetch(2).heartbeat(2).install().installed().flush(),
    'while it installs a snapshot': (n) => n.refetch(2).follow().install(),
    'before its log has restarted after a snapshot': (n) => n.refetch(2).install().installed(),
    'while needed entries that a snapshot covers are being written': (n) =>
      n
        .refetch(3)
        .append([1])
        .do((core) => core.drain())
        .install(3)
        .installed(),
    'without a quarantine': () => new LoneCore(),
  },
});

rule('a follower believes that it has lost an entry', {
  given: () => new LoneCore().follow(),
  holds: (n) => n.core.quarantined,
  yes: {
    'that it lacks': (n) => n.refetch(3, 0),
  },
  no: {
    'that it has': (n) => n.refetch(2, 0),
  },
});

rule('a leader tells a follower that it has lost entries', {
  holds: (n) => n.sends({ kind: 'refetch' }),
  yes: {
    'if it refuses a probe for what it has acknowledged': (n) =>
      n
        .lead()
        .do((core) => core.peerLost(1))
        .reject(1, 3),
  },
  no: {
    'if it has acknowledged nothing': (n) => n.win().reject(1, 2).reject(1, 0),
    'if it is no member': (n) => n.lead().lostLog(9),
    'if it refuses a probe for a later entry': (n) =>
      n
        .lead()
        .propose()
        .propose()
        .flush()
        .do((core) => core.progressOf(1)!.becomeProbe(5))
        .reject(1, 4),
  },
});

rule('a leader forgets the acks of a follower', {
  given: () => new LoneCore().lead().lostLog(1),
  holds: (n) => n.core.progressOf(1)!.match === 0,
  yes: {
    'that reports a loss': (n) => n,
  },
  no: {
    'that repeats its report': (n) => n.ack(1).lostLog(1),
  },
});

rule('a node rewinds to the snapshot of its first entry', {
  given: () => new LoneCore({}, { applied: 2 }),
  holds: (n) => n.core.beginInstall(snapshotAt(1, 1), true),
  yes: { 'if its log reaches back to it': (n) => n.do((core) => core.compact(1)) },
  no: {
    'after a compaction beyond it': (n) => n.do((core) => core.compact(2)),
    'as the leader': (n) => n.lead(),
  },
});

const amended = { ...THREE, amendment: { index: 1, outcome: null } };

/** A node whose log still has a configuration from before that of its snapshot. */
const afterSnapshot = (config: typeof THREE): LoneCore =>
  new LoneCore({}, { snapshot: { ...snapshotAt(2, 1), configIndex: 2 }, configs: [{ index: 1, config }] });

rule('a follower without entries must not commit', {
  holds: (n) => n.core.configIndex === 2 && n.state.configs.commitLimit(0) === 0,
  yes: {
    'if the snapshot covers an amendment': () => afterSnapshot(amended),
  },
  no: {
    'if it covers another configuration': () => afterSnapshot(THREE),
  },
});

const later = { ...THREE, amendment: { index: 2, outcome: null } };

rule('a follower may commit the entries before an amended one', {
  holds: (n) => n.state.configs.commitLimit(1) === 1,
  yes: {
    'after a compaction up to the amendment': () =>
      new LoneCore({}, { configs: [{ index: 2, config: later }], applied: 2 }).do((core) => core.compact(2)),
    'after a restart from there': () =>
      new LoneCore(
        {},
        {
          configs: [{ index: 2, config: later }],
          snapshot: { index: 2, term: 1, config: later, configIndex: 2 },
        },
      ),
  },
});
