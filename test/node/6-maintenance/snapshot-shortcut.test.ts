// @shares-process
import t from '../../support/tap.ts';
import type { Message } from '../../../lib/core/types.ts';
import {
  SnapshotShortcut,
  type SnapshotShortcutDeps,
} from '../../../lib/node/6-maintenance/snapshot-shortcut.ts';
import { holdsWithRepair, ManualRuntime } from '../support/snapshot-rig.ts';

const MIB = 1 << 20;
const OFFER = { index: 900, bytes: 1000 * MIB, loadMs: 0, isAccepted: false };

/** Node 2 of three follows node 1, and needs 20 s for the entries that the offered snapshot covers. */
function rig() {
  const runtime = new ManualRuntime();
  const calls: string[] = [];
  const parts = {
    core: {
      role: 'follower',
      leader: 1,
      term: 1,
      lastIndex: 100,
      quarantined: false,
      config: { voters: [1, 2, 3], outgoing: [], members: [] },
      progressOf: (_id: number): { state: string } => ({ state: 'replicate' }),
    },
    holds: holdsWithRepair(),
    liveness: { canVote: (_id: number): boolean => true },
    log: { snapshots: { latest: { meta: { index: 900 }, sizeBytes: 1 } } },
    options: {
      id: 2,
      runtime,
      electionTimeoutMs: 1000,
      heartbeatMs: 100,
      features: ['a'],
      logger: { info: () => undefined },
    },
    registry: { supports: (): boolean => true },
    state: { pager: { bad: { isEmpty: true } }, topics: { hasServedWatch: false } },
    transport: { send: () => calls.push('accept') > 0 },
    wake: () => undefined,
    backlog: { entries: 800, observedMs: 1000, msThrough: (): number => 20_000 },
    peerBacklogs: { all: new Map() },
    receiver: {
      arrival: null as { offset: number; totalBytes: number } | null,
      abandon: () => calls.push('abandon'),
    },
    transfers: { isFreeFor: (_id: number): boolean => true, send: () => calls.push('send') },
    applier: { applied: 100 },
    snapshots: { encodingMs: 0 },
    opened: { restoredMs: 0 },
    space: { known: true, freeBytes: 2000 * MIB, markBytes: MIB },
    memory: { full: false },
    answers: { isInDoubt: false },
    answerRecorder: { isChecking: false },
  };
  const shortcut = new SnapshotShortcut(parts as unknown as SnapshotShortcutDeps);
  /** Lets time pass, during which the snapshot arrives at this speed; null: nothing arrives. */
  const pass = (ms: number, mibPerS: number | null): void => {
    for (let at = 0; at < ms; at += 100) {
      runtime.advance(100);
      const offset = (parts.receiver.arrival?.offset ?? 0) + ((mibPerS ?? 0) * MIB) / 10;
      parts.receiver.arrival = mibPerS === null ? null : { offset, totalBytes: OFFER.bytes };
      shortcut.turn(runtime.now());
    }
  };
  return { calls, parts, pass, shortcut };
}

type Change = (parts: ReturnType<typeof rig>['parts']) => unknown;
const DISTURBANCES: Record<string, Change> = {
  'a dispute': ({ answers }) => (answers.isInDoubt = true),
  'an unchecked replay': ({ answerRecorder }) => (answerRecorder.isChecking = true),
  'a damaged page': ({ state }) => (state.pager.bad.isEmpty = false),
  'lost data': ({ holds }) => Object.assign(holds.repair, { hasGaps: true }),
  quarantine: ({ core }) => (core.quarantined = true),
};

t.test('a follower declines if the log is faster, or its state must stay', async (t) => {
  const reasons: Record<string, Change> = {
    ...DISTURBANCES,
    'a faster log': ({ backlog }) => (backlog.msThrough = () => 2000),
    'a speed that is not known yet': ({ backlog }) => (backlog.observedMs = 150),
    'a slow restore': ({ opened }) => (opened.restoredMs = 19_000),
    'a small disk': ({ space }) => (space.freeBytes = 1000 * MIB),
    'full memory': ({ memory }) => (memory.full = true),
    'a watch': ({ state }) => (state.topics.hasServedWatch = true),
    'another leader': ({ core }) => (core.leader = 3),
  };
  for (const [reason, change] of Object.entries(reasons)) {
    const { calls, parts, shortcut } = rig();
    change(parts);
    shortcut.handle(1, OFFER);
    t.strictSame(calls, [], reason);
  }
});

t.test(
  'a leader sends only an intact state, to code that can read it, on a node that writes can spare',
  async (t) => {
    const reasons: Record<string, Change> = {
      ...DISTURBANCES,
      'older code': ({ registry }) => (registry.supports = () => false),
      'a third node that is down': ({ liveness }) => (liveness.canVote = (id) => id !== 1),
      'a third node that gets a snapshot': ({ transfers }) => (transfers.isFreeFor = (id) => id !== 1),
      none: () => undefined,
    };
    for (const [reason, change] of Object.entries(reasons)) {
      const { calls, parts, shortcut } = rig();
      parts.core.role = 'leader';
      change(parts);
      shortcut.handle(3, { ...OFFER, isAccepted: true });
      t.strictSame(calls, reason === 'none' ? ['send'] : [], reason);
    }
  },
);

