// Every kind of frame, admin operation and route, without a login and with each right, at the leader and at a follower.
import { once } from 'node:events';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { startServer, type Server } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  beginFrame,
  beginWrite,
  encodeLogin,
  endFrame,
  isWriteKind,
} from '../../../protocol/client/client-codec.ts';
import { Kind, type Right, Rights, RightsOfKind, Status } from '../../../protocol/constants.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { cordwood } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { BinaryClient } from '../support/binary.ts';
import { ask, errorOf } from '../support/http.ts';
import { addressesOf } from '../../../lib/server/routes/operation-routes.ts';
import { OPERATIONS } from '../../../lib/built-in/tables.ts';
import { AuthFile } from './support/auth-file.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** The right follows from the method here, so an operation that is declared with the wrong one is noticed. */
const DATA_ROUTES = OPERATIONS.flatMap(addressesOf).map(({ method, path }): [string, Right] => [
  `${method} ${path}`,
  method === 'GET' ? 'read' : 'write',
]);

/** What each route must need. A new route belongs in here, unless it is that of an operation. */
const ROUTES: Readonly<Record<string, Right | null>> = {
  ...Object.fromEntries(DATA_ROUTES),
  'GET /': null,
  'GET /ui': null,
  'GET /ui/': null,
  'GET /ui/:file': null,
  'GET /ui/:folder/:file': null,
  'GET /ui/session': null,
  'POST /ui/session': null,
  'DELETE /ui/session': null,
  'GET /healthz': null,
  'GET /readyz': null,
  'GET /metrics': 'metrics',
  'GET /v1/status': 'read',
  'GET /v1/members': 'read',
  'GET /v1/explain': 'read',
  'GET /v1/live': 'read',
  'GET /v1/overview': 'read',
  'GET /v1/overview/history': 'read',
  'GET /v1/work': 'read',
  'GET /v1/bullmq/:name/failed': 'read',
  'GET /v1/bullmq/:name/jobs': 'read',
  'GET /v1/bullmq/:name/jobs/:id': 'read',
  'POST /v1/bullmq/:name/failed/retry': 'write',
  'POST /v1/bullmq/:name/pause': 'write',
  'POST /v1/bullmq/:name/resume': 'write',
  'DELETE /v1/bullmq/:name/jobs/:id': 'write',
  'POST /v1/machine/ask': 'read',
  'POST /v1/machine/ask/:name': 'read',
  'POST /v1/machine/send': 'write',
  'POST /v1/machine/send/:name': 'write',
  'POST /sId': 'read',
  'POST /sTop': 'read',
  'POST /sSize': 'read',
  'POST /sCreate': 'write',
  'POST /sPush': 'write',
  'POST /sPop': 'write',
  'GET /v1/admin/backup': 'backup',
  'GET /v1/admin/log': 'admin',
  'POST /v1/admin/add': 'admin',
  'POST /v1/admin/promote': 'admin',
  'POST /v1/admin/reload': 'admin',
  'POST /v1/admin/remove': 'admin',
  'POST /v1/admin/replace': 'admin',
  'POST /v1/admin/set': 'admin',
  'POST /v1/admin/transfer': 'admin',
  'POST /v1/admin/activate': 'admin',
  'POST /v1/admin/discard': 'admin',
  'POST /v1/admin/vacuum': 'admin',
};
/** The rights of which one is enough for each kind of frame. */
const KINDS: Readonly<Record<keyof typeof RightsOfKind, readonly Right[]>> = {
  command: ['write'],
  openSession: ['write'],
  closeSession: ['write'],
  keepAlive: ['write'],
  keyedCommand: ['write'],
  query: ['read'],
  ping: [],
  status: ['read'],
  admin: ['read'],
  login: [],
  mergedWrite: ['write'],
  mergedRead: ['read'],
  keyedMergedWrite: ['write'],
  publish: ['write'],
  subscribe: ['read'],
  unsubscribe: ['read'],
  receive: ['read'],
};
const OPS: Readonly<Record<string, Right>> = {
  members: 'read',
  explain: 'read',
  work: 'read',
  waitToTake: 'write',
  stopWaiting: 'write',
  mergedDrop: 'write',
  log: 'admin',
  add: 'admin',
  promote: 'admin',
  remove: 'admin',
  replace: 'admin',
  set: 'admin',
  transfer: 'admin',
  activate: 'admin',
  discard: 'admin',
  vacuum: 'admin',
  vacuumNode: 'admin',
  'not yet invented': 'admin',
};
/** These also need `read`, so no single right is enough. */
const SHOWS_DATA = ['log', 'GET /v1/admin/log'];

