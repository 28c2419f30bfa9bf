// @shares-process
import t from '../../support/tap.ts';
import type { RaftCore } from '../../../lib/core/raft-core.ts';
import { ClusterClock } from '../../../lib/node/0-base/clock/cluster-clock.ts';
import { BatchSize } from '../../../lib/node/2-batch-writes/batcher.ts';
import { MAX_IN_FLIGHT_BATCHES, Pipeline } from '../../../lib/node/2-batch-writes/pipeline.ts';
import { RecordBuffer } from '../../../lib/node/2-batch-writes/record-buffer.ts';
import { Replies } from '../../../lib/node/0-base/loop/replies.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { ManualRuntime } from '../support/snapshot-rig.ts';

const MAX_BATCH_BYTES = 1000;

/** A leader's pipeline on a machine that is as busy as `busyShare` says. */
function pipelineAt(busyShare: number) {
  const runtime = new ManualRuntime();
  runtime.busyMs = () => busyShare * runtime.now();
  const core = { role: 'leader', transferring: false, term: 1, takeCreated: () => [], lastIndex: 0 };
  const propose = (): number => ++core.lastIndex;
  const holds = { stopsProposals: false };
  const records = new RecordBuffer(1, new ClusterClock(runtime, 0));
  const pipeline = new Pipeline({
    core: Object.assign(core, { propose }) as unknown as RaftCore,
    records,
    replies: new Replies(1),
    runtime,
    holds,
    batchSize: new BatchSize(MAX_BATCH_BYTES),
    opened: { commandCosts: { entryEnd: (_bytes, _start, end) => end } },
  });
  const sink = { out: new ByteWriter(64), flush: () => undefined };
  /** Queues one frame of so many bytes. */
  const add = (bytes = 10): void => {
    const frame = Buffer.alloc(bytes);
    frame.writeUInt32LE(bytes - 4);
    pipeline.batcher.add(frame, 0, bytes, sink);
  };
  return {
    add,
    core,
    holds,
    pipeline,
    runtime,
    /** What the next batch waits for, for how long, and in how long the timer fires. */
    wait: (): unknown[] => {
      const now = runtime.now();
      const { waitsFor, atMs } = pipeline.nextSeal(now);
      return [waitsFor, atMs - now, pipeline.nextTurnMs(now) - now];
    },
    /** Batches under way after a command of so many bytes has come, `afterMs` later than what came before. */
    inFlightAfter: (afterMs: number, bytes = 10): number => {
      runtime.advance(afterMs);
      add(bytes);
      pipeline.propose(runtime.now());
      return pipeline.proposals.inFlight;
    },
  };
}

t.test('a batch leaves at once when nothing is in flight, and the next one when that is late', (t) => {
  const { inFlightAfter } = pipelineAt(0.3);
  t.equal(inFlightAfter(100), 1);
  t.equal(inFlightAfter(0.5), 1, 'waits and grows');
  t.equal(inFlightAfter(0.5), 2);
  t.end();
});

t.test('on a full thread, a batch counts as late only after a longer time', (t) => {
  const { inFlightAfter } = pipelineAt(0.9);
  t.equal(inFlightAfter(100), 1);
  t.equal(inFlightAfter(1.5), 1);
  t.equal(inFlightAfter(1.5), 1);
  t.equal(inFlightAfter(1.5), 2, 'the disk or the network may be slow after all');
  t.end();
});

t.test('a full batch does not wait, however busy the thread is', (t) => {
  const { inFlightAfter } = pipelineAt(0.9);
  t.equal(inFlightAfter(100), 1);
  t.equal(inFlightAfter(0, MAX_BATCH_BYTES), 1);
  t.equal(inFlightAfter(0, MAX_BATCH_BYTES), 2);
  t.end();
});

const READY = [null, 0, Infinity];

