// @shares-process
// Logins of browsers: what a cookie is worth, and when it ends.
import { once } from 'node:events';
import { Agent, get, type IncomingMessage } from 'node:http';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { startServer } from '../../../lib/server.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, errorOf, type HttpAnswer } from '../support/http.ts';

const file = new AuthFile(t);
const token = file.add('ops', ['read']);
file.write();
const node = new FakeNode();
const server = await startServer({ node, listen: { port: 0 }, auth: file.path });
t.teardown(() => server.close());
const { port } = server;
const origin = `http://127.0.0.1:${port}`;

/** Sends what a page of this node sends. */
function browse(method: string, path: string, cookie?: string, body?: object): Promise<HttpAnswer> {
  const headers = {
    host: `127.0.0.1:${port}`,
    'sec-fetch-site': 'same-origin',
    ...(method !== 'GET' && { origin }),
    ...(cookie !== undefined && { cookie }),
    ...(body && { 'content-type': 'application/json' }),
  };
  return ask(port, path, { method, headers, ...(body && { body: JSON.stringify(body) }) });
}

async function logIn(as = token): Promise<string> {
  const answer = await browse('POST', '/ui/session', undefined, { token: as });
  return String(answer.headers['set-cookie']).split(';', 1)[0]!;
}

t.test('a login with a token sets a cookie', async (t) => {
  t.strictSame(JSON.parse((await browse('GET', '/ui/session')).text), {
    login: 'possible',
    name: null,
    rights: [],
  });
  const answer = await browse('POST', '/ui/session', undefined, { token: ` ${token}\n` });
  t.strictSame(JSON.parse(answer.text), { login: 'done', name: 'ops', rights: ['read'] });
  const cookie = String(answer.headers['set-cookie']);
  t.match(
    cookie,
    new RegExp(`^cordwood-${port}=[\\w-]{32}; Path=/; Max-Age=43200; HttpOnly; SameSite=Strict$`),
  );
  t.notOk(cookie.includes(token));
  const session = cookie.split(';', 1)[0]!;
  t.match(JSON.parse((await browse('GET', '/ui/session', session)).text), { name: 'ops' });
  t.equal((await browse('GET', '/v1/status', session)).status, 200);
  const refused = await browse('POST', '/v1/admin/transfer', session, {});
  t.equal(refused.status, 403, 'it has the rights of the token, and no others');
  t.equal((await browse('PUT', '/v1/stacks/a', session)).status, 403);
});

t.test('a wrong token gets no cookie', async (t) => {
  for (const wrong of ['', 'secret', `${token}0`]) {
    const answer = await browse('POST', '/ui/session', undefined, { token: wrong });
    t.equal(answer.headers['set-cookie'], undefined);
    t.equal(answer.status, 401);
    t.equal(errorOf(answer).code, 'UNAUTHENTICATED');
  }
});

t.test('several nodes on one host have separate logins', async (t) => {
  const other = await startServer({ node: new FakeNode(), listen: { port: 0 }, auth: file.path });
  t.teardown(() => other.close());
  const cookie = await logIn();
  const headers = { host: `127.0.0.1:${other.port}`, origin: `http://127.0.0.1:${other.port}`, cookie };
  const body = JSON.stringify({ token });
  t.equal(
    (await ask(other.port, '/v1/status', { headers })).status,
    401,
    'the session of one is none of the other',
  );
  const answer = await ask(other.port, '/ui/session', { method: 'POST', headers, body });
  const both = `${cookie}; ${String(answer.headers['set-cookie']).split(';', 1)[0]}`;
  t.equal((await browse('GET', '/v1/status', both)).status, 200);
  t.equal((await ask(other.port, '/v1/status', { headers: { ...headers, cookie: both } })).status, 200);
});

t.test('a page on another port sends the cookie, but it is not accepted', async (t) => {
  const cookie = await logIn();
  const host = `127.0.0.1:${port}`;
  const others: Record<string, string>[] = [
    { host, cookie, 'sec-fetch-site': 'same-site' },
    { host, cookie, 'sec-fetch-site': 'same-site', origin: 'http://127.0.0.1:1' },
    { host, cookie, 'sec-fetch-site': 'cross-site' },
  ];
  const statuses = [];
  for (const headers of others) statuses.push((await ask(port, '/v1/status', { headers })).status);
  t.strictSame(statuses, [401, 403, 403]);
});

