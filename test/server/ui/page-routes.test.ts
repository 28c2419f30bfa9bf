// @shares-process
// How the dashboard's files are served, and who is led to them.
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { root } from '../../support/root.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, errorOf } from '../support/http.ts';

const folder = path.join(root, 'lib/server/ui/page');
const server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
t.teardown(() => server.close());
const { port } = server;

const BROWSER = {
  accept: 'text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8',
  'user-agent': 'Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0',
};

t.test('a browser that opens / is redirected to the dashboard', async (t) => {
  for (const [from, to] of [
    ['/', 'ui/'],
    ['/ui', 'ui/'],
  ] as const) {
    const answer = await ask(port, from, { headers: BROWSER });
    t.equal(answer.status, 302);
    t.equal(answer.headers['location'], to, 'relative, for proxies that put a path in front');
  }
});

t.test('other programs still get text', async (t) => {
  const programs: Record<string, string>[] = [
    {},
    { accept: '*/*', 'user-agent': 'curl/8.5.0' },
    { accept: 'application/json', 'user-agent': 'Mozilla/5.0 (like a browser)' },
    // What Java sends automatically, and a text browser.
    { accept: 'text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2', 'user-agent': 'Java/1.8.0_402' },
    { accept: 'text/html, text/plain, text/css, text/sgml, */*;q=0.01', 'user-agent': 'Lynx/2.9.0' },
  ];
  for (const headers of programs) {
    const answer = await ask(port, '/', { headers });
    t.equal(answer.status, 200);
    t.match(answer.text, /^Cordwood: replicated/);
  }
});

t.test('each file is served as it is in the package', async (t) => {
  const names = readdirSync(folder, { encoding: 'utf8', recursive: true }).filter(
    (name) => path.extname(name) !== '' && name !== 'panels.js',
  );
  t.ok(names.includes('index.html'));
  t.ok(names.includes(path.join('names', 'names.js')));
  for (const name of names.map((one) => one.replaceAll(path.sep, '/'))) {
    const { status, headers, body } = await ask(port, `/ui/${name === 'index.html' ? '' : name}`);
    t.equal(status, 200, name);
    t.strictSame(body, readFileSync(path.join(folder, name)));
    t.match(headers['content-type'], /^(text\/(html|css|javascript); charset=utf-8|image\/svg\+xml)$/);
    t.equal(headers['x-content-type-options'], 'nosniff');
    t.equal(headers['referrer-policy'], 'no-referrer');
    t.match(headers['content-security-policy'], /^default-src 'none'; script-src 'self'; style-src 'self';/);
    const packed = await ask(port, `/ui/${name}`, { headers: { 'accept-encoding': 'br, gzip' } });
    t.equal(packed.headers['content-encoding'], 'gzip');
    t.strictSame(gunzipSync(packed.body), body);
  }
});

t.test('the panels of the data types, and all that they import, are served', async (t) => {
  const urls = new Set([new URL('http://node/ui/panels.js').href]);
  for (const url of urls) {
    const { status, text } = await ask(port, new URL(url).pathname);
    t.equal(status, 200, url);
    for (const [, imported] of text.matchAll(/^import .* from '(.*)';$/gm))
      urls.add(new URL(imported!, url).href);
  }
  t.ok(urls.has('http://node/ui/panels/queues.js') && urls.has('http://node/ui/confirmation.js'));
});

t.test('a browser can check whether its copy is current', async (t) => {
  const { headers } = await ask(port, '/ui/main.js');
  t.equal(headers['cache-control'], 'no-cache');
  const etag = String(headers['etag']);
  const same = await ask(port, '/ui/main.js', { headers: { 'if-none-match': `W/${etag}, "other"` } });
  t.equal(same.status, 304);
  t.equal(same.text, '');
  t.equal((await ask(port, '/ui/main.js', { headers: { 'if-none-match': '"other"' } })).status, 200);
});

t.test('no other file can be read', async (t) => {
  for (const name of ['..%2fpage-files.ts', '%2e%2e', 'none.js', 'constructor', '__proto__']) {
    const answer = await ask(port, `/ui/${name}`);
    t.equal(answer.status, 404, name);
    t.equal(errorOf(answer).code, 'NOT_FOUND');
  }
});

t.test('the dashboard can be switched off', async (t) => {
  const plain = await startServer({ node: new FakeNode(), listen: { port: 0 }, ui: false });
  t.teardown(() => plain.close());
  t.equal((await ask(plain.port, '/', { headers: BROWSER })).status, 200);
  for (const path of ['/ui', '/ui/', '/ui/main.js', '/ui/session'])
    t.equal((await ask(plain.port, path)).status, 404, path);
});
