// The dashboard under a host name and behind a proxy, in a real browser.
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Page } from 'playwright-core';
import t from '../../../support/tap.ts';
import { type ServerOptions, startServer } from '../../../../lib/server.ts';
import {
  createAuthority,
  issueCertificate,
} from '../../../../lib/transport/certificates/issue-certificate.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import type { Ending } from '../../../support/ending.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { REBOUND_HOST, TestBrowser } from '../support/browser.ts';

const browser = await TestBrowser.start(t);
const skip = browser === null && 'there is no browser';
const file = new AuthFile(t);
const token = file.add('ops', ['read']);
file.write();
const node = await startOneNode(t);
const own = issueCertificate(createAuthority('test', 2), {
  commonName: 'node',
  hosts: [REBOUND_HOST],
  usages: ['server'],
  days: 1,
});

async function serve(t: Ending, options: Partial<ServerOptions> = {}): Promise<number> {
  const server = await startServer({ node, listen: { port: 0 }, auth: file.path, ...options });
  t.teardown(() => server.close());
  return server.port;
}

async function logIn(page: Page): Promise<void> {
  await page.getByLabel('Token').fill(token);
  await page.keyboard.press('Enter');
}

/** Starts a proxy that changes the headers of each request. Resolves to the address of the dashboard behind it. */
async function proxy(
  t: Ending,
  change: (headers: IncomingHttpHeaders) => void,
  prefix = '',
): Promise<string> {
  const port = await serve(t);
  const server = createServer((incoming, outgoing) => {
    const { method, url, headers } = incoming;
    if (!url!.startsWith(prefix)) return void outgoing.writeHead(404).end();
    const path = url!.slice(prefix.length);
    change(headers);
    const sent = request({ host: '127.0.0.1', port, method, path, headers, agent: false }, (answer) =>
      answer.pipe(outgoing.writeHead(answer.statusCode!, answer.headers)),
    );
    incoming.pipe(sent.on('error', () => outgoing.destroy()));
  });
  server.on('upgrade', (_incoming, socket) => socket.destroy());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${prefix}/ui/`;
}

t.test('under a host name, the page names the missing option, and works with it', { skip }, async (t) => {
  const tls = { cert: own.certificate, key: own.key };
  const refused = await browser!.open(`https://${REBOUND_HOST}:${await serve(t, { tls })}/ui/`);
  t.match(await refused.locator('#verdict:has(h1)').textContent(), `--allow-host ${REBOUND_HOST}`);

  const port = await serve(t, { tls, allowedHosts: [REBOUND_HOST] });
  const page = await browser!.open(`https://${REBOUND_HOST}:${port}/ui/`);
  await logIn(page);
  await page.getByRole('heading', { name: 'Nodes' }).waitFor();
  t.notMatch(await page.textContent('body'), '--allow-host');
});

t.test("the page explains why a proxy's basic authentication prevents a login", { skip }, async (t) => {
  let password = 'of the proxy';
  const url = await proxy(t, (headers) => {
    headers.authorization = `Basic ${Buffer.from(`alice:${password}`).toString('base64')}`;
  });
  const page = await browser!.open(url);
  t.match(await page.locator('#notice p').textContent(), /proxy.*remove the Authorization header/);

  password = token;
  await page.reload();
  await page.getByRole('heading', { name: 'Nodes' }).waitFor();
  t.equal(await page.locator('#notice p').count(), 0, 'a proxy may log in with a token');
});

t.test('the page explains a login whose cookie does not come back', { skip }, async (t) => {
  const page = await browser!.open(await proxy(t, (headers) => delete headers.cookie));
  await logIn(page);
  t.match(await page.getByRole('alert').filter({ hasText: /./ }).textContent(), /token is valid.*cookie/);
});

t.test('a login and the link to a stack work behind a proxy with a prefix', { skip }, async (t) => {
  const url = await proxy(t, () => undefined, '/tools/cordwood');
  const page = await browser!.open(`${url}#stacks/pile`);
  await logIn(page);
  await page.getByText('No such stack yet').waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
  await page.waitForURL(`${url}#`);
  t.match(await page.locator('#names > p').textContent(), /^No stacks/);
});
