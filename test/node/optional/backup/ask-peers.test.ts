// @shares-process
import t from '../../../support/tap.ts';
import { askPeers } from '../../../../lib/node/optional/backup/ask-peers.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { clusterIdOfList } from '../../../../lib/node/8-api/status/cluster-list.ts';
import type { Introduce } from '../../../../lib/node/0-base/peers/introduce.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';

const cluster = ['db1:1', 'db2:1', 'db3:1'];
const clusterId = clusterIdOfList(cluster);

const member = (nodeId: number, voters: number[], more: Partial<Introduction> = {}): Introduction => ({
  ...{
    clusterId,
    clusterIdentity: 'ours',
    nodeId,
    incarnation: '',
    clientAddress: '',
    empty: false,
    hasMet: true,
  },
  peerAddress: `db${nodeId}:1`,
  config: bootstrapOf(voters.map((id) => ({ id, peerAddress: `db${id}:1` }))),
  configIndex: Math.max(...voters),
  ...more,
});

const network =
  (...nodes: Introduction[]): Introduce =>
  async (address) =>
    nodes.find(({ peerAddress }) => peerAddress === address) ??
    Promise.reject(new CordwoodError('UNREACHABLE', address));

t.test('an empty node counts the current members, and not its list', async (t) => {
  const ask = (...nodes: Introduction[]) => askPeers(network(...nodes), { cluster, ownId: 1 });
  t.equal(await ask(member(2, [1, 2, 4]), member(4, [1, 2, 4])), 'joinable');
  t.equal(await ask(member(2, [1, 2, 4])), 'noMajority');
  t.equal(
    await ask(member(2, [1, 2, 4]), member(3, [1, 2, 3])),
    'noMajority',
    'a removed node does not count',
  );
  t.equal(await ask(member(2, [1, 2, 4]), member(4, [1, 4, 5]), member(5, [1, 4, 5])), 'joinable');
  const other = member(3, [3, 8, 9], { clusterId: 'another' });
  t.equal(await ask(member(2, [1, 2, 4]), member(4, [1, 2, 4]), other), 'joinable');
  const twin = member(4, [1, 2, 4], { clusterIdentity: 'theirs' });
  t.equal(await ask(member(2, [1, 2, 4]), twin), 'noMajority');
});

t.test('a fixed ID beside a restored cluster with a quorum needs no restore', async (t) => {
  const nodes = (hasMet: boolean) =>
    [2, 3].map((id) => member(id, [1, 2, 3], { clusterId: 'restored', hasMet }));
  t.match(await askPeers(network(...nodes(true)), { cluster, clusterId, ownId: 1 }), { missingId: null });
  t.match(await askPeers(network(...nodes(false)), { cluster, clusterId, ownId: 1 }), { missingId: 1 });
});
