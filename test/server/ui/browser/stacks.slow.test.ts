// Push, Pop and Top, on the Raft page and in the dialog of a stack.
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
  reader: file.add('reader', ['read']),
  auditor: file.add('auditor', ['read', 'admin']),
};
file.write();
const { node, server } = await serveOneNode(t, { auth: file.path });
const client = Client.local(node);
t.teardown(() => client.close());
const PHONE = { viewport: { width: 375, height: 667 } };
const STRANGE = '<img src=x onerror=alert(1)>, "a"/\u202e';
const sticksOut = 'document.documentElement.scrollWidth - innerWidth';

async function logIn(page: Page, who: keyof typeof tokens): Promise<void> {
  await page.getByLabel('Token').fill(tokens[who]);
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Log out' }).waitFor();
}

async function open(who: keyof typeof tokens, link = ''): Promise<Page> {
  const page = await browser!.open(`http://${server.address}/ui/${link}`, PHONE);
  await logIn(page, who);
  return page;
}

async function openStack(page: Page, name: string): Promise<Locator> {
  await page.getByRole('list', { name: 'Stacks' }).getByRole('button', { name }).click();
  const dialog = page.getByRole('dialog');
  // `allTextContents` does not wait for it.
  await dialog.waitFor();
  return dialog;
}

const button = (place: Locator, name: string): Locator => place.getByRole('button', { name, exact: true });
const popped = (place: Locator): Promise<string[]> => place.getByLabel('Popped value').allTextContents();

/** Presses a button, and returns the text of the newest result once the node has answered. */
async function press(place: Locator, name: string): Promise<string> {
  // Quick clicks at one place would count as one double click.
  await button(place, name).press('Enter');
  const newest = place.getByRole('list', { name: 'Results' }).getByRole('listitem').first();
  return until('a result', async () => {
    const text = (await newest.textContent()) ?? '';
    return !text.includes('Waiting for the cluster') && text.replace(/Read at [\d:]+\.$/, '');
  });
}

/** Presses a button that asks first, and answers with the button `answer`. */
async function pressAndAnswer(target: Locator, answer: string): Promise<void> {
  await target.press('Enter');
  const dialog = target.page().getByRole('dialog');
  await button(dialog, answer).press('Enter');
  if (/^(Dismiss|Give up)/.test(answer)) await button(dialog, 'Close').press('Enter');
  await dialog.waitFor({ state: 'hidden' });
}

t.test('the Raft page pushes text, and keeps every popped value', { skip }, async (t) => {
  const page = await open('admin', '#raft');
  const raft = page.locator('#raft');
  await raft.getByLabel('Stack name').fill(STRANGE);
  t.match(await press(raft, 'Pop'), /The pop was not applied\..*does not exist \(NOT_FOUND\)\.$/);
  for (const [i, value] of ['007', STRANGE].entries()) {
    await raft.getByLabel('Text to push').fill(value);
    t.match(await press(raft, 'Push'), `The stack now has ${i + 1} value`);
  }
  await raft.locator('.raft-entry.applied', { hasText: /push .*007/ }).waitFor();
  t.equal(await page.evaluate('document.activeElement.textContent'), 'Push', 'updates leave the focus');
  t.strictSame(await client.stack(STRANGE).range(), [STRANGE, '007']);
  t.equal(await press(raft, 'Top'), `Top of ${STRANGE}${JSON.stringify(STRANGE)}`);

  const long = `${'x'.repeat(30_000)}end`;
  await client.stack(STRANGE).pushMany([long, 2n ** 62n + 1n]);
  for (let i = 0; i < 4; i++) await press(raft, 'Pop');
  t.match(await press(raft, 'Pop'), /The stack is empty\.$/);
  const values = ['"007"', JSON.stringify(STRANGE), `"${long}"`, '4611686018427387905'];
  t.strictSame(await popped(raft), values, 'whole, and with all digits');
  t.equal(await page.locator('main img').count(), 0);
  t.equal(await page.evaluate(sticksOut), 0);

  await pressAndAnswer(button(raft, 'Dismiss').first(), 'Do nothing');
  await pressAndAnswer(button(page.locator('#who'), 'Log out'), 'Do nothing');
  t.strictSame(await popped(raft), values, 'nothing is dropped without a confirmation');
  t.equal(await page.evaluate(`dispatchEvent(new Event('beforeunload', { cancelable: true }))`), false);
  await pressAndAnswer(button(raft, 'Dismiss').first(), 'Dismiss the value');
  await page.getByRole('link', { name: 'Overview' }).click();
  t.strictSame(await popped(page.locator('#names')), values.slice(1), 'the overview has them too');
  t.equal(await page.evaluate(sticksOut), 0);
  await pressAndAnswer(button(page.locator('#who'), 'Log out'), 'Log out anyway');
  await logIn(page, 'admin');
  await page.getByText(/^As of /).waitFor();
  t.strictSame(await popped(page.locator('body')), []);
  t.equal(await page.evaluate(`dispatchEvent(new Event('beforeunload', { cancelable: true }))`), true);
  await button(page.locator('#who'), 'Log out').press('Enter');
  await page.getByLabel('Token').waitFor();
  await page.close();
  t.strictSame(browser!.faults, []);
});

