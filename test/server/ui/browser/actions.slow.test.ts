// One gesture does one thing, what is shown is current or marked as old, and results appear in the window.
import t from '../../../support/tap.ts';
import type { Locator, Page } from 'playwright-core';
import { Client } from '../../../../lib/client.ts';
import { startServer } from '../../../../lib/server.ts';
import { TestCluster } from '../../../support/cluster/test-cluster.ts';
import { until } from '../../../support/until.ts';
import { serveOneNode } from '../../support/serve-one-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { doubleClick, isInView } from '../support/gestures.ts';

const browser = await TestBrowser.start(t);
const skip = browser === null && 'there is no browser';
const { node, server } = await serveOneNode(t);
const client = Client.local(node);
t.teardown(() => client.close());
const LAPTOP = { width: 1000, height: 700 };
const PHONE = { width: 375, height: 812 };

const open = (link: string, viewport = LAPTOP): Promise<Page> =>
  browser!.open(`http://${server.address}/ui/${link}`, { viewport });
const button = (page: Page, name: string): Locator => page.getByRole('button', { name, exact: true });
const rows = (page: Page, name: string): Locator => page.getByRole('list', { name }).locator('> li');

async function close(page: Page): Promise<void> {
  await page.close();
  t.strictSame(browser!.faults, []);
}

/** Returns the IDs of that many new failed jobs. */
async function failJobs(name: string, length: number, reason = 'no printer'): Promise<number[]> {
  const queue = client.queue(name);
  const ids = await queue.pushMany([...Array(length).keys()], { maxTries: 1 });
  for (let i = 0; i < length; i++) await (await queue.take())!.fail(reason);
  return ids;
}

for (const viewport of [LAPTOP, PHONE]) {
  const { width } = viewport;

  t.test(`a double click retries one job, and confirms nothing, at ${width} px`, { skip }, async (t) => {
    const queue = client.queue(`twice-${width}`);
    const ids = await failJobs(queue.name, 8);
    const page = await open(`#queues/${queue.name}`, viewport);
    const writes: string[] = [];
    page.on('request', (request) => request.method() !== 'GET' && writes.push(request.method()));
    for (const [i, gapMs] of [200, 480].entries()) {
      await doubleClick(button(page, `Retry job ${ids[i]}`), gapMs);
      t.ok(await isInView(page.getByText(`Job ${ids[i]} was retried.`)));
      await button(page, `Retry job ${ids[i]}`).waitFor({ state: 'detached' });
      await button(page, 'Hide the message').click();
    }
    for (const gapMs of [60, 200]) {
      await doubleClick(button(page, `Discard job ${ids[2]}`), gapMs);
      t.ok(await isInView(page.getByText('The job cannot be recovered.')));
      await page.keyboard.press('Enter');
      await page.getByRole('dialog').waitFor({ state: 'hidden' });
      await button(page, 'Refresh').click();
    }
    t.strictSame(writes, ['POST', 'POST']);
    await button(page, `Discard job ${ids[2]}`).click();
    await doubleClick(button(page, `Discard job ${ids[2]} permanently`), 200);
    t.ok(await isInView(page.getByText(`Job ${ids[2]} was discarded.`)));
    t.match(await queue.status(), { waiting: 2, failed: 5 });
    await close(page);
  });

  t.test(`an error is beside its button, and the list stays long, at ${width} px`, { skip }, async (t) => {
    const name = `long-${width}`;
    const ids = await failJobs(name, 30, 'no printer '.repeat(40));
    const page = await open(`#queues/${name}`, viewport);
    await button(page, 'Next 20').click();
    const retry = button(page, `Retry job ${ids[27]}`);
    await retry.scrollIntoViewIfNeeded();
    t.match(await rows(page, 'Failed jobs').first().locator('p').textContent(), /^Job \d+: .{200}…$/);
    await client.queue(name).discard(ids[27]);
    const { y } = (await retry.boundingBox())!;
    await retry.click();
    const alert = page.getByRole('alert');
    t.match(await alert.textContent(), `no failed job ${ids[27]}`);
    await retry.waitFor({ state: 'detached' });
    t.ok(await isInView(alert));
    t.ok(Math.abs((await alert.boundingBox())!.y - y) < 100);
    t.equal(await rows(page, 'Failed jobs').count(), 29);
    await close(page);
  });
}

