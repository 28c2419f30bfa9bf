// @shares-process
import { request } from 'node:http';
import t from '../../support/tap.ts';
import { until } from '../../support/until.ts';
import { ask, errorOf, type HttpAsk } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { port } = await serveOneNode(t);

const JSON_BODY = { 'content-type': 'application/json' };
interface Reply {
  readonly status: number;
  readonly json: Record<string, unknown>;
}

async function call(method: string, path: string, body?: unknown, headers = {}): Promise<Reply> {
  const sent: HttpAsk = { method, headers: { ...JSON_BODY, ...headers } };
  const reply = await ask(
    port,
    `/v1/queues${path}`,
    body === undefined ? sent : { ...sent, body: JSON.stringify(body) },
  );
  return { status: reply.status, json: reply.text === '' ? {} : (JSON.parse(reply.text) as Reply['json']) };
}

t.test('a job can be pushed, taken and acknowledged', async (t) => {
  t.equal((await call('POST', '/mail/take')).status, 204);
  t.equal((await call('GET', '/mail')).status, 404);
  const { id } = (await call('POST', '/mail/push', { value: { to: 'ann' }, key: 'a' })).json;
  t.strictSame((await call('POST', '/mail/push', { value: 5, key: 'a' })).json, { id });
  t.strictSame((await call('POST', '/mail/push', { values: [1, 2], delayMs: 60_000 })).json, {
    ids: [Number(id) + 1, Number(id) + 2],
  });
  t.match((await call('POST', '/mail/push?delayMs=60000&key=b', { value: 3 })).json, { id: Number(id) + 3 });
  t.strictSame((await call('POST', '/mail/push?key=b', { value: 3 })).json, { id: Number(id) + 3 });
  t.equal((await call('POST', '/mail/push?delay=60000', { value: 3 })).status, 400);
  const job = (await call('POST', '/mail/take', { leaseMs: 50_000 })).json;
  t.match(job, { id, tries: 1, leaseMs: 50_000, value: { to: 'ann' } });
  const { token } = job;
  t.strictSame((await call('POST', `/mail/jobs/${String(id)}/extend`, { token, leaseMs: 90_000 })).json, {
    id,
    leaseMs: 90_000,
  });
  const wrong = await call('POST', `/mail/jobs/${String(id)}/ack`, { token: Number(token) - 1 });
  t.equal(wrong.status, 412);
  t.match(wrong.json, { error: { code: 'CONFLICT', outcome: 'not_applied' } });
  t.equal((await call('POST', `/mail/jobs/${String(id)}/ack`, { token })).status, 200);
  t.equal((await call('POST', `/mail/jobs/${String(id)}/ack`, { token })).status, 404);
  t.strictSame((await call('GET', '')).json, {
    queues: [{ name: 'mail', waiting: 0, delayed: 3, taken: 0, failed: 0 }],
    next: null,
  });
  t.strictSame((await call('DELETE', `/mail/jobs/${Number(id) + 1}`)).json, { discarded: 1 });
  t.strictSame((await call('DELETE', '/mail')).json, { name: 'mail', dropped: true });
  t.equal((await call('DELETE', '/mail')).status, 404);
});

t.test('failed jobs are retried, listed and restarted', async (t) => {
  t.equal((await call('PUT', '/f', { maxTries: 1, backoffMs: 5 })).status, 200);
  t.match((await call('GET', '/f')).json, { settings: { maxTries: 1, backoffMs: 5, leaseMs: 30_000 } });
  await ask(port, '/v1/queues/f/push', { body: 'two\nlines', headers: { 'content-type': 'text/plain' } });
  const { id, token } = (await call('POST', '/f/take')).json as { id: number; token: number };
  t.strictSame((await call('POST', `/f/jobs/${id}/fail`, { token, reason: 'no "reason"' })).json, {
    id,
    retryMs: null,
  });
  t.match((await call('GET', '/f/failed?limit=5')).json, {
    jobs: [{ id, tries: 1, reason: 'no "reason"', value: 'two\nlines' }],
    next: null,
  });
  t.strictSame((await call('POST', '/f/failed/retry')).json, { retried: 1 });
  const again = (await call('POST', '/f/take')).json;
  t.strictSame((await call('POST', `/f/jobs/${id}/back`, { token: again['token'], delayMs: 5 })).json, {
    id,
  });
  t.strictSame((await call('DELETE', '/f/failed')).json, { discarded: 0 });
});

