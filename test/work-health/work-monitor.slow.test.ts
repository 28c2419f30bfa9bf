// An app is broken in several ways, and metrics, findings, the command line and the shipped alert rules say so.
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { Client } from '../../lib/built-in/client.ts';
import { ask } from '../server/support/http.ts';
import { fail, MINUTE_MS, QUIET, start, troubles } from '../node/support/monitored-app.ts';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import type { Overview } from '../../lib/server/overview/overview.ts';

t.test('a stopped worker, a handler that throws and a failing cron job', async (t) => {
  const app = await start(t);
  const { client, clock } = app;
  void client.queue('good').work(() => {}, { concurrency: 3 });
  void client.queue('throws').work(fail, QUIET);
  await client.queue('throws').set({ maxTries: 2 });
  await client.queue('paused').pause();
  await client.queue('limited').set({ perMinute: 1 });
  await client.queue('limited').pushMany(Array.from({ length: 100 }, (_, i) => i));
  void client.queue('limited').work(() => {});
  const cron = await client.cron('* * * * *', { name: 'report', ...QUIET }, fail);
  await cron.queue.set({ maxTries: 1 });
  t.strictSame(troubles(app), []);

  const scrapes = [await app.scrape()];
  for (let minute = 0; minute < 12; minute++) {
    for (const name of ['good', 'throws', 'stopped', 'paused']) await client.queue(name).push(minute);
    await clock.advance(MINUTE_MS);
    scrapes.push(await app.scrape());
  }
  t.strictSame(troubles(app).sort(), [
    'QUEUE_BACKLOG limited',
    'QUEUE_FAILED_JOBS cron:report',
    'QUEUE_FAILED_JOBS throws',
    'QUEUE_NO_WORKER stopped',
    'QUEUE_PAUSED paused',
    'SCHEDULE_FAILING cron:report',
  ]);
  const valueOf = (name: string, queue: string, more = ''): number =>
    Number(
      scrapes
        .at(-1)!
        .get(`cordwood_queue_${name}{namespace="default",type="queues",queue="${queue}"${more}}`),
    );
  t.strictSame(
    [
      valueOf('jobs', 'stopped', ',state="waiting"'),
      valueOf('workers', 'stopped'),
      valueOf('workers', 'good'),
    ],
    [12, 0, 1],
  );
  t.strictSame([valueOf('done_total', 'good'), valueOf('failed_attempts_total', 'throws')], [12, 24]);
  t.ok(valueOf('oldest_waiting_seconds', 'stopped') >= 719);
  const { health, findings } = JSON.parse((await ask(app.port, '/v1/overview')).text) as Overview;
  t.match(health, { level: 'warning', canWrite: true });
  t.equal(findings.filter(({ code }) => code === 'QUEUE_FAILED_JOBS').length, 2);

  const skip = spawnSync('promtool', ['--version']).error !== undefined && 'needs promtool on the PATH';
  await t.test(
    'Prometheus fires the shipped alerts for these scrapes, and no others',
    { skip },
    async (t) => {
      const input_series = [...scrapes.at(-1)!.keys()].map((series) => ({
        series,
        values: scrapes.map((scrape) => scrape.get(series) ?? '_').join(' '),
      }));
      const exp_samples = [
        ['QueueNoWorker', 'stopped'],
        ['QueueBacklog', 'limited'],
        ['JobsFailed', 'throws'],
        ['AttemptsFail', 'throws'],
        ['JobsFailed', 'cron:report'],
        ['AttemptsFail', 'cron:report'],
        ['ScheduleFailing', 'cron:report'],
      ].map(([alert, queue]) => ({ labels: `{alertname="Cordwood${alert}",queue="${queue}"}`, value: 1 }));
      const expr = 'count by (alertname, queue) (ALERTS{alertstate="firing",queue!=""})';
      const tests = [
        { interval: '1m', input_series, promql_expr_test: [{ expr, eval_time: '12m', exp_samples }] },
      ];
      const file = path.join(testDir(t), 'rules-test.json');
      writeFileSync(file, JSON.stringify({ rule_files: [path.join(root, 'deploy/alerts.yaml')], tests }));
      const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
      t.equal(status, 0, stdout + stderr);
    },
  );
});

t.test('of many queues, the troubled ones have metrics', async (t) => {
  const app = await start(t);
  await Promise.all(Array.from({ length: 3000 }, (_, i) => app.client.queue(`a${i}`).set({ maxTries: 1 })));
  await app.client.queue('z').push(1, { maxTries: 1 });
  await (await app.client.queue('z').take())!.fail('refused');
  const series = await app.scrape();
  t.equal([...series.keys()].filter((name) => name.startsWith('cordwood_queue_paused')).length, 200);
  t.equal(series.get('cordwood_queue_failed_total{namespace="default",type="queues",queue="z"}'), '1');
  t.equal(series.get('cordwood_work_omitted{kind="queue"}'), '2801');
});

t.test('a failure is counted however many other queues have failed jobs', async (t) => {
  const app = await start(t);
  const queues = Array.from({ length: 210 }, (_, i) => app.client.queue(`a${i}`));
  await Promise.all(queues.map((queue) => queue.push(1, { maxTries: 1 })));
  await Promise.all(queues.map(async (queue) => (await queue.take())!.fail('refused')));
  const names = [...(await app.scrape()).keys()];
  t.equal(names.filter((name) => name.startsWith('cordwood_queue_failed_total')).length, queues.length);
});

t.test('a namespace sees only its own queues', async (t) => {
  const { client, node } = await start(t);
  await using shop = Client.local(node, { namespace: 'shop' });
  await client.queue('outer').push(1);
  await shop.queue('inner').set({ maxTries: 1 });
  void shop.queue('inner').work(() => {});
  await until('the worker waits', async () => (await shop.admin.work()).queues[0]!.workers === 1);
  const names = async (of: Client, filter = {}): Promise<string[]> =>
    (await of.admin.work(filter)).queues.map(({ namespace = '', name }) => `${namespace}/${name}`);
  t.strictSame(await names(client), ['/outer', 'shop/inner']);
  t.strictSame(await names(shop), ['/inner']);
  t.strictSame(await names(shop, { namespace: '' }), ['/inner']);
});

t.test("one app's queues hide neither another's trouble nor a backlog of its own", async (t) => {
  const app = await start(t);
  await using chat = Client.local(app.node, { namespace: 'chat', timeoutMs: 60_000 });
  await using shop = Client.local(app.node, { namespace: 'shop' });
  await Promise.all(Array.from({ length: 600 }, (_, i) => chat.queue(`user-${i}`).pushMany([1, 2])));
  await shop.queue('invoices').push(1);
  await app.clock.advance(MINUTE_MS);
  const series = await app.scrape();
  t.equal(series.get('cordwood_queue_unserved{namespace="shop",type="queues",queue="invoices"}'), '1');
  t.equal(
    [...series.keys()].filter((name) => /^cordwood_queue_jobs.*"chat".*"waiting"/.test(name)).length,
    600,
  );
  t.equal([...series.keys()].filter((name) => /^cordwood_queue_paused.*"chat"/.test(name)).length, 200);
  t.ok(troubles(app).includes('QUEUE_NO_WORKER invoices'));
  t.match((await app.client.admin.work({ limit: 2 })).queues, [{ namespace: 'chat' }, { namespace: 'shop' }]);
});
