// @shares-process
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { Lane, PeerKind } from '../../../protocol/constants.ts';
import { until } from '../../support/until.ts';
import { FULL_DISK_BYTES, setFree } from '../support/disk-faults.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pushValues } from '../support/stack-values.ts';
import { replacing } from '../../support/replacing.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

t.test('a node is ready only when it has caught up, also after it has fallen behind again', async (t) => {
  /** The node that gets heartbeats, but no entries. Link marks pass too, or its link would count as stalled after a while. */
  let starved = 0;
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: 400,
    through: (_id, transport) =>
      replacing(transport, {
        send: (to, lane, parts) =>
          (to === starved && lane !== Lane.control && parts[0]![4] !== PeerKind.linkMark) ||
          transport.send(to, lane, parts),
      }),
  });
  for (const node of cluster.nodes) await until('a new cluster to be ready', () => node.isCaughtUp());
  const id = ((await cluster.leader()).id % 3) + 1;
  await cluster.stop(id);
  await pushValues(cluster, 0, 40);
  starved = id;
  const node = await cluster.startNode(id);
  await using server = await startServer({ node, listen: { port: 0 } });
  const ask = async (): Promise<unknown> => {
    const answer = await fetch(`http://${server.address}/readyz`, {
      headers: { accept: 'application/json' },
    });
    return { status: answer.status, ...((await answer.json()) as object) };
  };
  await until(
    'the leader to be known',
    () => node.leader !== null && node.status().peers.every((p) => p.connected),
  );
  t.match(await ask(), { status: 503, error: { code: 'NOT_READY', message: /not caught up/ } });
  starved = 0;
  await until('all entries', () => node.isCaughtUp());
  t.match(await ask(), { status: 200, ready: true });
  t.ok(node.status().appliedIndex > 40);

  // A full disk takes no entries.
  setFree(cluster, id, FULL_DISK_BYTES);
  await until('the disk to be full', () => node.status().diskFull);
  t.match(await ask(), { status: 503, error: { code: 'DISK_FULL' } });
  await pushValues(cluster, 40, 41);
  t.equal(await node.isCaughtUp(), false, 'one missing entry is enough');
  t.equal(node[INTERNALS].whyNotReady().code, 'DISK_FULL');
  await pushValues(cluster, 41, 80);
  await until('the node to know', () => node.explain().findings.some(({ code }) => code === 'CATCHING_UP'));
  t.equal(await node.isCaughtUp(), false);
});

t.test('a node that has stopped is not caught up', async (t) => {
  const node = await startOneNode(t);
  await until('the node to be caught up', () => node.isCaughtUp());
  await node.close();
  t.equal(await node.isCaughtUp(), false);
});
