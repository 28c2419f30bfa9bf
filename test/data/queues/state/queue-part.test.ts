// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { hashSnapshot } from '../../../../lib/machine/shared/snapshot-stream.ts';
import { Status } from '../../../../protocol/constants.ts';
import { QueueOp as Op } from '../../../../lib/data/queues/operations.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { Queues } from '../support/queues.ts';

const { ok, empty, conflict, notFound, limit, badCommand } = Status;
const countsOf = (queues: Queues, name = 'q'): unknown =>
  (queues.ask(Op.info, name)[1] as [unknown, unknown])[0];

t.test('jobs are taken in the order in which they were pushed, and removed when acknowledged', (t) => {
  const queues = new Queues();
  t.strictSame(queues.run(Op.take, 'q'), [empty, null]);
  t.strictSame(queues.run(Op.push, 'q', 'a'), [ok, 1]);
  t.strictSame(queues.run(Op.push, 'other', 'x'), [ok, 2]);
  t.strictSame(queues.run(Op.pushMany, 'q', ['b', { c: [1] }]), [ok, 3], 'the number of the first');
  t.strictSame(queues.run(Op.take, 'q'), [ok, [1, 5, 1, 30_000, 'a']]);
  t.strictSame(queues.run(Op.take, 'q', 500), [ok, [3, 6, 1, 500, 'b']]);
  t.strictSame(queues.run(Op.take, 'q'), [ok, [4, 7, 1, 30_000, { c: [1] }]]);
  t.strictSame(queues.run(Op.take, 'q'), [empty, null]);
  t.strictSame(countsOf(queues), [0, 0, 3, 0]);
  t.strictSame(queues.run(Op.ack, 'q', 1, 5), [ok, null]);
  t.strictSame(queues.run(Op.ack, 'q', 1, 5), [
    notFound,
    'there is no job 1: it was acknowledged or discarded',
  ]);
  t.strictSame(queues.run(Op.ack, 'other', 4, 7)[0], notFound);
  t.strictSame(countsOf(queues), [0, 0, 2, 0]);
  t.strictSame(queues.ask(Op.queues), [
    ok,
    [
      false,
      [
        ['other', 1, 0, 0, 0],
        ['q', 0, 0, 2, 0],
      ],
    ],
  ]);
  t.strictSame(queues.ask(Op.queues, null, 1, 'q'), [ok, [false, [['q', 0, 0, 2, 0]]]], 'by prefix');
  t.strictSame(queues.ask(Op.queues, 'q', null, 'q'), [ok, [false, []]]);
  t.strictSame(queues.ask(Op.queues, null, 1), [ok, [true, [['other', 1, 0, 0, 0]]]]);
  t.end();
});

t.test('a job whose lease has ended is available again in its old place, and a late ack is refused', (t) => {
  const queues = new Queues();
  for (const value of ['a', 'b', 'c']) queues.run(Op.push, 'q', value);
  queues.run(Op.take, 'q', 1000);
  queues.run(Op.take, 'q', 3000);
  queues.pass(999);
  t.strictSame(countsOf(queues), [1, 0, 2, 0]);
  queues.pass(1);
  t.strictSame(countsOf(queues), [2, 0, 1, 0]);
  t.equal(queues.run(Op.ack, 'q', 1, 4)[0], conflict, 'although nobody else has it yet');
  const [, again] = queues.run(Op.take, 'q') as [number, [number, number, number]];
  t.strictSame([again[0], again[2]], [1, 2], 'the second try');
  t.equal(queues.run(Op.ack, 'q', 1, 4)[0], conflict);
  t.equal(queues.run(Op.extend, 'q', 1, 4)[0], conflict);
  t.strictSame(queues.run(Op.extend, 'q', 2, 5, 5000), [ok, 5000]);
  queues.pass(4999);
  t.strictSame(countsOf(queues), [1, 0, 2, 0], 'a lease that is renewed continues');
  t.equal(queues.run(Op.ack, 'q', 1, again[1])[0], ok);
  t.end();
});