const cluster = await NodeCluster.start(t, 2);
const leader = await cluster.leader();
const follower = cluster.nodes.find((node) => node !== leader)!;
await until('a follower that knows its leader', () => follower.leader !== null);
const file = new AuthFile(t);
/** Callers by the one right that they have; `none` has logged in, too, and may do nothing. */
const tokens = new Map<Right | 'none' | null, string | null>([[null, null]]);
for (const right of Rights) tokens.set(right, file.add(`only-${right}`, [right]));
tokens.set('none', file.add('nothing', []));
file.write();
const servers: [string, Server][] = [];
for (const [place, node] of [
  ['leader', leader],
  ['follower', follower],
] as const) {
  const server = await startServer({ node, listen: { port: 0 }, auth: file.path });
  t.teardown(() => server.close());
  servers.push([place, server]);
}

const isEnough = (needed: readonly Right[], right: Right | 'none' | null): boolean =>
  needed.length === 0 || needed.includes(right as Right);

function frameOf(kind: keyof typeof Kind, requestId: number, op?: string): Buffer {
  const out = new ByteWriter(64);
  const number = Kind[kind];
  const isSession = kind === 'closeSession' || kind === 'keepAlive';
  const start = isWriteKind(number)
    ? beginWrite(out, number, requestId, isSession ? 1 : 0)
    : beginFrame(out, number, 0, requestId);
  if (kind === 'keyedCommand') out.u16(1).u8(65);
  if (kind === 'admin') writeValue(out, { op, wrong: true });
  else if (kind === 'command' || kind === 'keyedCommand' || kind === 'query') writeValue(out, [99, 'a']);
  endFrame(out, start);
  return out.take();
}

function loginFrame(token: string): Buffer {
  const out = new ByteWriter(64);
  encodeLogin(out, 1, token);
  return out.take();
}

