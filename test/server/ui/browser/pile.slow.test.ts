// The picture of a stack, and the workers in its dialog.
import t from '../../../support/tap.ts';
import type { Locator, Page } from 'playwright-core';
import { Client } from '../../../../lib/client.ts';
import { TestCluster } from '../../../support/cluster/test-cluster.ts';
import { until } from '../../../support/until.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { serveOneNode } from '../../support/serve-one-node.ts';
import { TestBrowser } from '../support/browser.ts';

const browser = await TestBrowser.start(t);
const skip = browser === null && 'there is no browser';
const file = new AuthFile(t);
const tokens = {
  admin: file.add('admin', ['read', 'write', 'admin']),
  limited: file.add('limited', ['read']),
  tenant: file.add('tenant', ['read', 'write']),
};
file.users['limited']!.only = [{ kind: 'stacks', prefix: 'mail', operations: ['list', 'size'] }];
file.users['tenant']!.namespace = 'default';
file.write();
const { node, server } = await serveOneNode(t, { auth: file.path });
const client = Client.local(node);
t.teardown(() => client.close());
const LAPTOP = { width: 1280, height: 800 };
const PHONE = { width: 375, height: 667 };
const STRANGE = '<img src=x>, "a"]/%?#';

async function open(who: keyof typeof tokens, link: string, viewport = LAPTOP): Promise<Page> {
  const page = await browser!.open(`http://${server.address}/ui/${link}`, { viewport });
  await page.getByLabel('Token').fill(tokens[who]);
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Log out', includeHidden: true }).waitFor();
  return page;
}

async function close(page: Page): Promise<void> {
  await page.close();
  t.strictSame(browser!.faults, []);
}

/** Waits until the rows and the size of the pile match, as in `"ash"|"oak"|2 values`. */
async function shows(page: Page, expected: string | RegExp): Promise<void> {
  let seen = '';
  await until(
    () => `${expected}, not ${seen}`,
    async () => {
      seen = (await page.locator('.pile li, .pile figcaption b').allTextContents()).join('|');
      return typeof expected === 'string' ? seen === expected : expected.test(seen);
    },
  );
}

/** Waits until the page has asked for the state of the log several times. */
async function polls(page: Page, times: number): Promise<void> {
  for (let i = 0; i < times; i++) await page.waitForResponse(/admin\/log\?limit=\d+$|v1\/status/);
}

/** Records the length of each response about a stack. */
function responseLengths(page: Page): number[] {
  const lengths: number[] = [];
  page.on('response', (response) => {
    if (response.url().includes('/v1/stacks/')) lengths.push(Number(response.headers()['content-length']));
  });
  return lengths;
}

const workOf = (dialog: Locator): Promise<string[]> => dialog.locator('.stack-work li').allTextContents();

t.test('a first push appears in the window, in the pile and in the overview', { skip }, async (t) => {
  for (let i = 0; i < 12; i++) await client.counter('filler').add();
  const page = await open('admin', '');
  await page.getByText(/^No stacks/).waitFor();
  await page.getByRole('link', { name: 'Raft', exact: true }).click();
  await shows(page, 'No such stack yet');
  await page.getByLabel('Text to push').fill('walnut');
  await page.keyboard.press('Enter');
  await shows(page, '"walnut"|1 value');
  for (const selector of ['.raft-grid .raft-entry.applied', '.pile li']) {
    const { y, height } = (await page.locator(selector, { hasText: 'walnut' }).boundingBox())!;
    t.ok(y > 0 && y + height < LAPTOP.height, selector);
  }
  await page.getByRole('link', { name: 'Overview' }).click();
  await page.getByRole('list', { name: 'Stacks' }).getByText('woodpile').waitFor();
  await close(page);
});

