// The program that system-calls.slow.test.ts traces: node cluster-story.ts COMMAND DIRECTORY
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { Client } from '../../../lib/index.ts';
import { TestNode } from '../../support/cluster/test-node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';

const [program, directory] = process.argv.slice(2) as [string, string];
const ports = await freePorts(6);
const cluster = ports
  .slice(3)
  .map((port) => `127.0.0.1:${port}`)
  .join(',');
const args = ['--snapshot-log-mb', '1', '--log-ahead-mb', '0', '--election-timeout-ms', '2000'];
const nodes = [1, 2, 3].map((id) => {
  // With a common parent, one node would sync the name of another's data directory.
  const dir = `${directory}/host-${id}`;
  mkdirSync(dir);
  return new TestNode({
    id,
    clientPort: ports[id - 1]!,
    peerPort: ports[id + 2]!,
    cluster,
    dir,
    args,
    program,
  });
});

/** Waits until all running nodes have stored and applied the leader's log, so that no kill interrupts a write. Returns the leader. */
function settled(): Promise<TestNode> {
  const running = nodes.filter(({ alive }) => alive);
  return until(
    () => `nodes that agree\n${nodes.map((node) => node.logTail()).join('\n')}`,
    async () => {
      if (running.some(({ ready }) => !ready)) return null;
      const all = await Promise.all(running.map((node) => node.status()));
      const leader = all.find((status) => status?.role === 'leader');
      return (
        leader &&
        all.every(
          (status) => status?.appliedIndex === leader.lastIndex && status.durableIndex === leader.lastIndex,
        ) &&
        nodes[leader.id - 1]
      );
    },
  );
}

for (const node of nodes) node.start();
await settled();
const client = await Client.connect({
  addresses: nodes.map(({ address }) => address),
  timeoutMs: PATIENCE_MS,
});

// A push is answered with the new size of its stack. So the response N belongs to the entry that contains `value-N`.
let size = await client.stack('traced').pushMany(new Array<number>(1000).fill(0));
async function push(): Promise<void> {
  const expected = ++size;
  assert.equal(await client.stack('traced').push(`value-${expected}`), expected);
}

async function pushOverHttp({ url }: TestNode): Promise<void> {
  const body = `traced,value-${++size}`;
  const request = { method: 'POST', body, headers: { 'Idempotency-Key': `key-${size}` } };
  await until('a push over HTTP', async () => (await fetch(`${url}/sPush`, request)).ok);
}

/** Pushes ten values: alone, while other writes are in flight, and through a follower. */
async function pushTen(): Promise<void> {
  for (let i = 0; i < 3; i++) await push();
  const overlapping = [];
  for (let i = 0; i < 5; i++) {
    overlapping.push(push());
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  await Promise.all(overlapping);
  for (const node of nodes.filter(({ alive }) => alive).slice(0, 2)) await pushOverHttp(node);
}

await pushTen();

// With two nodes, each response needs both disks. The killed node begins a new segment when it returns.
const first = await settled();
await first.kill();
await pushTen();
first.start();
await settled();
await pushTen();

// The others fill a segment and compact their logs, so that this node needs a snapshot.
const second = await settled();
await second.kill();
for (let i = 0; i < 10; i++) {
  if (i > 1) await client.stack('filler').pop();
  await client.stack('filler').push('x'.repeat(450_000));
}
await pushTen();
second.start();
await settled();
await pushTen();

await client.close();
await Promise.all(nodes.map((node) => node.kill()));