for (const [place, server] of servers) {
  t.test(`binary, ${place}`, async (t) => {
    t.strictSame(Object.keys(RightsOfKind), Object.keys(KINDS), 'each kind is in the table');
    t.strictSame(
      [...leader[INTERNALS].adminOps.keys()].sort(),
      Object.keys(OPS)
        .filter((op) => leader[INTERNALS].adminOps.has(op))
        .sort(),
    );
    t.equal(leader[INTERNALS].adminOps.size, Object.keys(OPS).length - 1, 'and each operation');
    for (const [right, token] of tokens) {
      const requests: [string, Buffer, boolean][] = [];
      for (const [kind, needed] of Object.entries(KINDS) as [keyof typeof KINDS, readonly Right[]][]) {
        if (kind === 'login' || kind === 'admin') continue;
        requests.push([kind, frameOf(kind, requests.length + 2), isEnough(needed, right)]);
      }
      for (const [op, needed] of Object.entries(OPS))
        requests.push([
          `admin ${op}`,
          frameOf('admin', requests.length + 2, op),
          needed === right && !SHOWS_DATA.includes(op),
        ]);

      const client = new BinaryClient(server.port);
      const welcome = (await client.frame(1)).value as { auth: string; leader: unknown };
      t.match(welcome, { auth: 'required', leader: null });
      if (token !== null) {
        client.socket.write(loginFrame(token));
        t.match((await client.frame(2)).value, { rights: right === 'none' ? [] : [right] });
      }
      const earlier = client.frames.length;
      client.socket.write(Buffer.concat(requests.map(([, frame]) => frame)));
      await client.frame(earlier + requests.length);
      for (const [i, [what, , isAllowed]] of requests.entries()) {
        const answer = client.frames.find(({ requestId }) => requestId === i + 2)!;
        t.equal(answer.status !== Status.unauthorized, isAllowed, `${what} with ${right}: ${answer.status}`);
        if (isAllowed) continue;
        const code = token === null ? 'UNAUTHENTICATED' : 'UNAUTHORIZED';
        t.match(answer.value, { code }, what);
      }
      client.destroy();
    }
  });

  t.test(`HTTP, ${place}`, async (t) => {
    const metrics = await ask(server.port, '/metrics', { headers: bearer(tokens.get('metrics')!) });
    const routes = new Set(
      [...metrics.text.matchAll(/cordwood_http_requests_total\{method="(\w+)",route="(\S+?)"/g)]
        .filter(([, , route]) => route !== 'none')
        .map(([, method, route]) => `${method} ${route}`),
    );
    t.strictSame([...routes].sort(), Object.keys(ROUTES).sort(), 'each route is in the table');
    for (const [right, token] of tokens) {
      for (const [route, needed] of Object.entries(ROUTES)) {
        const [method = '', path = ''] = route.split(' ');
        // Nothing that this asks for is executed: a right is all that it can lack.
        const body = method === 'POST' ? '{"target":"none"}' : undefined;
        const headers = { 'content-type': 'application/json', ...bearer(token) };
        const answer = await ask(server.port, path.replace(':name', 'a'), {
          method,
          headers,
          ...(body === undefined ? {} : { body }),
        });
        const isAllowed = needed === null || (needed === right && !SHOWS_DATA.includes(route));
        const what = `${route} with ${right}: ${answer.status}`;
        if (isAllowed) t.notOk([401, 403].includes(answer.status), what);
        else {
          t.equal(answer.status, token === null ? 401 : 403, what);
          t.equal(errorOf(answer).code, token === null ? 'UNAUTHENTICATED' : 'UNAUTHORIZED');
          if (token === null) t.match(answer.headers['www-authenticate'], /^Bearer/);
        }
      }
    }
  });

  t.test(`WebSocket, ${place}`, async (t) => {
    for (const [right, token] of tokens) {
      const socket = new WebSocket(`ws://${server.address}/v1/live`, { headers: bearer(token) });
      socket.on('error', () => undefined);
      const opened = once(socket, 'message').then(() => 101);
      const refused = once(socket, 'unexpected-response').then(
        ([, response]: { statusCode: number }[]) => response!.statusCode,
      );
      const status = await Promise.race([opened, refused]);
      t.equal(status, right === 'read' ? 101 : token === null ? 401 : 403, `with ${right}`);
      socket.terminate();
    }
  });
}

t.test('cordwood nc, without a login', async (t) => {
  const open = new AuthFile(t);
  open.anonymous = ['read'];
  open.write();
  for (const node of [leader, follower]) {
    const server = await startServer({ node, listen: { port: 0 }, auth: open.path });
    t.teardown(() => server.close());
    const { stdout, stderr } = await cordwood(['nc', server.address], 'size none\npush none 1\nsize none\n');
    const lines = stdout.trimEnd().split('\n');
    t.equal(lines.filter((line) => line.includes('UNAUTH')).length, 1, `only the push is refused: ${stdout}`);
    t.equal(lines.length, 3);
    t.match(stderr, /^cordwood: 1 of 3 lines failed\. The first was line 2: UNAUTH.*\n$/);
  }
});

t.test('a login in the format of curl -u works', async (t) => {
  const [, server] = servers[0]!;
  const basic = (password: string): Record<string, string> => ({
    authorization: `Basic ${Buffer.from(`anybody:${password}`).toString('base64')}`,
  });
  t.equal((await ask(server.port, '/v1/status', { headers: basic(tokens.get('read')!) })).status, 200);
  t.equal((await ask(server.port, '/v1/status', { headers: basic('wrong') })).status, 401);
});

t.test('health checks are open to everybody, but details only to clients that may read', async (t) => {
  const [, server] = servers[0]!;
  const json = { accept: 'application/json' };
  t.strictSame(JSON.parse((await ask(server.port, '/readyz', { headers: json })).text), { ready: true });
  const headers = { ...json, ...bearer(tokens.get('read')!) };
  t.strictSame(JSON.parse((await ask(server.port, '/readyz', { headers })).text), {
    ready: true,
    leader: leader.id,
  });
});

function bearer(token: string | null): Record<string, string> {
  return token === null ? {} : { authorization: `Bearer ${token}` };
}
