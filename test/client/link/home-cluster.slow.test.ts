// A client sends requests only to its own cluster, also if another has the same settings.
import { cpSync, rmSync } from 'node:fs';
import t, { type Test } from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { TcpChannel } from '../../../lib/client/link/tcp-channel.ts';
import { startServer } from '../../../lib/server.ts';
import { silent } from '../../../lib/util/logger.ts';
import { run } from '../../bin/support/run-command.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const WRONG = { code: 'WRONG_CLUSTER' };
const PATIENT = { timeoutMs: 120_000 };

const startCluster = (t: Test, disk: 'files' | 'large-segments' = 'files'): Promise<NodeCluster> =>
  NodeCluster.start(t, 3, { disk, clientPorts: 'open', machineOf: builtInMachine, logger: silent });

async function identityOf(cluster: NodeCluster): Promise<string> {
  await cluster.until('the identity', () => cluster.nodes.every((node) => node.status().clusterIdentity));
  return cluster.nodes[0]!.status().clusterIdentity!;
}

async function sizeIn(node: RaftNode): Promise<number | undefined> {
  await using client = Client.local(node, PATIENT);
  return (await client.stack('s').exists()) ? await client.stack('s').size() : undefined;
}

/** Starts a single node with its server. All such nodes have the same cluster ID. */
async function serve(
  t: Test,
  dataDir: string,
  port: number,
): Promise<{ node: RaftNode; stop(): Promise<void> }> {
  const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir, logger: silent });
  const server = await startServer({ node, listen: { port } });
  const stop = (): Promise<void> => server.close().then(() => node.close());
  t.teardown(stop);
  await node.ready();
  return { node, stop };
}

for (const [what, options] of [
  ['a client', {}],
  ['a client that logs in', { namespace: 'default' }],
] as const)
  t.test(`${what} stays at a follower if the announced addresses lead to a twin`, async (t) => {
    const [ours, twin] = [await startCluster(t, 'large-segments'), await startCluster(t, 'large-segments')];
    t.not(await identityOf(ours), await identityOf(twin));
    t.equal(ours.node(1).clusterId, twin.node(1).clusterId);
    const leader = await ours.settled();
    const given = ours.addresses[leader.id % 3]!;
    const twinLeader = twin.addresses[(await twin.settled()).id - 1]!;
    let [dials, written] = [0, 0];
    await using client = await Client.connect(
      { addresses: [given], ...PATIENT, ...options },
      (address, tls) => {
        if (address === given) return new TcpChannel(address, tls);
        dials++;
        return Object.assign(new TcpChannel(twinLeader, tls), { write: () => written++ });
      },
    );
    let pushes = 0;
    await until(
      'three attempts to reach the leader',
      async () => (await client.stack('s').push(pushes++)) > 0 && dials > 2,
    );
    t.equal(written, 0);
    t.equal(client.node?.address, given);
    t.strictSame([await sizeIn(leader), await sizeIn(twin.node(1))], [pushes, undefined]);
  });

t.test('after a wipe, calls and all kinds of workers fail, until the cluster is back', async (t) => {
  const dir = testDir(t);
  const [port] = (await freePorts(1)) as [number];
  const first = await serve(t, `${dir}/first`, port);
  const client = await Client.connect({ addresses: [`127.0.0.1:${port}`], ...PATIENT });
  await client.stack('s').push('oak');
  const waits = {
    'queue worker': client.queue('q').work(() => undefined),
    'stack worker': client.stack('w').work(() => undefined),
    'workflow worker': client.workflow('flow', async () => undefined).work(),
    'waiting pop': client.stack('empty').pop({ waitMs: 600_000 }),
    watch: client.map('m').watch('')[Symbol.asyncIterator]().next(),
  };
  const codes = Object.entries(waits).map(([name, wait]) =>
    wait.then(
      () => `${name} resolved`,
      (error: unknown) => (error as { code: string }).code,
    ),
  );
  await client.map('other').get('a');
  await first.stop();
  const second = await serve(t, `${dir}/second`, port);
  t.equal(second.node.clusterId, first.node.clusterId);
  await t.rejects(client.stack('s').push('elm'), {
    ...WRONG,
    outcome: 'not_applied',
    message: /restart the program/,
  });
  await t.rejects(client.stack('s').top(), WRONG);
  t.strictSame(
    await Promise.all(codes),
    codes.map(() => 'WRONG_CLUSTER'),
  );
  t.equal(second.node.status().sessions, 0);
  await second.stop();
  await serve(t, `${dir}/first`, port);
  t.equal(
    await until('the old cluster', () =>
      client
        .stack('s')
        .top()
        .catch(() => undefined),
    ),
    'oak',
  );
  await client.close();
});

