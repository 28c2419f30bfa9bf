// Access to the Raft log, on a cluster in which only one node has a client port.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import t from '../../support/tap.ts';
import { LogChanges, type SkippedEntries } from '../../../bin/log/log-changes.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client } from '../../../lib/client.ts';
import { createDashboard, startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeAdminRequest, encodeLogin } from '../../../protocol/client/client-codec.ts';
import type { NodeLog } from '../../../protocol/client/log-report.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pushValues } from '../../node/support/stack-values.ts';
import { cordwood, PROGRAM, type Running, start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { pause, until } from '../../support/until.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { BinaryClient } from '../support/binary.ts';
import { ask, type HttpAnswer } from '../support/http.ts';

const cluster = await NodeCluster.start(t, 3, { snapshotLogBytes: 4_096 });
const node = cluster.node(1);
const file = new AuthFile(t);
const admin = file.add('ops', ['admin', 'read']);
const operator = file.add('operator', ['admin']);
const user = file.add('app', ['read', 'write', 'backup', 'metrics']);
const tenant = file.add('shop', ['read', 'write']);
file.users['shop']!.namespace = 'shop';
file.write();
const audit = path.join(testDir(t), 'audit.log');
const server = await startServer({ node, listen: { port: 0 }, auth: file.path, audit });
t.teardown(() => server.close());
await pushValues(cluster, 0, 1);

const get = (query: string, token = admin): Promise<HttpAnswer> =>
  ask(server.port, `/v1/admin/log${query}`, { headers: { authorization: `Bearer ${token}` } });
const as = (token: string): { env: NodeJS.ProcessEnv } => ({
  env: { ...process.env, CORDWOOD_TOKEN: token },
});
const connection = ['--addr', server.address, '--timeout', '60s'];

t.test('only an admin who may read data reads logs, directly or through another node', async (t) => {
  for (const token of [user, tenant, operator])
    for (const query of ['', '?node=2']) t.equal((await get(query, token)).status, 403);
  for (const query of ['?limit=101', '?from=-1', '?node=x', '?limt=1'])
    t.equal((await get(query)).status, 400, query);
  t.match(JSON.parse((await get('?node=9')).text), { id: 9, state: 'unreachable' });
  await until('the push in all three logs', async () => {
    const { stdout } = await cordwood(['log', '--json', ...connection], '', as(admin));
    const { nodes } = JSON.parse(stdout) as { nodes: unknown[] };
    return nodes.filter((log) => JSON.stringify(log).includes('push s \\"value 0')).length === 3;
  });
  const refused = await cordwood(['log', ...connection], '', as(user));
  t.equal(refused.stdout, '');
  t.match(refused.stderr, 'admin');
});

t.test('the binary protocol requires the same permissions', async (t) => {
  for (const [token, expected] of [
    [admin, { id: 1, state: 'up' }],
    [operator, { code: 'UNAUTHORIZED', message: /"read"/ }],
  ] as const) {
    const client = new BinaryClient(server.port);
    t.teardown(() => client.destroy());
    const out = new ByteWriter(64);
    encodeLogin(out, 1, token);
    encodeAdminRequest(out, 2, { op: 'log' });
    client.socket.write(out.take());
    t.match((await client.frame(3)).value, expected);
  }
});

t.test('watching adds no entries, and --follow --json accounts for every entry', async (t) => {
  // A single voter holds no further elections, so only requests can extend its log.
  const single = await NodeCluster.start(t, 1);
  const leader = await single.leader();
  await using open = await startServer({ node: leader, listen: { port: 0 } });
  const run = (...args: string[]): Running => {
    const running = start(process.execPath, [PROGRAM, ...args, '--addr', open.address, '--timeout', '60s']);
    t.teardown(() => running.child.kill());
    return running;
  };
  const follow = run('log', '--follow', '--json', '--limit', '1');
  const watch = run('status', '--watch');
  await until('both views', () => follow.stdout() !== '' && watch.stdout().includes('voted for 1'));
  await until('repeated requests', async () => {
    const { text } = await ask(open.port, '/metrics');
    return Number(/route="\/v1\/admin\/log".*200.*} (\d+)/.exec(text)?.[1]) >= 6;
  });
  const { entries } = JSON.parse((await ask(open.port, '/v1/admin/log?from=1')).text) as NodeLog;
  t.strictSame(
    entries.filter(({ kind }) => kind !== 'noop' && kind !== 'config'),
    [],
  );

  for (let i = 0; i < 10; i++) await pushValues(single, i, i + 1);
  const { lastIndex } = leader.status();
  const updates = await until('the last entry', () => {
    const lines = follow.stdout().split('\n').slice(0, -1);
    const all = lines.map((line) => JSON.parse(line) as { nodes: [NodeLog]; skipped?: SkippedEntries[] });
    return all.at(-1)!.nodes[0].lastIndex >= lastIndex && all;
  });
  for (let index = entries.at(-1)!.index + 1; index <= lastIndex; index++) {
    const isShown = updates.some(({ nodes }) => nodes[0].entries[0]?.index === index);
    const ranges = updates.flatMap(({ skipped = [] }) => skipped);
    t.equal(
      ranges.some(({ first, last }) => first <= index && index <= last),
      !isShown,
      `entry ${index}`,
    );
  }
});

