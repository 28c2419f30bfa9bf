// What the dashboard shows of locks, elections, queues and counters, and what people may do with them.
import t from '../../../support/tap.ts';
import type { Locator, Page } from 'playwright-core';
import { Client } from '../../../../lib/client.ts';
import { until } from '../../../support/until.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { serveOneNode } from '../../support/serve-one-node.ts';
import { TestBrowser } from '../support/browser.ts';

const browser = await TestBrowser.start(t);
const skip = browser === null && 'there is no browser';
const file = new AuthFile(t);
const tokens = {
  writer: file.add('writer', ['read', 'write']),
  reader: file.add('reader', ['read']),
  limited: file.add('limited', ['read']),
};
file.users['limited']!.only = [{ kind: 'stacks', prefix: 'pile-2' }];
file.write();
const { node, server } = await serveOneNode(t, { auth: file.path });
const client = Client.local(node);
t.teardown(() => client.close());
const STRANGE = '<img src=x onerror=alert(1)>/\u202e';

async function open(who: keyof typeof tokens): Promise<Page> {
  const viewport = { width: 360, height: 740 };
  const page = await browser!.open(`http://${server.address}/ui/`, { viewport });
  await page.getByLabel('Token').fill(tokens[who]);
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'Data', exact: true }).waitFor();
  return page;
}

/** Opens the item whose name contains `name`. */
async function look(page: Page, title: string, name: string): Promise<Locator> {
  await page.getByText(/^As of /).waitFor();
  await page.getByRole('list', { name: title }).getByRole('button', { name }).click();
  return page.locator('dialog[open], #page:not([hidden])');
}

async function confirm(dialog: Locator, name: string, action: string): Promise<void> {
  const button = dialog.getByRole('button', { name: action });
  if (!(await button.isDisabled())) throw new Error('this needs no confirmation');
  await dialog.getByLabel(/^Type/).fill(name);
  await button.click();
}

const sticksOut = 'document.documentElement.scrollWidth - innerWidth';

t.test('the first names are listed without a click, and the others on request', { skip }, async (t) => {
  const piles = Array.from({ length: 12 }, (_, i) => `pile-${10 + i}`);
  await Promise.all(piles.map((name) => client.stack(name).push(1)));
  const page = await open('reader');
  await page.getByText(/^As of /).waitFor();
  const stacks = page.getByRole('list', { name: 'Stacks' }).getByRole('button');
  t.strictSame(await stacks.allTextContents(), piles.slice(0, 10));
  t.equal(await page.getByRole('search').count(), 1, 'one filter serves all lists');
  t.match(await page.locator('#names > p').textContent(), /^No maps, /);
  t.equal(await page.evaluate(sticksOut), 0);

  await page.getByRole('button', { name: 'Show more stacks' }).click();
  await stacks.nth(11).waitFor();
  t.strictSame(await stacks.allTextContents(), piles);
  await page.getByLabel('Prefix').fill('pile-2');
  await page.keyboard.press('Enter');
  await stacks.nth(2).waitFor({ state: 'detached' });
  await client.map('pile-2x').put('apple', 1);
  await page.getByRole('button', { name: 'Refresh the data lists' }).click();
  t.equal(await page.getByRole('list', { name: 'Maps' }).textContent(), 'pile-2x1 key');
  t.strictSame(await stacks.allTextContents(), ['pile-20', 'pile-21'], 'the filter is kept');
  await page.close();

  const limited = await open('limited');
  await limited.getByText(/^As of /).waitFor();
  t.notMatch(await limited.locator('#names').textContent(), /pile-1|pile-2x/, 'permissions apply');
  t.equal(await limited.locator('#names').getByRole('alert').count(), 0);
  await limited.getByLabel('Prefix').fill('pile-2');
  await limited.keyboard.press('Enter');
  t.match(await limited.getByRole('list', { name: 'Stacks' }).textContent(), /^pile-20.*pile-21/);
  await limited.close();
});