for (const command of ['restore', 'recover'])
  t.test(`after ${command} to one of three addresses, a client fails`, async (t) => {
    const dir = testDir(t);
    const optionsOf = (id: number) => ({ dataDir: `${dir}/${id}` });
    const old = await NodeCluster.start(t, 3, {
      disk: 'files',
      clientPorts: 'open',
      machineOf: builtInMachine,
      logger: silent,
      optionsOf,
    });
    await using client = await old.connect();
    await client.stack('s').push('oak');
    const identity = await identityOf(old);
    await run(['backup', `${dir}/file`, '--addr', old.addresses.join()]);
    await old.close();
    const source =
      command === 'restore' ? [`${dir}/file`] : [`${dir}/1`, `${dir}/2`, `${dir}/3`, '--yes', '--force'];
    const cluster = [old.peerAddress(1)];
    const seen = new Set([identity]);
    for (const dataDir of [`${dir}/new`, `${dir}/again`]) {
      t.match(await run([command, ...source, '--cluster', cluster[0]!, '--id', '1', '--data', dataDir]), {
        code: 0,
      });
      await using node = await RaftNode.start({ id: 1, cluster, dataDir, logger: silent });
      const server = await startServer({ node, listen: { port: old.clientPort(1) } });
      await t.rejects(client.stack('s').push('elm'), WRONG);
      seen.add(await until('the new identity', () => node.status().clusterIdentity));
      t.equal(await sizeIn(node), 1);
      await server.close();
    }
    t.equal(seen.size, 3, 'the same source gives another identity each time');
  });

t.test('a client first meets an empty node, and later a node with an old disk', async (t) => {
  const dir = testDir(t);
  const cluster = await NodeCluster.start(t, 3, {
    ...{ disk: 'files', clientPorts: 'open', machineOf: builtInMachine, logger: silent, stopped: [2, 3] },
    optionsOf: (id) => ({ dataDir: `${dir}/${id}` }),
  });
  await cluster.startNode(2);
  await cluster.stop(2);
  await cluster.stop(1);
  await cluster.startNode(3);
  await cluster.stop(3);
  cpSync(`${dir}/3`, `${dir}/old`, { recursive: true });
  await cluster.startNode(3);
  t.equal(cluster.node(3).status().clusterIdentity, undefined);
  await using client = await Client.connect({
    addresses: [cluster.addresses[2]!],
    preferLeader: false,
    ...PATIENT,
  });
  const pushed = client.stack('s').push('oak');
  await Promise.all([1, 2].map((id) => cluster.startNode(id)));
  t.equal(await pushed, 1);
  const identity = await identityOf(cluster);
  await until('the client to learn the identity', () => client.clusterLabel?.clusterIdentity === identity);

  await cluster.stop(3);
  rmSync(`${dir}/3`, { recursive: true });
  cpSync(`${dir}/old`, `${dir}/3`, { recursive: true });
  const again = client.stack('s').push('elm');
  await cluster.startNode(3);
  t.equal(await again, 2);
  t.equal(await identityOf(cluster), identity);

  await Promise.all([1, 2, 3].map((id) => cluster.stop(id, { transfer: false })));
  t.equal(
    (await cluster.startNode(3)).status().clusterIdentity,
    identity,
    'a node knows it without a leader',
  );
});

t.test('a client continues when all addresses of its cluster have changed', async (t) => {
  const dataDir = testDir(t);
  const [before, after] = (await freePorts(2)) as [number, number];
  let port = before;
  const first = await serve(t, dataDir, before);
  await using client = await Client.connect(
    { addresses: ['service:1'], ...PATIENT },
    (_, tls) => new TcpChannel(`127.0.0.1:${port}`, tls),
  );
  await client.stack('s').push('oak');
  await first.stop();
  port = after;
  await using moved = await RaftNode.start({
    id: 1,
    cluster: [`127.0.0.1:${before}`],
    dataDir,
    logger: silent,
  });
  const server = await startServer({ node: moved, listen: { port } });
  t.equal(await client.stack('s').push('elm'), 2);
  await server.close();
});

t.test('an address that selects data is refused', async (t) => {
  const [port] = (await freePorts(1)) as [number];
  await serve(t, testDir(t), port);
  const address = `127.0.0.1:${port}`;
  for (const text of [
    `redis://${address}/1`,
    `${address}/staging`,
    `http://${address}?namespace=a`,
    `${address}/#a`,
  ]) {
    await t.rejects(Client.connect({ addresses: [text] }), {
      code: 'BAD_OPTION',
      message: /option namespace/,
    });
    t.match(await run(['push', 's', '1', '--addr', text]), { code: 2, stderr: /--namespace/ });
  }
  for (const text of [`redis://${address}/0`, `http://${address}/`]) {
    await using client = await Client.connect({ addresses: [text] });
    t.equal(await client.stack('s').exists(), false);
  }
});
