// @shares-process
// Jobs with one key never overlap, and the last value wins, whatever operators do.
import t from '../../../support/tap.ts';
import { Queues as Table } from '../../../../lib/data/queues/operations.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { randomFrom } from '../../../support/random.ts';
import { type Held, RecordedJobs } from '../support/attempts.ts';

const SAVE = { key: 'page', debounce: true };

t.test('a failed job is retried with its key, unless a debounced push has replaced it', async (t) => {
  const jobs = new RecordedJobs();
  const [older, newer] = [jobs.addFailed('down', SAVE, 'draft 1'), jobs.addFailed('down', SAVE, 'draft 2')];
  t.throws(() => jobs.send(Table.retry, { id: older }), { code: 'CONFLICT', message: /newer job/ });
  t.strictSame(await jobs.execute(Table.retry), { retried: 1 });
  t.equal(jobs.add('again', { key: 'page' }), newer);
  t.strictSame(jobs.drain(), ['draft 2']);

  jobs.addFailed('down', SAVE, 'draft 3');
  jobs.add('draft 4', SAVE);
  jobs.drain();
  t.strictSame([await jobs.execute(Table.retry), jobs.counts], [{ retried: 0 }, [0, 0, 0, 0]]);
});

t.test('a push without debounce replaces no failed job: all are retried, one after the other', async (t) => {
  const jobs = new RecordedJobs();
  for (const mail of ['Monday', 'Tuesday']) jobs.addFailed('down', { key: 'ann' }, mail);
  jobs.add('Wednesday', { key: 'ann' });
  let running = jobs.take()!;
  t.strictSame(await jobs.execute(Table.retry), { retried: 2 });
  await jobs.restart();
  for (const value of ['Monday', 'Tuesday']) {
    t.equal(jobs.take(), null);
    jobs.ack(running);
    t.match((running = jobs.take()!), { value });
  }
});

t.test('a copy of a queue has the last value of each key, and every job that waits for one', async (t) => {
  const [jobs, copy] = [new RecordedJobs(), new RecordedJobs()];
  const ids = [jobs.addFailed('down', SAVE, 'draft 1'), jobs.add('draft 2', SAVE)];
  jobs.take();
  const retried = jobs.addFailed('down', { key: 'ann' }, 'Monday');
  ids.push(jobs.add('draft 3', SAVE), jobs.add('Tuesday', { key: 'ann' }), retried);
  jobs.send(Table.retry, { id: retried });
  for (const id of ids) {
    const push = jobs.part.pastJob('q', id)?.push;
    if (push !== undefined)
      copy.send(Table.push, { ...push, value: decodeValue(push['value'] as Uint8Array) });
  }
  t.strictSame(await copy.execute(Table.retry), { retried: 0 });
  await copy.restart();
  const running = [copy.take()!, copy.take()!];
  t.match(running, [{ value: 'draft 3' }, { value: 'Tuesday' }]);
  t.equal(copy.take(), null, 'the retried job waits for its key');
  for (const job of running) copy.ack(job);
  t.strictSame(copy.drain(), ['Monday']);
});

t.test('a copy leaves out a retried job that was replaced while it waited for its key', async (t) => {
  const jobs = new RecordedJobs();
  const id = jobs.addFailed('down', { key: 'page' }, 'draft 1');
  jobs.add('draft 2', { key: 'page' });
  jobs.send(Table.retry, { id });
  jobs.add('draft 3', SAVE);
  t.equal(jobs.part.pastJob('q', id), null);
});

t.test('copied runs of a schedule keep their times', async (t) => {
  const [jobs, copy] = [new RecordedJobs().withQueue({ maxTries: 1 }), new RecordedJobs()];
  jobs.send(Table.schedule, { schedule: 's', rule: 1000, value: null });
  const runs = [1, 2].map((run) => {
    jobs.pass(1000);
    const job = jobs.take()!;
    if (run === 1) jobs.fail(job, 'down');
    return job;
  });
  for (const { id } of runs) copy.send(Table.push, { ...jobs.part.pastJob('q', id)!.push, value: null });
  t.strictSame(await copy.execute(Table.retry), { retried: 1 });
  for (const { dueMs } of runs.reverse()) {
    const job = copy.take()!;
    t.type(dueMs, 'number');
    t.equal(job.dueMs, dueMs);
    t.equal(copy.take(), null);
    copy.ack(job);
  }
});

t.test('a job after a cancelled one waits until that has stopped', async (t) => {
  for (const options of [SAVE, { key: 'page' }]) {
    const jobs = new RecordedJobs().withQueue({ keepResultMs: 1000 });
    jobs.add('old', options);
    const running = jobs.take()!;
    jobs.send(Table.cancel, { key: 'page' });
    t.throws(() => jobs.send(Table.cancel, { key: 'page' }), { code: 'NOT_FOUND' });
    jobs.send(Table.cancel, { id: jobs.add('regretted', options) });
    jobs.add('new', options);
    t.equal(jobs.take(), null);
    jobs.ack(running, 'a result');
    t.equal(jobs.job(running.id), null, 'it is not done');
    t.strictSame(jobs.drain(), ['new']);
  }
});

