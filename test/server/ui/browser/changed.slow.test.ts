// The data, the session or the node changes while the operator looks at the page.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import type { Locator, Page } from 'playwright-core';
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { createCordwoodBackend } from '../../../../lib/extensions/bullmq/public.ts';
import { createDashboard, startServer } from '../../../../lib/server.ts';
import {
  createAuthority,
  issueCertificate,
} from '../../../../lib/transport/certificates/issue-certificate.ts';
import { until } from '../../../support/until.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { serveOneNode } from '../../support/serve-one-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { isInView } from '../support/gestures.ts';

const browser = await TestBrowser.start(t);
const skip = browser === null && 'there is no browser';
setDefaultBackendFactory(createCordwoodBackend);
const { node, server } = await serveOneNode(t);
const client = Client.local(node);
t.teardown(() => client.close());
const embedded = createServer(await createDashboard({ node, path: '/admin' })).listen(0, '127.0.0.1');
await once(embedded, 'listening');
t.teardown(() => embedded.close().closeAllConnections());
const OWN = `http://${server.address}/ui/`;
const EMBEDDED = `http://127.0.0.1:${(embedded.address() as AddressInfo).port}/admin/ui/`;
const CHANGED = /Nothing was done, because this has changed/;

const open = (url: string): Promise<Page> => browser!.open(url, { viewport: { width: 1000, height: 700 } });
const button = (page: Page, name: string): Locator =>
  page.getByRole('button', { name, exact: true, disabled: false });
/** Quick clicks at one place would count as one double click. */
const press = (page: Page, name: string): Promise<void> => button(page, name).press('Enter');
const text = (page: Page, shown: string | RegExp): Promise<void> => page.getByText(shown).waitFor();

async function confirm(page: Page, name: string): Promise<void> {
  await page.getByLabel(/^Type the name/).fill(name);
  await page.keyboard.press('Enter');
}

async function close(page: Page): Promise<void> {
  await page.close();
  t.strictSame(browser!.faults, []);
}

async function failJobs(name: string, length: number): Promise<number[]> {
  const queue = client.queue(name);
  const ids = await queue.pushMany([...Array(length).keys()], { maxTries: 1 });
  for (let i = 0; i < length; i++) await (await queue.take())!.fail('no printer');
  return ids;
}

for (const [where, url] of Object.entries({ own: OWN, embedded: EMBEDDED })) {
  t.test(`${where}: Discard leaves a job that has been retried`, { skip }, async (t) => {
    const queue = client.queue(`one-${where}`);
    const [id] = await failJobs(queue.name, 1);
    const page = await open(`${url}#queues/${queue.name}?job=${id}`);
    await press(page, `Discard job ${id}`);
    await queue.retry(id);
    await press(page, `Discard job ${id} permanently`);
    await text(page, /"state" was "failed", and is now "waiting"/);
    t.match(await queue.status(), { waiting: 1 });
    await press(page, 'Close');
    await button(page, `Retry job ${id}`).waitFor({ state: 'detached' });
    await press(page, `Discard job ${id}`);
    await press(page, `Discard job ${id} permanently`);
    await text(page, 'You have removed this job.');
    t.match(await queue.status(), { waiting: 0 });
    await close(page);
  });

  t.test(`${where}: a confirmation for two jobs never discards five`, { skip }, async (t) => {
    const queue = client.queue(`many-${where}`);
    await failJobs(queue.name, 2);
    const page = await open(`${url}#queues/${queue.name}`);
    await press(page, 'Group by reason');
    await press(page, 'Discard …');
    await failJobs(queue.name, 3);
    await confirm(page, queue.name);
    await page
      .getByRole('dialog')
      .getByText(/"jobs" was 2, and is now 5/)
      .waitFor();
    await press(page, 'Close');
    await press(page, 'Discard all failed jobs …');
    await text(page, 'Discard 5 failed jobs');
    await failJobs(queue.name, 1);
    await confirm(page, queue.name);
    await text(page, CHANGED);
    t.match(await queue.status(), { failed: 6 });
    await press(page, 'Close');
    await press(page, 'Discard all failed jobs …');
    await confirm(page, queue.name);
    await text(page, '6 jobs were discarded.');
    await close(page);
  });
}

t.test('Discard leaves a job of BullMQ that has been retried', { skip }, async (t) => {
  const queue = new Queue('mail', { connection: client });
  t.teardown(() => queue.close());
  const job = await queue.add('send', {});
  const worker = new Worker('mail', () => Promise.reject(new Error('no')), { connection: client });
  await once(worker, 'failed');
  await worker.close();
  const page = await open(`${OWN}#bullmq/bull%3Amail?job=${job.id}`);
  await press(page, 'Discard …');
  await job.retry();
  await press(page, 'Discard the job permanently');
  await text(page, CHANGED);
  t.equal(await job.getState(), 'waiting');
  await close(page);
});

t.test('the drop of a stack says what remains, and leaves a stack that has grown', { skip }, async (t) => {
  await client.stack('logs').pushMany([1, 2]);
  await client.stack('logs/failed').push(3);
  const page = await open(`${OWN}#stacks/logs`);
  await page.getByRole('link', { name: 'logs/failed' }).waitFor();
  await press(page, 'Drop this stack …');
  await text(page, /its 2 values will be deleted.*failed values are not deleted/);
  await client.stack('logs').push(4);
  await confirm(page, 'logs');
  await text(page, CHANGED);
  t.equal(await client.stack('logs').size(), 3);
  await close(page);
});

