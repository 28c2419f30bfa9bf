// What version 0.3.0 has stored after a loss still opens.
import t from '../../../support/tap.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { CommandHost } from '../../../bin/support/run-command.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';
import { itemOf } from '../../support/damaged-directory.ts';
import { unpack } from '../../support/packed-files.ts';

const dir = testDir(t);
unpack('losses-0.3.0', dir);

function opens(
  name: string,
  check: (client: Client, test: Pick<typeof t, 'match' | 'rejects' | 'strictSame'>) => Promise<unknown>,
): void {
  t.test(name, async (t) => {
    const cluster = [name.startsWith('recovered') ? '127.0.0.1:1' : '127.0.0.1:0'];
    const node = await RaftNode.start({
      id: 1,
      cluster,
      peerListen: '127.0.0.1:0',
      dataDir: `${dir}/${name}`,
    });
    const client = Client.local(node, { timeoutMs: 60_000 });
    try {
      t.equal(await client.counter('kept').get(), 1);
      await check(client, t);
    } finally {
      await client.close();
      await node.close();
    }
  });
}

const jobsOf = async (client: Client): Promise<unknown[]> =>
  (await client.queue('q').takeMany(9)).map(({ value }) => value);

opens('undone', async (client, t) => t.match(JSON.stringify(await client.admin.explain()), /undone-7-/));
opens('without-values', async (client, t) => t.strictSame(await jobsOf(client), ['next']));
opens('recovered-entries', async (client, t) =>
  t.strictSame(await jobsOf(client), ['early', 'cancelled', 'next']),
);

t.test('a command that 0.3.0 has left to the nodes to drop waits until recover lists it', async (t) => {
  const [old, address] = [`${dir}/recovered-pages`, '127.0.0.1:1'];
  const node = await RaftNode.start({
    id: 1,
    cluster: [address],
    peerListen: '127.0.0.1:0',
    electionTimeoutMs: 200,
    dataDir: old,
  });
  const waits = (): boolean => JSON.stringify(node.explain()).includes('may have been acknowledged');
  await until('the node waits', waits).finally(() => node.close());
  const host = new CommandHost();
  t.teardown(() => host.close());
  const flags = ['--cluster', address, '--id', '1', '--data', `${dir}/recovered-again`, '--yes'];
  t.match(await host.run(['recover', old, ...flags]), { code: 0, stdout: /DROPPED: entry .*undone/ });
});
opens('recovered-again', async (client, t) => {
  await t.rejects(client.map('stock').get(itemOf(150)), { code: 'DATA_LOST' });
  t.match(await client.map('stock').get(itemOf(0)), itemOf(0));
});
