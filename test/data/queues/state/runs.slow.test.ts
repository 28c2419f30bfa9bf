// @shares-process
// Runs that cost no attempt: their pauses, their order and their limit.
import t from '../../../support/tap.ts';
import { Random } from '../../../../lib/core/random.ts';
import { QueueLevel } from '../../../../lib/data/queues/levels.ts';
import { Queues } from '../../../../lib/data/queues/operations.ts';
import { WORK } from '../../../../lib/machine/abilities.ts';
import { featureOfLevel } from '../../../../lib/machine/features.ts';
import { type Held, RecordedJobs } from '../support/attempts.ts';
import { sampledSeeds } from '../../../support/sampled-seeds.ts';

const POSTPONED = { reason: 'full', postponed: true };

function queueWith(settings: Readonly<Record<string, number>> = {}): RecordedJobs {
  const q = new RecordedJobs();
  q.part.activate(featureOfLevel(QueueLevel.runs));
  return q.withQueue(settings);
}

/** Postpones the next job, and returns its pause. */
function postpone(q: RecordedJobs): number {
  const job = q.takeAs('w')[0]!;
  q.report(Queues.giveBack, job, POSTPONED);
  return q.inspect(job.id).untilMs! - q.timeMs;
}

t.test('the pause of a postponed job grows, respects its backoff, and ends in a finding', async (t) => {
  for (const [options, seconds] of [
    [{}, [1, 2, 4, 8, 16, 32, 60, 60]],
    [{ backoffMs: 60_000 }, [60, 120, 240, 480]],
    [{ backoffMs: 0 }, [0.2, 0.4, 0.8, 1.6]],
  ] as const) {
    const q = queueWith({ maxTries: 1 });
    const returning = (): unknown => [...q.part[WORK]({ timeMs: q.timeMs, waiters: [] })][0]!.returning;
    const id = q.add(0, options);
    for (const expected of seconds) {
      t.equal(postpone(q), 1000 * expected);
      await q.restart();
      q.pass(1000 * expected);
    }
    t.strictSame([returning(), q.outcomes(id).length], [{ jobs: 1, firstId: id }, seconds.length]);
    t.strictSame([q.drain(), returning()], [[0], undefined]);
  }
});

t.test('a postponed job comes back behind those that wait, and ahead of later ones', async (t) => {
  for (const options of [{}, { group: 'g' }, { priority: 5 }, { group: 'g', priority: -1 }])
    for (const count of [1, 2, 7, 20]) {
      const q = queueWith();
      const stuck = [...Array(count).keys()];
      for (const value of [...stuck, 'a']) q.add(value, options);
      q.add('lowest', { ...options, priority: -9 });
      q.add('b', options);
      q.pass(Math.max(...stuck.map(() => postpone(q))));
      q.add('later', options);
      t.strictSame(q.drain(), ['a', 'b', ...stuck, 'later', 'lowest']);
    }
});

t.test('in a strict order, it pauses in its place, and can be cancelled there', async (t) => {
  for (const [limit, options] of [
    [{ maxTaken: 1 }, {}],
    [{ groupMaxTaken: 1 }, { group: 'g' }],
  ] as const) {
    const q = queueWith({ backoffMs: 0, ...limit });
    const [id] = ['first', 'second'].map((value) => q.add(value, options));
    q.pass(postpone(q) - 1);
    t.equal(q.take(), null);
    t.throws(() => q.report(Queues.ack, { id: id!, token: 0 }), { code: 'CONFLICT' });
    q.pass(1);
    t.strictSame([postpone(q), q.outcomes(id!)], [400, ['givenBack', 'givenBack']]);
    q.send(Queues.cancel, { id });
    t.strictSame(q.drain(), ['second']);
  }
});

t.test('jobs are suspected only after a second crash', async (t) => {
  const q = queueWith();
  for (let i = 0; i < 4; i++) q.add(i);
  const limits = ['a', 'b', 'c'].map((worker) => {
    const { atOnce } = q.takeAs(worker, 4)[0]!;
    q.pass(30_000);
    return atOnce;
  });
  t.strictSame(limits, [undefined, undefined, 2]);
});

t.test(
  'a push with the key of a failing job runs after it, and replaces it only if it is debounced',
  async (t) => {
    for (const debounce of [false, true]) {
      const q = queueWith({ maxTries: 1 });
      q.add('hangs', { key: 'k' });
      const job = q.takeAs('w')[0]!;
      q.report(Queues.extend, job, { isFailing: true });
      q.add('again', { key: 'k' });
      q.add('last', { key: 'k', debounce });
      t.equal(q.take(), null);
      q.report(Queues.fail, job, { reason: 'too long' });
      await q.execute(Queues.retry);
      t.strictSame(q.drain(), debounce ? ['last'] : ['again', 'hangs']);
    }
  },
);

