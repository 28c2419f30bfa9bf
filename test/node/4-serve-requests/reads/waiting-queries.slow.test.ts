// @shares-process
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { startServer, type Server } from '../../../../lib/server.ts';
import { Client } from '../../../../lib/client.ts';
import { ReadLevel, Status } from '../../../../protocol/constants.ts';
import { MapOp } from '../../../../lib/data/maps/operations.ts';
import { until } from '../../../support/until.ts';
import { Caller } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';

async function startMaps(): Promise<NodeCluster> {
  const cluster = await NodeCluster.start(t, 3, { machineOf: builtInMachine });
  for (const node of cluster.nodes) await node.ready({ timeoutMs: 20_000 });
  return cluster;
}

t.test('a watch continues at another node when its own one ends', async (t) => {
  const cluster = await startMaps();
  const servers = new Map<number, Server>();
  for (const node of cluster.nodes) {
    const server = await startServer({ node, listen: { port: 0 } });
    t.teardown(() => server.close());
    servers.set(node.id, server);
  }
  const addresses = [...servers.values()].map(({ address }) => address);
  const [writer, watcher] = await Promise.all([1, 2].map(() => Client.connect({ addresses })));
  t.teardown(() => Promise.all([writer!.close(), watcher!.close()]));
  const map = writer!.map<number>('m');
  for (let i = 0; i < 20; i++) {
    const events = map.watch(`early ${i}`);
    await map.put(`early ${i}`, i);
    const { value } = await events.next();
    t.match(value, { type: 'put', value: i }, 'a put behind the call of watch is seen');
  }
  const first = await map.put('k', 0);
  const seen: unknown[] = [];
  const watching = (async () => {
    for await (const event of watcher!.map('m').watch('', { after: first - 1 })) {
      if (event.type === 'put') seen.push(event.value);
      if (seen.length === 40) return;
    }
  })();
  for (let i = 1; i < 40; i++) {
    if (i === 20) {
      await until('the first half', () => seen.length === 20);
      const { nodeId } = watcher!.node!;
      await Promise.all([servers.get(nodeId)!.close(), cluster.stop(nodeId)]);
    }
    await map.put('k', i, { timeoutMs: 30_000 });
  }
  await watching;
  t.strictSame(
    seen,
    Array.from({ length: 40 }, (_, i) => i),
    'each change once, in order',
  );
});

t.test('an isolated node does not answer that nothing has changed', async (t) => {
  const cluster = await startMaps();
  const [node] = cluster.nodes;
  const query = [MapOp.changes, 'm', null, 1000, 200];
  t.match(await new Caller(node!).queryAt(ReadLevel.local, ...query), {
    status: Status.ok,
    value: [1000, []],
  });
  await Promise.all([2, 3].map((id) => cluster.stop(id)));
  await until('a node without a leader', () => node!.leader === null);
  t.match(await new Caller(node!).queryAt(ReadLevel.local, ...query), { status: Status.noLeader });
  const last = new Caller(node!).queryAt(ReadLevel.local, MapOp.changes, 'm', null, 1000, 60_000);
  await cluster.stop(1);
  t.match(await last, { status: Status.shuttingDown });
});