t.test('the pile follows other clients, and is read only while the log advances', { skip }, async (t) => {
  const page = await open('admin', '#raft', PHONE);
  await page.getByLabel('Stack name').fill(STRANGE);
  const stack = client.stack(STRANGE);
  await client.stack(STRANGE).pushMany([1, 2, [3, { a: ']' }], 2n ** 62n + 1n, STRANGE, 'x'.repeat(500)]);
  const lower = `${JSON.stringify(STRANGE)}|4611686018427387905|[3,{"a":"]"}]|2`;
  await shows(page, `"${'x'.repeat(199)}…|${lower}|6 values`);
  t.equal(await page.locator('main img').count(), 0);
  t.equal(await page.evaluate('document.documentElement.scrollWidth - innerWidth'), 0);
  await stack.pop();
  await stack.push('elm');
  await shows(page, `"elm"|${lower}|6 values`);

  await polls(page, 2);
  const reads = responseLengths(page);
  const { commitIndex } = node.status();
  await polls(page, 4);
  t.ok(reads.length <= node.status().commitIndex - commitIndex, 'no read without a new entry');

  await page.evaluate('performance.clearResourceTimings()');
  reads.length = 0;
  await until('four refreshes', async () => (await stack.push('ash')) > 0 && reads.length >= 4);
  const starts = await page.evaluate<number[]>(
    `performance.getEntriesByType('resource').filter(({ name }) => name.includes('/range')).map((one) => one.startTime)`,
  );
  t.ok(starts.length >= 3 && starts.at(-1)! - starts[0]! >= 450 * (starts.length - 1), String(starts));
  await stack.clear();
  await shows(page, '0 values');
  await close(page);
});