t.test(
  'however its runs end, a job is started exactly maxRuns times, and each is in its history',
  async (t) => {
    for (const seed of sampledSeeds(1, 60)) {
      const rng = new Random(seed);
      const pick = <Item>(...items: Item[]): Item => items[Math.floor(rng.next() * items.length)]!;
      const q = queueWith({ maxRuns: 3, maxTries: 100, backoffMs: pick(0, 1000), groupMaxTaken: pick(0, 1) });
      const limits = new Map<number, number>();
      for (let i = 0; i < 8; i++) {
        const maxRuns = pick(undefined, 1, 2, 6);
        limits.set(
          q.add(i, { maxRuns, key: pick(undefined, `k${i}`), group: pick(undefined, 'g') }),
          maxRuns ?? 3,
        );
      }
      for (const life of ['pushed', 'retried']) {
        const starts = new Map([...limits.keys()].map((id) => [id, 0]));
        const count = ({ id }: Held, change: number): unknown => starts.set(id, starts.get(id)! + change);
        for (let round = 0; round < 300 && q.counts[3] !== limits.size; round++, q.pass(60_000)) {
          const jobs = q.takeAs(`w${round}`, pick(1, 5));
          const isLate = rng.next() < 0.3;
          if (isLate) q.pass(30_000);
          for (const job of jobs) {
            const end = pick('crash', 'unstarted', 'close', 'postpone', 'fail');
            if (end !== 'unstarted') count(job, 1);
            else q.report(Queues.giveBack, job, { unstarted: true });
            if (end === 'close') q.report(Queues.giveBack, job, { reason: pick(undefined, 'closed') });
            if (end === 'postpone') q.report(Queues.giveBack, job, POSTPONED);
            if (end === 'fail' && !isLate)
              q.report(Queues.fail, job, { reason: 'no', together: jobs.length });
          }
        }
        const recorded = new Map(
          [...limits.keys()].map((id) => [
            id,
            q.inspect(id).attempts.filter(({ reason }) => reason).length / (life === 'pushed' ? 1 : 2),
          ]),
        );
        t.strictSame(
          [starts, recorded, q.counts],
          [limits, limits, [0, 0, 0, limits.size]],
          `seed ${seed}, ${life}`,
        );
        await q.execute(Queues.retry);
      }
    }
  },
);

t.test('a copy from a backup does not start a last run again', async (t) => {
  const q = queueWith();
  const id = q.add(0, { maxRuns: 1 });
  t.equal(q.part.pastJob('q', id)!.push['failedTries'], undefined);
  q.takeAs('w');
  t.hasStrict(q.part.pastJob('q', id)!.push, { maxRuns: 1, failedTries: 1 });
});

t.test('a failing job whose key a plain push has taken is kept, however its run ends', async (t) => {
  for (const end of ['crash', 'postpone', 'close', 'batch']) {
    const q = queueWith({ maxTries: 1 });
    const id = q.add('hangs', { key: 'k' });
    q.add('other');
    const job = q.takeAs('w', 2)[0]!;
    q.report(Queues.extend, job, { isFailing: true });
    q.add('again', { key: 'k' });
    if (end === 'batch') q.report(Queues.fail, job, { reason: 'too long', together: 2 });
    else if (end !== 'crash') q.report(Queues.giveBack, job, end === 'close' ? {} : POSTPONED);
    q.pass(30_000);
    t.strictSame([q.inspect(id).state, q.drain().includes('again')], ['failed', true], end);
  }
});

t.test('a take in advance gets no last attempt and no last run', async (t) => {
  for (const last of [{ maxTries: 1 }, { maxRuns: 1 }, { maxRuns: 1, group: 'g' }]) {
    const q = queueWith();
    q.add('first', { maxRuns: 2 });
    q.add('precious', last);
    t.equal(q.takeAs('w', 5, { inAdvance: true }).length, 1);
    t.equal(q.send(Queues.take, { worker: 'w', inAdvance: true }), null);
    t.strictSame(q.drain(), ['precious']);
  }
});

t.test('a last run that is given back late does not start after its failure was reported', async (t) => {
  for (const last of [{ maxRuns: 1 }, { maxRuns: 1, key: 'k' }])
    for (const notice of ['unseen', 'claimed', 'confirmed', 'expired']) {
      const q = queueWith();
      const id = q.add('order', last);
      const job = q.takeAs('w')[0]!;
      q.pass(30_000);
      if (notice !== 'unseen') q.send(Queues.takeFailed, { count: 1 });
      if (notice === 'confirmed') q.send(Queues.ackFailed, { values: [id, q.revision] });
      if (notice === 'expired') q.pass(30_000);
      q.report(Queues.giveBack, job, { unstarted: true });
      t.equal(q.inspect(id).state, notice === 'unseen' ? 'waiting' : 'failed', notice);
      await q.execute(Queues.retry);
      t.strictSame(q.drain(), ['order']);
    }
});

t.test('a lower maxRuns also holds for the jobs that wait', async (t) => {
  for (const options of [{}, { key: 'k' }, { group: 'g' }, { priority: 5 }])
    for (const end of ['fail', 'postpone', 'crash']) {
      const q = queueWith();
      const id = q.add('has run', options);
      if (end === 'postpone') postpone(q);
      else if (end === 'fail') q.report(Queues.fail, q.take()!, { reason: 'no' });
      else q.takeAs('w');
      q.pass(30_000);
      q.add('new');
      q.withQueue({ maxRuns: 1 });
      t.strictSame([q.drain(), q.counts, q.outcomes(id).length], [['new'], [0, 0, 0, 1], 1], end);
      t.match(q.send(Queues.takeFailed, { count: 9 }), { jobs: [{ id, reason: /maxRuns.*lowered/ }] });
      await q.execute(Queues.retry);
      t.strictSame(q.drain(), ['has run']);
    }
});

t.test('one take fails a bounded number of them', async (t) => {
  const q = queueWith();
  for (let i = 0; i < 1001; i++) {
    q.add(i);
    q.report(Queues.fail, q.take()!, { reason: 'no' });
  }
  q.add('new');
  q.withQueue({ maxRuns: 1 });
  while (q.counts[1]! > 0) q.pass(1000);
  t.strictSame([q.takeAs('w', 5), q.counts], [[], [2, 0, 0, 1000]]);
  t.strictSame(q.drain(), ['new']);
});