t.test('a take waits up to the timeout of its request', async (t) => {
  const waiting = call('POST', '/w/take', { waitMs: 60_000 }, { 'x-timeout-ms': '30000' });
  await call('POST', '/w/push', { value: 1 });
  t.match((await waiting).json, { value: 1 });
  t.equal((await call('POST', '/w/take', { waitMs: 60_000 }, { 'x-timeout-ms': '50' })).status, 204);
});

t.test('a disconnected client gets no job', async (t) => {
  const outgoing = request({
    port,
    path: '/v1/queues/gone/take',
    method: 'POST',
    headers: JSON_BODY,
    agent: false,
  });
  const closed = new Promise((resolve) => outgoing.on('error', () => undefined).once('close', resolve));
  outgoing.end('{"waitMs":60000}');
  await until('it to wait', async () => {
    const { text } = await ask(port, '/metrics');
    return /^cordwood_takers 1$/m.test(text);
  });
  outgoing.destroy();
  await closed;
  await call('POST', '/gone/push', { value: 1 });
  const job = await call('POST', '/gone/take', { waitMs: 60_000 }, { 'x-timeout-ms': '30000' });
  t.match(job.json, { value: 1, tries: 1 });
});

t.test('schedules are resources', async (t) => {
  const made = await call('PUT', '/s/schedules/every%20day', { cron: '@daily', value: [1] });
  t.match(made.json, { name: 'every day', nextMs: Number });
  await call('PUT', '/s/schedules/b', { everyMs: 3_600_000, value: null });
  t.match((await call('GET', '/s/schedules')).json, {
    schedules: [
      { name: 'every day', cron: '@daily', value: [1] },
      { name: 'b', everyMs: 3_600_000, value: null },
    ],
  });
  t.equal((await call('DELETE', '/s/schedules/b')).status, 200);
  t.equal((await call('DELETE', '/s/schedules/b')).status, 404);
  t.equal((await call('PUT', '/s/schedules/b', { everyMs: 5, cron: '@daily', value: 1 })).status, 400);
  t.equal((await call('PUT', '/s/schedules/b', { cron: 'x', value: 1 })).status, 400);
});

t.test('jobs have options, progress and results, and can be listed and cancelled', async (t) => {
  await call('PUT', '/o/groups/a%20b', { maxTaken: 1 });
  const { id } = (await call('POST', '/o/push?group=a%20b', { value: 1, keepResultMs: 60_000, priority: -1 }))
    .json;
  const job = `/o/jobs/${String(id)}`;
  t.equal((await call('GET', `${job}/result`)).status, 204);
  const waiting = call('GET', `${job}/result?waitMs=60000`, undefined, { 'x-timeout-ms': '60000' });
  const { token, group } = (await call('POST', '/o/take')).json;
  t.equal(group, 'a b');
  t.strictSame((await call('POST', `${job}/progress`, { token, progress: { done: 1 } })).json, { id });
  t.match((await call('GET', '/o/jobs?state=taken')).json, {
    jobs: [{ id, state: 'taken', priority: -1, progress: { done: 1 }, pushedMs: Number }],
    next: null,
  });
  t.match((await call('GET', '/o/groups')).json, { groups: [{ name: 'a b', taken: 1, maxTaken: 1 }] });
  await call('POST', `${job}/ack`, { token, result: [42] });
  t.strictSame((await waiting).json, { value: [42] });

  const failing = (await call('POST', '/o/push', { value: 2, maxTries: 1 })).json['id'] as number;
  const reason = 'no\n    at send (mail.js:1:1)';
  await call('POST', `/o/jobs/${failing}/fail`, {
    token: (await call('POST', '/o/take')).json['token'],
    reason,
  });
  t.match((await call('GET', `/o/jobs/${failing}`)).json, {
    reason: /^no$/,
    stack: '    at send (mail.js:1:1)',
  });
  t.match(await call('GET', `/o/jobs/${failing}/result`), {
    status: 424,
    json: { error: { code: 'JOB_FAILED' } },
  });
  t.strictSame((await call('POST', '/o/cancel', { id: failing })).json, { id: failing });
  t.equal((await call('GET', `/o/jobs/${failing}`)).status, 404);
  t.equal((await call('GET', '/o/jobs?state=asleep')).status, 400);
});

