// The commands that visit all nodes count only answers from the cluster and the node that they meant.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import t, { type Test } from '../../support/tap.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { run } from '../support/run-command.ts';
import { testDir } from '../../support/test-dir.ts';

interface Listed {
  readonly id: number;
  readonly status: { id: number; clusterIdentity: string } | null;
  readonly explanation: { id: number } | null;
}

/** Node 1 leads. All of these clusters have the same ID. `announced` replaces the client addresses of some nodes. */
async function startCluster(t: Test, announced: Record<number, string> = {}): Promise<NodeCluster> {
  const cluster = await NodeCluster.start(t, 3, {
    clientPorts: 'open',
    optionsOf: (id) => ({
      priority: id === 1 ? 1 : 0,
      ...(id in announced && { clientAddress: announced[id] }),
    }),
  });
  await cluster.meet();
  await cluster.until('node 1 to lead', () =>
    cluster.nodes.every((node) => node.leader?.id === 1 && node.status().clusterIdentity),
  );
  return cluster;
}

const nodesOf = async (command: string, addr: string): Promise<Listed[]> =>
  (JSON.parse((await run([command, '--json', '--addr', addr])).stdout) as { nodes: Listed[] }).nodes;

t.test('the address of a member leads to the same member of a twin', async (t) => {
  const twin = await startCluster(t);
  const ours = await startCluster(t, { 1: twin.addresses[0]!, 3: twin.addresses[2]! });
  const addr = ours.addresses[1]!;
  const { clusterIdentity } = ours.node(2).status();
  t.match(await nodesOf('status', addr), [
    { id: 1, status: null },
    { status: { clusterIdentity } },
    { id: 3, status: null },
  ]);
  t.match((await run(['members', '--json', '--addr', addr])).stdout, clusterIdentity);
  t.match((await run(['status', '--addr', addr])).stdout, /3 +│ not reachable from here/);

  const { cluster } = (await (await fetch(`http://${addr}/v1/overview`)).json()) as {
    cluster: { identity: string };
  };
  const pages = [addr, twin.addresses[0]!].map((one) =>
    fetch(`http://${one}/ui/?cluster=${cluster.identity}`),
  );
  t.strictSame(
    (await Promise.all(pages)).map(({ status }) => status),
    [200, 409],
    "the dashboard's links",
  );

  const both = ['--addr', `${twin.addresses[0]},${addr}`];
  for (const args of [
    ['member', 'remove', '3'],
    ['backup', `${testDir(t)}/file`],
  ])
    t.match(await run([...args, ...both]), { stderr: /WRONG_CLUSTER .* belong to different clusters/ });
  t.equal(twin.node(1).status().peers.length, 2);

  await ours.stop(3);
  await ours.until('the loss of node 3', () =>
    ours
      .node(2)
      .status()
      .peers.some(({ connected }) => !connected),
  );
  const status = await run(['status', '--addr', addr]);
  t.match(status, { stdout: /3 +│ down/, stderr: /a node of another cluster answers/ });
  const log = await run(['log', '--json', '--addr', addr]);
  t.match(log.stdout, clusterIdentity);
  t.notMatch(log.stdout, twin.node(1).status().clusterIdentity);

  const mixed = await nodesOf('status', [twin.addresses[2], ...ours.addresses.slice(0, 2)].join());
  t.strictSame(
    mixed.map(({ status }) => status?.clusterIdentity),
    [clusterIdentity, clusterIdentity, undefined],
  );
});

t.test('nodes that only the command cannot reach are not called down', async (t) => {
  const [closed] = await freePorts(1);
  const cluster = await startCluster(t, { 1: `127.0.0.1:${closed!}` });
  const addr = cluster.addresses[1]!;
  t.match(await run(['status', '--addr', addr]), {
    code: 0,
    stdout: /1 +│ not reachable from here: ECONNREFUSED/,
  });
  t.match(await run(['explain', '--addr', addr]), {
    code: 0,
    stdout: /but other nodes are connected to node 1/,
  });
});

t.test('behind a load balancer, explain visits each node once', async (t) => {
  const cluster = await startCluster(t);
  let turn = 0;
  const balancer = createServer((socket) => {
    const node = connect(cluster.clientPort(1 + (turn++ % 3)), '127.0.0.1');
    for (const side of [socket, node]) side.on('error', () => undefined);
    socket.pipe(node).pipe(socket);
  }).listen(0, '127.0.0.1');
  t.teardown(() => balancer.close());
  await once(balancer, 'listening');
  const addr = `127.0.0.1:${(balancer.address() as AddressInfo).port}`;
  t.strictSame(
    (await nodesOf('explain', addr)).map(({ id, explanation }) => [id, explanation?.id]),
    [
      [1, 1],
      [2, 2],
      [3, 3],
    ],
  );
  turn = 0;
  t.strictSame(
    (await nodesOf('status', `${addr},${cluster.addresses[0]!}`)).map(({ id }) => id),
    [1, 2, 3],
  );
});
