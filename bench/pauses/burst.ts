/** `npm run bench -- pauses burst`: the longest stall of the event loop while a node executes a burst of slow commands. */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { Client, collection, defineMachine, RaftNode } from '../../lib/engine.ts';
import { Arguments } from '../support/arguments.ts';
import { grouped, hardware } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';

const USAGE = `
npm run bench -- pauses burst [options]

  --commands=2000  slow commands that are sent at once
  --command-ms=3   how long each of them blocks the thread
  --data=DIR       where the node's data goes

Before the burst, the node executes 20 slow commands, and then as many quick ones as the burst has.
`;

const args = new Arguments(USAGE, { commands: '2000', 'command-ms': '3', data: '' });
const commands = args.number('commands', 1);
const commandMs = args.number('command-ms');
const never = new Int32Array(new SharedArrayBuffer(4));
const machine = defineMachine({
  name: 'burst',
  collections: { unused: collection() },
  commands: { quick: () => 'done', slow: () => Atomics.wait(never, 0, 0, commandMs) },
});
const dataDir = scratchDirectory(args.text('data'));
await using node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir, machine });
await node.ready();
await using client = Client.local(node, { timeoutMs: 600_000 });
const send = (name: string, length: number): Promise<unknown> =>
  Promise.all(Array.from({ length }, () => client.send([name])));

await send('slow', 20);
await send('quick', commands);
const stalls = monitorEventLoopDelay({ resolution: 1 });
stalls.enable();
await delay(10);
const startedMs = performance.now();
await send('slow', commands);
const tookMs = performance.now() - startedMs;
await delay(10);
stalls.disable();
process.stdout.write(
  `${grouped(commands)} commands in ${grouped(Math.round(tookMs))} ms, longest stall ${(stalls.max / 1e6).toFixed(1)} ms. ${hardware()}\n`,
);
