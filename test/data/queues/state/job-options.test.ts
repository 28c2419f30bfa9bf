// @shares-process
// What single jobs can have: tries, pauses, time limits, results, progress; and late acknowledgements and cancelling.
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { RELEASE_2 } from '../../../../lib/machine/features.ts';
import { PushTimes } from '../../../../lib/data/queues/state/push-times.ts';
import { hashSnapshot } from '../../../../lib/machine/shared/snapshot-stream.ts';
import { Status } from '../../../../protocol/constants.ts';
import { QueueOp as Op } from '../../../../lib/data/queues/operations.ts';
import { Jobs, Queues } from '../support/queues.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';

const { ok, conflict, notFound, badCommand } = Status;

t.test('a job has its own number of tries and its own pause, and its last failure is known', (t) => {
  const jobs = new Jobs();
  const id = jobs.push('a', { maxTries: 3, backoffMs: 7_200_000 });
  t.strictSame(jobs.fail(jobs.take()!, 'first'), [ok, 7_200_000], "above the queue's longest pause");
  t.match(jobs.job(id), { state: 'delayed', tries: 1, reason: 'first', untilMs: jobs.timeMs + 7_200_000 });
  jobs.pass(7_200_000);
  t.strictSame(jobs.fail(jobs.take()!, 'second'), [ok, 7_200_000]);
  jobs.pass(7_200_000);
  t.strictSame(jobs.fail(jobs.take()!, 'third'), [ok, null]);
  t.match(jobs.job(id), { state: 'failed', tries: 3, reason: 'third', failedMs: jobs.timeMs, value: 'a' });
  jobs.push('b');
  t.strictSame(jobs.fail(jobs.take()!, 'x'), [ok, 1000], 'the next job has the settings of the queue');
  t.end();
});

t.test('renewals do not carry a try past its time limit', (t) => {
  const jobs = new Jobs();
  const id = jobs.push('a', { timeLimitMs: 45_000 });
  const job = jobs.take()!;
  t.match(job, { leaseMs: 30_000, timeLimitMs: 45_000 });
  jobs.pass(20_000);
  t.strictSame(jobs.run(Op.extend, 'q', id, job.token), [ok, 25_000]);
  jobs.pass(25_000);
  t.match(jobs.job(id), { state: 'delayed', reason: 'the job took longer than its time limit' });
  t.equal(jobs.ack(job)[0], conflict);
  jobs.set({ timeLimitMs: 100 });
  jobs.push('b');
  t.match(jobs.take(), { value: 'b', leaseMs: 100, timeLimitMs: 100 }, "the queue's limit");
  t.end();
});

t.test('a job whose lease has ended can be acknowledged until it is taken again', (t) => {
  const jobs = new Jobs();
  jobs.push('a', { key: 'k' });
  const first = jobs.take()!;
  jobs.pass(30_000);
  t.equal(jobs.ack({ ...first, token: first.token + 1 })[0], conflict);
  t.equal(jobs.run(Op.extend, 'q', first.id, first.token)[0], conflict);
  t.strictSame(jobs.ack(first), [ok, null]);
  t.equal(jobs.take(), null);

  jobs.push('b', { key: 'k' });
  const slow = jobs.take()!;
  jobs.pass(30_000);
  const other = jobs.take()!;
  t.equal(jobs.ack(slow)[0], conflict);
  jobs.run(Op.giveBack, 'q', other.id, other.token);
  t.equal(jobs.ack(slow)[0], conflict, 'somebody else has had it');
  t.equal(jobs.ack(other)[0], conflict, 'it was given back');
  jobs.ack(jobs.take()!);

  jobs.push('c', { maxTries: 1 });
  const last = jobs.take()!;
  jobs.pass(30_000);
  t.match(jobs.job(last.id), { state: 'failed' });
  t.strictSame(jobs.ack(last), [ok, null], 'also after its last try');
  t.equal(jobs.bytes, new Jobs().withQueue().bytes, 'nothing is left');
  t.end();
});

t.test('progress and results can be read and waited for, and results expire', (t) => {
  const jobs = new Jobs();
  const waits = (...query: unknown[]): boolean => {
    const bytes = encode([Op.job, 'q', ...query]);
    return jobs.part.waitMs(bytes, 0, bytes.length) > 0;
  };
  t.ok(waits(1, 500), 'for a push that this node has not applied yet');
  const id = jobs.push('a', { keepResultMs: 5000 });
  const job = jobs.take()!;
  const { version } = jobs.job(id)!;
  t.strictSame([waits(id, 500), waits(id, 500, version), waits(id)], [true, true, false]);
  t.strictSame(jobs.run(Op.progress, 'q', id, job.token, { rows: 5 }), [ok, null]);
  t.strictSame([waits(id, 500), waits(id, 500, version)], [true, false]);
  t.match(jobs.job(id), { state: 'taken', progress: { rows: 5 }, value: 'a' });
  t.equal(jobs.run(Op.progress, 'q', id, job.token + 1, 1)[0], conflict);
  t.equal(jobs.run(Op.progress, 'q', id, job.token, 'x'.repeat(5000))[0], badCommand);
  jobs.ack(job, { imported: 9 });
  t.notOk(waits(id, 500));
  t.match(jobs.job(id), { state: 'done', tries: 1, result: { imported: 9 }, untilMs: jobs.timeMs + 5000 });
  jobs.pass(5000);
  t.equal(jobs.job(id), null);

  const plain = jobs.push('b');
  jobs.ack(jobs.take()!);
  t.equal(jobs.job(plain), null, 'nobody has asked for its result');
  const given = jobs.push('c');
  jobs.ack(jobs.take()!, 7);
  t.match(jobs.job(given), { result: 7, untilMs: jobs.timeMs + 3_600_000 });
  t.end();
});

