// @shares-process
import t from '../../../support/tap.ts';

import { Pager } from '../../../../lib/bytes/paging/pager.ts';
import { Topics } from '../../../../lib/machine/topics.ts';
import type { SnapshotMeta } from '../../../../lib/core/types.ts';
import { LogCompaction } from '../../../../lib/node/3-apply-writes/snapshots/log-compaction.ts';
import { SnapshotRounds } from '../../../../lib/node/3-apply-writes/snapshots/snapshot-rounds.ts';
import { Snapshots, type SnapshotsDeps } from '../../../../lib/node/3-apply-writes/snapshots/snapshots.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { config } from '../../../log/support/log-model.ts';
import { holdsWithRepair, ManualRuntime, settle } from '../../support/snapshot-rig.ts';

const OWN: SnapshotMeta = { index: 58, term: 3, config, configIndex: 0 };
const RECEIVED: SnapshotMeta = { ...OWN, index: 122 };

/** What `Snapshots` needs of a node whose log reaches from 1 to 130, applied to 58, with all of it on disk. */
function nodeThatTakesASnapshot(commitIndex: number = OWN.index): {
  parts: { -readonly [Part in keyof SnapshotsDeps]: SnapshotsDeps[Part] };
  compacted: number[];
  receive: () => void;
  finish: () => void;
  /** As if the disk had refused it. */
  fail: (error?: Error) => void;
  runtime: ManualRuntime;
} {
  const runtime = new ManualRuntime();
  const compacted: number[] = [];
  let finish = (): void => undefined;
  let fail = (_error: Error): void => undefined;
  const snapshots: {
    latest: { meta: SnapshotMeta; sizeBytes: number } | null;
    create: unknown;
    parityFault: null;
  } = {
    parityFault: null,
    latest: null,
    create: () =>
      Promise.resolve({
        write: () => Promise.resolve(),
        abort: () => Promise.resolve(),
        commit: () =>
          new Promise<void>((resolve, reject) => {
            fail = reject;
            finish = () => {
              if ((snapshots.latest?.meta.index ?? 0) < OWN.index)
                snapshots.latest = { meta: OWN, sizeBytes: 1 };
              resolve();
            };
          }),
      }),
  };
  const core = {
    term: 3,
    config,
    prevIndex: 0,
    commitIndex,
    durableIndex: 130,
    hardStateDurable: true,
    installing: null,
    snapshotMetaAt: (index: number) => ({ index, term: 3, config, configIndex: 0 }),
    sizeAt: () => 64,
    compact: (through: number) => compacted.push(through),
  };
  const parts = {
    core,
    loop: { notice: () => undefined },
    log: { snapshots, compact: (through: number) => compacted.push(through), stats: { segments: 1 } },
    state: {
      versionIndex: 0,
      pager: new Pager(),
      topics: new Topics(),
      snapshot: () => ({ chunks: () => [new Uint8Array(8)], release: () => undefined }),
    },
    applier: { applied: OWN.index, appliedBytes: 1 << 20 },
    space: { known: false, freeBytes: 0 },
    options: {
      runtime,
      logger: { info: () => undefined, error: () => undefined },
      electionTimeoutMs: 1000,
      snapshotLogBytes: 64,
    },
    components: { snapshotTaken: () => undefined },
    answers: {},
    environment: {},
    pauses: { allows: () => true, begin: () => undefined, end: () => undefined },
    holds: holdsWithRepair(),
    connected: new Set(),
    transfers: { pinned: Infinity },
    wake: () => undefined,
    failed: (error: Error) => {
      throw error;
    },
  };
  return {
    parts: Object.assign(parts, { rounds: new SnapshotRounds(parts as never) }) as unknown as SnapshotsDeps,
    compacted,
    receive: () => (snapshots.latest = { meta: RECEIVED, sizeBytes: 1 }),
    finish: () => finish(),
    fail: (error = new Error('no room')) => fail(error),
    runtime,
  };
}

t.test('after its own snapshot, a node compacts the log up to it', async (t) => {
  const { parts, compacted, finish } = nodeThatTakesASnapshot();
  new Snapshots(parts).maybeTake();
  await settle();
  finish();
  await settle();
  t.strictSame(compacted, [57, 57], 'but for the tail that is kept for followers');
});