t.test('a retried job is no longer shown as failed, and the overview agrees', { skip }, async (t) => {
  const [id] = await failJobs('current', 8);
  const page = await open('');
  await rows(page, 'Queues').getByText('8 failed').waitFor();
  await button(page, 'Jobs of current').click();
  await button(page, `Show job ${id}`).click();
  await page.getByLabel('Attempts').waitFor();
  await button(page, `Retry job ${id}`).click();
  await button(page, 'Waiting for a worker').click();
  t.notMatch(await rows(page, 'Waiting jobs').locator('small').first().textContent(), /failed/);
  await page.getByRole('link', { name: 'Overview' }).click();
  await button(page, '7 failed in current').waitFor();
  await rows(page, 'Queues').getByText('1 waiting, 7 failed').waitFor();

  await page.goto(`${page.url().split('#')[0]}#queues/missing`);
  await page.getByText('This queue does not exist.').waitFor();
  t.strictSame(await page.getByRole('article').getByRole('button').allTextContents(), ['Refresh']);
  await close(page);
});

t.test('the page of a queue is marked while its node is gone, and then reloaded', { skip }, async (t) => {
  await failJobs('outage', 20);
  const first = await startServer({ node, listen: { port: 0 } });
  const page = await browser!.open(`http://${first.address}/ui/#queues/outage`, { viewport: PHONE });
  await rows(page, 'Failed jobs').first().waitFor();
  // The page notices an outage only after its first overview, which sets the title.
  await until('the overview', async () => (await page.title()) !== 'Cordwood');
  await button(page, 'Refresh').scrollIntoViewIfNeeded();
  await first.close();
  t.ok(await isInView(page.getByText('Out of date. This node is not responding.')));
  await client.queue('outage').drop();
  const second = await startServer({ node, listen: { port: first.port } });
  t.teardown(() => second.close());
  await page.getByText('This queue does not exist.').waitFor();
  t.equal(await page.getByRole('alert').count(), 0);
  await close(page);
});

t.test("a stack's dialog and the list of stacks follow the stack", { skip }, async (t) => {
  const stack = client.stack('two  spaces');
  await stack.pushMany([1, 2, 3, 4]);
  await client.stack('two  spaces/failed').push(0);
  const page = await open('');
  await button(page, 'two spaces').click();
  await page.getByRole('link', { name: 'two spaces/failed' }).click();
  await page.getByRole('heading', { name: 'two spaces/failed' }).waitFor();
  await page.goBack();
  t.equal(await page.getByRole('heading', { name: 'two spaces', exact: true }).innerText(), 'two  spaces');

  await button(page, 'Show all values').click();
  await page.getByText('Index 3').waitFor();
  await stack.pop();
  await button(page, 'Refresh').click();
  await page.getByText('Index 3').waitFor({ state: 'detached' });
  t.strictSame(await page.getByLabel('Value').allTextContents(), ['3', '2', '1']);

  await stack.drop();
  await page.getByText('No such stack yet').waitFor();
  t.equal(await button(page, 'Drop this stack …').count(), 0);
  await doubleClick(button(page, 'Push'), 200);
  await page.getByText('The stack now has 1 value.').waitFor();
  await page.goBack();
  await rows(page, 'Stacks')
    .filter({ hasText: /spaces1 value$/ })
    .waitFor();
  t.strictSame(await stack.range(), ['']);

  await button(page, 'two spaces').click();
  await button(page, 'Drop this stack …').click();
  await page.getByLabel(/^Type/).fill('two spaces');
  await button(page, 'Drop the stack').click();
  await page.getByText('The stack was dropped.').waitFor();
  await close(page);
});

t.test('two taps pop once, and deliberate clicks pop again', { skip }, async (t) => {
  const stack = client.stack('taps');
  await stack.pushMany([1, 2, 3]);
  const page = await open('#stacks/taps', PHONE);
  await page.locator('.pile li').first().waitFor();
  // The events have their own times, so that a busy machine cannot turn the two taps into separate ones.
  const session = await page.context().newCDPSession(page);
  const { x, y } = (await button(page, 'Pop').boundingBox())!;
  const startMs = Date.now();
  for (const [afterMs, popped] of [
    [0, 1],
    [300, 1],
    [1_000, 2],
  ] as const) {
    const event = { x: x + 9, y: y + 9, button: 'left', clickCount: 1 } as const;
    for (const type of ['mousePressed', 'mouseReleased'] as const)
      await session.send('Input.dispatchMouseEvent', {
        ...event,
        type,
        timestamp: (startMs + afterMs) / 1000,
      });
    await page.getByRole('dialog').getByText('Waiting for the cluster').waitFor({ state: 'detached' });
    t.equal(await stack.size(), 3 - popped);
  }
  await close(page);
});