t.test('only an event ends a wait for commands, a transfer, a hold or a full pipeline', async (t) => {
  const { add, core, holds, inFlightAfter, pipeline, runtime, wait } = pipelineAt(0);
  pipeline.isExiting = true;
  t.strictSame(wait(), ['commands', Infinity, Infinity]);
  add();
  core.transferring = holds.stopsProposals = true;
  t.strictSame(wait(), ['leadership transfer', Infinity, Infinity]);
  core.transferring = false;
  t.strictSame(wait(), ['node hold', Infinity, Infinity]);
  t.equal(inFlightAfter(100), 0);
  holds.stopsProposals = false;
  t.strictSame(wait(), READY);
  for (let i = 0; i <= MAX_IN_FLIGHT_BATCHES; i++) inFlightAfter(0);
  t.strictSame(wait(), ['full pipeline', Infinity, Infinity]);
  pipeline.committed(1, runtime.now());
  t.strictSame(wait(), READY);
});

t.test('batches are spread over the time of a commit', async (t) => {
  for (const [commitMs, gapMs] of [
    [4, 0.5],
    [16, 1],
    [64, 2],
  ] as const) {
    const { inFlightAfter, pipeline, wait } = pipelineAt(0);
    pipeline.lastCommitMs = commitMs;
    t.strictSame(
      [100, 1, 0, 0, 0, 0, 0].map((afterMs) => inFlightAfter(afterMs)),
      [1, 2, 3, 4, 5, 6, 6],
    );
    t.strictSame(wait(), ['spacing', gapMs, gapMs]);
    t.equal(inFlightAfter(gapMs), 7);
  }
});

t.test('a burst of full batches is spread too, and the bytes in flight are bounded', async (t) => {
  const { inFlightAfter, wait } = pipelineAt(0);
  for (let i = 0; i < 20; i++) inFlightAfter(0, 1 << 20);
  t.equal(inFlightAfter(0), 8);
  for (let i = 0; i < 20; i++) inFlightAfter(2);
  t.equal(inFlightAfter(2), 16);
  t.strictSame(wait(), ['full pipeline', Infinity, Infinity]);
});

t.test('deferred commands and early calls delay a batch until their deadlines', async (t) => {
  const waiting = (): ReturnType<typeof pipelineAt> => {
    const subject = pipelineAt(0);
    subject.add();
    subject.pipeline.defer(subject.runtime.now() + 10);
    subject.pipeline.holdUntilMs = subject.runtime.now() + 12;
    return subject;
  };
  const { runtime, wait } = waiting();
  t.strictSame(wait(), ['deferred commands', 10, 10]);
  runtime.advance(10);
  t.strictSame(wait(), ['early calls', 2, 2]);
  runtime.advance(2);
  t.strictSame(wait(), READY);

  const [joined, full, exiting] = [waiting(), waiting(), waiting()];
  joined.add();
  t.strictSame(
    joined.wait(),
    ['early calls', 12, 12],
    'a command that is not deferred takes the others along',
  );
  full.add(MAX_BATCH_BYTES);
  t.strictSame(full.wait(), READY);
  exiting.pipeline.isExiting = true;
  t.strictSame(exiting.wait(), READY);
});

t.test('the wait for a batch in flight gets a timer only where commits are slow', async (t) => {
  const { inFlightAfter, pipeline, runtime, wait } = pipelineAt(0.9);
  inFlightAfter(100);
  inFlightAfter(0);
  t.strictSame(wait(), ['batch in flight', 1, Infinity]);
  pipeline.lastCommitMs = 3;
  t.strictSame(wait(), ['batch in flight', 1, 1]);
  runtime.advance(1);
  t.strictSame(wait(), ['busy thread', 3, Infinity]);
});

t.test('a batch waits for the clients that were just answered', async (t) => {
  const { add, core, inFlightAfter, pipeline, runtime, wait } = pipelineAt(0);
  for (let i = 0; i < 4; i++) {
    inFlightAfter(0);
    add();
    runtime.advance(0.5);
    pipeline.committed(core.lastIndex, runtime.now());
  }
  t.strictSame(wait(), ['returning clients', 0.5, 0.5]);
  runtime.advance(0.5);
  t.strictSame(wait(), READY);
});