// Seen once as `LOG_RANGE: compaction to 122, committed 58` in the cluster seeds 132 and 133.
t.test(
  'a leader’s snapshot that is not installed yet compacts nothing beyond the commit index',
  async (t) => {
    const { parts, compacted, receive, finish } = nodeThatTakesASnapshot();
    new Snapshots(parts).maybeTake();
    await settle();
    receive();
    finish();
    await settle();
    t.strictSame(compacted, [57, 57]);
  },
);

t.test('entries that are committed but not applied are not compacted', async (t) => {
  const { parts, compacted, receive, finish } = nodeThatTakesASnapshot(130);
  new Snapshots(parts).maybeTake();
  await settle();
  receive();
  finish();
  await settle();
  t.strictSame(compacted, [57, 57]);
});

t.test('a snapshot that replaces a damaged segment covers all entries in it', async (t) => {
  // Entries 59 and 60 were in the rotten segment when it ended: with a snapshot at 58 it would stay forever.
  const { parts, compacted, finish } = nodeThatTakesASnapshot(130);
  const snapshots = new Snapshots(parts);
  const applier = parts.applier as { applied: number };
  Object.assign(parts.options, { snapshotLogBytes: 2 ** 30 });
  snapshots.renew({ file: 'log', offset: 1, reason: 'for the test', coveredBy: 60 });
  snapshots.maybeTake();
  t.equal(snapshots.counts.running, false, 'not yet');
  applier.applied = 60;
  snapshots.maybeTake();
  t.equal(snapshots.counts.running, true);
  await settle();
  finish();
  await settle();
  t.strictSame(compacted, [OWN.index, OWN.index], 'no tail is kept');
});

t.test('a rewind keeps the entries after the snapshot that it is reading', async (t) => {
  const { parts, compacted, finish } = nodeThatTakesASnapshot();
  const snapshots = new Snapshots(parts);
  snapshots.renew({ file: 'log', offset: 1, reason: 'for the test', coveredBy: OWN.index });
  snapshots.maybeTake();
  await settle();
  finish();
  await settle();
  compacted.length = 0;
  const compaction = new LogCompaction(parts, { roomForLog: Infinity });
  Object.assign(parts.core, { installing: true, state: { installing: { index: 1 } } });
  compaction.compact('all');
  t.strictSame(compacted, []);
  Object.assign(parts.core, { installing: false });
  compaction.turn();
  t.equal(compacted.at(-1), OWN.index);
});

t.test('damaged data is removed even if the core has already compacted that far', async (t) => {
  const { parts, compacted, finish } = nodeThatTakesASnapshot();
  Object.assign(parts.core, { prevIndex: OWN.index });
  const snapshots = new Snapshots(parts);
  snapshots.renew({ file: 'log', offset: 1, reason: 'for the test', coveredBy: OWN.index });
  snapshots.maybeTake();
  await settle();
  finish();
  await settle();
  t.strictSame(compacted.at(-1), OWN.index, 'the log is told');
});

t.test('damaged data that a running transfer needs is removed when the transfer ends', async (t) => {
  const { parts, compacted, finish } = nodeThatTakesASnapshot();
  const transfers = (parts.transfers = { pinned: 40 });
  const snapshots = new Snapshots(parts);
  snapshots.renew({ file: 'log', offset: 1, reason: 'for the test', coveredBy: OWN.index });
  snapshots.maybeTake();
  await settle();
  finish();
  await settle();
  snapshots.maybeTake();
  t.strictSame(compacted, [40, 40], 'what comes after the snapshot that is on its way is kept');
  transfers.pinned = Infinity;
  snapshots.maybeTake();
  t.strictSame(compacted.slice(2), [OWN.index, OWN.index]);
  snapshots.maybeTake();
  t.equal(compacted.length, 4, 'once');
});

t.test('a requested snapshot is taken when its entries are durable on this node', async (t) => {
  const { parts, compacted, finish } = nodeThatTakesASnapshot();
  const core = parts.core as { durableIndex: number };
  Object.assign(parts.options, { snapshotLogBytes: 2 ** 30 });
  core.durableIndex = 50;
  const snapshots = new Snapshots(parts);
  snapshots.ask();
  snapshots.maybeTake();
  t.equal(snapshots.counts.running, false);
  core.durableIndex = 130;
  snapshots.maybeTake();
  t.equal(snapshots.counts.running, true);
  await settle();
  finish();
  await settle();
  snapshots.maybeTake();
  t.match(snapshots.counts, { running: false, taken: 1 }, 'once');
  t.strictSame(compacted.length, 0, 'the log is too short to be compacted');
});

