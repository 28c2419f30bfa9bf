// What the audit log says of requests that come over each way in, and what it never says.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { OPERATIONS } from '../../../lib/built-in/tables.ts';
import { CommandNames } from '../../../lib/server/audit/command-names.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeAdminRequest, encodeLogin } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { ask } from '../support/http.ts';

type Line = Record<string, unknown>;

const warnings: string[] = [];
process.on('warning', ({ name }) => warnings.push(name));

const cluster = await NodeCluster.start(t, 1);
const node = await cluster.leader();
const file = new AuthFile(t);
const ops = file.add('ops', ['admin', 'backup', 'write', 'read', 'metrics']);
const reader = file.add('reader', ['read']);
file.write();
const audit = path.join(path.dirname(file.path), 'audit.log');
const said: string[] = [];
const note = (fields: object, message: string): void =>
  void said.push(JSON.stringify({ ...fields, message }));
const logger = { debug: note, info: note, warn: note, error: note };
const server = await startServer({
  node,
  listen: { port: 0 },
  auth: file.path,
  audit: { file: audit, writes: true },
  logger,
});
t.teardown(() => server.close());
const { port } = server;

const lines = (): Line[] =>
  readFileSync(audit, 'utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Line);
const line = async (wanted: Line): Promise<Line> => {
  const find = (): Line | undefined =>
    lines().find((each) => Object.entries(wanted).every(([key, value]) => each[key] === value));
  await until(JSON.stringify(wanted), () => find() !== undefined);
  return find()!;
};
const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

function frames(token: string, ...requests: object[]): Buffer {
  const out = new ByteWriter(64);
  encodeLogin(out, 1, token);
  for (const [i, request] of requests.entries()) encodeAdminRequest(out, i + 2, request);
  return out.take();
}

t.test('a drop of merged data over HTTP is recorded', async (t) => {
  await ask(port, '/v1/merged/sets/dropped', { method: 'DELETE', headers: bearer(ops) });
  t.match(await line({ action: 'merged.drop' }), { name: 'ops', target: 'dropped', count: 1 });
});

t.test('changes of members are recorded over both protocols, with plan and outcome', async (t) => {
  const client = new BinaryClient(port);
  const add = { op: 'add', id: 2, address: '127.0.0.1:9', dryRun: true };
  client.socket.write(frames(ops, add, { op: 'transfer', target: 9 }, { op: 'members' }));
  await client.frame(5);
  const added = await line({ action: 'admin.add' });
  t.match(added, { name: 'ops', address: '127.0.0.1', via: 'token', tls: false, node: node.id });
  t.match(added['target'], { id: 2, dryRun: true });
  t.match(await line({ action: 'admin.transfer' }), {
    outcome: 'refused',
    code: String,
    target: { target: 9 },
  });
  client.destroy();

  const headers = { ...bearer(ops), 'content-type': 'application/json' };
  await ask(port, '/v1/admin/set', { headers, body: '{"voters":[1],"dryRun":true}' });
  t.match(await line({ action: 'admin.set' }), {
    name: 'ops',
    outcome: 'ok',
    target: { voters: [1] },
    plan: [],
  });
  t.notOk(
    lines().some(({ action }) => action === 'admin.members'),
    'reading is not recorded',
  );
});

t.test('a request is answered and recorded even if JSON cannot hold its fields', async (t) => {
  const client = new BinaryClient(port);
  t.teardown(() => client.destroy());
  client.socket.write(frames(ops, { op: 'remove', id: 2n ** 60n }));
  t.match(await client.frame(3), { requestId: 2 });
  t.match(await line({ action: 'admin.remove' }), { outcome: 'refused', target: { id: String(2n ** 60n) } });

  const headers = { ...bearer(ops), 'content-type': 'application/json' };
  const body = `${'['.repeat(20_000)}${']'.repeat(20_000)}`;
  t.equal((await ask(port, '/v1/admin/promote', { headers, body })).status, 400);
  t.match(await line({ action: 'admin.promote' }), { outcome: 'refused', target: /too deeply/ });
});

t.test('a command that cannot be decoded has no name, and is left to the machine', async (t) => {
  // [2, { []: 1 }]
  t.equal(new CommandNames(OPERATIONS).of(Uint8Array.of(0x92, 2, 0x81, 0x90, 1), 0, 5), null);
});

t.test('a command has its name in every form that the machine accepts', async (t) => {
  for (const hex of ['9302a173a176', 'dc000302a173a176', 'dd00000003cd0002da000173a176']) {
    const bytes = Buffer.from(hex, 'hex');
    t.strictSame(
      new CommandNames(OPERATIONS).of(bytes, 0, bytes.length),
      { action: 'push', target: 's' },
      hex,
    );
  }
});

t.test('backups, failed logins, missing rights and commands are recorded', async (t) => {
  t.equal((await ask(port, '/v1/admin/backup', { headers: bearer(ops) })).status, 200);
  await line({ action: 'backup', name: 'ops', outcome: 'ok' });
  t.equal((await ask(port, '/v1/admin/backup', { headers: bearer(reader) })).status, 403);
  await line({ action: 'GET /v1/admin/backup', name: 'reader', outcome: 'refused', code: 'UNAUTHORIZED' });
  t.equal((await ask(port, '/v1/status', { headers: bearer(`cw_ghost_${'0'.repeat(48)}`) })).status, 401);
  await line({ action: 'login', target: 'ghost', code: 'UNAUTHENTICATED' });
  t.equal((await ask(port, '/v1/status', { headers: bearer('my password') })).status, 401);
  await ask(port, '/sPush', { headers: bearer(ops), body: 'jobs,secret value' });
  const client = new BinaryClient(port);
  client.socket.write(Buffer.concat([frames(ops), pushFrame(2, 'more', 'secret value')]));
  t.equal((await client.frame(3)).status, Status.ok);
  client.destroy();
  await line({ action: 'push', target: 'jobs', name: 'ops', count: 1 });
  await line({ action: 'push', target: 'more', name: 'ops', count: 1 });
  // This node has only stacks: it refuses the command, which was made anyway.
  await ask(port, '/v1/maps/users/ann', { method: 'PUT', headers: bearer(ops), body: 'secret value' });
  await line({ action: 'map.put', target: 'users', name: 'ops', count: 1 });
  const headers = { ...bearer(ops), 'content-type': 'application/json' };
  await ask(port, '/v1/queues/mail/push', { headers, body: '{"value":"secret value"}' });
  await line({ action: 'queue.push', target: 'mail', name: 'ops', count: 1 });
  await ask(port, '/v1/locks/printer', { headers, body: '{"value":"secret value"}' });
  await line({ action: 'lock.acquire', target: 'printer', name: 'ops', count: 1 });
  await ask(port, '/v1/counters/visits', { method: 'POST', headers: bearer(ops) });
  await line({ action: 'counter.add', target: 'visits', name: 'ops', count: 1 });
});

t.test('no connection has so many listeners that Node warns of a leak', async (t) => {
  t.strictSame(warnings, []);
});

t.test('no secret and no value is recorded', async (t) => {
  const status = await ask(port, '/v1/status', { headers: bearer(ops) });
  const text = [readFileSync(audit, 'utf8'), ...said, status.text, JSON.stringify(node.explain())].join('\n');
  for (const token of file.tokens) t.notOk(text.includes(token.split('_').at(-1)!));
  t.notOk(text.includes('my password'));
  t.notOk(text.includes('secret value'));
});

t.test('explain and the metrics report a problem of the --auth file', async (t) => {
  const { users } = file;
  const metrics = async (): Promise<string> => (await ask(port, '/metrics', { headers: bearer(ops) })).text;
  file.users['broken'] = { tokens: ['x'], rights: [] };
  file.write();
  await server.reload();
  t.match(
    node.explain().findings.find(({ code }) => code === 'AUTH_FILE'),
    { severity: 'warning', message: /broken/ },
  );
  await line({ action: 'reload.auth', outcome: 'failed' });
  t.match(await metrics(), /^cordwood_auth_file_unusable 1$/m);
  delete users['broken'];
  file.write();
  await server.reload();
  t.match(await metrics(), /^cordwood_auth_file_unusable 0$/m);
  t.notOk(node.explain().findings.some(({ code }) => code === 'AUTH_FILE'));
});

t.test('with --audit-strict, only changes and backups are refused if they cannot be recorded', async (t) => {
  const strict = await startServer({
    node,
    listen: { port: 0 },
    audit: { file: `${audit}/nowhere`, strict: true },
    logger,
  });
  t.teardown(() => strict.close());
  await until('a fault', () => node.explain().findings.some(({ code }) => code === 'AUDIT_FAILED'));
  t.equal((await ask(strict.port, '/v1/admin/backup')).status, 503);
  t.equal((await ask(strict.port, '/sPush', { body: 'jobs,1' })).status, 200);
  t.equal((await ask(strict.port, '/v1/members')).status, 200);
  const client = await Client.connect({ addresses: [strict.address] });
  t.teardown(() => client.close());
  t.equal(await client.stack('jobs').push(2), 3, 'a server without --auth is open to all');
  await t.rejects(client.admin.remove(7, { dryRun: true }), /audit log/);
});