t.test('the holder and the next clients of a lock are shown', { skip }, async (t) => {
  const name = `printer ${STRANGE}`;
  const held = await client.election(name).campaign('10.0.0.5:9000');
  const next = client.election(name).campaign({ host: STRANGE, port: 1 });
  await until('it waits', async () => (await client.lock(name).state()).waiting === 1);
  await client.lock('other').acquire();

  const page = await open('writer');
  const dialog = await look(page, 'Locks', 'printer');
  const row = page.getByRole('list', { name: 'Locks' }).getByRole('listitem').filter({ hasText: 'printer' });
  t.match(await row.textContent(), /held, 1 waiting$/);
  t.match(
    await dialog.getByRole('list', { name: 'Held by' }).innerText(),
    /10\.0\.0\.5:9000\s+valid until \d\d:/,
  );
  t.match(await dialog.getByRole('list', { name: '1 waiting' }).textContent(), /"host":"<img .*"port":1/);
  t.equal(await page.evaluate(sticksOut), 0, 'nothing sticks out of a phone');

  const other = await look(await open('reader'), 'Locks', 'other');
  t.match(await other.getByRole('list', { name: 'Held by' }).innerText(), /\svalid until/);
  await other.page().close();

  await dialog.getByRole('button', { name: 'Revoke …' }).click();
  await confirm(dialog, name, 'Revoke the lock');
  await dialog.getByText(/no longer holds the lock/).waitFor();
  const leadership = await next;
  t.ok(leadership.token > held.token, 'the next one leads');
  await dialog.getByRole('button', { name: 'Close' }).click();
  await until('the list is new', async () => /held$/.test((await row.textContent()) ?? ''));
  await leadership.release();
  t.strictSame(browser!.faults, []);
});

t.test('a queue shows jobs by state, and failed ones can be retried', { skip }, async (t) => {
  const queue = client.queue('mail');
  await queue.set({ maxTries: 1 });
  const value = { to: '"value":1', id: 2n ** 62n + 1n };
  const failing = await queue.pushMany([value, 'b']);
  t.ok(failing);
  for (const reason of [`no such host: "value":${STRANGE}`, 'timed out'])
    await (await queue.take())!.fail(reason);
  await queue.push('waits');
  await queue.push('comes later', { delayMs: 3_600_000 });

  const page = await open('writer');
  const dialog = await look(page, 'Queues', 'mail');
  const row = page.getByRole('list', { name: 'Queues', includeHidden: true }).locator('li');
  t.match(await row.textContent(), /1 waiting, 1 delayed, 2 failed$/);
  const states = dialog.getByRole('list', { name: 'Jobs', exact: true }).getByRole('listitem');
  await states.first().waitFor();
  t.strictSame(
    (await states.allTextContents()).map((text) => /\d+$/.exec(text)?.[0]),
    ['1', '1', '0', '2'],
  );
  const failed = dialog.getByRole('list', { name: 'Failed jobs' }).locator('> li');
  t.match(await failed.first().textContent(), /no such host: "value":<img.*after 1 attempt/);
  t.equal(await dialog.getByLabel('Value').count(), 0, 'no value is shown automatically');
  await failed
    .first()
    .getByRole('button', { name: /^Show job/ })
    .click();
  t.equal(
    await dialog.getByLabel('Value').textContent(),
    '{\n  "to": "\\"value\\":1",\n  "id": 4611686018427387905\n}',
  );
  t.equal(await page.evaluate(sticksOut), 0);

  await failed
    .last()
    .getByRole('button', { name: /^Retry job/ })
    .click();
  await until('one is left', async () => (await failed.count()) === 1);
  t.match(await queue.status(), { waiting: 2, failed: 1 });
  await dialog.getByRole('button', { name: 'Retry all failed jobs' }).click();
  await failed.first().waitFor({ state: 'detached' });
  t.match(await queue.status(), { waiting: 3, failed: 0 });
  await dialog.getByRole('button', { name: 'Drop this queue …' }).click();
  await confirm(dialog, 'mail', 'Drop the queue');
  await dialog.getByText('The queue was dropped.').waitFor();
  t.equal(await queue.status(), undefined);
  await page.keyboard.press('Escape');
  await page.getByText('This queue does not exist.').waitFor();
  await page.getByRole('link', { name: 'Overview' }).click();
  await row.waitFor({ state: 'detached' });
  t.strictSame(browser!.faults, []);
});

t.test(
  'a queue shows what waits and since when, its groups, and jobs can be removed',
  { skip },
  async (t) => {
    const queue = client.queue('imports');
    await queue.set({ groupMaxTaken: 1, leaseMs: 3_600_000 });
    await queue.push('broken', { maxTries: 1 });
    await (await queue.take())!.fail(new Error('no such file'));
    const [running, waiting] = await queue.pushMany(['first', 'second'], { group: STRANGE });
    await (await queue.take())!.progress({ value: 5 });

    const page = await open('writer');
    const dialog = await look(page, 'Queues', 'imports');
    const click = (name: string): Promise<void> => dialog.getByRole('button', { name, exact: true }).click();
    await dialog.getByRole('button', { name: /^Show job/ }).click();
    t.match(await dialog.getByLabel('Stack trace').textContent(), /^at .*names/);
    t.match(
      await dialog.getByRole('list', { name: 'Jobs', exact: true }).textContent(),
      /oldest pushed (just now|.* ago)/,
    );
    t.match(
      await dialog.getByRole('list', { name: 'Groups' }).textContent(),
      /<img.*at its limit of 1 at a time/,
    );

    await click('Running');
    t.match(
      await dialog.getByRole('list', { name: 'Running jobs' }).textContent(),
      /attempt 1.*progress \{"value":5\}/,
    );
    await click(`Show job ${running}`);
    t.equal(await dialog.getByLabel('Value').textContent(), '"first"');
    t.equal(await page.evaluate(sticksOut), 0);

    await click('Waiting for a worker');
    await click(`Discard job ${waiting}`);
    t.match(await queue.status(), { waiting: 1 }, 'one click removes nothing');
    await click(`Discard job ${waiting} permanently`);
    await click('Close');
    await dialog.getByRole('list', { name: 'Waiting jobs' }).waitFor({ state: 'detached' });
    await click('Failed permanently');
    await click('Discard all failed jobs …');
    await confirm(dialog, 'imports', 'Discard the jobs');
    await dialog.getByText('1 job was discarded.').waitFor();
    t.match(await queue.status(), { waiting: 0, taken: 1, failed: 0 });
    t.strictSame(browser!.faults, []);
  },
);

t.test("no button of a stack's dialog is clipped on a narrow screen", { skip }, async (t) => {
  await client.stack('a-long-one').pushMany(Array.from({ length: 300 }, (_, i) => i));
  t.teardown(() =>
    client
      .stack('a-long-one')
      .drop()
      .then(() => undefined),
  );
  const page = await open('writer');
  const dialog = await look(page, 'Stacks', 'a-long-one');
  const clipped = `[...document.querySelectorAll('dialog button')].filter((button) => {
    const [inner, outer] = [button, button.closest('.buttons') ?? button].map((one) => one.getBoundingClientRect());
    return inner.left < outer.left - 1 || inner.right > outer.right + 1;
  }).map((button) => button.textContent)`;
  await dialog.getByRole('button', { name: 'Top' }).waitFor();
  t.strictSame(await page.evaluate(clipped), []);
  await dialog.getByRole('button', { name: 'Show all values' }).click();
  await dialog.getByRole('button', { name: 'Next page' }).waitFor();
  t.strictSame(await page.evaluate(clipped), []);
});

t.test('a counter can be reset', { skip }, async (t) => {
  await client.counter('orders').add(12_345);
  const page = await open('writer');
  const dialog = await look(page, 'Counters', 'ord');
  t.match(await page.getByRole('list', { name: 'Counters' }).textContent(), /orders12,345$/);
  await dialog.getByRole('button', { name: 'Reset …' }).click();
  await confirm(dialog, 'orders', 'Reset the counter');
  await dialog.getByText('The counter was reset to 0.').waitFor();
  t.equal(await client.counter('orders').get(), 0);
});

t.test('a user with the right to read sees everything but cannot change it', { skip }, async (t) => {
  await client.lock('deploy').acquire();
  await client.counter('builds').add();
  const queue = client.queue('images');
  await queue.set({ maxTries: 1 });
  await queue.push(1);
  await (await queue.take())!.fail('too large');
  const page = await open('reader');
  for (const [title, name, fact] of [
    ['Locks', 'deploy', 'until'],
    ['Queues', 'images', 'too large'],
    ['Counters', 'builds', 'value was 1'],
  ] as const) {
    const dialog = await look(page, title, name);
    await dialog.getByText(fact).first().waitFor();
    const buttons = (await dialog.getByRole('button').allTextContents()).filter(
      (text) => !/^(Show|Find|Group by reason|Waiting for|Delayed|Running|Failed permanently)/.test(text),
    );
    t.strictSame(
      buttons,
      { Counters: ['Close'], Queues: ['Refresh'], Locks: ['Refresh', 'Close'] }[title],
      title,
    );
    await (title === 'Queues' ? page.goBack() : page.keyboard.press('Escape'));
  }
  t.strictSame(browser!.faults, []);
});

t.test('a queue named "." is not taken for another one', { skip }, async (t) => {
  await client.queue('.').push('a');
  const dialog = await look(await open('writer'), 'Queues', '.');
  t.match(await dialog.getByRole('alert').textContent(), /cannot send the names "\." and "\.\."/);
});

t.test('a removal says that it may have been done if a proxy answers for the node', { skip }, async (t) => {
  await client.counter('proxied').add(1);
  const page = await open('writer');
  const dialog = await look(page, 'Counters', 'proxied');
  await page.route('**/v1/counters/proxied?*', (route) =>
    route.fulfill({ status: 504, json: { message: 'late' } }),
  );
  await dialog.getByRole('button', { name: 'Reset …' }).click();
  await confirm(dialog, 'proxied', 'Reset the counter');
  t.match(await dialog.getByRole('alert').textContent(), /late.*The request may still have been applied\.$/);
  t.strictSame(browser!.faults, []);
});

t.test('the charts keep a second whose time is a millisecond early', { skip }, async (t) => {
  const page = await open('reader');
  const kept = await page.evaluate(`import('./history.js').then(({ History }) => {
    const history = new History();
    for (const [writes, time] of [5000, 5999, 7000, 7001, 9000].entries()) history.add({ time, figures: { writes } });
    return history.of('writes').slice(-5);
  })`);
  t.strictSame(kept, [0, 1, 2, null, 4]);
});

t.test('stacks come first among the data, one click from the top', { skip }, async (t) => {
  await Promise.all([client.stack('first').push(1), client.map('first').put('key', 1)]);
  const page = await open('reader');
  await page.getByText(/^As of /).waitFor();
  const title = page.locator('#names h3').first();
  t.equal(await title.textContent(), 'Stacks');
  await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: 'Stacks' }).click();
  const { y } = (await title.boundingBox())!;
  t.ok(y >= 0 && y < page.viewportSize()!.height, `at ${y} px`);
});
