// Access to the Raft log, on a cluster in which only one node has a client port.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import t from '../../../support/tap.ts';
import { createDashboard, startServer } from '../../../../lib/server/index.ts';
import type { NodeLog } from '../../../../protocol/client/log-report.ts';
import { MemoryCluster } from '../../../node/support/memory-cluster.ts';
import { cordwood, PROGRAM, start } from '../../../support/run-program.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { ask, type HttpAnswer } from '../../support/http.ts';

const cluster = await MemoryCluster.start(t, 3, { snapshotLogBytes: 4_096 });
const node = cluster.nodes.get(1)!;
const file = new AuthFile(t);
const admin = file.add('ops', ['admin']);
const user = file.add('app', ['read', 'write', 'backup', 'metrics']);
const tenant = file.add('shop', ['read', 'write']);
file.users['shop']!.namespace = 'shop';
file.write();
const audit = path.join(testDir(t), 'audit.log');
const server = await startServer({ node, listen: { port: 0 }, auth: file.path, audit });
t.teardown(() => server.close());
await cluster.push(0, 1);

const get = (query: string, token = admin): Promise<HttpAnswer> =>
  ask(server.port, `/v1/admin/log${query}`, { headers: { authorization: `Bearer ${token}` } });
const as = (token: string): { env: NodeJS.ProcessEnv } => ({
  env: { ...process.env, CORDWOOD_TOKEN: token },
});
const connection = ['--addr', server.address, '--timeout', '60s'];

t.test('only an admin reads logs, directly or through another node', async (t) => {
  for (const token of [user, tenant])
    for (const query of ['', '?node=2']) t.equal((await get(query, token)).status, 403);
  for (const query of ['?limit=101', '?from=-1', '?node=x', '?limt=1'])
    t.equal((await get(query)).status, 400, query);
  t.match(JSON.parse((await get('?node=9')).text), { id: 9, state: 'unreachable' });
  await until('the push in all three logs', async () => {
    const { stdout } = await cordwood(['log', '--json', ...connection], '', as(admin));
    return stdout.match(/push s \\"value 0/g)?.length === 3;
  });
  const refused = await cordwood(['log', ...connection], '', as(user));
  t.equal(refused.stdout, '');
  t.match(refused.stderr, 'admin');
});

t.test('status --watch shows the plain status to other users', async (t) => {
  const watch = start(process.execPath, [PROGRAM, 'status', '--watch', ...connection], as(user));
  t.teardown(() => watch.child.kill());
  await until('the table', () => watch.stdout().includes('timeline are unavailable'));
  t.match(watch.stdout(), server.address);
  t.notMatch(watch.stdout(), 'value 0');
});

t.test('a mounted dashboard shows the log only with raftLog', async (t) => {
  for (const [options, status] of [
    [{}, 403],
    [{ access: 'admin' }, 403],
    [{ access: 'admin', raftLog: true }, 200],
  ] as const) {
    await using dashboard = await createDashboard({ node, ...options });
    const app = createServer(dashboard).listen(0, '127.0.0.1');
    await once(app, 'listening');
    t.teardown(() => app.close().closeAllConnections());
    for (const query of ['', '?node=2'])
      t.equal((await ask((app.address() as AddressInfo).port, `/v1/admin/log${query}`)).status, status);
  }
  await t.rejects(createDashboard({ node, raftLog: true }), { code: 'BAD_OPTION' });
  await t.rejects(createDashboard({ node, raftLog: true, access: 'admin', namespace: 'shop' }), {
    code: 'BAD_OPTION',
  });
});

t.test('the timeline shows a snapshot transfer', async (t) => {
  await cluster.stop(3);
  const lastIndex = Math.max(...[1, 2].map((id) => cluster.nodes.get(id)!.status().lastIndex));
  let pushed = 1;
  await until('compaction', async () => {
    await cluster.push(pushed, (pushed += 50));
    return [1, 2].every((id) => cluster.nodes.get(id)!.status().firstIndex > lastIndex + 10);
  });
  await cluster.boot(3);
  const log = await until('the installation', async () => {
    const { text } = await get('?node=3&from=1');
    return text.includes('node 3 installed a snapshot') && (JSON.parse(text) as NodeLog);
  });
  t.match(log.events.find(({ kind }) => kind === 'snapshot')!.text, /began to receive .* from node [12]$/);
  t.ok(log.firstIndex > lastIndex);
});

t.test('a node reports without a quorum, and reads are audited', async (t) => {
  await cluster.stop(2);
  await cluster.stop(3);
  await until('the loss of the leader', () => node.leader === null);
  t.match(JSON.parse((await get('')).text), { id: 1, state: 'up', lastIndex: node.status().lastIndex });
  await server.close();
  t.match(readFileSync(audit, 'utf8'), /"ops".*"admin\.log".*"ok"/);
});