t.test('a WebSocket needs the cookie and the right origin', async (t) => {
  const cookie = await logIn();
  const open = async (headers: Record<string, string>): Promise<number> => {
    const socket = new WebSocket(`ws://${server.address}/v1/live`, { headers });
    socket.on('error', () => undefined);
    const refused = once(socket, 'unexpected-response').then(
      ([, response]: { statusCode: number }[]) => response!.statusCode,
    );
    const status = await Promise.race([once(socket, 'message').then(() => 101), refused]);
    socket.terminate();
    return status;
  };
  t.equal(await open({ cookie, origin }), 101);
  t.equal(await open({ cookie }), 401);
  t.equal(await open({ origin }), 401);
  t.equal(await open({ cookie, origin: 'http://127.0.0.1:1' }), 403);
});

t.test('a logout ends everything that the session has open', async (t) => {
  const cookie = await logIn();
  const other = await logIn();
  const watch = async (as: string): Promise<WebSocket> => {
    const socket = new WebSocket(`ws://${server.address}/v1/live`, { headers: { cookie: as, origin } });
    await once(socket, 'message');
    return socket;
  };
  const [mine, another] = await Promise.all([watch(cookie), watch(other)]);
  const closed = once(mine, 'close');
  const answer = await browse('DELETE', '/ui/session', cookie);
  t.match(answer.headers['set-cookie'], /Max-Age=0/);
  t.match(JSON.parse(answer.text), { login: 'possible' });
  t.equal((await closed)[0], 1008);
  t.equal((await browse('GET', '/v1/status', cookie)).status, 401);
  t.equal((await browse('GET', '/v1/status', other)).status, 200);
  await once(another, 'message');
  another.terminate();
});

t.test('a session ends when its token is removed', async (t) => {
  const leaving = file.add('leaving', ['read']);
  file.write();
  await server.reload();
  const cookie = await logIn(leaving);
  t.equal((await browse('GET', '/v1/status', cookie)).status, 200);
  const socket = new WebSocket(`ws://${server.address}/v1/live`, { headers: { cookie, origin } });
  await once(socket, 'message');
  const closed = once(socket, 'close');
  const user = file.users['leaving']!;
  delete file.users['leaving'];
  file.write();
  await server.reload();
  t.equal((await closed)[0], 1008);
  t.equal((await browse('GET', '/v1/status', cookie)).status, 401);
  file.users['leaving'] = user;
  file.write();
  await server.reload();
  t.equal((await browse('GET', '/v1/status', cookie)).status, 401, 'and does not come back with it');
});

t.test('connections that have only fetched files do not count for the limit of their user', async (t) => {
  const few = file.add('few', ['read'], 1);
  file.write();
  await server.reload();
  const cookie = await logIn(few);
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  for (const path of ['/ui/', '/ui/session']) {
    const options = { agent, port, host: '127.0.0.1', path, headers: { cookie } };
    const answer = await new Promise<IncomingMessage>((resolve) => get(options, resolve));
    await once(answer.resume(), 'end');
    t.equal(answer.headers.connection, 'keep-alive');
    t.equal((await browse('GET', '/v1/status', cookie)).status, 200, `after ${path}`);
  }
});

t.test('no token is accepted unencrypted across a network', async (t) => {
  const body = JSON.stringify({ token });
  const send = (from: string): Promise<HttpAnswer> => {
    const { host } = new URL(from);
    return ask(port, '/ui/session', { method: 'POST', headers: { host, origin: from }, body });
  };
  const open = await startServer({
    node,
    listen: { host: '127.0.0.1', port: 0 },
    auth: file.path,
    allowedHosts: ['db.example', '10.0.0.1'],
  });
  t.teardown(() => open.close());
  const exposed = await ask(open.port, '/ui/session', {
    method: 'POST',
    headers: { host: 'db.example', origin: 'http://db.example' },
    body,
  });
  t.equal(exposed.status, 403);
  t.match(errorOf(exposed).message, /https/);
  t.equal((await send(`http://localhost:${port}`)).status, 200);
  // A proxy that ends TLS passes on where the browser is.
  const proxied = await ask(open.port, '/ui/session', {
    method: 'POST',
    headers: { host: 'db.example', origin: 'https://db.example' },
    body,
  });
  t.match(proxied.headers['set-cookie'], /^__Host-cordwood-default=.*; Secure$/);
});

t.test('without identities, no login is needed', async (t) => {
  const open = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => open.close());
  const answer = JSON.parse((await ask(open.port, '/ui/session')).text) as {
    login: string;
    rights: string[];
  };
  t.equal(answer.login, 'none');
  t.ok(answer.rights.includes('admin'));
});
