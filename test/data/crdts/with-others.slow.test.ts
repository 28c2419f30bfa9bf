// @shares-process
// Where CRDTs meet the rest of the server.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { PeerKind } from '../../../protocol/constants.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { replacing } from '../../support/replacing.ts';
import { Pretended, Unpaged } from '../../node/support/pretended-memory.ts';
import { ask } from '../../server/support/http.ts';
import { open, untilOverview } from '../../server/support/overview.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';
import { until } from '../../support/until.ts';
import { MergedCaller } from './service/support/merged-caller.ts';

const MIB = 1 << 20;

t.test('a node that has heard of merged data says so before the data has arrived', async (t) => {
  const cluster = await NodeCluster.start(t, 2, {
    through: (_id, transport) =>
      replacing(transport, {
        send: (peer, lane, parts) =>
          peerFrameKind(parts[0]!, 0) === PeerKind.mergedChanges || transport.send(peer, lane, parts),
      }),
  });
  const server = await open(t, cluster.node(2));
  t.equal((await untilOverview(server, 'an overview', () => true)).merged, undefined);
  await new MergedCaller(cluster.node(1)).add('likes', 1);
  const { merged } = await untilOverview(server, 'merged data', (overview) => overview.merged !== undefined);
  t.strictSame(merged, { names: 0, bytes: 0, canWrite: true, apart: [1] });
});

t.test('a voter whose memory is full stops their growth', async (t) => {
  const rams = [1, 2, 3].map(() => new Pretended());
  const cluster = await NodeCluster.start(t, 3, {
    ramOf: (id) => rams[id - 1],
    electionTimeoutMs: 400,
    machineOf: () => new Unpaged(),
  });
  const leader = await cluster.leader();
  await using client = Client.local(leader);
  for (let i = 0; i < 5; i++) await client.stack('big').push(Buffer.alloc(MIB));
  await client.merged.map('m').put('k', 1);
  rams[leader.id % 3]!.live.buffers = 150 * MIB;
  await until('the leader to know', () =>
    leader.explain().findings.some(({ code }) => code === 'MEMORY_FULL'),
  );
  const full = { code: 'MEMORY_FULL', outcome: 'not_applied' };
  await t.rejects(client.merged.map('m').put('l', 1), full);
  await t.rejects(client.merged.counter('c').add(1, { idempotencyKey: 'once' }), full);
  await client.merged.map('m').delete('k');
});

t.test('on one node', async (t) => {
  const { node, port } = await serveOneNode(t);
  await using client = Client.local(node);
  const map = client.merged.map('m');
  await ask(port, '/v1/merged/maps/m/k', { method: 'PUT', body: '{"value":{"id":7}}' });
  t.strictSame(await map.get('k'), { id: 7 }, 'JSON without a content type is read as for other maps');
  await t.rejects(map.put('k', 1, { ttlMs: 60_000 } as never), {
    code: 'BAD_OPTION',
    outcome: 'not_applied',
  });
  const ofQueries = { level: 'bounded', maxStalenessMs: 5000 } as never;
  await t.rejects(client.merged.counter('c').get(ofQueries), { code: 'BAD_OPTION', message: /level/ });
  const work = client.transaction((tx) => {
    tx.map('m').put('k', 1);
    return (tx as unknown as Client).merged;
  });
  await t.rejects(work, { code: 'UNSUPPORTED', outcome: 'not_applied' });
  t.equal(await client.map('m').get('k'), undefined);
  const addInside = (independent: boolean): Promise<unknown> =>
    client.transaction(() => client.merged.counter('inside').add(1, { independent }));
  await t.rejects(addInside(false), { code: 'UNSUPPORTED', message: /independent: true/ });
  await addInside(true);
  t.equal(await client.merged.counter('inside').get(), 1);
  const closing = Client.local(node);
  await Promise.all([closing.merged.counter('c').add(1), closing.close()]);
  t.equal(await client.merged.counter('c').get(), 1, 'a close sends the earlier change');
});
