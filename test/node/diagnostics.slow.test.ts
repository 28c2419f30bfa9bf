import { spawnSync } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t from '../support/tap.ts';
import { Client } from '../../lib/built-in/client.ts';
import type { DiagnosticEvents } from '../../lib/node/index.ts';
import { startServer } from '../../lib/server.ts';
import { until } from '../support/until.ts';
import type { Ending } from '../support/ending.ts';
import { FAST_ELECTIONS, NodeCluster } from '../support/cluster/node-cluster.ts';
import { moduleUrl } from '../support/module-path.ts';

/** All messages of one channel until the test ends. */
function heardOf<Name extends keyof DiagnosticEvents>(t: Ending, name: Name): DiagnosticEvents[Name][] {
  const heard: DiagnosticEvents[Name][] = [];
  const take = (message: unknown): void => {
    heard.push(message as DiagnosticEvents[Name]);
  };
  subscribe(name, take);
  t.teardown(() => unsubscribe(name, take));
  return heard;
}

t.test('a cluster publishes elections, roles, connections, snapshots and slow writes', async (t) => {
  const elections = heardOf(t, 'cordwood:node:election');
  const roles = heardOf(t, 'cordwood:node:role');
  const connected = heardOf(t, 'cordwood:peer:connect');
  const disconnected = heardOf(t, 'cordwood:peer:disconnect');
  const snapshots = heardOf(t, 'cordwood:snapshot:taken');
  const slow = heardOf(t, 'cordwood:log:slow-sync');
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const { term } = leader.status();
  t.ok(elections.some((event) => event.node === leader.id && event.term === term && !event.preVote));
  await until('followers to name the leader', () =>
    cluster.nodes.every(({ id }) =>
      roles.some((event) => event.node === id && event.leader === leader.id && event.term === term),
    ),
  );
  t.match(
    roles.findLast((event) => event.node === leader.id),
    { role: 'leader', leader: leader.id },
  );

  await cluster.meet();
  for (const { id } of cluster.nodes)
    t.strictSame(new Set(connected.filter(({ node }) => node === id).map(({ peer }) => peer)).size, 2);

  const client = Client.local(leader);
  await client.stack('s').push(1);
  leader.snapshot();
  const taken = await until('a snapshot', () => snapshots.find(({ node }) => node === leader.id));
  t.ok(taken.index > 0 && taken.term > 0);

  const follower = cluster.nodes.find((node) => node !== leader)!;
  cluster.gate(follower.id).stall();
  await client.stack('s').push(2);
  await cluster.elapse(0.5);
  cluster.gate(follower.id).resume();
  const write = await until('a slow write', () => slow.find(({ node }) => node === follower.id));
  t.ok(write.durationMs > 20);

  await cluster.stop(follower.id, { transfer: false });
  await until('the loss of a peer', () =>
    disconnected.some(({ node, peer }) => node === leader.id && peer === follower.id),
  );
});

t.test('refused requests and client connections are published', async (t) => {
  const refused = heardOf(t, 'cordwood:request:refused');
  const accepted = heardOf(t, 'cordwood:server:connect');
  const left = heardOf(t, 'cordwood:server:disconnect');
  const found = heardOf(t, 'cordwood:client:connect');
  const lost = heardOf(t, 'cordwood:client:disconnect');
  const cluster = await NodeCluster.start(t, 2, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const server = await startServer({ node: leader, listen: { port: 0 } });
  t.teardown(() => server.close());
  const client = await Client.connect({ addresses: [server.address], preferLeader: false });
  t.teardown(() => client.close());
  await until('the connection to be published', () => accepted.length > 0 && found.length > 0);
  t.match(accepted, [{ node: leader.id, protocol: 'binary', remote: /^127\.0\.0\.1:\d+$/ }]);
  t.strictSame(found, [{ node: leader.id, address: server.address }]);
  await (await fetch(`http://${server.address}/status`)).text();
  t.ok(accepted.some(({ protocol }) => protocol === 'http'));

  await cluster.stop(leader.id === 1 ? 2 : 1, { transfer: false });
  await until('the majority to be missed', () => leader.leader === null);
  await t.rejects(client.stack('s').push(1, { timeoutMs: 1000 }));
  t.match(refused[0], { node: leader.id, code: 'NO_LEADER', count: 1 });

  await server.close();
  await until('the end of the connection', () => left.length > 0 && lost.length > 0);
  t.match(lost[0], { address: server.address, error: Error });
});

t.test('NODE_DEBUG=cordwood shows the actions of a node without a logger', async (t) => {
  const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-debug-'));
  t.teardown(() => {
    rmSync(directory, { recursive: true, force: true });
  });
  const program = `
    const { RaftNode, StackMachine } = await import(${JSON.stringify(moduleUrl('lib/index.ts'))});
    const dataDir = ${JSON.stringify(directory)};
    const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir, machine: new StackMachine() });
    await node.ready();
    await node.close();`;
  const run = (debug: string): string => {
    const env = { ...process.env, NODE_DEBUG: debug };
    const args = ['--input-type=module', '--eval', program];
    const { status, stderr } = spawnSync(process.execPath, args, { env, encoding: 'utf8' });
    t.equal(status, 0, stderr);
    return stderr;
  };
  const shown = run('cordwood');
  t.match(shown, /^CORDWOOD \d+: leader \{ node: 1, level: 'info'/m, 'what a logger would get');
  t.match(shown, /^CORDWOOD \d+: cordwood:node:role \{ node: 1, role: 'leader'/m, 'and the events');
  t.equal(run(''), '');
});
