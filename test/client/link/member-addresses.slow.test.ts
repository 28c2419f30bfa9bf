// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import type { OpenChannel } from '../../../lib/client/link/channel.ts';
import { TcpChannel } from '../../../lib/client/link/tcp-channel.ts';
import { startServer } from '../../../lib/server.ts';
import type { Welcome } from '../../../protocol/client/client-codec.ts';
import { steadyClock } from '../../support/steady-clock.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { BinaryClient } from '../../server/support/binary.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const cluster = await NodeCluster.start(t, 3, { disk: 'files', clientPorts: 'open', runtime: steadyClock });
const IDS = [1, 2, 3];
const addressOf = (id: number): string => `127.0.0.1:${cluster.clientPort(id)}`;
const leader = await until('a leader that has met all members', () =>
  cluster.nodes.find(
    (node) =>
      node.leader?.id === node.id && node[INTERNALS].memberAddresses.every(({ address }) => address !== ''),
  ),
);

t.test('a client that logs in at one address continues elsewhere when that port closes', async (t) => {
  const file = new AuthFile(t);
  const token = file.add('app', ['read', 'write']);
  file.write();
  const servers = await Promise.all(
    IDS.map((id) => startServer({ node: cluster.node(id), listen: { port: 0 }, auth: file.path })),
  );
  t.teardown(() => Promise.all(servers.map((one) => one.close())));
  const server = servers[leader.id - 1]!;
  const stranger = new BinaryClient(server.port);
  t.notOk(
    'members' in ((await stranger.frame(1)).value as Welcome),
    'the welcome names no members before the login',
  );
  stranger.destroy();

  // The leader's own address is unreachable too, so only the list of members can help.
  const open: OpenChannel = (address) =>
    new TcpChannel(servers[IDS.map(addressOf).indexOf(address)]?.address ?? address);
  await using client = await Client.connect({ addresses: [server.address], token, timeoutMs: 60_000 }, open);
  t.equal(await client.stack('a').push(1), 1);
  await server.close();
  t.equal(await client.stack('a').push(2), 2);
  t.not(client.node?.nodeId, leader.id);
});

t.test('a node tells its clients when a member moves or is removed', async (t) => {
  const client = new BinaryClient(cluster.clientPort(leader.id));
  t.teardown(() => client.destroy());
  const members = (): Welcome['members'] => (client.frames.at(-1)!.value as Welcome).members;
  await client.frame(1);
  t.strictSame(
    members(),
    IDS.map((id) => ({ id, address: addressOf(id) })),
  );

  const moved = IDS.find((id) => id !== leader.id)!;
  const clientAddress = `localhost:${cluster.clientPort(moved)}`;
  await cluster.stop(moved);
  await cluster.startNode(moved, { clientAddress });
  await until('the new address', () => members()![moved - 1]!.address === clientAddress);

  await using admin = Client.local(leader, { timeoutMs: 60_000 });
  await cluster.stop(moved);
  await admin.admin.remove(moved, { force: true });
  await until('the removal', () => members()!.length === 2);
  t.strictSame(
    members()!.map(({ id }) => id),
    IDS.filter((id) => id !== moved),
  );
});
