// @shares-process
// An attempt counts only if this job's handler ran and failed, or took its worker down.
import t from '../../../support/tap.ts';
import { MAX_ATTEMPTS_BYTES } from '../../../../lib/data/queues/limits.ts';
import { Queues as Table } from '../../../../lib/data/queues/operations.ts';
import { type Held, RecordedJobs } from '../support/attempts.ts';

const LEASE_MS = 30_000;
const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i);

function withJobs(count: number, settings: Readonly<Record<string, number>> = { maxTries: 1 }): RecordedJobs {
  const jobs = new RecordedJobs().withQueue(settings);
  jobs.send(Table.pushMany, { values: numbers(count) });
  return jobs;
}

/** Takes what a worker with these slots would run at once, as `atOnce` asks. */
function fill(jobs: RecordedJobs, worker: string, slots: number): Held[] {
  const running: Held[] = [];
  while (running.length < slots) {
    const taken = jobs.takeAs(worker, slots - running.length);
    if (taken.length === 0) break;
    const marks = [...running, ...taken].flatMap(({ atOnce }) => atOnce ?? []);
    const fits = marks.includes(0) ? running.length === 0 : marks.length <= Math.min(...marks);
    if (fits) running.push(...taken);
    else for (const job of taken) jobs.report(Table.giveBack, job);
    if (!fits || marks.includes(0)) break;
  }
  if (running[0]?.atOnce === 0) jobs.report(Table.extend, running[0], { begins: true });
  return running;
}

t.test('of a thousand jobs, only those that kill their worker fail', async (t) => {
  for (const [slots, poison] of [
    [10, [504]],
    [1000, [999]],
    [2, [0]],
    [50, [3, 4, 700]],
  ] as const) {
    const jobs = withJobs(1000);
    let crashes = 0;
    for (let running; (running = fill(jobs, `worker ${crashes}`, slots)).length > 0;) {
      if (running.some(({ value }) => (poison as readonly unknown[]).includes(value))) {
        crashes++;
        jobs.pass(LEASE_MS);
        await jobs.restart();
      } else for (const job of running) jobs.ack(job);
    }
    t.strictSame(
      jobs.list('failed').map(({ value }) => value),
      poison,
      `${slots} at a time`,
    );
    t.match(jobs.stats()!.totals, { done: 1000 - poison.length, failedTries: poison.length });
    t.ok(crashes <= 7 * poison.length, `${crashes} crashes`);
  }
});

t.test('of a thousand jobs in batches, only the one that fails its batch fails', async (t) => {
  const jobs = withJobs(1000);
  let failures = 0;
  while (jobs.counts.slice(0, 3).some((count) => count > 0)) {
    const batch = jobs.takeAs('w', 100);
    const isBad = batch.some(({ value }) => value === 42);
    failures += Number(isBad);
    for (const job of batch)
      jobs.report(isBad ? Table.fail : Table.ack, job, isBad ? { final: true, together: batch.length } : {});
    jobs.pass(1000);
  }
  t.match(jobs.list('failed'), [{ value: 42, tries: 1 }]);
  t.match(jobs.stats()!.totals, { done: 999, failed: 1 });
  t.equal(failures, 5, 'batches of 100, 50, 12, 3 and 1');
});

t.test('a job that was handed out alone pays, whatever its worker says', async (t) => {
  const jobs = withJobs(1);
  for (let i = 0; i < 2; i++, jobs.pass(1000)) jobs.report(Table.fail, jobs.takeAs('w')[0]!, { together: 2 });
  t.strictSame(jobs.outcomes(1), ['excused', 'failed']);
});

t.test("a worker's jobs had company, whatever their queues and the ends of their leases", async (t) => {
  const jobs = withJobs(2);
  jobs.add('elsewhere', { name: 'other' });
  const [cancelled] = jobs.takeAs('a', 1, { name: 'other', leaseMs: 1000 });
  jobs.send(Table.cancel, { name: 'other', id: cancelled!.id });
  jobs.takeAs('a');
  jobs.takeAs('b');
  jobs.pass(1000);
  jobs.pass(LEASE_MS);
  t.strictSame([jobs.outcomes(1), jobs.outcomes(2)], [['excused'], ['lost']]);
  t.match(jobs.takeAs('c', 5), [{ id: 1, tries: 1, atOnce: 1 }]);
});

t.test('takers without a name get smaller takes, until a job is alone', async (t) => {
  const jobs = withJobs(4);
  const sizes = numbers(3).map(() => {
    const { length } = jobs.takeAs(undefined, 10);
    jobs.pass(LEASE_MS);
    return length;
  });
  t.strictSame(
    [sizes, jobs.counts],
    [
      [4, 2, 1],
      [3, 0, 0, 1],
    ],
  );
});

