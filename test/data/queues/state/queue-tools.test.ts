// @shares-process
// What came with level 3: pauses, final failures, debouncing, batches, and what monitoring reads.
import { decode, encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { KeyedMap } from '../../../../lib/bytes/keyed/keyed-map.ts';
import { QueueOp as Op } from '../../../../lib/data/queues/operations.ts';
import { featureOfLevel } from '../../../../lib/machine/features.ts';
import { Status } from '../../../../protocol/constants.ts';
import { randomFrom } from '../../../support/random.ts';
import { Jobs, NewJobs, type Taken } from '../support/queues.ts';

const DAY_MS = 86_400_000;
const debounced = { key: 'k', debounce: true };

t.test('the answer to a take is as long as it was, unless it asks for details', async (t) => {
  const jobs = new NewJobs();
  jobs.run(Op.push, 'q', 'plain');
  jobs.run(Op.push, 'q', 'grouped', null, null, 'group');
  const lengths = [0, 1].map(() => (jobs.run(Op.take, 'q')[1] as unknown[]).length);
  t.strictSame(lengths.sort(), [5, 8]);
});

t.test('a paused queue gives no job, also after a restart', async (t) => {
  const jobs = new NewJobs();
  jobs.run(Op.pause, 'q');
  jobs.push('a', { group: 'g' });
  await jobs.restart();
  t.strictSame(
    [jobs.take(), jobs.stock(Op.take, 'q'), jobs.stats()!.paused],
    [null, { ready: 0, taken: 0 }, true],
  );
  jobs.run(Op.resume, 'q');
  t.strictSame(jobs.drain(), ['a']);
});

t.test('a final failure ends a job that has tries left', async (t) => {
  const jobs = new NewJobs();
  const id = jobs.push('a', { maxTries: 3 });
  const { token, maxTries } = jobs.take()!;
  t.equal(maxTries, 3);
  t.strictSame(jobs.run(Op.fail, 'q', id, token, 'no such user', true), [Status.ok, null]);
  t.match(jobs.job(id), { state: 'failed', tries: 1, reason: 'no such user' });
});

t.test('a job runs at its time, or at once if that has passed', async (t) => {
  const jobs = new NewJobs();
  jobs.push('later', { runAtMs: jobs.timeMs + 500 });
  jobs.push('past', { runAtMs: 1 });
  jobs.pass(499);
  t.strictSame(jobs.drain(), ['past']);
  jobs.pass(1);
  t.strictSame(jobs.drain(), ['later']);
  t.throws(() => jobs.push(1, { runAtMs: 1, delayMs: 1 }), /either/);
});

t.test('a debounced push replaces the job that waits, and begins its delay again', async (t) => {
  const jobs = new NewJobs();
  const id = jobs.push(1, { ...debounced, delayMs: 100, keepResultMs: 500 });
  jobs.pass(90);
  t.equal(jobs.push(2, { ...debounced, delayMs: 100, group: 'g' }), id);
  jobs.pass(90);
  t.strictSame(jobs.drain(), []);
  jobs.pass(10);
  t.strictSame(jobs.drain(), [2]);
  t.equal(jobs.job(id)!['state'], 'done', 'whoever waits for its result still gets one');
  t.throws(() => jobs.push(1, { debounce: true }), /needs a key/);
});

t.test('a debounced push runs once after the running job, however that ends', async (t) => {
  const ends: Record<string, (jobs: NewJobs, job: Taken) => unknown> = {
    ack: (jobs, job) => jobs.ack(job),
    fail: (jobs, job) => jobs.fail(job, 'x'),
    final: (jobs, { id, token }) => jobs.run(Op.fail, 'q', id, token, 'x', true),
    giveBack: (jobs, { id, token }) => jobs.run(Op.giveBack, 'q', id, token),
    lease: (jobs) => jobs.pass(30_000),
    cancel: (jobs, job) => [jobs.run(Op.cancel, 'q', null, job.id), jobs.ack(job)],
  };
  for (const [how, end] of Object.entries(ends)) {
    const jobs = new NewJobs();
    jobs.push(1, debounced);
    const running = jobs.take()!;
    t.equal(jobs.push(2, debounced), jobs.push(3, { ...debounced, delayMs: 10 }));
    jobs.pass(1000);
    await jobs.restart();
    t.equal(jobs.take(), null);
    end(jobs, running);
    jobs.pass(5000);
    t.strictSame(jobs.drain(), [3], how);
  }
});

t.test('jobs with one key never overlap, and leave nothing behind', async (t) => {
  const pick = randomFrom(7);
  const jobs = new NewJobs().withQueue({ maxTries: 2, backoffMs: 5, leaseMs: DAY_MS, groupMaxTaken: 9 });
  const emptyBytes = jobs.bytes;
  const held: Taken[] = [];
  const cancelled = new Set<number>();
  const ids = [1];
  let successors = 0;
  for (let i = 0; i < 5000; i++) {
    const roll = pick(100);
    const key = `k${pick(3)}`;
    const rival = (of: unknown): boolean => held.some(({ id, value }) => value === of && !cancelled.has(id));
    if (roll < 35) {
      successors += Number(rival(key));
      ids.push(
        jobs.push(key, { key, debounce: pick(4) > 0, delayMs: pick(2) * 20, group: pick(2) ? key : null }),
      );
    } else if (roll < 60) {
      const job = jobs.take();
      if (job !== null && rival(job.value)) t.fail(`job ${job.id} overlaps`);
      if (job !== null) held.push(job);
    } else if (roll < 80 && held.length > 0) {
      const { id, token } = held.splice(pick(held.length), 1)[0]!;
      if (jobs.run([Op.ack, Op.fail, Op.giveBack][pick(3)], 'q', id, token)[0] !== Status.ok)
        t.fail('refused');
    } else if (roll < 88) {
      jobs.run(Op.cancel, 'q', ...(pick(2) ? [key] : [null, ids.at(-1 - pick(5)) ?? 1]));
      for (const id of (jobs.ask(Op.cancelled, 'q')[1] as [number, number[]])[1]) cancelled.add(id);
    } else jobs.pass(pick(15));
  }
  for (const job of held) jobs.ack(job);
  jobs.pass(1000);
  jobs.drain();
  jobs.run(Op.discard, 'q');
  t.ok(successors > 100 && cancelled.size > 20);
  t.equal(jobs.bytes, emptyBytes);
});

t.test('takeMany keeps the order and the limits, and bounds its answer', async (t) => {
  const jobs = new NewJobs().withQueue({ maxTaken: 3 });
  const take = (): unknown[] =>
    ((jobs.run(Op.takeMany, 'q', 10)[1] ?? []) as unknown[][]).map((job) => job[4]);
  jobs.run(Op.pushMany, 'q', [1, 2, 3, 4]);
  t.strictSame([take(), take()], [[1, 2, 3], []]);
  jobs.run(Op.drop, 'q');
  for (let i = 0; i < 5; i++) jobs.push('x'.repeat(200_000));
  t.equal(take().length, 2);
});

t.test('totals and the age of the oldest job', async (t) => {
  const jobs = new NewJobs();
  jobs.push('delayed', { delayMs: DAY_MS, maxTries: 1 });
  jobs.pass(DAY_MS + 2000);
  t.equal(jobs.stats()!.oldestWaitingMs, 2000, 'its delay does not count');
  jobs.push('urgent', { priority: -1 });
  jobs.pass(3000);
  jobs.push('plain');
  jobs.fail(jobs.take()!, 'x');
  t.equal(jobs.stats()!.oldestWaitingMs, 3000);
  jobs.fail(jobs.take()!, 'x');
  jobs.drain();
  jobs.run(Op.cancel, 'q', null, 3);
  await jobs.restart();
  t.hasStrict(jobs.stats(), {
    oldestWaitingMs: 0,
    lastTakenMs: jobs.timeMs,
    totals: { pushed: 3, done: 1, failedTries: 2, failed: 1, cancelled: 1 },
  });
});

t.test('a schedule tells its jobs their time, and records how they end', async (t) => {
  const jobs = new NewJobs().withQueue({ backoffMs: 0 });
  const dueMs = jobs.timeMs + 1000;
  jobs.run(Op.schedule, 'q', 's', 1000, 'v');
  jobs.pass(1300);
  for (let i = 0; i < 2; i++) jobs.fail(jobs.take()!, 'x');
  const run = {
    name: 's',
    rule: '1000 ms',
    nextMs: dueMs + 1000,
    lastDueMs: dueMs,
    lastEndedMs: dueMs + 300,
  };
  t.strictSame(jobs.stats()!.schedules, [{ ...run, lastOutcome: 'failed', failures: 2 }]);
  const job = jobs.take()!;
  jobs.ack(job);
  t.equal(job.dueMs, dueMs);
  t.strictSame(jobs.stats()!.schedules, [{ ...run, lastOutcome: 'done', failures: 0 }]);
});

t.test('a schedule that nobody serves takes its queue along', async (t) => {
  const jobs = new NewJobs();
  jobs.run(Op.schedule, 'q', 's', DAY_MS, 'v', 3 * DAY_MS);
  const isThereAfter = (days: number): boolean => {
    for (let i = 0; i < days; i++) jobs.pass(DAY_MS);
    return jobs.stats() !== undefined;
  };
  t.ok(isThereAfter(3));
  jobs.pass(30 * DAY_MS, true);
  t.strictSame(jobs.drain(), ['v'], 'an outage of the cluster does not end it');
  jobs.run(Op.pause, 'q');
  t.ok(isThereAfter(10), 'nor does a pause');
  jobs.run(Op.resume, 'q');
  t.notOk(isThereAfter(4));
  t.equal(jobs.bytes, 0);
});

t.test('a cron schedule keeps its first time, even if no leader has planned it by then', async (t) => {
  const jobs = new NewJobs();
  jobs.timeMs = Date.parse('2030-01-01T02:59:59Z');
  jobs.run(Op.schedule, 'q', 's', ['0 3 * * *', 'UTC'], 'v');
  jobs.pass(600_000, true);
  jobs.run(Op.schedule, 'q', 's', ['0 3 * * *', 'UTC'], 'v');
  for (let i = 0; i < 3; i++)
    for (const command of jobs.part.calendar.commandsAt(jobs.timeMs))
      jobs.run(...(decode(command) as unknown[]));
  t.equal(jobs.take()?.dueMs, Date.parse('2030-01-01T03:00Z'));
});

t.test('cron schedules that are not due are read once a minute, however often others are', async (t) => {
  const jobs = new NewJobs();
  jobs.timeMs = Date.parse('2030-01-01T00:58:30.500Z');
  for (let i = 0; i < 20; i++) jobs.run(Op.schedule, 'q', `idle ${i}`, '0 0 1 6 *', 'idle');
  jobs.run(Op.schedule, 'q', 'hourly', '0 * * * *', 'hourly');
  jobs.run(Op.schedule, 'q', 'seconds', '* * * * * *', 'seconds');
  const runs: Record<string, number> = {};
  const cursors = t.capture(KeyedMap.prototype, 'cursor', KeyedMap.prototype.cursor);
  for (let second = 0; second <= 180; second++, jobs.timeMs += 1000) {
    if (second === 100) jobs.run(Op.schedule, 'q', 'late', '*/10 * * * * *', 'late');
    if (second === 150) jobs.run(Op.unschedule, 'q', 'late');
    for (let i = 0; i < 3; i++)
      for (const command of jobs.part.calendar.commandsAt(jobs.timeMs))
        jobs.run(...(decode(command) as unknown[]));
    for (let job; (job = jobs.take()); jobs.run(Op.ack, 'q', job.id, job.token))
      runs[job.value as string] = (runs[job.value as string] ?? 0) + 1;
  }
  t.strictSame(runs, { seconds: 180, hourly: 1, late: 4 });
  const scans = cursors().filter(({ args }) => args[0]?.from === undefined).length;
  t.ok(scans <= 8, `${scans} scans`);
});

t.test('none of this happens before level 3, and queues from before it gain all of it', async (t) => {
  const jobs = new Jobs();
  const id = jobs.push('a', { key: 'k' });
  for (const command of [
    [Op.pause, 'q'],
    [Op.takeMany, 'q', 2],
    [Op.schedule, 'q', 's', '0 22-2 * * *', 0],
  ]) {
    const bytes = encode(command);
    t.strictSame(
      [jobs.part.levelOf(bytes, 0, bytes.length), jobs.run(...command)[0]],
      [3, Status.badCommand],
    );
  }
  jobs.part.activate(featureOfLevel(3));
  jobs.run(Op.pause, 'q');
  t.equal(jobs.take(), null);
  t.equal(jobs.push('b', debounced), id);
  jobs.run(Op.resume, 'q');
  t.strictSame(jobs.drain(), ['b']);
});