t.test(
  'the dialog updates the size, and a value that arrives after it closed is shown',
  { skip },
  async (t) => {
    await client.stack('pile').push('oak');
    const page = await open('admin');
    const dialog = await openStack(page, 'pile');
    await dialog.getByLabel('Text to push').fill('birch');
    await page.keyboard.press('Enter');
    await dialog.getByText('2 values', { exact: true }).waitFor();
    t.ok(
      await page.evaluate(
        `(({ scrollWidth, clientWidth }) => scrollWidth <= clientWidth)(document.querySelector('dialog'))`,
      ),
    );

    const held: (() => Promise<void>)[] = [];
    await page.route('**/pop', (route) => void held.push(() => route.continue()));
    await button(dialog, 'Pop').dblclick();
    await until('the pop', () => held.length > 0);
    await page.keyboard.press('Escape');
    await held[0]!();
    t.equal(await page.locator('#names').getByLabel('Popped value').textContent(), '"birch"');
    await page.getByRole('list', { name: 'Stacks' }).getByText('1 value').waitFor();
    t.equal(held.length, 1, 'a double click sends one pop');
    t.strictSame(await popped(await openStack(page, 'pile')), ['"birch"']);
    await button(dialog, 'Dismiss').press('Enter');
    await button(dialog, 'Do nothing').press('Enter');
    t.strictSame(await popped(dialog), ['"birch"'], 'the dialog of the stack is back');
    await client.stack('pile').push('elm');
    await dialog.getByRole('figure').getByText('2 values').waitFor();
    await pressAndAnswer(button(dialog, 'Dismiss'), 'Dismiss the value');
    t.strictSame(await popped(await openStack(page, 'pile')), []);
    await page.close();
    t.strictSame(browser!.faults, []);
  },
);