t.test('the stacks of values in progress are folded, and their count follows', { skip }, async (t) => {
  const stack = client.stack('a-busy');
  await stack.pushMany([...Array(30).keys()]);
  await client.stack('a-busy/taken/by-hand').push(1);
  await client.stack(`a-gone/taken/w-${'0'.repeat(24)}/7`).push(1);
  const stop = new AbortController();
  let finish = (): void => undefined;
  const finished = new Promise<void>((resolve) => (finish = resolve));
  const worker = stack.work(() => finished, { concurrency: 25, signal: stop.signal });
  t.teardown(() => (stop.abort(), finish(), worker));
  await until('25 are taken', async () => (await stack.size()) === 5);
  const page = await open('#names');
  await rows(page, 'Stacks').first().waitFor();
  t.strictSame((await rows(page, 'Stacks').allTextContents()).slice(0, 3), [
    'a-busy5 values, 25 in progress',
    'a-busy/taken/by-hand1 value',
    'a-gone0 values, 1 in progress',
  ]);
  await page.getByLabel('Name prefix').fill('a-gone/taken/');
  await page.keyboard.press('Enter');
  await rows(page, 'Stacks').getByText('a-gone/taken/w-').waitFor();

  await page.goto(page.url().replace('#names', '#stacks/a-busy'));
  await page.locator('.stack-work li', { hasText: 'Values in progress25' }).waitFor();
  stop.abort();
  finish();
  await worker;
  for (const hasText of ['Workers0', 'Values in progress0'])
    await page.locator('.stack-work li', { hasText }).waitFor();
  await close(page);
});

t.test('a pop that is retried in the dialog of another stack shows its value there', { skip }, async (t) => {
  await client.stack('lost').push('oak');
  const page = await open('#stacks/lost');
  await page.route('**/pop', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await button(page, 'Pop').click();
  t.ok(await isInView(page.getByRole('dialog').getByRole('button', { name: 'Give up' })));
  await page.goto(page.url().replace('lost', 'other'));
  await page.getByRole('heading', { name: 'other', exact: true }).waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
  t.equal(await page.getByRole('dialog').getByLabel('Popped value').textContent(), '"oak"');
  await close(page);
});

t.test('the Raft page of five nodes keeps a new entry and the way on in view', { skip }, async (t) => {
  const cluster = await TestCluster.start(t, { nodes: 5 });
  const leader = await cluster.settled();
  const stack = (await cluster.client()).stack('woodpile');
  const pages: Page[] = [];
  for (const viewport of [LAPTOP, PHONE]) {
    await stack.pushMany([1, 2, 3]);
    const page = await browser!.open(`${leader.url}/ui/#raft`, { viewport });
    pages.push(page);
    for (let i = 0; i < 3; i++) {
      await button(page, 'Pop').press('Enter');
      const popped = page.locator('#raft').getByLabel('Popped value');
      await popped.nth(i).waitFor();
      t.ok(await isInView(popped.first()));
    }
    await page.getByLabel('Text to push').fill(`ash${viewport.width}`);
    await button(page, 'Push').click();
    await page.getByText('The stack now has').waitFor();
    t.ok(await isInView(page.locator('.raft-entry', { hasText: `ash${viewport.width}` }).first()));
    t.ok(await isInView(button(page, 'Push')));

    await button(page, 'Freeze view').click();
    t.ok(await isInView(page.getByText(/^Frozen at/)));
    await page.locator('.pile.old', { hasText: 'The view is frozen.' }).waitFor();
    await button(page, 'Resume updates').press('Enter');
  }

  // Whether a real push is refused or stays unknown depends on how soon the leader notices its loss.
  const error = { code: 'TIMEOUT', message: 'no majority has answered; '.repeat(20), outcome: 'unknown' };
  for (const page of pages) {
    await page.route('**/push', (route) => route.fulfill({ status: 504, json: { error } }));
    await button(page, 'Push').press('Enter');
    for (const element of [
      button(page, 'Give up'),
      page.locator('#raft').getByText(/^Push and Pop are disabled/),
    ])
      t.ok(await isInView(element));
    await close(page);
  }
});
