import t from 'tap';
import { LowDiskSnapshots, type SnapshotTaker } from '../../../lib/node/snapshots/snapshot-taker.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

const TIMEOUT_MS = 100;

function setUp(): {
  readonly snapshots: LowDiskSnapshots;
  readonly space: { low: boolean };
  readonly taker: { failure: Error | null; failedInARow: number; lastIndex: number; endedMs: number };
  readonly asked: number[];
  pass(ms: number): void;
} {
  let now = 1_000_000;
  let timer: { atMs: number; callback: () => void } | null = null;
  const asked: number[] = [];
  const space = { low: true };
  const taker = { failure: null, failedInARow: 0, lastIndex: 5, endedMs: 0, lastAttemptMs: 10 };
  const runtime = {
    ...systemRuntime,
    now: () => now,
    timer: (delayMs: number, callback: () => void) => {
      timer = { atMs: now + delayMs, callback };
      return () => (timer = null);
    },
  };
  const options = { electionTimeoutMs: TIMEOUT_MS, runtime };
  const snapshots = new LowDiskSnapshots(taker as unknown as SnapshotTaker, space, options, () =>
    asked.push(now),
  );
  const pass = (ms: number): void => {
    now += ms;
    if (timer === null || timer.atMs > now) return;
    const { callback } = timer;
    timer = null;
    callback();
  };
  return { snapshots, space, taker, asked, pass };
}

t.test('what clients have removed on a low disk is in a snapshot soon, and not all the time', async (t) => {
  const { snapshots, taker, asked, pass } = setUp();
  snapshots.turn(5);
  pass(100 * TIMEOUT_MS);
  t.equal(asked.length, 0, 'nothing has changed');
  snapshots.turn(6);
  pass(TIMEOUT_MS);
  t.equal(asked.length, 1);

  Object.assign(taker, { lastIndex: 6, endedMs: asked[0], failedInARow: 1 });
  snapshots.turn(7);
  pass(9 * TIMEOUT_MS);
  t.equal(asked.length, 1, 'one has just failed');
  pass(TIMEOUT_MS);
  t.equal(asked.length, 2);
  snapshots.turn(8);
  snapshots.close();
  snapshots.turn(9);
  pass(100 * TIMEOUT_MS);
  t.equal(asked.length, 2);
});

t.test('snapshots that failed while the disk was filled do not delay the one that makes room', async (t) => {
  const { snapshots, taker, asked, pass } = setUp();
  Object.assign(taker, { endedMs: 1_000_000, failedInARow: 3 });
  snapshots.turn(6);
  pass(5 * TIMEOUT_MS);
  t.equal(asked.length, 1);
});

t.test('a snapshot that found no room is taken when there is some', async (t) => {
  const { snapshots, space, taker, asked, pass } = setUp();
  taker.failure = new CordwoodError('DISK_FULL', 'no space left on device');
  snapshots.turn(5);
  pass(100 * TIMEOUT_MS);
  t.equal(asked.length, 0, 'there is none yet');
  space.low = false;
  snapshots.turn(5);
  pass(TIMEOUT_MS);
  t.equal(asked.length, 1);
  taker.failure = new CordwoodError('MACHINE_FAILED', 'a promise cannot be saved');
  snapshots.turn(5);
  pass(100 * TIMEOUT_MS);
  t.equal(asked.length, 1, 'room does not help here');
});