t.test('large values are requested again only when their stack changes', { skip }, async (t) => {
  // Equal lengths and equal ends leave only the beginning to tell the values apart.
  const large = (label: string): string => label.padEnd(4_000_000, 'x');
  const stack = client.stack('large');
  await stack.push('small');
  for (const label of 'abcd') await stack.push(large(label));
  const page = await open('admin', '#raft');
  const lengths = responseLengths(page);
  const downloads = (): number => lengths.filter((length) => length > 100_000).length;
  await page.getByLabel('Stack name').fill('large');
  await shows(page, /^"dx+…(\|not loaded){4}\|5 values$/);

  const requests = lengths.length;
  await until(
    'three refreshes',
    async () => (await client.stack('other').push(1)) > 0 && lengths.length >= requests + 3,
  );
  // On a very slow machine, the pause of 15 s between two checks may have ended.
  const pauses = Math.floor((await page.evaluate<number>('performance.now()')) / 15_000);
  t.ok(downloads() <= 1 + pauses, 'other data causes no download');
  await page.getByText(/^Large values are read less often/).waitFor();

  await Promise.all([stack.pop(), stack.push(large('e'))]);
  for (let i = 0; i < 20; i++) await client.stack('other').push(1);
  await shows(page, /^"ex.*\|5 values$/);
  await stack.push('leaf');
  await shows(page, /^"leaf"\|.*\|6 values$/);
  await client.stack('large').drop();
  await shows(page, 'No such stack yet');
  await close(page);
});

t.test("a stack's dialog shows its workers, and links to its failed values", { skip }, async (t) => {
  const name = `mail${STRANGE}`;
  const stack = client.stack(name);
  await client.stack(name).pushMany(['waiting', 'slow']);
  await client.stack(`${name}/failed`).pushMany(['bounced', 'refused']);
  await client.stack(`${name}/taken/by/hand`).push('not of a worker');
  await client.stack(`${name}/taken/w-${'0'.repeat(24)}/7`).push('stranded');
  const page = await open('admin', '', PHONE);
  const dialog = page.getByRole('dialog');
  const openDialog = (): Promise<void> => page.getByRole('button', { name, exact: true }).click();
  await openDialog();
  await shows(page, '"slow"|"waiting"|2 values');
  await dialog.getByText('Counted at').waitFor();
  t.strictSame(await workOf(dialog), [
    'Workers0',
    `Values in progress1${name}/taken/w-${'0'.repeat(24)}/7 (its worker holds no lock)`,
    `Failed values2${name}/failed`,
  ]);

  await client.stack(`${name}/taken/w-${'0'.repeat(24)}/7`).drop();
  const stop = new AbortController();
  let finish = (): void => undefined;
  const finished = new Promise<void>((resolve) => (finish = resolve));
  const worker = stack.work(() => finished, { concurrency: 1, signal: stop.signal });
  await shows(page, '"waiting"|1 value');
  await dialog.getByRole('button', { name: 'Refresh' }).click();
  await dialog.locator('.stack-work code').waitFor();
  t.match(await workOf(dialog), [/^Workers1w-[0-9a-f]{24}$/, /^Values in progress1mail.*\/\d+$/, /2mail/]);
  t.ok(await dialog.evaluate((element) => element.scrollWidth <= element.clientWidth));
  t.equal(await dialog.locator('img').count(), 0);

  for (let i = 0; i < 2; i++) {
    await dialog.getByRole('link', { name: `${name}/failed` }).click();
    await shows(page, '"refused"|"bounced"|2 values');
    t.equal(await dialog.getByRole('heading').textContent(), `${name}/failed`);
    await page.keyboard.press('Escape');
    await openDialog();
  }
  await close(page);

  const limited = await open('limited', `#stacks/${encodeURIComponent(name)}`, PHONE);
  await shows(limited, '1 value');
  await limited.getByText('You do not have permission to list its values.').waitFor();
  await limited.getByText('Counted at').waitFor();
  t.match(await workOf(limited.getByRole('dialog')), [
    'Workersunknown: no permission',
    /progress1/,
    /values2/,
  ]);
  await limited.evaluate(`location.hash = '#stacks/woodpile'`);
  await limited.getByText('You do not have permission to read this stack.').waitFor();
  await close(limited);
  stop.abort();
  finish();
  await worker;
});

t.test("the pile works in a namespace, and without the node's status", { skip }, async () => {
  const page = await open('tenant', '#stacks/own');
  await shows(page, 'No such stack yet');
  await client.stack('own').push('oak');
  await shows(page, '"oak"|1 value');
  await page.route('**/v1/status', (route) => route.fulfill({ status: 403, body: 'refused by a proxy' }));
  await page.reload();
  await shows(page, '"oak"|1 value');
  await page.getByLabel('Text to push').fill('ash');
  await page.keyboard.press('Enter');
  await shows(page, '"ash"|"oak"|2 values');
  await client.stack('own').pop();
  await page.getByRole('dialog').getByRole('button', { name: 'Refresh' }).click();
  await shows(page, '"oak"|1 value');
  await close(page);
});

t.test('without a majority, the picture stays and is marked as old', { skip }, async (t) => {
  const cluster = await TestCluster.start(t, { proxied: true });
  const leader = await cluster.settled();
  const stack = (await cluster.client()).stack('woodpile');
  await stack.push('oak');
  const others = cluster.nodes.filter((other) => other !== leader);
  const pages = [
    await browser!.open(`${leader.url}/ui/#raft`),
    await browser!.open(`${others[0]!.url}/ui/#stacks/woodpile`),
  ];
  for (const page of pages) await shows(page, '"oak"|1 value');
  await others[1]!.kill();
  cluster.split([leader], others, 'cut');
  for (const page of pages) {
    await page.locator('.pile.old', { hasText: /Old picture, from .*majority/ }).waitFor();
    await shows(page, '"oak"|1 value');
  }
  cluster.heal();
  for (const page of pages) await page.locator('.pile:not(.old)').waitFor();
  await stack.push('ash');
  for (const page of pages) await shows(page, '"ash"|"oak"|2 values');
  await leader.kill();
  await pages[0]!.locator('.pile.old', { hasText: /"ash".*not responding/ }).waitFor();
  for (const page of pages) await close(page);
});