t.test('a follower applies nothing during a fast transfer, and stores what commits need', async (t) => {
  const { calls, parts, pass, shortcut } = rig();
  const refuses = (last: number): boolean => shortcut.refuses({ kind: 'append', term: 1, last } as Message);
  parts.backlog.msThrough = () => 40_000;
  shortcut.handle(1, OFFER);
  for (let at = 0; at < 9000; at += 100) {
    pass(100, 100);
    calls.push(...(parts.holds.applyLimit === 0 ? [] : ['apply']));
  }
  t.strictSame(calls, ['accept']);
  t.notOk(refuses(900), 'the leader has not repeated its offer');
  shortcut.handle(1, OFFER);
  t.strictSame([refuses(900), refuses(901)], [true, false]);
  parts.applier.applied = 900;
  pass(100, null);
  t.strictSame([calls, parts.holds.applyLimit], [['accept', 'abandon'], Infinity]);
});

t.test('a follower returns to the log if the transfer is slow, and remembers its speed', async (t) => {
  const { calls, parts, pass, shortcut } = rig();
  shortcut.handle(1, OFFER);
  pass(2500, 10);
  t.strictSame([calls, parts.holds.applyLimit], [['accept', 'abandon'], Infinity]);
  pass(60_000, null);
  parts.backlog.observedMs = 60_000;
  shortcut.handle(1, OFFER);
  t.equal(calls.length, 2);
});

t.test('a log that may be faster with warm caches gets the rest of its trial early', async (t) => {
  const { calls, parts, pass, shortcut } = rig();
  shortcut.handle(1, OFFER);
  pass(1000, 100);
  t.strictSame([calls, parts.holds.applyLimit], [['accept', 'abandon'], Infinity]);
  pass(1500, null);
  parts.backlog.observedMs = 2500;
  shortcut.handle(1, OFFER);
  t.equal(calls.length, 2, 'the trial continues');
  parts.backlog.observedMs = 3500;
  shortcut.handle(1, OFFER);
  pass(9000, 70);
  t.strictSame(calls, ['accept', 'abandon', 'accept'], 'the log has stayed slow, and gets no third trial');
});

t.test('a leader does not offer a transfer that the follower cannot do without', async (t) => {
  for (const [state, offers] of [
    ['replicate', 1],
    ['snapshot', 0],
  ] as const) {
    const { calls, parts, pass } = rig();
    parts.core.role = 'leader';
    parts.core.progressOf = (id) => ({ state: id === 3 ? state : 'replicate' });
    parts.peerBacklogs.all.set(3, 5000);
    Object.assign(parts.core, { commitIndex: 100 });
    Object.assign(parts.transfers, { totalBytesOf: () => MIB, isFreeFor: (id: number) => id !== 3 });
    pass(100, null);
    t.equal(calls.length, offers, state);
  }
});

t.test('a transfer that never begins is given up, and asked for ever more rarely', async (t) => {
  const { calls, pass, shortcut } = rig();
  for (let second = 0; second < 60; second++) {
    shortcut.handle(1, OFFER);
    pass(1000, null);
  }
  t.strictSame(calls, Array.from({ length: 6 }, () => ['accept', 'abandon']).flat());
});

t.test('a repair that begins ends the transfer', async (t) => {
  const { calls, parts, pass, shortcut } = rig();
  shortcut.handle(1, OFFER);
  parts.state.pager.bad.isEmpty = false;
  pass(100, 100);
  t.strictSame([calls, parts.holds.applyLimit], [['accept', 'abandon'], Infinity]);
});

t.test('a watch that begins ends the transfer', async (t) => {
  const { calls, parts, pass, shortcut } = rig();
  shortcut.handle(1, OFFER);
  parts.state.topics.hasServedWatch = true;
  pass(100, 100);
  t.strictSame([calls, parts.holds.applyLimit], [['accept', 'abandon'], Infinity]);
});

t.test('only the first append says what a node has missed before its start', async (t) => {
  for (const [commit, last, expected] of [
    [100, 100, []],
    [900, 100, ['accept']],
    [0, 900, ['accept']],
  ] as const) {
    const { calls, shortcut } = rig();
    shortcut.noteAppend({ commit, last });
    shortcut.noteAppend({ commit: 1000, last: 1000 });
    shortcut.handle(1, OFFER);
    t.strictSame(calls, expected, `commit ${commit}, last ${last}`);
  }
});

t.test('a former leader applies its log', async (t) => {
  const { calls, parts, pass, shortcut } = rig();
  parts.core.role = 'leader';
  pass(100, null);
  parts.core.role = 'follower';
  shortcut.noteAppend({ commit: 1000, last: 1000 });
  shortcut.handle(1, OFFER);
  t.strictSame(calls, []);
});