t.test('log summarizes a batch, and --commands lists its commands', async (t) => {
  // With any other machine, the leader splits a batch if earlier commands were slow, as they are on a busy host.
  const single = await NodeCluster.start(t, 1, { machineOf: () => builtInMachine() });
  const leader = await single.leader();
  await using open = await startServer({ node: leader, listen: { port: 0 } });
  await using client = Client.local(leader);
  await client.stack('s').push('opens the session');
  await Promise.all(['a', 'b', 'c'].map((value) => client.stack('s').push(value)));
  const log = async (...flags: string[]): Promise<string> =>
    (await cordwood(['log', ...flags, '--addr', open.address, '--timeout', '60s'])).stdout;
  t.match(await log(), /^ +\d+ +1A +3 commands: push s a; push s b; push s c$/m);
  t.match(await log('--commands'), /^ +\d+ +1A +push s a\n +push s b\n +push s c$/m);
});

t.test('status --watch asks an idle node less often, and keeps its timeline when it stops', async (t) => {
  const single = await NodeCluster.start(t, 1);
  await using open = await startServer({ node: await single.leader(), listen: { port: 0 } });
  const watch = start(process.execPath, [PROGRAM, 'status', '--watch', '--addr', open.address]);
  t.teardown(() => watch.child.kill());
  const [event] = await until(
    'the timeline',
    () => /^\d\d:\d\d:\d\d\.\d+ .*\n/m.exec(watch.stdout()) ?? false,
  );
  const requests = async (): Promise<string> =>
    /route="\/v1\/admin\/log".*200.*} (\d+)/.exec((await ask(open.port, '/metrics')).text)![1]!;
  // While the view changes, the command asks every 400 ms.
  await until('a second without a request', async () => {
    const before = await requests();
    await pause(1000);
    return before === (await requests());
  });
  const shown = watch.stdout().length;
  await open.close();
  await until('the next view', () => watch.stdout().slice(shown).includes(event));
  t.notMatch(watch.stdout().slice(shown), 'leader, term');
});

t.test('--follow reports entries that were overwritten outside its window', async (t) => {
  const logOf = (index: number, term: number): NodeLog[] => {
    const entries = [{ index, term, state: 'stored', lines: [], more: 0 }];
    return [
      { id: 1, state: 'up', commitIndex: 4, lastIndex: index, entries, events: [] } as unknown as NodeLog,
    ];
  };
  const changes = (): LogChanges => new LogChanges(logOf(5, 1), { columns: 80, hasColours: false });
  t.match(changes().next(logOf(9, 1)).join(), 'entries 6 to 8 are not shown');
  t.match(changes().next(logOf(9, 2)).join(), 'entries 5 to 8 are not shown');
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
  const lastIndex = Math.max(...[1, 2].map((id) => cluster.node(id).status().lastIndex));
  let pushed = 1;
  await until('compaction', async () => {
    await pushValues(cluster, pushed, (pushed += 50));
    return [1, 2].every((id) => cluster.node(id).status().firstIndex > lastIndex + 10);
  });
  await cluster.startNode(3);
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
