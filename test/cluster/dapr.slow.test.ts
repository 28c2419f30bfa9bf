// A sidecar's requests while the leader dies, or nobody answers: all or nothing, and once.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t from '../support/tap.ts';
import { loadGrpc } from '../../lib/extensions/dapr/grpc.ts';
import { serveDapr } from '../../lib/extensions/dapr/serve-dapr.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { type Answer, Sidecar } from '../extensions/dapr/support/sidecar.ts';

t.test('three nodes', async (t) => {
  const cluster = await TestCluster.start(t);
  const client = await cluster.client({ timeoutMs: 60_000 });
  const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-dapr-'));
  const socket = path.join(directory, 'c.sock');
  const options = {
    grpc: await loadGrpc(),
    client: Promise.resolve(client),
    socket,
    mode: 0o600,
    log: () => undefined,
  };
  const server = await serveDapr(options);
  const dapr = new Sidecar(socket, 'store');
  t.teardown(async () => {
    dapr.close();
    await server.close();
    rmSync(directory, { recursive: true });
  });
  const get = async (key: string): Promise<{ text: string; etag: { value: string } }> => {
    const { data, etag } = await dapr.call('StateStore/Get', { key });
    return { text: data.toString(), etag };
  };
  const setting = (key: string, value: string, more: object = {}): object => ({
    set: { key, value: Buffer.from(value), ...more },
  });

  await t.test('kill -9 of the leader in the middle of transactions', async (t) => {
    const leader = await cluster.settled();
    const keys = ['a', 'b', 'c'];
    const run = (n: number): Promise<Answer> =>
      dapr.call('TransactionalStateStore/Transact', {
        operations: [
          ...keys.map((key) => setting(key, String(n))),
          setting(`n-${n}`, 'x', { options: { concurrency: 1 } }),
        ],
      });
    let done = 0;
    const all = Array.from({ length: 300 }, (_, n) =>
      run(n).then(() => {
        if (++done === 50) void leader.kill();
      }),
    );
    // Each makes an entry that must be new: one that ran twice would fail.
    await Promise.all(all);
    const texts = new Set((await Promise.all(keys.map(get))).map(({ text }) => text));
    t.equal(texts.size, 1, 'all three are from the same transaction');
    t.equal(await client.map('dapr:store').count('n-'), 300);
    leader.start();
    await cluster.settled();
  });

  await t.test('a request that Dapr repeats because it got no answer runs once', async (t) => {
    await dapr.call('StateStore/Set', { key: 'etag', value: Buffer.from('1') });
    const { etag } = await get('etag');
    const request = { key: 'etag', value: Buffer.from('2'), etag };
    for (const node of cluster.nodes) node.freeze();
    await t.rejects(dapr.call('StateStore/Set', request, 300), { code: 4 }, 'the sidecar gives up');
    const repeated = dapr.call('StateStore/Set', request);
    for (const node of cluster.nodes) node.thaw();
    await repeated;
    t.equal((await get('etag')).text, '2');
    // The same again is another request.
    await t.rejects(dapr.call('StateStore/Set', request), { code: 9 });
  });
});