t.test('a snapshot that replaces damaged data is repeated until it succeeds', async (t) => {
  // An idle node whose snapshot had rotted found the disk full once. It never tried again, and could not start again.
  const { parts, compacted, finish, fail, runtime } = nodeThatTakesASnapshot();
  Object.assign(parts.options, { snapshotLogBytes: 2 ** 30 });
  const snapshots = new Snapshots(parts);
  let wakes = 0;
  parts.wake = () => {
    wakes++;
  };
  snapshots.renew({ file: 'some.snap', offset: 8, reason: 'rot' });
  t.equal(wakes, 1);
  for (let failed = 1; failed <= 3; failed++) {
    snapshots.maybeTake();
    await settle();
    fail();
    await settle();
    snapshots.maybeTake();
    t.match(snapshots.counts, { running: false, failed }, 'not at once');
    runtime.advance(60_000);
    t.equal(wakes, 1 + failed, 'a node that has nothing else to do has a turn for it');
  }
  snapshots.maybeTake();
  await settle();
  finish();
  await settle();
  t.strictSame(compacted, [58, 58], 'nothing of what is old is needed any more');
  runtime.advance(60_000);
  snapshots.maybeTake();
  t.match(snapshots.counts, { running: false, taken: 1, failed: 3 }, 'once');
});

t.test('a closed node makes no further attempts', async (t) => {
  const { parts, fail, runtime } = nodeThatTakesASnapshot();
  const snapshots = new Snapshots(parts);
  snapshots.renew({ file: 'some.snap', offset: 8, reason: 'rot' });
  snapshots.maybeTake();
  await settle();
  fail();
  await settle();
  let wakes = 0;
  parts.wake = () => {
    wakes++;
  };
  await snapshots.close();
  runtime.advance(60_000);
  t.equal(wakes, 0);
});

t.test('no snapshot is taken before the term of its committed entries is durable', async (t) => {
  const { parts, compacted, finish } = nodeThatTakesASnapshot();
  const snapshots = new Snapshots(parts);
  for (const hardStateDurable of [false, true]) {
    Object.assign(parts.core, { hardStateDurable });
    snapshots.maybeTake();
    await settle();
    finish();
    await settle();
    t.strictSame(compacted, hardStateDurable ? [57, 57] : []);
  }
});

t.test(
  'a state that is written in one piece is reported from 10 MB on, and again when it has doubled',
  async (t) => {
    const { parts, fail, runtime } = nodeThatTakesASnapshot();
    const reports: [number, number][] = [];
    const warn = ({ bytes, forMs }: { bytes: number; forMs: number }) => reports.push([bytes, forMs]);
    Object.assign(parts.options.logger, { warn });
    const snapshots = new Snapshots(parts);
    for (const megabytes of [1, 9.9, 10, 11, 19, 20, 25, 39, 5, 41, 90, 90]) {
      const snapshot = () => {
        runtime.advance(100);
        return { bytesAtOnce: megabytes * 1e6, chunks: () => [], release: () => undefined };
      };
      Object.assign(parts.state, { machine: { name: 'large' }, snapshot });
      snapshots.ask();
      snapshots.maybeTake();
      await settle();
      fail();
      await settle();
    }
    t.strictSame(
      reports,
      [10e6, 20e6, 41e6, 90e6].map((bytes) => [bytes, 100]),
    );
  },
);

/** A node whose disk is nearly full, and whose log is too short for a snapshot. The last one has all entries. */
function nodeWithLowDisk() {
  const { parts, fail, runtime } = nodeThatTakesASnapshot();
  Object.assign(parts.options, { snapshotLogBytes: 2 ** 30 });
  Object.assign(parts.log.snapshots, { latest: { meta: OWN, sizeBytes: 1 } });
  const space = Object.assign(parts.space, { low: true }) as { low: boolean };
  const applier = parts.applier as { applied: number };
  const snapshots = new Snapshots(parts);
  /** Lets election timeouts pass, and returns whether a snapshot is being taken then. */
  const pass = (timeouts: number): boolean => {
    snapshots.maybeTake();
    runtime.advance(timeouts * 1000);
    snapshots.maybeTake();
    return snapshots.counts.running;
  };
  const failWith = async (code: 'DISK_FULL' | 'MACHINE_FAILED'): Promise<void> => {
    await settle();
    fail(new CordwoodError(code, 'for the test'));
    await settle();
  };
  return { applier, failWith, pass, snapshots, space };
}