t.test('old results do not pass for current, and no push is lost in silence', { skip }, async (t) => {
  const page = await open(`${OWN}#stacks/pile`);
  const held: (() => Promise<void>)[] = [];
  await page.route('**/push', (route) => void held.push(() => route.continue()));
  for (const value of ['oak', 'ash']) {
    await page.getByLabel('Text to push').fill(value);
    await page.keyboard.press('Enter');
  }
  await until('the push', () => held.length > 0);
  await held[0]!();
  await text(page, 'The stack now has 1 value.');
  await text(page, 'The push of "ash" was not sent');
  await client.stack('pile').push('elm');
  await text(page, /At [\d:]+, the stack had 1 value/);
  await press(page, 'Top');
  await text(page, /^Read at/);
  await page.getByRole('dialog').getByRole('button', { name: 'Refresh' }).press('Enter');
  await page.getByText('Top of pile').waitFor({ state: 'detached' });
  t.strictSame(await client.stack('pile').range(), ['elm', 'oak']);
  await close(page);
});

t.test('a stack with a blank name opens, and all of its values can be read', { skip }, async (t) => {
  await client.stack(' ').pushMany([`${'x'.repeat(30_000)}end`, ...Array(39).keys()]);
  const page = await open(OWN);
  await press(page, '" "');
  await press(page, 'Show all values');
  await press(page, 'Next page');
  t.ok(await isInView(page.getByText('Index 20', { exact: true })));
  await press(page, 'Show the whole value');
  t.match(await page.getByLabel('Value', { exact: true }).last().textContent(), /xend"$/);
  await close(page);
});

t.test('Enter twice on Retry sends one request, and the focus stays in the list', { skip }, async (t) => {
  const [id] = await failJobs('twice', 2);
  const page = await open(`${OWN}#queues/twice`);
  const held: (() => Promise<void>)[] = [];
  await page.route('**/retry', (route) => void held.push(() => route.continue()));
  await press(page, `Retry job ${id}`);
  await page.keyboard.press('Enter');
  await until('the request', () => held.length > 0);
  await held[0]!();
  await text(page, `Job ${id} was retried.`);
  await page.locator('ul.jobs:focus').waitFor();
  t.equal(held.length, 1);
  await close(page);
});

t.test("a map's dialog refreshes, and shows an error as an error", { skip }, async (t) => {
  await client.map('prices').put('oak', 1);
  const page = await open(OWN);
  const dialog = page.getByRole('dialog');
  await press(page, 'prices');
  await button(page, 'oak').waitFor();
  await client.map('prices').delete('oak');
  await client.map('prices').put('ash', 2);
  await press(page, 'oak');
  await dialog.getByRole('alert').waitFor();
  t.equal(await dialog.getByLabel('Value').count(), 0);
  await dialog.getByRole('button', { name: 'Refresh' }).press('Enter');
  await button(page, 'ash').waitFor();
  await close(page);
});

t.test('lists are marked in an outage, and so is a page that never got an overview', { skip }, async () => {
  await failJobs('marked', 1);
  await using other = await startServer({ node, listen: { port: 0 } });
  const overview = await open(`http://${other.address}/ui/`);
  await button(overview, 'Refresh the data lists').waitFor();
  const early = await overview.context().newPage();
  await early.routeWebSocket(/live/, (socket) => socket.close());
  await early.route('**/v1/overview', (route) => route.abort());
  await early.goto(`http://${other.address}/ui/#queues/marked`);
  await early.locator('#page').getByText('Out of date. This node is not responding.').waitFor();
  await other.close();
  await text(overview, 'These lists may be old.');
  await early.close();
  await close(overview);
});

t.test('a session over HTTPS ends visibly', { skip }, async (t) => {
  const file = new AuthFile(t);
  const token = file.add('ann', ['read']);
  file.write();
  const authority = createAuthority('test', 2);
  const own = issueCertificate(authority, {
    commonName: 'node',
    hosts: ['127.0.0.1'],
    usages: ['server'],
    days: 1,
  });
  const tls = { cert: own.certificate, key: own.key, ca: authority.certificate };
  await using secure = await startServer({ node, listen: { port: 0 }, auth: file.path, tls });
  await failJobs('read', 1);
  await client.stack('secret').push('oak');
  const url = `https://${secure.address}/ui/`;
  const page = await open(`${url}#queues/read`);
  await page.getByLabel('Token').fill(token);
  await page.keyboard.press('Enter');
  await text(page, 'Retry and Discard require the permission "write".');

  await page.route('**/ui/session', (route) => route.abort());
  await press(page, 'Log out');
  t.ok(await isInView(page.getByText('You are still logged in as ann')));
  await page.unroute('**/ui/session');

  const second = await page.context().newPage();
  await second.goto(`${url}#stacks/secret`);
  await second.getByRole('dialog').getByText('oak').waitFor();
  await press(page, 'Log out');
  await page.getByLabel('Token').waitFor();
  t.equal(await page.getByText('You are still logged in').count(), 0);
  await text(second, 'Your session is no longer valid.');
  await second.getByRole('dialog').waitFor({ state: 'hidden' });
  t.equal(await second.getByText('oak').count(), 0);
  await second.close();
  await close(page);
});
