// @shares-process
import t from '../../../support/tap.ts';
import { RecentLatency } from '../../../../lib/node/1-sensors/health/latency.ts';
import { KEPT_SECONDS, type Measured, Recorder } from '../../../../lib/node/8-api/telemetry/recorder.ts';
import { ManualRuntime } from '../../support/snapshot-rig.ts';

/** A recorder whose node has a turn whenever the test says so. */
function rig({ lastIndex = 5 } = {}) {
  const runtime = new ManualRuntime();
  const node = { writes: 100, commitIndex: 10, lastIndex };
  const sync = new RecentLatency();
  const recorder = new Recorder(runtime, (): Measured => ({
    writes: node.writes,
    commitIndex: node.commitIndex,
    lastIndex: node.lastIndex,
    commit: null,
    sync: sync.drain(),
    waitingBytes: 5,
    behind: 0,
    diskFreeBytes: 0,
  }));
  const turnAt = (ms: number): void => {
    runtime.advance(ms - runtime.now());
    recorder.record(ms);
  };
  return { node, recorder, sync, turnAt };
}

t.test('the first turn after a second records it, and idle seconds are filled in', async (t) => {
  const { node, recorder, sync, turnAt } = rig();
  t.ok(Number.isNaN(recorder.figure('writes')), 'nothing is over yet');
  node.writes += 7;
  sync.add(2);
  turnAt(900);
  t.ok(Number.isNaN(recorder.figure('writes')));
  turnAt(5_100);
  t.equal(recorder.figure('writes', 4), 7, 'what the log held before the start does not count');
  t.ok(Math.abs(recorder.figure('syncMs', 4) - 2) < 0.1);
  for (const ago of [0, 1, 2, 3]) {
    t.equal(recorder.figure('writes', ago), 0);
    t.ok(Number.isNaN(recorder.figure('syncMs', ago)), 'there was nothing to measure');
    t.equal(recorder.figure('waitingBytes', ago), 5);
  }
  t.ok(Number.isNaN(recorder.figure('diskFreeBytes')), 'it is not known');
  t.ok(Number.isNaN(recorder.figure('writes', 5)), 'the node had not started');
});

t.test('writes from before the start, which a follower applies later, do not count', async (t) => {
  const { node, recorder, turnAt } = rig({ lastIndex: 50 });
  node.writes += 5000;
  turnAt(1_000);
  Object.assign(node, { writes: node.writes + 5000, commitIndex: 55 });
  turnAt(2_000);
  node.writes += 7;
  turnAt(3_000);
  t.strictSame(
    [2, 1, 0].map((ago) => recorder.figure('writes', ago)),
    [NaN, NaN, 7],
  );
});

t.test('the recorder keeps 15 minutes', async (t) => {
  const { node, recorder, turnAt } = rig();
  for (let second = 1; second <= KEPT_SECONDS + 10; second++) {
    node.writes += second;
    turnAt(second * 1000);
  }
  t.equal(recorder.figure('writes'), KEPT_SECONDS + 10);
  t.equal(recorder.figure('writes', KEPT_SECONDS - 1), 11);
  t.ok(Number.isNaN(recorder.figure('writes', KEPT_SECONDS)));
  node.writes += 3;
  turnAt(10_000_000);
  t.equal(recorder.figure('writes', KEPT_SECONDS - 1), 0, 'a rest longer than that leaves zeros');
});

t.test('a stalled process has no figures for that time', async (t) => {
  const { recorder, turnAt } = rig();
  turnAt(1_000);
  recorder.stalled(9_500, 8_000);
  turnAt(9_500);
  t.equal(recorder.figure('writes', 7), 0, 'it worked in the second in which that began');
  for (const ago of [0, 3, 6]) t.ok(Number.isNaN(recorder.figure('writes', ago)));
});

t.test('the recorder knows how long ago an entry was committed', async (t) => {
  const { node, recorder, turnAt } = rig();
  turnAt(1_000);
  node.commitIndex = 20;
  turnAt(2_000);
  turnAt(6_000);
  t.equal(recorder.committedForMs(21), 0, 'just now');
  t.equal(recorder.committedForMs(20), 5_000);
  t.equal(recorder.committedForMs(5), null, 'before the record begins');
});

t.test('percentiles are accurate to 5 %', async (t) => {
  const latency = new RecentLatency();
  t.equal(latency.drain(), null);
  for (let i = 1; i <= 1000; i++) latency.add(i / 10);
  const { medianMs, mostMs } = latency.drain()!;
  t.ok(Math.abs(medianMs / 50 - 1) < 0.05, `${medianMs}`);
  t.ok(Math.abs(mostMs / 99 - 1) < 0.05, `${mostMs}`);
  t.equal(latency.drain(), null, 'they are forgotten');
  for (const extreme of [0, 1e9]) latency.add(extreme);
  t.ok(latency.drain()!.medianMs < 0.02);
});
