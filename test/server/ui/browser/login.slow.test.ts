// Logging in to the dashboard, in a real browser.
import t from '../../../support/tap.ts';
import type { Page } from 'playwright-core';
import { startServer } from '../../../../lib/server.ts';
import {
  createAuthority,
  issueCertificate,
} from '../../../../lib/transport/certificates/issue-certificate.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { TestBrowser } from '../support/browser.ts';

const browser = await TestBrowser.start(t);
const file = new AuthFile(t);
const reader = file.add('reader', ['read']);
const writer = file.add('writer', ['write']);
file.write();
const cluster = await NodeCluster.start(t, 1);
const node = await cluster.leader();
const server = await startServer({ node, listen: { port: 0 }, auth: file.path });
t.teardown(() => server.close());
const url = `http://${server.address}/ui/`;

async function logIn(page: Page, token: string): Promise<void> {
  await page.getByLabel('Token').fill(token);
  await page.keyboard.press('Enter');
}

t.test('a token', { skip: browser === null && 'there is no browser' }, async (t) => {
  const page = await browser!.open(url);
  await logIn(page, `${reader}0`);
  await page.getByRole('alert').filter({ hasText: 'the token is not valid' }).waitFor();
  t.ok(await page.getByLabel('Token').isVisible(), 'the form stays open');
  await logIn(page, writer);
  await page.getByRole('alert').filter({ hasText: 'does not have the permission "read"' }).waitFor();
  await logIn(page, reader);
  await page.getByRole('heading', { name: 'Nodes' }).waitFor();
  t.equal(page.url(), url);
  const kept = await page.evaluate(
    'JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie])',
  );
  t.equal(kept, '[{},{},""]', 'scripts can read neither token nor cookie');

  await t.test('a user with the right to read sees no changes, and cannot make any', async (t) => {
    t.equal(await page.getByRole('button', { name: /^(Change|Add)/ }).count(), 0);
    const statuses = await page.evaluate(`Promise.all([
      ['POST', 'admin/transfer'], ['POST', 'admin/remove'], ['PUT', 'stacks/a'], ['DELETE', 'stacks/a'],
      ['POST', 'stacks/a/pop'], ['GET', 'admin/backup'],
    ].map(async ([method, path]) => {
      const headers = { 'content-type': 'application/json' };
      const answer = await fetch('../v1/' + path, { method, headers, ...(method === 'POST' && { body: '{}' }) });
      return answer.status;
    }))`);
    t.strictSame(statuses, [403, 403, 403, 403, 403, 403]);
  });

  await t.test('logins to two nodes on one host do not conflict', async (t) => {
    const other = await startServer({ node, listen: { port: 0 }, auth: file.path });
    t.teardown(() => other.close());
    const second = await page.context().newPage();
    await second.goto(`http://${other.address}/ui/`);
    await logIn(second, reader);
    await second.getByRole('heading', { name: 'Nodes' }).waitFor();
    await page.reload();
    await page.getByRole('heading', { name: 'Nodes' }).waitFor();
    await second.getByRole('button', { name: 'Log out' }).click();
    await second.getByLabel('Token').waitFor();
    await page.reload();
    await page.getByRole('heading', { name: 'Nodes' }).waitFor();
    t.equal(await page.getByLabel('Token').count(), 0, 'the other session continues');
    await second.close();
  });

  await t.test('the login ends when the token is removed', async (t) => {
    delete file.users['reader'];
    file.write();
    await server.reload();
    await page.getByLabel('Token').waitFor();
    t.equal(await page.getByRole('heading', { name: 'Nodes' }).count(), 0, 'what was seen is gone');
  });
  t.strictSame(browser!.faults, []);
});

t.test('a login works with TLS', { skip: browser === null && 'there is no browser' }, async (t) => {
  const authority = createAuthority('test', 2);
  const usages = ['server' as const];
  const own = issueCertificate(authority, { commonName: 'node', hosts: ['127.0.0.1'], usages, days: 1 });
  const secure = await startServer({
    node,
    listen: { port: 0 },
    auth: file.path,
    tls: { cert: own.certificate, key: own.key, ca: authority.certificate, clients: 'require-all' },
  });
  t.teardown(() => secure.close());
  const ops = file.add('ops', ['read', 'admin']);
  file.write();
  await secure.reload();
  const page = await browser!.open(`http://${secure.address}/`);
  t.equal(page.url(), `https://${secure.address}/ui/`, 'http leads there');
  await logIn(page, ops);
  await page.getByRole('button', { name: 'Add a node' }).waitFor();
  const cookies = await page.context().cookies();
  t.match(cookies, [
    { name: `__Host-cordwood-${secure.port}`, httpOnly: true, secure: true, sameSite: 'Strict' },
  ]);
  t.strictSame(browser!.faults, []);
});
