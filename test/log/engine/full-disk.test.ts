// @shares-process
import t from '../../support/tap.ts';
import type { EngineOptions } from '../../../lib/log/engine/log-engine.ts';
import { LogScheduler } from '../../../lib/log/engine/log-scheduler.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import type { LogSizes } from '../../../lib/log/log-store.ts';
import { SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { config, entry, open, tinySizes, writeOf } from '../support/log-model.ts';

interface Rig {
  readonly disk: MemoryDisk;
  readonly scheduler: LogScheduler;
  readonly durable: number[];
  readonly failures: Error[];
  /** The free space, each time that the log has reported it automatically. */
  readonly reported: number[];
  /** Looks at the full disk so far. */
  waits(): number;
  /** Writes entry `index`, which takes a segment of its own. */
  append(index: number): void;
  run(): void;
  /** A snapshot of everything up to `index`, durable. */
  snapshot(index: number): void;
  segments(): string[];
}

/** A scheduler that is hosted as the log thread does it; `whileWaiting` happens at each look at the full disk. */
function rig(whileWaiting: (rig: Rig, waits: number) => void, sizes: Partial<LogSizes> = {}): Rig {
  const disk = new MemoryDisk();
  const durable: number[] = [];
  const failures: Error[] = [];
  let waits = 0;
  const options: EngineOptions = {
    sizes: { ...tinySizes, spareSegments: 0, ...sizes },
    owner: 7,
    random: () => undefined,
    waitForRoom: () => {
      whileWaiting(made, ++waits);
      // One that waits forever is seen as a failure, and does not keep the test.
      return scheduler.compactForRoom() || waits < 20;
    },
  };
  const { engine } = openLogFiles(disk, '/d', options, true);
  const scheduler: LogScheduler = new LogScheduler(
    engine,
    {
      durable: (ticket) => durable.push(ticket),
      failed: (error) => failures.push(error),
      changed: () => undefined,
      space: ({ freeBytes }) => made.reported.push(freeBytes),
    },
    tinySizes.maxGroupBytes,
  );
  const made: Rig = {
    disk,
    scheduler,
    durable,
    failures,
    reported: [],
    waits: () => waits,
    append: (index) => {
      scheduler.append(
        writeOf(index, [entry(index, 1, index, 300)], index === 1 ? { term: 1, vote: 1 } : null),
      );
    },
    run: () => {
      while (scheduler.next !== null && scheduler.next !== 'prepare') scheduler.step();
    },
    snapshot: (index) => {
      const snapshots = new SnapshotFiles(disk, '/d/snapshots', 7, null);
      snapshots.commit(snapshots.create({ index, term: 1, config, configIndex: 0 }));
    },
    segments: () => disk.files().filter((path) => path.endsWith('.log')),
  };
  return made;
}

/** Entries 1 to `count`, and a disk on which `freeBytes` are left. */
function filled(made: Rig, count: number, freeBytes: number): void {
  for (let i = 1; i <= count; i++) {
    made.append(i);
    made.run();
  }
  const { freeBytes: free, totalBytes } = made.disk.space();
  made.disk.capacityBytes = totalBytes - free + freeBytes;
}

t.test('a write that waits for space gets it from a compaction that was requested later', async (t) => {
  // The log thread stood still permanently, and the order that would have ended that lay in its queue.
  const made = rig(({ scheduler }, waits) => {
    if (waits === 2) scheduler.compact(8);
  });
  filled(made, 8, 4000);
  made.snapshot(8);
  made.disk.capacityBytes -= made.disk.space().freeBytes;
  const before = made.segments();
  made.append(9);
  made.append(10);
  made.run();
  t.strictSame(made.failures, []);
  t.equal(made.durable.at(-1), 10);
  t.ok(made.waits() < 8, `${made.waits()} looks`);
  t.notOk(made.disk.exists(before[0]!));
  made.disk.capacityBytes *= 2;
  made.disk.kill();
  t.match(open(made.disk).recovery, { damage: null, lastIndex: 10, snapshot: { index: 8 } });
});

t.test('the last two segments are kept: one is new, the other needs its end mark', async (t) => {
  const made = rig(({ scheduler }, waits) => {
    if (waits === 1) scheduler.compact(3);
  });
  filled(made, 3, 4000);
  made.snapshot(3);
  made.disk.capacityBytes -= made.disk.space().freeBytes;
  const last = made.segments().at(-1)!;
  // Room for the new segment, and none for the mark of the old one before everything that may go has gone.
  made.disk.onCall = ({ operation, path }) => {
    if (operation === 'write' && path === last && made.waits() < 6)
      throw Object.assign(new Error('no room'), { code: 'ENOSPC' });
    return undefined;
  };
  made.append(4);
  made.scheduler.step();
  t.ok(made.disk.exists(last), 'until it has its mark');
  made.run();
  t.strictSame(made.failures, []);
  t.equal(made.durable.at(-1), 4);
  made.disk.kill();
  made.disk.onCall = null;
  made.disk.capacityBytes *= 2;
  t.match(open(made.disk).recovery, { damage: null, lastIndex: 4 });
});

t.test('a segment whose removal cannot be recorded for lack of space is kept', async (t) => {
  // File systems that copy on write need some for a removal.
  let refused = 0;
  const made = rig(({ disk, scheduler }, waits) => {
    if (waits === 1) scheduler.compact(6);
    if (waits === 4) disk.onCall = null;
  });
  filled(made, 6, 4000);
  made.snapshot(6);
  made.disk.capacityBytes -= made.disk.space().freeBytes;
  made.disk.onCall = ({ operation, path }) => {
    if (operation !== 'unlink' || !path.endsWith('.log')) return undefined;
    refused++;
    throw Object.assign(new Error('no room'), { code: 'ENOSPC' });
  };
  made.append(7);
  made.run();
  t.ok(refused > 0);
  t.strictSame(made.failures, []);
  t.equal(made.durable.at(-1), 7);
  made.disk.capacityBytes *= 2;
  made.disk.kill();
  t.match(open(made.disk).recovery, { damage: null, lastIndex: 7 });
});

t.test('a log that writes fast reports the low mark before the room below it is gone', async (t) => {
  const lowSpaceBytes = 16_000;
  const made = rig(() => undefined, { lowSpaceBytes, spaceIntervalMs: 1000 });
  filled(made, 8, 3 * lowSpaceBytes);
  // Cache writes are refused far above the mark, so the node needs these reports too.
  t.equal(made.reported.length, 3, 'far from the mark, each check is reported, but not each write');
  for (let index = 9; (made.reported.at(-1) ?? Infinity) >= lowSpaceBytes && made.waits() === 0; index++) {
    made.append(index);
    made.run();
  }
  t.ok(made.disk.space().freeBytes > 0.8 * lowSpaceBytes);
});

t.test('the free space is reported while a write is being synced', async (t) => {
  const made = rig(() => undefined, { lowSpaceBytes: 16, spaceIntervalMs: 1000 });
  made.append(1);
  made.scheduler.step();
  t.strictSame([made.durable, made.reported.length], [[], 1]);
  made.scheduler.step();
  t.strictSame([made.durable, made.reported.length], [[1], 1]);
});