t.test('workers can renew their leases after a long time without a leader', (t) => {
  const queues = new Queues();
  queues.run(Op.push, 'q', 'a');
  queues.run(Op.take, 'q', 60_000);
  queues.pass(3_600_000, true);
  t.strictSame(countsOf(queues), [0, 0, 1, 0]);
  queues.pass(19_999);
  t.strictSame(queues.run(Op.extend, 'q', 1, 2), [ok, 60_000]);
  queues.pass(60_000);
  t.strictSame(countsOf(queues), [1, 0, 0, 0]);
  t.end();
});

t.test('a job that fails is retried after longer and longer pauses, and finally counts as failed', (t) => {
  const queues = new Queues();
  t.strictSame(queues.run(Op.set, 'q', [null, 3, 100, 150]), [ok, null]);
  queues.run(Op.push, 'q', 'a', null, 'key');
  const fail = (reason?: string): unknown => {
    const [, job] = queues.run(Op.take, 'q') as [number, [number, number]];
    return queues.run(Op.fail, 'q', job[0], job[1], reason)[1];
  };
  t.equal(fail('first'), 100);
  t.equal(queues.run(Op.take, 'q')[0], empty);
  queues.pass(100);
  t.equal(fail(), 150, 'no longer than the longest');
  queues.pass(150);
  t.strictSame(queues.run(Op.push, 'q', 'b', null, 'key'), [ok, 1], 'the job with this key is still there');
  t.equal(fail('third'), null);
  t.strictSame(queues.ask(Op.failed, 'q'), [ok, [false, [[1, 3, queues.timeMs, 'third', 'a']]]]);
  t.strictSame(
    queues.run(Op.push, 'q', 'b', null, 'key'),
    [ok, 2],
    'a failed job does not hold up the next one',
  );
  t.equal(queues.run(Op.retry, 'q', 9)[0], notFound);
  t.strictSame(queues.run(Op.retry, 'q'), [ok, 1]);
  t.match(queues.run(Op.take, 'q'), [ok, [1, Number, 1, Number, 'a']]);
  t.equal(queues.run(Op.discard, 'q', 1)[0], conflict, 'it has a holder');
  t.strictSame(queues.run(Op.discard, 'q', 2), [ok, 1]);
  t.strictSame(queues.run(Op.push, 'q', 'c', null, 'key'), [ok, 3]);
  t.end();
});

t.test('giving a job back does not count as a try, and delays are kept', (t) => {
  const queues = new Queues();
  queues.run(Op.push, 'q', 'late', 50);
  queues.run(Op.push, 'q', 'a');
  t.match(queues.run(Op.take, 'q'), [ok, [2, 3, 1, 30_000, 'a']]);
  t.equal(queues.run(Op.giveBack, 'q', 2, 3)[0], ok);
  t.match(queues.run(Op.take, 'q'), [ok, [2, 5, 1, 30_000, 'a']]);
  queues.run(Op.giveBack, 'q', 2, 5, 100);
  t.strictSame(countsOf(queues), [0, 2, 0, 0]);
  queues.pass(50);
  t.match(queues.run(Op.take, 'q'), [ok, [1, Number, 1, Number, 'late']]);
  t.strictSame(countsOf(queues), [0, 1, 1, 0]);
  t.end();
});

t.test('a push above the limit of a queue is refused with the limit in the message', (t) => {
  const queues = new Queues();
  queues.run(Op.set, 'q', [null, null, null, null, 2]);
  queues.run(Op.push, 'q', 1);
  t.strictSame(queues.run(Op.pushMany, 'q', [2, 3]), [limit, 'the queue has reached its limit of 2 jobs']);
  t.equal(queues.run(Op.push, 'q', 2)[0], ok);
  t.equal(queues.run(Op.set, 'q', [0])[0], badCommand);
  t.match(queues.run(Op.set, 'q', [null, 0]), [badCommand, /maxTries is a whole number from 1/]);
  t.end();
});

