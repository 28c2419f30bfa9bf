// @shares-process
import type { IncomingHttpHeaders } from 'node:http';
import t from '../../support/tap.ts';
import { defencePolicy, refusalOf, unknownHostName } from '../../../lib/server/http/http-defence.ts';
import { formOf } from '../../../lib/server/routes/content-types.ts';
import { startServer } from '../../../lib/server.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, errorOf, raw } from '../support/http.ts';

const local = defencePolicy('127.0.0.1', ['node1.internal']);
const open = defencePolicy('0.0.0.0', ['stacks.example']);

t.test('allowed requests are accepted', async (t) => {
  const allowed: [IncomingHttpHeaders, typeof local][] = [
    [{ host: '127.0.0.1:12380' }, local],
    [{ host: 'localhost:12380' }, local],
    [{ host: 'LOCALHOST' }, local],
    [{ host: '[::1]:12380' }, local],
    [{ host: 'node1.internal:12380' }, local],
    [{}, local],
    [{ host: 'localhost:1', origin: 'http://localhost:1' }, local],
    [{ host: 'localhost:1', 'sec-fetch-site': 'same-origin', origin: 'http://localhost:1' }, local],
    [{ host: 'localhost:1', 'sec-fetch-site': 'none' }, local],
    [{ host: 'anything.example:80' }, open],
    [{ host: '10.1.2.3:1', origin: 'http://10.1.2.3:1' }, open],
    [{ host: '[fd00::1]:1', origin: 'http://[fd00::1]:1' }, open],
    [{ host: 'localhost:1', origin: 'http://localhost:1' }, open],
    [{ host: 'stacks.example', origin: 'https://stacks.example' }, open],
    // What proxies make of the host of a page.
    [{ host: 'stacks.example:443', origin: 'https://stacks.example' }, open],
    [{ host: 'stacks.example:80', origin: 'https://stacks.example' }, open],
    [{ host: 'stacks.example', origin: 'http://stacks.example:8080' }, open],
    [{ host: '127.0.0.1:12380', origin: 'https://stacks.example' }, open],
    [{ host: '127.0.0.1', origin: 'http://node1.internal:8080' }, local],
    [{ host: '127.0.0.1', origin: 'https://any.example', 'sec-fetch-site': 'same-origin' }, local],
  ];
  for (const [headers, policy] of allowed) t.equal(refusalOf(headers, policy), null, JSON.stringify(headers));
});

t.test('requests from other sites are refused', async (t) => {
  const refused: [IncomingHttpHeaders, typeof local][] = [
    [{ host: 'evil.example:12380' }, local],
    [{ host: 'localhost.evil.example' }, local],
    [{ host: '127.0.0.1.evil.example' }, local],
    [{ host: '128.0.0.1' }, local],
    [{ host: 'localhost:1', origin: 'http://evil.example' }, local],
    [{ host: 'localhost:1', origin: 'http://localhost:2' }, local],
    [{ host: 'localhost:1', origin: 'null' }, local],
    [{ host: 'localhost:1', origin: '' }, local],
    [{ host: 'localhost:1', 'sec-fetch-site': 'cross-site' }, local],
    [{ host: 'stacks.example', origin: 'http://evil.example' }, open],
    [{ host: 'stacks.example:8080', origin: 'http://stacks.example:3000' }, open],
    [{ host: '127.0.0.1', origin: 'http://evil.example' }, open],
    [{ host: '127.0.0.1', origin: 'http://localhost:3000' }, open],
    [{ host: '10.1.2.3', origin: 'http://10.1.2.3:3000' }, open],
    [{ host: '127.0.0.1', origin: 'https://stacks.example', 'sec-fetch-site': 'same-site' }, open],
    [{ host: '127.0.0.1', origin: 'file://stacks.example' }, open],
    [{ host: 'stacks.example', 'sec-fetch-site': 'cross-site' }, open],
  ];
  for (const [headers, policy] of refused)
    t.type(refusalOf(headers, policy), 'string', JSON.stringify(headers));
});

