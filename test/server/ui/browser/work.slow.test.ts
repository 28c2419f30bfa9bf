// The dashboard shows which of many queues is in trouble and why, without a click.
import t from '../../../support/tap.ts';
import { startServer } from '../../../../lib/server.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { Client } from '../../../../lib/client.ts';
import { call } from '../../../../lib/client/part-calls.ts';
import { Queues } from '../../../../lib/data/queues/operations.ts';

const browser = await TestBrowser.start(t);

t.test('troubled queues come first, and can be repaired', { skip: browser === null }, async (t) => {
  const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });
  const { port } = await startServer({ node, listen: { port: 0 } });
  await Promise.all(Array.from({ length: 48 }, (_, i) => client.queue(`a${i}`).set({ maxTries: 1 })));
  const mail = client.queue('mail');
  await mail.pushMany([1, 2, 3], { maxTries: 1 });
  for (const reason of ['no user 17', 'disk full', 'no user ann@example.org'])
    await (await mail.take())!.fail(reason);
  await client.queue('stuck').push(1);
  await clock.advance(60_000);

  const page = await browser!.open(`http://127.0.0.1:${port}/ui/`, { viewport: { width: 360, height: 740 } });
  await page.getByRole('heading', { name: /^Reads and writes work, but/ }).waitFor();
  await page.getByText('no user …').waitFor();
  t.match((await page.locator('#work tbody th').allTextContents()).slice(0, 2), [
    /^stuck.*no worker/,
    /^mail.*3 failed jobs/,
  ]);
  t.equal(await page.evaluate('document.documentElement.scrollWidth'), 360, 'it fits a phone');

  await page.getByRole('button', { name: 'Pause mail' }).click();
  await page.getByRole('button', { name: 'Resume mail' }).waitFor();
  await page.getByRole('button', { name: '3 failed in mail' }).click();
  const reasons = page.getByRole('list', { name: 'Reasons' }).getByRole('listitem');
  await reasons.filter({ hasText: '2 × no user …' }).getByRole('button', { name: 'Retry' }).click();
  await page.getByText('This summary covers 1 job.').waitFor();
  await reasons.getByRole('button', { name: 'Discard …' }).click();
  await page.getByLabel('Type the name of the queue').fill('mail');
  await page.getByRole('button', { name: 'Discard the jobs' }).click();
  await page.getByText('There are no failed jobs.').waitFor();
  t.match(await mail.stats(), { waiting: 2, failed: 0, paused: true });
  t.strictSame(browser!.faults, []);
});

t.test(
  "one customer's job is found with its attempts, and has a link",
  { skip: browser === null },
  async (t) => {
    const { node } = await startTestNode({ after: (close) => t.teardown(close) });
    const { port } = await startServer({ node, listen: { port: 0 } });
    const client = Client.local(node, { namespace: 'shop' });
    t.teardown(() => client.close());
    const name = 'mail/#1';
    const mail = client.queue(name);
    const id = await mail.push(
      { to: 'ann' },
      { key: 'welcome-ann', group: 'customer-17', backoffMs: 3_600_000 },
    );
    const [job] = await call<{ token: number }[]>(
      client.partCalls,
      Queues.takeMany,
      { name, count: 1, worker: 'pod-7' },
      {},
    );
    const held = { name, id, token: job!.token };
    await call(client.partCalls, Queues.log, { ...held, lines: 'connecting to <b>smtp</b>' }, {});
    await call(client.partCalls, Queues.fail, { ...held, reason: '421 try later' }, {});
    await mail.pushMany(
      Array.from({ length: 500 }, (_, i) => i),
      { group: 'others' },
    );

    const viewport = { width: 360, height: 740 };
    const page = await browser!.open(`http://127.0.0.1:${port}/ui/`, { viewport });
    await page.getByRole('button', { name: `Jobs of ${name}` }).click();
    for (const text of ['welcome-ann', 'customer-17', String(id)]) {
      await page.getByLabel('Job ID, key or group').fill(text);
      await page.keyboard.press('Enter');
      const found = page.getByRole('list', { name: `Results for ${text}` });
      t.match(
        await found.getByLabel('Attempts').textContent(),
        /^Failed: 421 try later.*on pod-7connecting to <b>/,
      );
    }
    t.equal(await page.evaluate('document.documentElement.scrollWidth <= 360'), true);

    const link = await page.getByRole('link', { name: `Job ${id}` }).getAttribute('href');
    const other = await browser!.open(`http://127.0.0.1:${port}/ui/${link}`, { viewport });
    t.equal(await other.getByLabel('Value').textContent(), '{\n  "to": "ann"\n}');
    await other.getByRole('link', { name }).click();
    await other.getByRole('button', { name: 'Pause group customer-17' }).click();
    await other.getByRole('button', { name: 'Resume group customer-17' }).waitFor();
    await other.getByRole('button', { name: `Run job ${id} now` }).click();
    await other.getByText('1 waiting, 0 taken, paused').waitFor();
    t.strictSame(browser!.faults, []);
  },
);