t.test('recurring jobs follow an interval or a cron expression, and there are never two at a time', (t) => {
  const queues = new Queues();
  t.strictSame(queues.run(Op.schedule, 'q', 'tick', 1000, 'x'), [ok, 1_001_000]);
  queues.pass(400);
  t.strictSame(
    queues.run(Op.schedule, 'q', 'tick', 1000, 'y'),
    [ok, 1_001_000],
    'setting it again delays nothing',
  );
  queues.pass(10_000);
  t.strictSame(countsOf(queues), [1, 0, 0, 0], 'one job, although ten times have passed');
  t.match(queues.run(Op.take, 'q'), [ok, [Number, Number, 1, Number, 'y']]);
  const token = queues.revision;
  queues.pass(1000);
  t.strictSame(countsOf(queues), [0, 0, 1, 0], 'none while the last one is being worked on');
  t.equal(queues.run(Op.ack, 'q', 2, token)[0], ok);
  queues.pass(1000);
  t.strictSame(countsOf(queues), [1, 0, 0, 0]);
  t.strictSame(queues.run(Op.schedule, 'q', 'hour', '0 * * * *', 1), [ok, 3_600_000]);
  t.match(queues.run(Op.schedule, 'q', 'hour', '0 24 * * *', 1), [badCommand, /not an hour/]);
  t.equal(queues.run(Op.schedule, 'q', 'hour', 0, 1)[0], badCommand);
  t.strictSame(queues.ask(Op.schedules, 'q'), [
    ok,
    [
      ['tick', 1_013_000, 1000, 'y'],
      ['hour', 3_600_000, '0 * * * *', 1],
    ],
  ]);
  t.strictSame(queues.run(Op.unschedule, 'q', 'tick'), [ok, null]);
  t.equal(queues.run(Op.unschedule, 'q', 'tick')[0], notFound);
  t.equal(queues.part.dueMs(), 3_600_000);
  t.end();
});

t.test('a dropped queue is gone at once, and its jobs are removed in steps', (t) => {
  const queues = new Queues();
  const many = Array.from({ length: 3000 }, (_, i) => i);
  queues.run(Op.pushMany, 'q', many);
  queues.run(Op.push, 'q', 0, 5000, 'key');
  queues.run(Op.schedule, 'q', 's', 1000, 1);
  queues.run(Op.take, 'q');
  queues.run(Op.push, 'r', 'stays');
  t.strictSame(queues.run(Op.drop, 'q'), [ok, null]);
  t.equal(queues.ask(Op.info, 'q')[0], notFound);
  t.strictSame(queues.run(Op.push, 'q', 'new', null, 'key')[0], ok);
  t.ok(queues.pass(0) > 1);
  t.equal(queues.part.dueMs(), null);
  t.strictSame(countsOf(queues), [1, 0, 0, 0]);
  t.match(queues.part.counts(), { queue_waiting_jobs: 2, queue_taken_jobs: 0, queue_delayed_jobs: 0 });
  t.end();
});

t.test('workers can wait for jobs, even of a queue that does not exist yet', (t) => {
  const queues = new Queues();
  t.strictSame(queues.stock(Op.take, 'q'), { ready: 0, taken: 0 });
  queues.run(Op.pushMany, 'q', [1, 2, 3]);
  queues.run(Op.take, 'q');
  t.strictSame(queues.stock(Op.take, 'q', 500), { ready: 2, taken: 1 });
  t.equal(queues.stock(Op.push, 'q', 1), null);
  t.end();
});

t.test('a snapshot is complete, and equal on all replicas', async (t) => {
  const queues = new Queues();
  queues.run(Op.pushMany, 'q', ['a', 'b', 'c']);
  queues.run(Op.push, 'q', 'x'.repeat(5000), 100, 'key');
  queues.run(Op.schedule, 'q', 's', '@daily', 1);
  queues.run(Op.take, 'q');
  const view = queues.part.snapshot();
  const hash = hashSnapshot(queues.part.snapshot());
  queues.run(Op.ack, 'q', 1, queues.revision);
  const other = new Queues();
  await other.part.restore(chunked(collect(view), 7));
  t.equal(hashSnapshot(other.part.snapshot()), hash);
  other.timeMs = queues.timeMs;
  other.revision = queues.revision - 1;
  t.equal(other.run(Op.ack, 'q', 1, 4)[0], ok);
  for (const one of [queues, other]) {
    one.pass(100);
    t.match(one.run(Op.take, 'q'), [ok, [2, Number, 1, Number, 'b']]);
  }
  t.equal(hashSnapshot(other.part.snapshot()), hashSnapshot(queues.part.snapshot()));
  await t.rejects(other.part.restore(chunked(Buffer.alloc(100), 9)), { code: 'SNAPSHOT_DAMAGED' });
});

