import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { CommandHost } from '../../bin/support/run-command.ts';

t.test('merged data can be used from the shell', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const server = await startServer({ node: await cluster.leader(), listen: { port: 0 } });
  const host = new CommandHost();
  t.teardown(async () => {
    await host.close();
    await server.close();
  });
  const run = async (...args: string[]): Promise<[code: number | null, output: string]> => {
    const { code, stdout, stderr } = await host.run(['merged', ...args], { CORDWOOD_ADDR: server.address });
    return [code, stdout + stderr];
  };
  t.strictSame(await run('add', 'likes'), [0, '1\n']);
  t.strictSame(await run('add', 'likes', '4', '--idempotency-key', 'k'), [0, '5\n']);
  t.strictSame(await run('add', 'likes', '4', '--idempotency-key', 'k'), [0, '5\n']);
  t.strictSame(await run('value', 'likes', '--json'), [0, '{"value":5,"unheard":[]}\n']);
  t.match(await run('add', 'likes', 'one'), [2, /must be a whole number/]);

  t.strictSame(await run('insert', 'tags', 'new'), [0, 'added\n']);
  t.strictSame(await run('insert', 'tags', 'new'), [0, 'there already\n']);
  t.strictSame(await run('has', 'tags', 'new'), [0, 'yes\n']);
  t.strictSame(await run('members', 'tags'), [0, 'new\n']);
  t.strictSame(await run('remove', 'tags', 'new'), [0, 'removed\n']);
  t.match(await run('has', 'tags', 'new'), [1, /^cordwood: NOT_FOUND there is no "new" in "tags"/]);

  t.strictSame(await run('put', 'settings', 'ann', '[1,2]', '--json-value'), [0, 'put\n']);
  t.strictSame(await run('get', 'settings', 'ann'), [0, '[1,2]\n']);
  t.strictSame(await run('entries', 'settings'), [0, 'ann\t[1,2]\n']);
  t.strictSame(await run('delete', 'settings', 'ann'), [0, 'deleted\n']);
  t.match(await run('get', 'settings', 'ann'), [1, /NOT_FOUND/]);

  t.strictSame(await run('list'), [0, '5\tlikes\n']);
  t.strictSame(await run('drop', 'counter', 'likes'), [0, 'deleted\n']);
  t.strictSame(await run('list', 'counter'), [0, '']);
});
