// What `process.exit` does to acks and commands that are under way.
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { startServer } from '../../../../lib/server/index.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { until } from '../../../support/until.ts';

const { client, node } = await startTestNode({ after: (close) => t.teardown(close) });
const server = await startServer({ node, listen: { host: '127.0.0.1', port: 0 } });
t.teardown(() => server.close());

/** Resolves to what the program has written to stderr. */
function run(task: string): Promise<string> {
  const program = fileURLToPath(new URL('../support/exiting-app.js', import.meta.url));
  return new Promise((resolve) => {
    execFile(process.execPath, [program, task, server.address], (_error, _out, said) => resolve(said));
  });
}

t.test('a close never drops commands in silence', async (t) => {
  for (const task of ['closes', 'closes its node'])
    t.match(await run(task), /CORDWOOD_CALLS_DROPPED.*100 commands/, task);
  t.strictSame([await run('drains'), (await client.queue('drains').status())!.waiting], ['', 100]);
});

t.test('the acks of finished jobs leave with the process', async (t) => {
  const queue = client.queue('works');
  await queue.pushMany([1, 2, 'last']);
  t.equal(await run('works'), '');
  await until('the acks', async () => (await queue.stats())!.totals.done === 3);
});