t.test('invalid commands change nothing', (t) => {
  const queues = new Queues();
  for (const wrong of [
    [],
    [Op.push],
    [Op.push, 'q'],
    [Op.push, '', 1],
    [Op.push, 'x'.repeat(256), 1],
    [Op.push, 'q', 1, -1],
    [Op.push, 'q', 1, null, ''],
    [Op.pushMany, 'q', []],
    [Op.pushMany, 'q', 1],
    [Op.take, 'q', 0],
    [Op.take, 'q', 1.5],
    [Op.ack, 'q', null, 1],
    [Op.ack, 'q', 1],
    [Op.info, 'q'],
    [89],
  ])
    t.equal(queues.run(...wrong)[0], badCommand, JSON.stringify(wrong).slice(0, 40));
  t.equal(queues.ask(Op.push, 'q', 1)[0], badCommand);
  t.match(queues.part.counts(), { queues: 0 });
  t.end();
});

t.test('all workers together have at most maxTaken jobs at a time', async (t) => {
  const queues = new Queues();
  queues.part.activate('maxTaken');
  t.strictSame(queues.run(Op.set, 'q', [null, 2, 0, null, null, 1]), [ok, null]);
  queues.run(Op.pushMany, 'q', ['a', 'b']);
  t.strictSame(queues.stock(Op.take, 'q'), { ready: 1, taken: 0, isLimited: true });
  const take = (): [number, [number, number, number]] =>
    queues.run(Op.take, 'q', 1000) as [number, [number, number, number]];
  const [, [id, token]] = take();
  t.strictSame(queues.stock(Op.take, 'q'), { ready: 0, taken: 1, isLimited: true });
  t.strictSame(take(), [empty, null], 'although another one waits');
  t.strictSame(queues.run(Op.fail, 'q', id, token), [ok, 0]);
  await queues.part.restore(chunked(collect(queues.part.snapshot())));
  t.strictSame(take()[1][0], id, 'it keeps its place');
  t.strictSame(take(), [empty, null], 'also after a restart');
  queues.pass(1000);
  t.strictSame(countsOf(queues), [1, 0, 0, 1], 'it failed permanently when its lease ended');
  t.equal(take()[1][0], id + 1);
  t.strictSame((queues.ask(Op.info, 'q')[1] as [unknown, unknown])[1], [30_000, 2, 0, 3_600_000, 0, 1]);
});

t.test('until all nodes support it, every node refuses maxTaken with the same message', (t) => {
  const queues = new Queues();
  const featureOf = (...command: unknown[]): string | null => {
    const bytes = encode(command);
    return queues.part.featureOf(bytes, 0, bytes.length);
  };
  const settings = 'The settings are an array: leaseMs, maxTries, backoffMs, maxBackoffMs, maxJobs.';
  t.strictSame(queues.run(Op.set, 'q', [1, 1, 1, 1, 1, 1]), [badCommand, settings]);
  t.equal(featureOf(Op.set, 'q', [1, 1, 1, 1, 1, 1]), 'maxTaken');
  for (const other of [
    [Op.set, 'q', [1, 1, 1, 1, 1]],
    [Op.set, 'q', 5],
    [Op.set, 'q'],
    [Op.set, 5, []],
    [Op.push, 'q', [1, 1, 1, 1, 1, 1]],
  ])
    t.equal(featureOf(...other), null, JSON.stringify(other));
  t.end();
});
