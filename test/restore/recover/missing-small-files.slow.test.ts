// @shares-process
import fs from 'node:fs';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { silent } from '../../../lib/util/logger.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { run } from '../../bin/support/run-command.ts';

t.test('recover saves a whole log, whichever small file is missing beside it', async (t) => {
  const dir = testDir(t);
  const cluster = [`127.0.0.1:${(await freePorts(1))[0]}`];
  const use = async <T>(
    dataDir: string,
    action: (client: Client, node: RaftNode) => Promise<T>,
  ): Promise<T> => {
    const node = await RaftNode.start({ id: 1, cluster, dataDir, logger: silent });
    const client = Client.local(node);
    return action(client, node).finally(() => client.close().finally(() => node.close()));
  };
  await use(`${dir}/whole`, async (client, node) => {
    await client.counter('c').add(1);
    await client.merged.counter('c').add(5);
    node.snapshot();
    await until('the snapshot', () => node.status().snapshotIndex > 0);
    await client.counter('c').add(2);
  });
  fs.cpSync(`${dir}/whole`, `${dir}/replicas/1`, { recursive: true });
  t.match(await run(['recover', `${dir}/replicas`, '--dry-run']), {
    stderr: `node data directories: ${dir}/replicas/1`,
  });
  for (const [i, missing] of [/\/identity$/, /\/(identity|vote|.*\.parity)$/].entries()) {
    const [old, made] = [`${dir}/old${i}`, `${dir}/new${i}`];
    fs.cpSync(`${dir}/whole`, old, { recursive: true, filter: (file) => !missing.test(file) });
    const result = await run([
      'recover',
      old,
      '--cluster',
      cluster[0]!,
      '--id',
      '1',
      '--data',
      made,
      '--yes',
    ]);
    t.equal(result.code, 0, result.stderr);
    t.strictSame(
      await use(made, (client) =>
        Promise.all([client.counter('c').get(), client.merged.counter('c').add(1)]),
      ),
      [3, 6],
    );
  }
});
