// @shares-process
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t, { type Test } from '../../../support/tap.ts';
import { CLUSTER_FEATURES, supportedFeatures } from '../../../../lib/machine/features.ts';
import { StackMachine } from '../../../../lib/index.ts';
import { PeerFile } from '../../../../lib/log/directory/peer-file.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { encodeIntroduction } from '../../../../protocol/peer/introduction.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

/** Whoever asks there who this is hears `answer`. Returns the address. */
async function listener(t: Test, answer: (address: string) => Uint8Array): Promise<string> {
  const server = createServer((socket) => {
    socket.on('error', () => {}).once('data', () => socket.end(answer(address)));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return address;
}

/** Says that it is node 4 of the cluster, with this directory and data in it. */
function withData(t: Test, incarnation: string): Promise<string> {
  return listener(t, (peerAddress) =>
    encodeIntroduction({
      clusterId: 'test',
      nodeId: 4,
      incarnation,
      peerAddress,
      clientAddress: '',
      empty: false,
      features: [...supportedFeatures(new StackMachine()), ...CLUSTER_FEATURES],
      config: bootstrapOf([]),
      configIndex: 0,
    }),
  );
}

t.test('a node whose addition was lost with its leader can be added again with its data', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  await cluster.stop(1, { transfer: false });
  new PeerFile(cluster.disk(1), 'node').remember(4, 'the directory it was met with');
  const leader = await cluster.startNode(1).then(() => cluster.settled());
  const add = async (incarnation: string): Promise<unknown> => {
    const members = [{ id: 4, peerAddress: await withData(t, incarnation) }];
    return leader.reconfigure({ voters: [1, 4], members }, { dryRun: true });
  };
  t.match(await add('the directory it was met with'), { done: false, changed: true });
  await t.rejects(add('another'), { code: 'INCARNATION_CHANGED', outcome: 'not_applied' });
});

t.test('a node with data that no member has met must join with another number', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const members = [{ id: 4, peerAddress: await withData(t, 'never met') }];
  await t.rejects(leader.reconfigure({ voters: [1, 4], members }, { force: true }), {
    code: 'NOT_EMPTY',
    outcome: 'not_applied',
    message: /an empty directory and an ID that was never used/,
  });
});

t.test('no node becomes a member without naming its directory, not even by force', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, spares: 1 });
  const leader = await cluster.settled();
  const target = { voters: [1, 2], members: [{ id: 2, peerAddress: cluster.peerAddress(2) }] };
  await t.rejects(leader.reconfigure(target, { force: true }), {
    code: 'UNREACHABLE',
    outcome: 'not_applied',
  });
  t.strictSame(leader.status().config.learners, []);
  await cluster.startNode(2, { join: true });
  t.match(await leader.reconfigure(target), { done: true, config: { voters: [1, 2] } });
});

t.test('an address with another server is reported as a mistake in the request', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const peerAddress = await listener(t, () => Buffer.from('HTTP/1.1 400 Bad Request\r\n\r\n'));
  await t.rejects(leader.reconfigure({ voters: [1, 4], members: [{ id: 4, peerAddress }] }), {
    code: 'BAD_OPTION',
    outcome: 'not_applied',
    message: /node 4 needs its peer address; .* is not the peer address of a node/,
  });
});

t.test('a wiped learner is refused, and its peers say why', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, spares: 1 });
  const leader = await cluster.settled();
  await cluster.startNode(2, { join: true });
  const members = [{ id: 2, peerAddress: cluster.peerAddress(2) }];
  await leader.reconfigure({ voters: [1], learners: [2], members });
  await cluster.stop(2, { transfer: false });
  cluster.wipe(2);
  await cluster.startNode(2, { join: true });
  await cluster.until('the reason is known', () =>
    leader.explain().findings.some(({ data }) => data?.['refusal'] === 'INCARNATION_CHANGED'),
  );
  t.match(
    leader.explain().findings.find(({ peer }) => peer === 2),
    { code: 'PEER_DOWN', message: /one rejects the other: .*directory/ },
  );
  await cluster.stop(2, { transfer: false });
  await cluster.until('it is only down', () =>
    leader.explain().findings.some(({ message }) => message.startsWith('node 2 cannot be reached at 127.')),
  );
});
