// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.test('ready waits for a leader, and the error says why there is none', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  const client = Client.local(cluster.node(1));
  t.teardown(() => client.close());
  await client.stack('a').push(1);
  await Promise.all([cluster.stop(2, { transfer: false }), cluster.stop(3, { transfer: false })]);
  const alone = cluster.node(1);
  await cluster.until('it knows of no leader', () => alone.leader === null);
  await cluster.until(
    'both are refused',
    () => alone.explain().findings.filter(({ data }) => data?.['fault']).length === 2,
  );

  const reason = new RegExp(
    `2 are needed, and this node reaches 1; .*${cluster.peerAddress(2)}: ECONNREFUSED`,
  );
  const late = { code: 'NO_LEADER', message: reason };
  await t.rejects(alone.ready({ timeoutMs: 50 }), late);
  await t.rejects(client.stack('a').push(2, { timeoutMs: 100 }), late);
  await t.rejects(client.stack('a').size({ timeoutMs: 100 }), { code: 'NO_LEADER' });
  t.match(alone.status().whyNoLeader, reason);

  const stop = new AbortController();
  const waiting = alone.ready({ signal: stop.signal });
  stop.abort();
  await t.rejects(waiting, { code: 'ABORTED' });
  await t.rejects(alone.ready({ signal: stop.signal }), { code: 'ABORTED' });
  await t.rejects(alone.ready({ timeout: 1 } as never), { code: 'BAD_OPTION' });

  const back = alone.ready();
  const other = await cluster.startNode(2);
  await Promise.all([back, other.ready()]);
  t.ok(alone.leader);
  t.equal(alone.status().whyNoLeader, null);
  t.equal(await Client.local(other).stack('a').size(), 1, 'what was acknowledged is there');

  const closing = cluster.node(1).ready();
  await closing;
  await cluster.stop(2, { transfer: false });
  const never = alone.ready();
  await Promise.all([t.rejects(never, { code: 'SHUTTING_DOWN' }), cluster.stop(1, { transfer: false })]);
});
