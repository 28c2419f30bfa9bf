// One replica of an app with pipelined pushes and pops. It prints each outcome, and only closes its node on SIGTERM.
import { setTimeout as sleep } from 'node:timers/promises';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { Client, type CordwoodError } from '../../../lib/client.ts';

const [dataDir, name] = process.argv.slice(2) as [string, string];
const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir });
process.once('SIGTERM', () => void node.close());
await node.ready({ timeoutMs: 90_000 });
const client = Client.local(node, { timeoutMs: 90_000 });

// Full speed begins with a line of input, because it would slow down the start of the other replicas.
let pauseMs = 200;
process.stdin.once('data', () => (pauseMs = 0));

let pushes = 0;
const push = (stack: string) => async (): Promise<string> => {
  const value = `${name}:${pushes++}`;
  await client.stack(stack).push(value);
  return `${stack} ${value}`;
};
const pop = async (): Promise<string> =>
  `popped ${String(await client.stack('work').pop({ waitMs: 600_000 }))}`;

async function repeat(step: () => Promise<string>): Promise<void> {
  try {
    for (;;) {
      console.log(await step());
      if (pauseMs > 0) await sleep(pauseMs);
    }
  } catch (error) {
    const { code, outcome } = error as CordwoodError;
    console.log(`failed ${code},${outcome}`);
  }
}

for (const step of [push('work'), push('kept'), pop]) for (let i = 0; i < 8; i++) void repeat(step);