t.test('retried runs of a schedule keep their times, and run one after the other', async (t) => {
  const jobs = new RecordedJobs().withQueue({ maxTries: 1 });
  jobs.send(Table.schedule, { schedule: 's', rule: 1000, value: null });
  const runs = [1, 2, 3].map((run) => {
    jobs.pass(1000);
    const job = jobs.take()!;
    if (run < 3) jobs.fail(job, 'down');
    return job;
  });
  t.strictSame(await jobs.execute(Table.retry), { retried: 2 });
  t.strictSame(await jobs.execute(Table.promote), { promoted: 0 });
  await jobs.restart();
  let running = runs[2]!;
  for (const { id, dueMs } of runs.slice(0, 2)) {
    jobs.pass(1000);
    t.equal(jobs.take(), null);
    jobs.ack(running);
    t.match((running = jobs.take()!), { id, dueMs });
  }
});

t.test('a debounced job is due at its longest wait, however many pushes follow', async (t) => {
  const jobs = new RecordedJobs();
  const ran: unknown[] = [];
  for (let i = 1; i <= 20; i++) {
    jobs.add(i, { ...SAVE, delayMs: 500, maxWaitMs: 700 });
    jobs.pass(100);
    ran.push(...jobs.drain());
  }
  t.strictSame(ran, [7, 14]);
  t.throws(() => jobs.add(1, { maxWaitMs: 5 }), { code: 'BAD_COMMAND' });
});

for (const seed of [1, 2, 3])
  t.test(`random commands keep that order, and leave nothing behind (seed ${seed})`, async (t) => {
    const pick = randomFrom(seed);
    const settings = { maxTries: 2, backoffMs: 20, leaseMs: 300, groupMaxTaken: 3, keepFailedMs: 4000 };
    const jobs = new RecordedJobs().withQueue(settings);
    jobs.pass(0);
    const emptyBytes = jobs.bytes;
    jobs.send(Table.schedule, { schedule: 's', rule: 200, value: ['s', 0] });
    const held: Held[] = [];
    const newest = new Map<string, number>();
    const refusals = new Set<string>();
    const any = (): Held => held.splice(pick(held.length), 1)[0] ?? { id: 1, token: 1, tries: 1 };
    const someId = (): number => Math.max(1, (held.at(-1)?.id ?? 0) + pick(9) - 5);
    const push = (step: number): unknown => {
      const key = `k${pick(4)}`;
      const options = [{}, { group: `g${pick(2)}` }, { keepResultMs: 500 }, { delayMs: 50 }][pick(4)];
      const debounce = pick(2) === 0;
      return jobs.add([key, step, debounce], { key, debounce, ...options });
    };
    const take = (): void => {
      for (const job of jobs.takeAs(`w${pick(2)}`, 1 + pick(3))) {
        const [key, step, isDebounced] = job.value as [string, number, boolean?];
        if (step < (newest.get(key) ?? 0)) t.fail(`${key} went back to ${step}`);
        if (isDebounced === true) newest.set(key, step);
        held.push(job);
      }
      const keys = jobs.list('taken').map(({ value }) => (value as string[])[0]);
      if (new Set(keys).size < keys.length) t.fail(`these overlap: ${keys.join(' ')}`);
    };
    const steps: ((step: number) => unknown)[] = [
      push,
      push,
      take,
      take,
      () => jobs.pass(pick(150), pick(200) === 0),
      () => jobs.report(Table.ack, any()),
      () => jobs.report(Table.fail, any(), { reason: 'no', final: pick(2) === 0, together: 1 + pick(2) }),
      () => jobs.report(Table.giveBack, any(), { reason: 'later' }),
      () => held.length > 0 && jobs.report(Table.log, held[0]!, { lines: 'a line' }),
      () => jobs.send(Table.cancel, pick(4) === 0 ? { key: `k${pick(4)}` } : { id: someId() }),
      () => jobs.send(Table.retry, pick(8) === 0 ? {} : { id: someId() }),
      () => jobs.send(Table.retryStep, { from: 1, ofDelayed: true }),
      () => jobs.send(Table.takeFailed, { count: 2, leaseMs: 100 }),
      () => jobs.send(pick(3) === 0 ? Table.pause : Table.resume, { group: 'g0' }),
    ];
    for (let step = 1; step <= 3000; step++) {
      try {
        steps[pick(steps.length)]!(step);
      } catch (error) {
        if (!CordwoodError.is(error)) throw error;
        refusals.add(error.code);
      }
      if (step % 1000 === 0) await jobs.restart();
    }
    t.strictSame([...refusals].sort(), ['CONFLICT', 'NOT_FOUND']);
    t.ok(Object.values(jobs.stats()!.totals).every((total) => total > 15));
    if (seed === 1) jobs.send(Table.drop);
    else {
      jobs.send(Table.unschedule, { schedule: 's' });
      jobs.send(Table.resume, { group: 'g0' });
      jobs.pass(10_000);
      jobs.drain();
    }
    jobs.pass(10_000);
    t.equal(jobs.bytes, seed === 1 ? 0 : emptyBytes);
  });
