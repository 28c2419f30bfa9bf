// @shares-process
// Finding jobs among many, and retrying, discarding and promoting them.
import t from '../../../support/tap.ts';
import type { FailureSummary } from '../../../../lib/data/queues/client/job-types.ts';
import { QueueLevel } from '../../../../lib/data/queues/levels.ts';
import { Queues as Table } from '../../../../lib/data/queues/operations.ts';
import { commonReason, patternOf, patternWithStatus } from '../../../../lib/data/queues/reason-pattern.ts';
import { featureOfLevel } from '../../../../lib/machine/features.ts';
import type { Fields } from '../../../../protocol/operations/operation.ts';
import { RecordedJobs } from '../support/attempts.ts';

const idsOf = async (jobs: RecordedJobs, query: Fields): Promise<number[]> =>
  (await jobs.find(query)).map(({ id }) => id);

t.test('jobs are found by key and by group, in every state', async (t) => {
  const jobs = new RecordedJobs();
  const own = { key: 'k', group: 'g', debounce: true };
  const failed = jobs.addFailed('no', own);
  const done = jobs.add(1, { ...own, keepResultMs: 1000 });
  jobs.drain();
  const running = jobs.add(2, own);
  jobs.take();
  for (let i = 0; i < 6; i++) jobs.send(Table.pushMany, { values: Array(10_000).fill(0), group: 'others' });
  const next = jobs.add(3, own);
  jobs.add(4, { key: 'k2', group: 'g2' });
  jobs.add(5, { ...own, name: 'r' });
  for (const query of [{ key: 'k' }, { group: 'g' }, { key: 'k', group: 'g', limit: 1 }])
    t.strictSame(
      (await jobs.find(query)).map(({ id, state, key, group }) => [id, state, key, group]),
      [
        [failed, 'failed', 'k', 'g'],
        [done, 'done', 'k', 'g'],
        [running, 'taken', 'k', 'g'],
        [next, 'delayed', 'k', 'g'],
      ],
    );
  t.type(
    jobs.send(Table.findStep, { from: 1, group: 'g' })!['from'],
    'number',
    'one step does not read them all',
  );
  t.strictSame(await idsOf(jobs, { group: 'g', state: 'done' }), [done]);
  t.strictSame(await idsOf(jobs, { group: 'g', state: 'failed', reason: 'n' }), [failed]);
  t.strictSame(await idsOf(jobs, { key: 'k', group: 'g2' }), []);
  t.strictSame(await idsOf(jobs, { group: 'nobody' }), []);
  jobs.pass(1000);
  t.strictSame(await idsOf(jobs, { key: 'k' }), [failed, running, next]);
});

t.test(
  'a summary says only what is true of all its jobs, and its patterns choose exactly these',
  async (t) => {
    const jobs = new RecordedJobs();
    for (let i = 0; i < 4500; i++)
      jobs.addFailed(`550 no mailbox <c${i}@example.org> at 10.0.0.1\n    at send (a.js:1:1)`, {
        group: `g${i % 2}`,
      });
    jobs.addFailed('timeout');
    jobs.addFailed('timeout of the bank');
    const { reasons } = (await jobs.execute(Table.reasons)) as unknown as FailureSummary;
    t.strictSame(
      reasons.map(({ jobs: count, reason }) => [count, reason]),
      [
        [4500, '550 no mailbox … at 10.0.0.1'],
        [1, 'timeout'],
        [1, 'timeout of the bank'],
      ],
    );
    t.match(await jobs.execute(Table.reasons, { group: 'g1' }), { reasons: [{ jobs: 2250, lastId: 4500 }] });
    t.strictSame(await jobs.execute(Table.discard, { pattern: reasons[1]!.pattern }), { discarded: 1 });
    t.strictSame(await jobs.execute(Table.discard, { reason: 'a.js' }), { discarded: 0 }, 'not by the stack');
    t.strictSame(await jobs.execute(Table.retry, { pattern: reasons[0]!.pattern, group: 'g0' }), {
      retried: 2250,
    });
    t.strictSame(await jobs.execute(Table.discard, { reason: 'mailbox' }), { discarded: 2250 });
    t.strictSame(jobs.counts, [2250, 0, 0, 1]);
    await t.rejects(jobs.execute(Table.discard, { id: 1, group: 'g0' }), { code: 'MALFORMED' });
  },
);

t.test('patterns never change, because commands in the log choose jobs by them', async (t) => {
  for (const [reason, pattern] of [
    ['no user 429', 'no user …'],
    ['Request failed with status code 429', 'Request failed with status code 429'],
    ["can't find 'Ann Lee' in \"a b\"", "can't find … in …"],
    ['GET https://example.org/ann failed:\n  ann@example.org', 'GET … failed: …'],
    ['a '.repeat(50), `${'a '.repeat(40)}…`],
    ['{"code":"declined","to":"ann@example.org"}', '{"code":"declined","to":"…"}'],
    ['邮箱ann@example.org不存在', '邮箱…不存在'],
    ['ann@example.org 17', '… …'],
    ['', ''],
  ] as const)
    t.equal(patternOf(reason), pattern);
  t.equal(commonReason('{"id":1}', '{"id":2}', patternOf('{"id":1}')), '{"id":…}');
});

