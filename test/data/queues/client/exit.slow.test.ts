// What `process.exit` does to acks and commands that are under way.
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '../../../support/tap.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { startServer } from '../../../../lib/server/index.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { PATIENCE_MS, until } from '../../../support/until.ts';
import { modulePath } from '../../../support/module-path.ts';

const { client, node } = await startTestNode({ after: (close) => t.teardown(close) });
const server = await startServer({ node, listen: { host: '127.0.0.1', port: 0 } });
t.teardown(() => server.close());

/** Resolves to what the program has written to stderr. */
function run(task: string, file = 'exiting-app', where = server.address): Promise<string> {
  const program = modulePath(`test/data/queues/support/${file}.ts`);
  return new Promise((resolve) => {
    execFile(process.execPath, [program, task, where], (_error, _out, said) => resolve(said));
  });
}

t.test('a close never drops commands in silence', async (t) => {
  for (const task of ['closes', 'closes its node'])
    t.match(await run(task), /CORDWOOD_CALLS_DROPPED.*100 commands|^all answered$/, task);
  t.strictSame([await run('drains'), (await client.queue('drains').status())!.waiting], ['', 100]);
});

t.test('the acks of finished jobs leave with the process', async (t) => {
  const queue = client.queue('works');
  await queue.pushMany([1, 2, 'last']);
  t.equal(await run('works'), '');
  await until('the acks', async () => (await queue.stats())!.totals.done === 3);
});

for (const roles of [['alone'], ['follower', 'leader']])
  t.test(`they also leave a process with a node of its own: ${roles.join(', ')}`, async (t) => {
    const dataDir = await mkdtemp(join(tmpdir(), 'cordwood-exit-'));
    const voters = roles.length === 1 ? 1 : 3;
    const start = (): Promise<RaftNode> => RaftNode.start({ autopilot: true, voters, dataDir });
    const nodes = await Promise.all(Array.from({ length: voters }, start));
    t.teardown(async () => {
      await Promise.all(nodes.map((one) => one.close()));
      await rm(dataDir, { recursive: true });
    });
    await Promise.all(nodes.map((one) => one.ready()));
    await nodes.pop()!.close();
    for (const role of roles.flatMap((one) => [one, `${one} with a thread`])) {
      // A single node has only one place, which the program needs.
      if (voters === 1) await nodes.pop()?.close();
      const said = await run(role, 'exiting-replica', dataDir);
      const own = Client.local((nodes[0] ??= await start()), { timeoutMs: PATIENCE_MS });
      await own.whenWritable();
      await t.resolves(
        until(
          `the ack of a program that said "${said}"`,
          async () => (await own.queue(role).stats())!.totals.done === 1,
        ),
        role,
      );
    }
  });