t.test(
  'a push without a content type takes JSON or text, and answers in the form that is asked for',
  async (t) => {
    const pushed = await ask(port, '/v1/queues/plain/push', {
      body: 'hello',
      headers: { accept: 'text/plain' },
    });
    t.match(pushed.text, /^\d+\n$/);
    await ask(port, '/v1/queues/plain/push', { body: '{"value":5}' });
    t.match((await call('GET', '/plain/jobs')).json, { jobs: [{ value: 'hello' }, { value: 5 }] });
  },
);

t.test('invalid requests are refused', async (t) => {
  for (const [method, path, body] of [
    ['POST', '/q/push', {}],
    ['POST', '/q/push', { value: 1, values: [1] }],
    ['POST', '/q/push', { values: [1], key: 'a' }],
    ['POST', '/q/push', { value: 1, delay: 5 }],
    ['POST', '/q/take', { waitMs: -1 }],
    ['POST', '/q/jobs/x/ack', { token: 1 }],
    ['POST', '/q/jobs/1/ack', {}],
    ['PUT', '/q', { leaseMs: 0 }],
    ['GET', '?limit=0', undefined],
  ] as const) {
    const reply = await call(method, path, body);
    t.equal(reply.status, 400, `${method} ${path} ${JSON.stringify(body)}`);
  }
  t.equal((await call('POST', '/q/jobs/1/acknowledge', { token: 1 })).status, 404);
  t.match(errorOf(await ask(port, '/v1/queues/%ff')), { code: 'MALFORMED' });
});

t.test('delays may be fractions or past, times may be dates, and a paused queue gives nothing', async (t) => {
  t.strictSame((await call('POST', '/times/pause')).json, { name: 'times', paused: true });
  for (const [query, body] of [
    ['', { delayMs: -2.5 }],
    ['?delayMs=-1.5s', {}],
    ['?runAtMs=2001-01-01T00:00+01:00', {}],
    ['', { runAtMs: 1000.5 }],
    ['', { runAtMs: '2200-01-01T00:00:00Z' }],
    ['', { delayMs: 600_000.25 }],
  ] as const)
    t.equal((await call('POST', `/times/push${query}`, { value: 1, ...body })).status, 200);
  t.equal(
    (await call('POST', '/times/push', { value: 1, runAtMs: '2200-01-01T00:00' })).status,
    400,
    'no zone',
  );
  t.equal((await call('POST', '/times/take', { count: 9 })).status, 204);
  t.hasStrict((await call('GET', '?prefix=times&details')).json, {
    queues: [{ waiting: 4, delayed: 2, paused: true, totals: { pushed: 6 }, schedules: [] }],
  });
  await call('POST', '/times/resume');
  t.match((await call('POST', '/times/take', { count: 9, waitMs: 1000 })).json, { jobs: { length: 4 } });
  const refusal = await call('PUT', '/times/schedules/s', { cron: '*/90 * * * *', value: 1 });
  t.equal(refusal.status, 400);
  t.match(JSON.stringify(refusal.json), /matches only the minute 0/);
});

t.test('keys, groups and reasons that are not ASCII come back as they were sent', async (t) => {
  // The low byte of U+0122 is a quotation mark.
  const text = 'Ģirts Müller 日本 🪵';
  await call('POST', '/texts/push', { value: 1, key: text, group: text, maxTries: 1 });
  const job = (await call('POST', '/texts/take')).json;
  t.equal(job['group'], text);
  await call('POST', `/texts/jobs/${String(job['id'])}/fail`, { token: job['token'], reason: text });
  t.hasStrict((await call('GET', `/texts/find?key=${encodeURIComponent(text)}`)).json, {
    jobs: [{ key: text, group: text, reason: text, attempts: [{ reason: text }] }],
  });
});
