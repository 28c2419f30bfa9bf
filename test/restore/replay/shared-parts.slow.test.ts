import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { modulePath } from '../../support/module-path.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { run } from '../../bin/support/run-command.ts';
import machine from '../support/shared-parts-machine.ts';
import { startOnFiles } from '../../support/cluster/one-node.ts';

await t.test('a restore keeps the state of its restore point if --machine reuses its parts', async (t) => {
  const dir = testDir(t);
  const backupTo = { url: `${dir}/backup`, intervalMs: 50 };
  const node = await startOnFiles(t, { dataDir: `${dir}/node`, machine: machine(), backupTo });
  await using server = await startServer({ node, listen: { port: 0 } });
  await using client = Client.local(node);
  await until('the first base', () => node.metrics().backup!.shippedIndex > 0);
  const queue = client.queue('pay');
  await queue.push('waits');
  const to = String(node.status().commitIndex);
  await queue.drop();
  const { commitIndex } = node.status();
  await until('the backup', () => node.metrics().backup!.shippedIndex >= commitIndex);

  const flags = [
    '--to',
    to,
    '--queue',
    'pay',
    '--machine',
    modulePath('test/restore/support/shared-parts-machine.ts'),
  ];
  const { code, stderr } = await run(['restore', backupTo.url, '--addr', server.address, ...flags]);
  t.equal(code, 0, stderr);
  t.equal((await queue.take())?.value, 'waits');
});
