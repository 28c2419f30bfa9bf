import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { PATIENCE_MS } from '../../support/until.ts';

t.test('pipelined values above the size of a slab stay whole while their slabs are reused', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { disk: 'files' });
  await cluster.settled();
  await using client = Client.local(cluster.node(1), { timeoutMs: PATIENCE_MS });
  const valueOf = (n: number): Buffer => Buffer.alloc(n % 3 === 2 ? 10 : 2_200_000 + n * 70_001, n);
  const count = 24;
  for (let n = 0; n < count; n += 3)
    await Promise.all([n, n + 1, n + 2].map((each) => client.stack(`s${each}`).push(valueOf(each))));
  for (const id of [1, 2, 3]) {
    await using reader = Client.local(cluster.node(id), { timeoutMs: PATIENCE_MS });
    const damaged = [];
    for (let n = 0; n < count; n++)
      if (!valueOf(n).equals((await reader.stack(`s${n}`).top()) as Uint8Array)) damaged.push(n);
    t.strictSame(damaged, [], `node ${id}`);
  }
});
