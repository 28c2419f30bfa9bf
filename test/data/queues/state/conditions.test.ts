// @shares-process
import t from '../../../support/tap.ts';
import { QueueLevel } from '../../../../lib/data/queues/levels.ts';
import { Queues } from '../../../../lib/data/queues/operations.ts';
import { featureOfLevel } from '../../../../lib/machine/features.ts';
import { RecordedJobs } from '../support/attempts.ts';

function failJob(q: RecordedJobs): number {
  q.pass(10);
  const id = q.add(null, { maxTries: 1 });
  q.report(Queues.fail, q.takeAs('w')[0]!, { reason: 'no' });
  return id;
}

function newQueue(): RecordedJobs {
  const q = new RecordedJobs();
  q.part.activate(featureOfLevel(QueueLevel.conditions));
  return q;
}

const exists = (q: RecordedJobs, id: number): boolean => q.part.findJob('q', id) !== null;

t.test('a discard with ifState leaves a job that was retried after the check', async (t) => {
  const q = newQueue();
  const id = failJob(q);
  q.send(Queues.retry, { id });
  t.throws(() => q.send(Queues.discard, { id, ifState: 'failed' }), { code: 'CONFLICT' });
  t.ok(exists(q, id));
  q.send(Queues.discard, { id, ifState: 'waiting' });
  t.notOk(exists(q, id));
});

t.test('a step leaves the jobs that have failed after the check', async (t) => {
  const q = newQueue();
  const seen = failJob(q);
  const failedUntilMs = q.timeMs;
  const later = failJob(q);
  q.send(Queues.discardStep, { from: 1, failedUntilMs });
  t.strictSame([exists(q, seen), exists(q, later)], [false, true]);
  t.match(q.send(Queues.retryStep, { from: 1, failedUntilMs }), { moved: 0 });
});
