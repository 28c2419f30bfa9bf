// `cordwood resume` with a program's own machine, which may lack namespaces, maps or queues.
import { createWriteStream } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import t from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { combine, type CombineOptions, LockPart, MapPart, QueuePart } from '../../../lib/primitives.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { testDir } from '../../support/test-dir.ts';

const ADDRESS = '127.0.0.1:1';
const host = new CommandHost();
t.teardown(() => host.close());
const dir = testDir(t);

type Cordwood = (...args: string[]) => ReturnType<CommandHost['run']>;

/** Backs up a node after `fill`, and calls `use` with the node that is restored from that. */
async function afterRestore(
  name: string,
  parts: () => CombineOptions['parts'],
  fill: (client: Client) => Promise<unknown>,
  use: (cordwood: Cordwood, client: Client) => Promise<void>,
): Promise<void> {
  const [old, backup, restored] = [`${dir}/${name}-old`, `${dir}/${name}.backup`, `${dir}/${name}`];
  const start = (dataDir: string): Promise<RaftNode> => {
    const machine = combine({ name: 'app', parts: parts() });
    return RaftNode.start({ id: 1, cluster: [ADDRESS], peerListen: '127.0.0.1:0', dataDir, machine });
  };
  {
    await using node = await start(old);
    await using client = Client.local(node, { timeoutMs: 60_000 });
    await fill(client);
    await pipeline(await node.backup(), createWriteStream(backup));
  }
  await host.run(['restore', backup, '--cluster', ADDRESS, '--id', '1', '--data', restored]);
  await using node = await start(restored);
  await using server = await startServer({ node, listen: { port: 0 } });
  await using client = Client.local(node, { timeoutMs: 60_000 });
  await use((...args) => host.run([...args, '--addr', server.address, '--timeout', '60s']), client);
}

const pushJob = (client: Client): Promise<unknown> => client.queue('mail').push('job');

await t.test('without namespaces, it resumes the queues', async (t) => {
  const parts = () => [new QueuePart(), new MapPart()];
  await afterRestore('maps', parts, pushJob, async (cordwood, client) => {
    t.equal(await client.queue('mail').take(), undefined, 'the queue is paused');
    t.match(await cordwood('resume'), { code: 0, stdout: /^resumed the queue mail/ });
    t.match(await client.queue('mail').take(), { value: 'job' });
  });
});

await t.test('without maps, it fails, and names the command that resumes a queue', async (t) => {
  const parts = () => [new QueuePart()];
  await afterRestore('queues', parts, pushJob, async (cordwood, client) => {
    t.equal(await client.queue('mail').take(), undefined, 'the queue is paused');
    t.match(await cordwood('resume'), { code: 3, stderr: /no maps.*cordwood queue resume NAME/ });
    await cordwood('queue', 'resume', 'mail');
    t.match(await client.queue('mail').take(), { value: 'job' });
  });
});

await t.test('without queues, there is nothing to resume', async (t) => {
  const parts = () => [new LockPart()];
  const fill = (client: Client): Promise<unknown> => client.whenWritable();
  await afterRestore('locks', parts, fill, async (cordwood) => {
    t.match(await cordwood('resume'), { code: 0, stdout: /^no queue is recorded/ });
  });
});
