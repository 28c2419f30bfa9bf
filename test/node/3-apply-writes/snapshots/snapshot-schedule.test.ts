// @shares-process
import t from '../../../support/tap.ts';
import {
  type ScheduleDeps,
  SnapshotSchedule,
} from '../../../../lib/node/3-apply-writes/snapshots/snapshot-schedule.ts';
import { ManualRuntime } from '../../support/snapshot-rig.ts';

const MIB = 1 << 20;

/** A node with 1 GiB of data, whose last snapshot was by reference. */
class Rig {
  readonly runtime = new ManualRuntime();
  readonly applier = { appliedBytes: 0, busyMs: 0, reads: 0 };
  readonly pager = {
    isBeyondCache: true,
    slabBytes: 1024 * MIB,
    unsavedBytes: 0,
    retainedBytes: 0,
    unusedBytesOf: (): number => this.pager.retainedBytes,
  };
  readonly latest: { sizeBytes: number; pages?: [] } = { sizeBytes: MIB, pages: [] };
  readonly schedule = new SnapshotSchedule({
    applier: this.applier,
    log: { snapshots: { latest: this.latest } },
    state: { pager: this.pager, savesByReference: true },
    space: { known: false },
    options: { runtime: this.runtime, snapshotLogBytes: 256 * MIB, snapshotReplayMs: 200 },
  } as unknown as ScheduleDeps);
}

t.test(
  'a snapshot is due when a start would wait for many reads, compute for long, or read all data',
  async (t) => {
    const { applier, latest, pager, schedule } = new Rig();
    applier.reads = 37_499;
    t.notOk(schedule.isStartSlow);
    applier.reads++;
    t.ok(schedule.hasChanged() && schedule.isStartSlow);
    schedule.begun();
    t.notOk(schedule.isStartSlow);
    applier.busyMs = 3125;
    t.ok(schedule.isStartSlow);
    pager.isBeyondCache = false;
    t.notOk(schedule.isStartSlow, 'data that fits would be written again and again');

    const restored = new Rig();
    delete restored.latest.pages;
    t.ok(restored.schedule.isStartSlow && latest.pages !== undefined);
    restored.schedule.begun();
    t.notOk(restored.schedule.isStartSlow, 'once');
  },
);

t.test('a snapshot that blocks the node is not repeated soon, for any rule about time', async (t) => {
  const { applier, schedule } = new Rig();
  schedule.begun();
  // The snapshot has failed, so `written` is not called.
  schedule.pauseMs = 1500;
  applier.busyMs = 14_000;
  t.strictSame([schedule.isReplayLong, schedule.isStartSlow], [false, false]);
  applier.busyMs = 19_000;
  t.strictSame([schedule.isReplayLong, schedule.isStartSlow], [true, true]);
});

t.test('the log must grow by twice what the last snapshot wrote again, not by twice the data', async (t) => {
  const { applier, pager, schedule } = new Rig();
  pager.slabBytes += 500 * MIB;
  schedule.begun();
  schedule.written(500 * MIB);
  applier.appliedBytes += 320 * MIB;
  t.ok(schedule.isGrown, 'new data is written once');
  schedule.begun();
  schedule.written(500 * MIB);
  applier.appliedBytes += 1251 * MIB;
  t.notOk(schedule.isGrown);
  applier.appliedBytes += 2 * MIB;
  t.ok(schedule.isGrown);
});

t.test('files are worth a snapshot if it frees much more than it writes', async (t) => {
  const { pager, schedule } = new Rig();
  pager.retainedBytes = 200 * MIB;
  t.notOk(schedule.freesMuch);
  pager.retainedBytes = 300 * MIB;
  t.ok(schedule.freesMuch);
  pager.unsavedBytes = 100 * MIB;
  t.notOk(schedule.freesMuch);
});

t.test('a snapshot pauses while it is ahead of the log, and clients write', async (t) => {
  const { applier, runtime, schedule } = new Rig();
  const pauseMs = schedule.pace();
  applier.appliedBytes += MIB;
  t.equal(pauseMs(MIB), 0);
  t.ok(pauseMs(2 * MIB) > 0);
  runtime.advance(200);
  t.equal(pauseMs(3 * MIB), 0);
});

t.test('replay time is weighed against the cost of the snapshot', async (t) => {
  const { applier, pager, schedule } = new Rig();
  pager.isBeyondCache = false;
  applier.busyMs = 220;
  t.strictSame([schedule.hasChanged(), schedule.hasChanged(), schedule.isReplayLong], [true, false, false]);
  applier.busyMs = 250;
  t.ok(schedule.hasChanged() && schedule.isReplayLong, 'although the log has not grown, as with ticks');
  pager.unsavedBytes = 300 * MIB;
  t.notOk(schedule.isReplayLong || schedule.shortensRestart, 'many bytes to write');
  pager.unsavedBytes = 0;
  schedule.begun();
  schedule.written(0, 95);
  applier.busyMs += 250;
  t.notOk(schedule.isReplayLong, 'the first slow snapshot already counts');
  schedule.begun();
  schedule.written(0, 95);
  applier.busyMs += 1200;
  t.strictSame([schedule.isReplayLong, schedule.shortensRestart], [false, true], 'a slow snapshot');
  applier.busyMs += 50;
  t.ok(schedule.isReplayLong);
});