t.test('a take that may have had no answer is free, but a job that kills the leader fails', async (t) => {
  const jobs = withJobs(1);
  const crash = (): void => {
    jobs.pass(1, true);
    jobs.pass(LEASE_MS);
  };
  jobs.takeAs('a');
  crash();
  t.match(jobs.takeAs('b'), [{ tries: 1, atOnce: 0 }]);
  crash();
  jobs.report(Table.extend, jobs.takeAs('c')[0]!, { begins: true });
  crash();
  t.strictSame(jobs.outcomes(1), ['excused', 'excused', 'lost']);

  jobs.add('renewed');
  jobs.report(Table.extend, jobs.takeAs('d')[0]!);
  crash();
  t.strictSame(jobs.outcomes(2), ['lost']);
});

t.test('a suspect that kills its worker before its handler begins fails, too', async (t) => {
  const jobs = withJobs(1);
  jobs.takeAs('a');
  jobs.pass(1, true);
  jobs.pass(LEASE_MS);
  t.match(jobs.takeAs('b'), [{ atOnce: 0 }]);
  jobs.pass(LEASE_MS);
  t.strictSame(jobs.outcomes(1), ['excused', 'lost']);
});

t.test('a worker that returns can finish or give back a job that has failed meanwhile', async (t) => {
  const jobs = withJobs(2, { maxTries: 1, timeLimitMs: 100, keepResultMs: 3_600_000 });
  const [[finished], [unstarted]] = [jobs.takeAs('a'), jobs.takeAs('b')];
  jobs.pass(LEASE_MS - 1);
  t.strictSame(jobs.counts, [0, 0, 2, 0], 'workers with names keep the time limit themselves');
  jobs.pass(1);
  t.strictSame(jobs.counts, [0, 0, 0, 2]);
  jobs.ack(finished!);
  jobs.report(Table.giveBack, unstarted!);
  t.match([jobs.inspect(1), jobs.inspect(2)], [{ state: 'done' }, { state: 'waiting', tries: 0 }]);
  t.strictSame([jobs.outcomes(1), jobs.outcomes(2)], [['done'], ['givenBack']]);
  t.throws(() => jobs.report(Table.giveBack, unstarted!), { code: 'CONFLICT' }, 'only once');
  t.equal(jobs.send(Table.takeFailed, { count: 9 }), null, 'and there is nothing left to report');
});

t.test('a job that is given back for a reason keeps its place in a queue without a backoff', async (t) => {
  const jobs = withJobs(2, { backoffMs: 0 });
  jobs.report(Table.giveBack, jobs.take()!, { delayMs: 500, reason: 'no leader' });
  t.strictSame(jobs.drain(), [0, 1]);
});

t.test('a take without a name has its time, also after renewals', async (t) => {
  const jobs = withJobs(1, {});
  const [job, startedMs] = [jobs.take()!, jobs.timeMs];
  for (const durationMs of [100, 200, 300]) {
    jobs.pass(100);
    t.match(jobs.inspect(1).attempts, [{ outcome: 'running', startedMs, durationMs }]);
    jobs.report(Table.extend, job);
    await jobs.restart();
  }
});

t.test('each attempt has its time, worker, reason and lines', async (t) => {
  const jobs = withJobs(1, { backoffMs: 0 });
  const startedMs = jobs.timeMs;
  const [first] = jobs.takeAs('pod-1');
  jobs.report(Table.log, first!, { lines: 'connecting\nsending' });
  jobs.pass(250);
  jobs.report(Table.fail, first!, { reason: 'refused\n    at send (mail.js:1:1)' });
  jobs.report(Table.log, jobs.takeAs('pod-2')[0]!, { lines: 'again' });
  jobs.pass(40);
  await jobs.restart();
  t.strictSame(jobs.inspect(1).attempts, [
    {
      outcome: 'failed',
      startedMs,
      durationMs: 250,
      worker: 'pod-1',
      reason: 'refused',
      lines: ['connecting', 'sending'],
    },
    { outcome: 'running', startedMs: startedMs + 250, durationMs: 40, worker: 'pod-2', lines: ['again'] },
  ]);
});

t.test('a record is bounded, and keeps the last lines and the failures', async (t) => {
  const jobs = withJobs(1, { backoffMs: 0, maxTries: 100 });
  const empty = jobs.bytes;
  jobs.fail(jobs.take()!, '€'.repeat(1000));
  for (let i = 0; i < 50; i++) {
    const job = jobs.take()!;
    for (const line of numbers(30)) jobs.report(Table.log, job, { lines: `${line} ${'é'.repeat(100)}` });
    jobs.report(Table.giveBack, job);
  }
  const { attempts, omittedAttempts } = jobs.inspect(1);
  t.equal(attempts[0]!.reason, '€'.repeat(341));
  t.strictSame(
    attempts.at(-1)!.lines,
    numbers(20).map((i) => `${i + 10} ${'é'.repeat(100)}`),
  );
  t.equal(attempts.length + omittedAttempts, 51);
  t.ok(jobs.bytes - empty < MAX_ATTEMPTS_BYTES + 3200, 'the job has its last reason whole, too');
});