t.test('a cancelled job frees its key at once, and its place when its worker has stopped', (t) => {
  const jobs = new Jobs();
  const delayed = jobs.push('a', { key: 'k', delayMs: 100 });
  t.strictSame(jobs.run(Op.cancel, 'q', 'k'), [ok, delayed]);
  t.strictSame(jobs.run(Op.cancel, 'q', 'k'), [notFound, ['noJobWithKey']]);
  t.equal(jobs.run(Op.cancel, 'q')[0], badCommand);
  t.equal(jobs.part.dueMs(), null);

  jobs.set({ groupMaxTaken: 1 });
  jobs.push('b', { key: 'k', group: 'g' });
  const job = jobs.take()!;
  t.strictSame(jobs.run(Op.cancel, 'q', 'k'), [ok, job.id]);
  const next = jobs.push('c', { key: 'k', group: 'g' });
  t.not(next, job.id);
  t.strictSame(jobs.run(Op.extend, 'q', job.id, job.token), [notFound, ['jobCancelled', job.id]]);
  t.equal(jobs.take(), null);
  t.strictSame(jobs.fail(job, 'aborted'), [ok, null]);
  t.equal(jobs.job(job.id), null);
  t.equal(jobs.push('d', { key: 'k' }), next, 'the key still belongs to the next job');
  t.match(jobs.take(), { value: 'c' });
  t.strictSame(jobs.run(Op.cancel, 'q', null, next), [ok, next]);
  jobs.pass(30_000);
  t.equal(jobs.job(next), null, 'also if its worker has died');
  t.end();
});

t.test('jobs are listed by state, with the time of their push', (t) => {
  const jobs = new Jobs();
  const firstMs = jobs.timeMs;
  jobs.push('a');
  jobs.pass(5000);
  jobs.push('b', { group: 'g', priority: -3, key: 'k' });
  jobs.push('c');
  t.match(jobs.list('waiting'), [
    { value: 'a', pushedMs: firstMs, group: null },
    { value: 'b', pushedMs: firstMs + 5000, group: 'g', priority: -3, key: 'k' },
    { value: 'c', pushedMs: firstMs + 5000, key: null },
  ]);
  t.match(jobs.list('waiting', 1, 1), { length: 1, 0: { value: 'b' } });
  t.strictSame(jobs.list('taken'), []);
  t.equal(jobs.ask(Op.jobs, 'q', 'asleep')[0], badCommand);
  t.end();
});

t.test('the times of pushes need little room, and are right to a few percent of their age', (t) => {
  const times = new PushTimes();
  const count = 200_000;
  for (let id = 1; id <= count; id++) times.note(id, id * 1000);
  const worst = Math.max(
    ...[1, 77, 5000, 100_000, 199_000, 199_990].map((id) => (id - times.timeOf(id)! / 1000) / (count - id)),
  );
  t.ok(worst < 0.05, `${worst}`);
  t.end();
});

t.test('new commands and fields need the feature, and snapshots keep their format until then', async (t) => {
  const old = new Queues();
  const featureOf = (...command: unknown[]): string | null => {
    const bytes = encode(command);
    return old.part.featureOf(bytes, 0, bytes.length);
  };
  for (const command of [
    [Op.push, 'q', 1, null, null, 'group'],
    [Op.pushMany, 'q', [1], null, 'group'],
    [Op.ack, 'q', 1, 1, 'result'],
    [Op.set, 'q', [null, null, null, null, null, null, 5]],
    [Op.progress, 'q', 1, 1, 1],
    [Op.cancel, 'q', 'k'],
    [Op.setGroup, 'q', 'g'],
  ])
    t.equal(featureOf(...command), RELEASE_2, JSON.stringify(command));
  t.strictSame([featureOf(Op.push, 'q', 1, 5, 'k'), featureOf(Op.ack, 'q', 1, 1)], [null, null]);

  old.run(Op.pushMany, 'q', ['a', 'b', 'c']);
  old.run(Op.take, 'q');
  const before = collect(old.part.snapshot());
  t.equal(Buffer.from(before).readUInt32LE(0), 1);
  const jobs = new Jobs();
  jobs.revision = old.revision;
  await jobs.part.restore(chunked(before));
  jobs.part.activate(RELEASE_2);
  jobs.push('urgent', { priority: 1 });
  jobs.push('grouped', { group: 'g', keepResultMs: 10 });
  t.match(jobs.job(2), { value: 'b', pushedMs: null });
  const hash = hashSnapshot(jobs.part.snapshot());
  await jobs.part.restore(chunked(collect(jobs.part.snapshot()), 7));
  t.equal(hashSnapshot(jobs.part.snapshot()), hash);
  t.strictSame(jobs.drain(), ['urgent', 'grouped', 'b', 'c']);
  t.strictSame(jobs.ack({ id: 1, token: 2 }), [ok, null]);
});