t.test('pages under a name that was redirected to this node are refused, whatever its address', async (t) => {
  for (const host of ['evil.example', 'evil.example:12380', '10.1.2.3.evil.example']) {
    const refused = refusalOf({ host, origin: `http://${host}`, 'sec-fetch-site': 'same-origin' }, open);
    t.match(refused, /--allow-host/, host);
  }
});

t.test("only the dashboard's files load under an unknown name", async (t) => {
  const server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
  t.teardown(() => server.close());
  const statusOf = async (path: string, headers: Record<string, string>, method = 'GET'): Promise<number> =>
    (await ask(server.port, path, { method, headers })).status;
  const named = { host: 'db1.example', origin: 'https://db1.example' };
  const proxied = { host: '127.0.0.1', origin: 'http://db1.example' };
  for (const headers of [named, proxied]) {
    for (const path of ['/ui/', '/ui/main.js', '/ui/raft/raft-page.js'])
      t.equal(await statusOf(path, headers), 200, path);
    for (const path of ['/ui/session', '/v1/status', '/v1/overview', '/ui/../v1/status'])
      t.equal(await statusOf(path, headers), 403, path);
    t.equal(await statusOf('/ui/session', headers, 'POST'), 403);
  }
  t.equal(await statusOf('/ui/main.js', { 'sec-fetch-site': 'cross-site' }), 403);
});

t.test('a host name is unknown unless it is allowed, an IP address or a loopback name', async (t) => {
  t.equal(unknownHostName({ host: 'DB1.example:12380' }, open), 'db1.example');
  for (const host of ['stacks.example:12380', '10.1.2.3:1', 'localhost'])
    t.equal(unknownHostName({ host }, open), null);
});

t.test('a refused request changes nothing', async (t) => {
  const node = new FakeNode();
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  const attacks = [
    { origin: 'http://evil.example' },
    { 'sec-fetch-site': 'cross-site' },
    { host: 'evil.example' },
    { origin: 'null', 'sec-fetch-site': 'cross-site' },
  ];
  const types = [
    'application/x-www-form-urlencoded',
    'text/plain',
    'application/json',
    'multipart/form-data',
  ];
  const requests: [string, string][] = [
    ['POST', '/sPush'],
    ['POST', '/v1/stacks/1/push'],
    ['PUT', '/v1/stacks/1'],
    ['DELETE', '/v1/stacks/1'],
    ['GET', '/v1/status'],
    ['OPTIONS', '/sPush'],
  ];
  for (const attack of attacks) {
    for (const type of types) {
      for (const [method, path] of requests) {
        const answer = await ask(server.port, path, {
          method,
          body: '1,10',
          headers: { 'content-type': type, ...attack },
        });
        t.equal(answer.status, 403, `${method} ${path} ${JSON.stringify(attack)}`);
        t.match(errorOf(answer), { code: 'UNAUTHORIZED', outcome: 'not_applied' });
      }
    }
  }
  t.equal(node.commandsApplied, 0);
  const curl =
    'POST /sPush HTTP/1.1\r\nHost: 127.0.0.1\r\nUser-Agent: curl/8\r\nAccept: */*\r\nContent-Length: 4\r\nContent-Type: application/x-www-form-urlencoded\r\nConnection: close\r\n\r\n1,10';
  t.match(await raw(server.port, curl), /^HTTP\/1\.1 200 OK[^]*\r\n\r\n1\n$/);
});