t.test('after a lost response, every retry has the same key', { skip }, async (t) => {
  await client.stack('lossy').pushMany(['oak', 'ash']);
  const page = await open('admin', '#raft');
  const raft = page.locator('#raft');
  await raft.getByLabel('Stack name').fill('lossy');
  await raft.getByLabel('Text to push').fill('elm');
  const error = { code: 'NO_LEADER', message: 'there is no leader', outcome: 'not_applied' };
  for (const [operation, result, left] of [
    ['Pop', '"ash"', ['oak']],
    ['Push', 'The stack now has 2 values.', ['elm', 'oak']],
  ] as const) {
    let attempts = 0;
    await page.route(`**/${operation.toLowerCase()}`, async (route) => {
      attempts++;
      if (attempts === 2) return route.fulfill({ status: 503, json: { error } });
      const response = await route.fetch();
      if (attempts === 1) return route.abort();
      return route.fulfill(attempts === 3 ? { body: '<h1>A proxy</h1>' } : { response });
    });
    t.match(await press(raft, operation), /The outcome is unknown.*not responding/);
    t.strictSame(await client.stack('lossy').range(), left, 'it was applied');
    t.ok(await button(raft, 'Pop').isDisabled(), 'no new write can be mistaken for the retry');
    t.match(
      await press(raft, 'Retry'),
      /The outcome is unknown.*NO_LEADER/,
      'a refused retry proves nothing',
    );
    t.match(await press(raft, 'Retry'), /The outcome is unknown.*did not come from a node/);
    t.match(await press(raft, 'Retry'), result);
    t.strictSame(await client.stack('lossy').range(), left, 'it was applied once');
  }

  await page.route('**/pop', (route) => route.abort());
  await press(raft, 'Pop');
  await pressAndAnswer(button(raft, 'Give up'), 'Do nothing');
  t.ok(await button(raft, 'Retry').isVisible(), 'the key is kept');
  await pressAndAnswer(button(raft, 'Give up'), 'Give up the pop');
  await page.unrouteAll();
  await press(raft, 'Pop');
  t.strictSame(await popped(raft), ['"elm"', '"ash"']);
  await page.close();
  t.strictSame(browser!.faults, []);
});

t.test('a token without the permission to write gets only Top', { skip }, async (t) => {
  await client.stack('own-pile').push('oak');
  for (const who of ['reader', 'auditor'] as const) {
    const page = await open(who, who === 'auditor' ? '#raft' : '');
    const place = who === 'auditor' ? page.locator('#raft') : await openStack(page, 'own-pile');
    if (who === 'auditor') await place.getByLabel('Stack name').fill('own-pile');
    t.equal(await press(place, 'Top'), 'Top of own-pile"oak"', who);
    t.equal(
      await place.getByRole('form').textContent(),
      `${who === 'auditor' ? 'Stack name' : ''}TopPush and Pop require the permission "write".`,
    );
    await page.close();
  }
  t.strictSame(browser!.faults, []);
});

t.test(
  'without a majority, a push fails with its outcome, and is applied once afterwards',
  { skip },
  async (t) => {
    const cluster = await TestCluster.start(t, { proxied: true });
    const leader = await cluster.settled();
    const page = await browser!.open(`${leader.url}/ui/#raft`, PHONE);
    await page.setExtraHTTPHeaders({ 'x-timeout-ms': '1500' });
    const raft = page.locator('#raft');
    await raft.getByLabel('Text to push').fill('oak');
    // On a slow machine, the first attempts may time out.
    const succeeds = (pattern: RegExp): Promise<unknown> =>
      until('the push', async () => {
        const isUnknown = await button(raft, 'Retry').isVisible();
        return pattern.test(await press(raft, isUnknown ? 'Retry' : 'Push'));
      });
    await succeeds(/now has 1 value/);
    await until('three copies', async () => {
      return (await raft.locator('.raft-entry.applied', { hasText: 'push woodpile oak' }).count()) >= 3;
    });

    const others = cluster.nodes.filter((other) => other !== leader);
    cluster.split([leader], others, 'cut');
    await raft.getByLabel('Text to push').fill('ash');
    // Which outcome it is depends on whether the leader has noticed the partition.
    t.match(await press(raft, 'Push'), /The (push was not applied|outcome is unknown).*\([A-Z_]+\)/);
    t.equal(await page.evaluate(sticksOut), 0);
    cluster.heal();
    await succeeds(/now has \d+ values/);
    t.strictSame(await (await cluster.client()).stack('woodpile').range(), ['ash', 'oak']);
    await page.close();
    t.strictSame(browser!.faults, []);
  },
);