t.test('delayed jobs can be run now', async (t) => {
  const jobs = new RecordedJobs().withQueue({ backoffMs: 60_000 });
  for (const reason of ['no route', 'bad address']) {
    jobs.add(reason);
    jobs.fail(jobs.take()!, reason);
  }
  const [reminder] = ['a', 'b', 'c'].map((group) => jobs.add(group, { group, delayMs: 60_000 }));
  for (const [filter, values] of [
    [{ reason: 'route' }, ['no route']],
    [{ onlyRetries: true }, ['bad address']],
    [{ id: reminder }, ['a']],
    [{ group: 'b' }, ['b']],
    [{}, ['c']],
  ] as const)
    t.strictSame([await jobs.execute(Table.promote, filter), jobs.drain()], [{ promoted: 1 }, values]);
  await t.rejects(jobs.execute(Table.promote, { id: reminder }), { code: 'NOT_FOUND' });
});

t.test('one group can be paused, also before it has jobs', async (t) => {
  const jobs = new RecordedJobs();
  jobs.send(Table.pause, { group: 'a' });
  for (const group of ['a', 'b']) jobs.add(group, { group });
  await jobs.restart();
  t.strictSame(jobs.drain(), ['b']);
  t.match(jobs.send(Table.groups), { groups: [{ name: 'a', waiting: 1, paused: true }] });
  jobs.send(Table.resume, { group: 'a' });
  t.strictSame([jobs.drain(), jobs.send(Table.groups)!['groups']], [['a'], []]);
});

t.test('failed jobs are bounded in number and age, and those that failed first go first', async (t) => {
  const jobs = new RecordedJobs();
  const slow = jobs.add('pushed first');
  const running = jobs.takeAs('w', 1, { leaseMs: 600_000 })[0]!;
  for (let i = 0; i < 2500; i++) jobs.addFailed('no');
  jobs.pass(1000);
  jobs.report(Table.fail, running, { final: true });
  jobs.set({ maxFailed: 3, keepFailedMs: 5000 });
  t.ok(jobs.pass(0) >= 6, 'in steps');
  t.strictSame(await idsOf(jobs, {}), [slow, 2500, 2501]);
  const last = jobs.addFailed('no');
  jobs.pass(0);
  t.strictSame(await idsOf(jobs, {}), [slow, 2501, last]);
  await jobs.restart();
  jobs.pass(4000);
  t.strictSame(await idsOf(jobs, {}), [slow, last]);
  jobs.set({ maxFailed: 0, keepFailedMs: 0 });
  const unbounded = jobs.addFailed('no');
  jobs.pass(60_000);
  jobs.set({ maxFailed: 1 });
  jobs.pass(0);
  t.strictSame(await idsOf(jobs, {}), [unbounded]);
  t.match(jobs.send(Table.info), { settings: { maxFailed: 1, keepFailedMs: 0 } });
});

t.test('a pattern tells statuses apart, and no other numbers', async (t) => {
  const differ = (form: string): boolean =>
    patternWithStatus(form.replace('#', '503')) !== patternWithStatus(form.replace('#', '404'));
  for (const form of [
    'the API answered #',
    'GET https://a/1 failed: #',
    'failed (#)',
    '{"statusCode":#}',
    'status=#',
    'HTTP/1.1 #',
    'failed with #.',
  ])
    t.ok(differ(form), form);
  for (const form of [
    'no user #',
    'user # not found',
    'GET /users/#',
    '{"id":#}',
    'got #1 rows',
    'slow: # ms',
  ])
    t.notOk(differ(form), form);
});

t.test('a row chooses exactly its status, and a pattern without one chooses all', async (t) => {
  const jobs = new RecordedJobs();
  for (const status of [503, 503, 404, 7]) jobs.addFailed(`the API answered ${status}`);
  jobs.addFailed('the bank answered 503');
  t.match(await jobs.execute(Table.reasons), { reasons: [{ jobs: 4 }, { jobs: 1 }] }, 'before the level');
  jobs.part.activate(featureOfLevel(QueueLevel.statuses));
  const { reasons } = (await jobs.execute(Table.reasons)) as unknown as FailureSummary;
  t.strictSame(
    await Promise.all(reasons.map(async ({ pattern }) => [pattern, await idsOf(jobs, { pattern })])),
    [
      ['the API answered … [503]', [1, 2]],
      ['the API answered … [404]', [3]],
      ['the API answered … [0]', [4]],
      ['the bank answered …', [5]],
    ],
  );
  t.match(
    jobs.send(Table.reasonsStep, { from: 1 }),
    { reasons: [{ jobs: 4 }, { jobs: 1 }] },
    'as earlier clients ask',
  );
  t.strictSame(await jobs.execute(Table.retry, { pattern: 'the API answered …' }), { retried: 4 });
});