t.test('a job that succeeds at once stores nothing more than before', async (t) => {
  const [before, now] = [new RecordedJobs(false), new RecordedJobs()];
  for (const jobs of [before, now]) jobs.send(Table.pushMany, { values: numbers(500) });
  t.equal(now.bytes, before.bytes);
  for (const jobs of [before, now]) jobs.takeAs(undefined, 500);
  t.equal(now.bytes - before.bytes, 19, 'one entry for the whole take');
});

t.test(
  'each permanent failure goes to one caller, and to the next if that one does not confirm it',
  async (t) => {
    const jobs = new RecordedJobs().withQueue({ maxTries: 1 });
    const claim = (count: number): Held[] =>
      (jobs.send(Table.takeFailed, { count })?.['jobs'] ?? []) as never;
    jobs.addFailed('thrown');
    jobs.add('v', { key: 'k', group: 'g' });
    jobs.take();
    jobs.pass(LEASE_MS);
    const [[first], [second], none] = [claim(1), claim(9), claim(9)];
    t.match(
      [first, second],
      [{ reason: 'thrown' }, { reason: /lease ended/, value: 'v', key: 'k', group: 'g' }],
    );
    t.strictSame(none, []);
    t.strictSame(jobs.send(Table.ackFailed, { values: [first!.id, first!.token, second!.id, 1] }), {
      left: [1],
    });
    await jobs.restart();
    jobs.pass(LEASE_MS);
    t.strictSame(
      claim(9).map(({ id }) => id),
      [second!.id],
    );
    t.strictSame(jobs.counts, [0, 0, 0, 2]);
  },
);

t.test('a late confirmation of a failure counts, but not for the next failure of its job', async (t) => {
  const jobs = new RecordedJobs();
  const claim = (): Held | undefined =>
    (jobs.send(Table.takeFailed, { count: 1 })?.['jobs'] as Held[] | undefined)?.[0];
  const confirms = ({ id, token }: Held): boolean =>
    (jobs.send(Table.ackFailed, { values: [id, token] })!['left'] as number[]).length === 0;
  const id = jobs.addFailed('first');
  const slow = claim()!;
  jobs.pass(LEASE_MS);
  const next = claim()!;
  t.ok(confirms(slow));
  jobs.pass(LEASE_MS);
  t.equal(claim(), undefined);

  jobs.send(Table.retry, { id });
  jobs.report(Table.fail, jobs.take()!, { reason: 'second', final: true });
  t.notOk(confirms(next));
  const last = claim()!;
  t.notOk(confirms(next));
  jobs.pass(LEASE_MS);
  await jobs.restart();
  t.ok(confirms(last));
  t.equal(claim(), undefined);
});

t.test('jitter spreads retries, also at the ceiling', async (t) => {
  const jobs = withJobs(200, { backoffMs: 60_000, maxBackoffMs: 10_000, jitterPercent: 50 });
  const pauses = jobs.takeAs('w', 200).map((job) => jobs.fail(job, '')[1] as number);
  t.ok(pauses.every((ms) => ms > 5000 && ms <= 10_000));
  t.strictSame(new Set(pauses.map((ms) => Math.floor(ms / 1000))).size, 5, 'every second has some');
  jobs.add('own', { backoffMs: 5000, maxBackoffMs: 700, jitterPercent: 0 });
  t.equal(jobs.fail(jobs.take()!, '')[1], 700);
});

t.test('jobs from before the level continue, and none of this happens until then', async (t) => {
  const jobs = new RecordedJobs(false).withQueue({ maxTries: 1 });
  jobs.send(Table.pushMany, { values: numbers(3) });
  t.throws(() => jobs.takeAs('w'), { code: 'BAD_COMMAND' });
  t.throws(() => jobs.set({ maxFailed: 1 }));
  const [late] = jobs.takeAs(undefined, 2);
  jobs.pass(LEASE_MS);
  t.strictSame(jobs.counts, [1, 0, 0, 2]);
  t.throws(() => jobs.report(Table.giveBack, late!), { code: 'CONFLICT' });
  const [running, startedMs] = [jobs.take()!, jobs.timeMs];
  await jobs.restart();
  jobs.upgrade();
  await jobs.restart();
  jobs.fail(running, 'after the upgrade');
  t.strictSame(jobs.inspect(3).attempts, [
    { outcome: 'failed', startedMs, durationMs: 0, reason: 'after the upgrade', lines: [] },
  ]);
  jobs.set({ maxFailed: 2 });
  jobs.pass(0);
  t.strictSame(await jobs.execute(Table.retry), { retried: 2 });
  t.strictSame(jobs.drain(), [1, 2]);
});
