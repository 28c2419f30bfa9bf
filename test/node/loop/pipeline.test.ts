// @shares-process
import t from '../../support/tap.ts';
import type { RaftCore } from '../../../lib/core/raft-core.ts';
import { ClusterClock } from '../../../lib/node/clock/cluster-clock.ts';
import { BatchSize } from '../../../lib/node/loop/batcher.ts';
import { Pipeline } from '../../../lib/node/loop/pipeline.ts';
import { RecordBuffer } from '../../../lib/node/loop/record-buffer.ts';
import { Replies } from '../../../lib/node/loop/replies.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { ManualRuntime } from '../support/snapshot-rig.ts';

const MAX_BATCH_BYTES = 1000;

/** A leader's pipeline on a machine that is as busy as `busyShare` says. */
function pipelineAt(busyShare: number) {
  const runtime = new ManualRuntime();
  runtime.busyMs = () => busyShare * runtime.now();
  const core = { role: 'leader', transferring: false, term: 1, takeCreated: () => [], lastIndex: 0 };
  const propose = (): number => ++core.lastIndex;
  const records = new RecordBuffer(1, new ClusterClock(runtime, 0));
  const pipeline = new Pipeline({
    core: { ...core, propose } as unknown as RaftCore,
    records,
    replies: new Replies(1),
    runtime,
    reclaimer: { isHolding: false },
    batchSize: new BatchSize(MAX_BATCH_BYTES),
    opened: { commandCosts: { entryEnd: (_bytes, _start, end) => end } },
  });
  const sink = { out: new ByteWriter(64), flush: () => undefined };
  return {
    /** Batches under way after a command of so many bytes has come, `afterMs` later than what came before. */
    inFlightAfter: (afterMs: number, bytes = 10): number => {
      runtime.advance(afterMs);
      pipeline.batcher.add(new Uint8Array(bytes), 0, bytes, sink);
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
