// @shares-process
import t from '../../../support/tap.ts';
import { QueueLevel } from '../../../../lib/data/queues/levels.ts';
import { Queues } from '../../../../lib/data/queues/operations.ts';
import { MAX_ATTEMPTS } from '../../../../lib/data/queues/state/attempts/job-record.ts';
import {
  originalField,
  type OriginalJob,
  readOriginal,
} from '../../../../lib/data/queues/state/attempts/original-job.ts';
import type { PastJob } from '../../../../lib/data/queues/state/queries/past-job.ts';
import { featureOfLevel } from '../../../../lib/machine/features.ts';
import { Slot } from '../../../../lib/bytes/command-reader.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { RecordedJobs } from '../support/attempts.ts';

function queueAt(level: number = QueueLevel.originals): RecordedJobs {
  const q = new RecordedJobs();
  q.part.activate(featureOfLevel(level));
  return q;
}

function restore(q: RecordedJobs, { original, push }: PastJob, changes: Partial<OriginalJob> = {}): number {
  return q.add(null, { ...push, value: null, original: originalField({ ...original!, ...changes }) });
}

t.test('a job returns to its place, and its runs still count', async (t) => {
  for (const options of [{}, { group: 'g', key: 'k' }, { priority: 2 }]) {
    const q = queueAt();
    const id = q.add(null, { ...options, backoffMs: 0, maxRuns: 3 });
    q.report(Queues.fail, q.takeAs('w')[0]!, { reason: 'no' });
    q.takeAs('w');
    const past = q.part.pastJob('q', id)!;
    q.send(Queues.drop);
    q.add('newer', { ...options, key: undefined });
    t.equal(restore(q, past), id);
    await q.restart();
    q.pass(1);
    t.strictSame(q.outcomes(id), ['failed', 'givenBack']);
    t.hasStrict(q.takeAs('w')[0], { id, tries: 2, isLastRun: true });
  }
});

t.test('an ID that is in use or implausible is replaced', async (t) => {
  const q = queueAt();
  const id = q.add(null, { keepResultMs: 1000 });
  const past = q.part.pastJob('q', id)!;
  t.equal(restore(q, past), id + 1, 'a job');
  q.report(Queues.ack, q.take()!);
  t.equal(restore(q, past), id + 2, 'a result');
  q.send(Queues.schedule, { schedule: 's', rule: 60_000, value: null });
  t.equal(restore(q, past, { id: id + 3 }), id + 4, 'a schedule');
  t.equal(restore(q, past, { id: 2 ** 47 - 1 }), id + 5);
  t.strictSame([restore(q, past, { id: 100 }), q.add(null)], [100, 101]);
  for (const original of [1, [], originalField({ ...past.original!, tries: -1 })])
    t.throws(() => q.add(null, { original }), /does not describe a job/);
});

t.test('a failure that had expired is kept for another period', async (t) => {
  const q = queueAt().withQueue({ keepFailedMs: 1000 });
  const past = q.part.pastJob('q', q.addFailed('no'))!;
  for (const ms of [1, 2000]) q.pass(ms);
  t.equal(q.inspect(restore(q, past)).failedMs, q.timeMs);
});

t.test('the level before refuses the field', async (t) => {
  const q = queueAt(QueueLevel.runs);
  const past = q.part.pastJob('q', q.addFailed('no'))!;
  t.throws(() => restore(q, past));
});

t.test('the longest history is within the bound on the values of the field', async (t) => {
  const none = new Uint8Array();
  const attempt = {
    outcome: 'failed',
    startedMs: 1,
    endedMs: 2,
    worker: none,
    reason: none,
    log: none,
  } as const;
  const job: OriginalJob = {
    ...{ id: 1, tries: 1, freeRuns: 0, failedMs: 0, isReported: false, lastReason: none, omitted: 0 },
    attempts: Array.from({ length: MAX_ATTEMPTS + 1 }, () => attempt),
  };
  const bytes = encodeValue(originalField(job));
  t.strictSame(readOriginal(bytes, Object.assign(new Slot(), { end: bytes.length })), job);
});