t.test('what clients have removed on a low disk is in a snapshot soon, and not all the time', async (t) => {
  const { applier, failWith, pass, snapshots } = nodeWithLowDisk();
  t.notOk(pass(100), 'nothing has changed');
  applier.applied++;
  t.ok(pass(1));
  await failWith('DISK_FULL');
  applier.applied++;
  t.notOk(pass(9), 'one has just failed');
  t.ok(pass(1));
  await failWith('DISK_FULL');
  applier.applied++;
  pass(0);
  await snapshots.close();
  t.notOk(pass(100));
});

t.test('snapshots that failed while the disk was filled do not delay the one that makes room', async (t) => {
  const { applier, failWith, pass, snapshots } = nodeWithLowDisk();
  for (let i = 0; i < 3; i++) {
    applier.applied++;
    snapshots.ask();
    snapshots.maybeTake();
    await failWith('DISK_FULL');
  }
  applier.applied++;
  t.ok(pass(5));
});

t.test('a snapshot that found no space is taken when there is some', async (t) => {
  const { applier, failWith, pass, space } = nodeWithLowDisk();
  applier.applied++;
  pass(1);
  await failWith('DISK_FULL');
  t.notOk(pass(100), 'there is none yet');
  space.low = false;
  t.ok(pass(1));
  await failWith('MACHINE_FAILED');
  t.notOk(pass(100), 'room does not help here');
});

t.test('behind a small snapshot, a long log is kept only for an absent member, or on request', async (t) => {
  const keptMiB = (snapshotReplayMs: number, connected: readonly number[]): number => {
    const { parts, compacted, receive } = nodeThatTakesASnapshot(RECEIVED.index);
    Object.assign(parts, { applier: { applied: RECEIVED.index }, connected: new Set(connected) });
    Object.assign(parts.options, { snapshotLogBytes: 256 << 20, snapshotReplayMs });
    Object.assign(parts.core, { sizeAt: () => 1 << 20, config: { members: [{ id: 2 }, { id: 3 }] } });
    receive();
    new LogCompaction(parts, { roomForLog: Infinity }).compact('old');
    return RECEIVED.index - compacted[0]!;
  };
  t.strictSame([keptMiB(200, [2, 3]), keptMiB(200, [2]), keptMiB(Infinity, [2, 3])], [4, 64, 64]);
});

t.test('a repair prevents the snapshot at shutdown, and ends one that is being written', async (t) => {
  for (const when of ['running', 'shutdown'])
    for (const forbidsSnapshots of [false, true]) {
      const { parts, finish } = nodeThatTakesASnapshot();
      Object.assign(parts.log, { poll: () => undefined });
      Object.assign(parts.state, { appliedIndex: OWN.index });
      const snapshots = new Snapshots(parts);
      if (when === 'running') snapshots.maybeTake();
      Object.assign(parts.holds.repair, { forbidsSnapshots });
      if (when === 'shutdown') void snapshots.takeLast(true);
      await settle();
      finish();
      await settle();
      t.equal(parts.log.snapshots.latest?.meta.index, forbidsSnapshots ? undefined : OWN.index, when);
    }
});

t.test('a snapshot waits for no round that a repair keeps this node from reaching', async (t) => {
  const startsAtOnce = (applyLimit: number): boolean => {
    const { parts } = nodeThatTakesASnapshot();
    Object.assign(parts, { connected: new Set([2]) });
    Object.assign(parts.core, { config: { members: [{ id: 2 }] } });
    Object.assign(parts.state, { savesByReference: true });
    Object.assign(parts.holds.repair, { applyLimit });
    return parts.rounds.admits(false);
  };
  t.strictSame([startsAtOnce(OWN.index + 1), startsAtOnce(OWN.index)], [false, true]);
});