t.test('the reply has the form that Accept requests', async (t) => {
  const forms: [string | undefined, string][] = [
    [undefined, 'text'],
    ['*/*', 'text'],
    ['application/json', 'json'],
    ['Application/JSON; charset=utf-8', 'json'],
    ['application/octet-stream', 'bytes'],
    ['text/html, application/json;q=0.9, */*;q=0.8', 'json'],
    ['application/json;q=0.1, text/plain', 'text'],
    ['application/json;q=0', 'text'],
    ['text/plain;q=0.5, */*', 'json'],
    ['*/*;q=0.1, application/octet-stream;q=0.2', 'bytes'],
    ['text/*;q=0.9, text/plain;q=0.1, application/json;q=0.5', 'json'],
    ['application/*, application/json;q=0', 'bytes'],
    ['application/json, */*', 'json'],
    ['*/*, application/json', 'text'],
    ['application/json, text/plain, */*', 'json'],
    ['text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8', 'text'],
    ['image/png', 'text'],
    [',;q=,', 'text'],
  ];
  for (const [accept, form] of forms) t.equal(formOf(accept, 'text'), form, String(accept));
  t.equal(formOf('*/*', 'json'), 'json');
});

t.test('on all addresses, a request without a token needs a name that the node knows', async (t) => {
  const auth = new AuthFile(t);
  const token = auth.add('app', ['read']);
  auth.anonymous = ['read'];
  auth.write();
  const node = new FakeNode();
  const status = { ...node.status(), clientAddress: 'db1.example:12380' };
  node.status = () => status;
  const options = { node, listen: { host: '0.0.0.0', port: 0 }, allowedHosts: ['cordwood.shop.svc'] };
  for (const protection of [{ trustedNetwork: true }, { auth: auth.path, proxyFrom: ['10.0.0.0/8'] }]) {
    await using server = await startServer({ ...options, ...protection });
    const statusOf = async (host: string, path = '/v1/stacks', more = {}): Promise<number> =>
      (await ask(server.port, path, { headers: { host, ...more } })).status;
    for (const host of [
      '10.1.2.3:12380',
      '[fd00::1]:1',
      'cordwood:12380',
      'DB1.example',
      'db1.example.:12380',
      'cordwood.shop.svc',
    ])
      t.equal(await statusOf(host), 200, host);
    for (const host of ['other.example', 'other.', '10.1.2.3.other.example'])
      t.equal(await statusOf(host), 403, host);
    t.equal(await statusOf('other.example', '/healthz'), 200);
    const upgrade = 'Connection: Upgrade\r\nUpgrade: websocket\r\nHost: other.example';
    t.match(await raw(server.port, `GET /v1/live HTTP/1.1\r\n${upgrade}\r\n\r\n`), /^HTTP\/1.1 403/);
    if ('auth' in protection)
      t.equal(await statusOf('other.example', '/v1/stacks', { authorization: `Bearer ${token}` }), 200);
  }
});

t.test('an allowed host works however it is written, or is refused', async (t) => {
  const options = { node: new FakeNode(), listen: { port: 0 } };
  const allowedHosts = [
    'a.example,B.example',
    'c.example:12380',
    'https://d.example/ui/',
    'e.example.',
    'bücher.example',
    '[FD00:0::1]:80',
  ];
  await using server = await startServer({ ...options, allowedHosts });
  const statusOf = async (host: string): Promise<number> =>
    (await ask(server.port, '/v1/stacks', { headers: { host, origin: `http://${host}` } })).status;
  for (const host of [
    'a.example.',
    'b.example',
    'c.example:443',
    'd.example',
    'e.example',
    'xn--bcher-kva.example',
    '[fd00::1]',
  ])
    t.equal(await statusOf(host), 200, host);
  for (const host of ['x.a.example', 'example', 'a.example..']) t.not(await statusOf(host), 200, host);
  for (const [entry, message] of [
    ['*.example', /^allowedHosts takes no wildcards/],
    ['.example', /^allowedHosts takes no wildcards/],
    ['a.example,,b.example', /^allowedHosts must list host names/],
    ['a.example;b.example', /^allowedHosts must list host names/],
    ['https://ann:secret@a.example', /^allowedHosts contains a URL with a user or password(?!.*secret)/],
  ] as const)
    await t.rejects(
      startServer({ ...options, allowedHosts: [entry] }),
      { code: 'BAD_OPTION', message },
      entry,
    );
});
