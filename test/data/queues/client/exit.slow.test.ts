// What `process.exit` does to commands that are under way.
import { execFile } from 'node:child_process';
import t from '../../../support/tap.ts';
import { startServer } from '../../../../lib/server.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { modulePath } from '../../../support/module-path.ts';

const { client, node } = await startTestNode({ after: (close) => t.teardown(close) });
const server = await startServer({ node, listen: { host: '127.0.0.1', port: 0 } });
t.teardown(() => server.close());

/** Resolves to what the program has written to stderr. */
function run(task: string): Promise<string> {
  const program = modulePath('test/data/queues/support/exiting-app.ts');
  return new Promise((resolve) => {
    execFile(process.execPath, [program, task, server.address], (_error, _out, said) => resolve(said));
  });
}

t.test('a close sends the pushes that were made before it', async (t) => {
  t.match(await run('closes its node'), /CORDWOOD_CALLS_DROPPED.*100 commands|^all answered$/);
  for (const task of ['closes', 'drains'])
    t.strictSame([await run(task), (await client.queue(task).status())!.waiting], ['', 100], task);
});
