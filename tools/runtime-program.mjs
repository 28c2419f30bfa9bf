// What `npm run test:runtimes` runs on each runtime, in a project that has installed the package and has certificates
// in `certs`. Its argument is a directory for data.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { Client, RaftNode, StackMachine, defineMachine } from 'cordwood';
import { startServer } from 'cordwood/server';

const [, , data] = process.argv;

async function freeAddress() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  server.close();
  await once(server, 'close');
  return `127.0.0.1:${port}`;
}

const counter = () =>
  defineMachine({
    name: 'counter',
    version: 1,
    initial: () => ({ total: 0 }),
    apply: (state, by) => (state.total += by),
    query: (state) => state.total,
  });

/** Runs `use` with a client that is connected over TCP to a node of its own, then closes everything. */
async function withNode(cluster, dataDir, machine, use) {
  const node = await RaftNode.start({ id: 1, cluster, dataDir, machine });
  await node.ready();
  const server = await startServer({ node, listen: { host: '127.0.0.1', port: 0 } });
  const client = await Client.connect({ addresses: [server.address] });
  await use(client);
  await client.close();
  await server.close();
  await node.close();
}

const stacks = [await freeAddress()];
await withNode(stacks, path.join(data, 'stacks'), new StackMachine(), async (client) => {
  await Promise.all(Array.from({ length: 1000 }, (_, id) => client.stack('jobs').push({ id })));
  assert.deepEqual(await client.stack('jobs').pop(), { id: 999 });
});
await withNode(stacks, path.join(data, 'stacks'), new StackMachine(), async (client) => {
  assert.deepEqual(await client.stack('jobs').pop(), { id: 998 }, 'what was pushed is there after a restart');
});
await withNode([await freeAddress()], path.join(data, 'counter'), counter(), async (client) => {
  assert.equal(await client.send(2), 2);
  assert.equal(await client.ask(null), 2);
});

// Three nodes: plain and encrypted connections between them, the snapshot thread, and the journal of merged data.
const cluster = [await freeAddress(), await freeAddress(), await freeAddress()];
for (const life of [1, 2]) {
  const start = (id) =>
    RaftNode.start({
      id,
      cluster,
      dataDir: path.join(data, `node${id}`),
      machine: new StackMachine(),
      tls: life === 1 ? undefined : { certs: `certs/node${id}`, peers: 'require', loopback: true },
    });
  const nodes = await Promise.all([1, 2, 3].map(start));
  await Promise.all(nodes.map((node) => node.ready()));
  const client = Client.local(nodes[0]);
  for (let i = 0; i < 50; i++) await client.stack('large').push(new Uint8Array(20_000));
  assert.equal(await client.stack('large').size(), 50 * life);
  assert.equal(await client.merged.counter('likes').add(1), life);
  const { snapshotIndex } = nodes[0].status();
  assert.equal(snapshotIndex > 0, life > 1, 'the second life begins with a snapshot');
  nodes[0].snapshot();
  while (nodes[0].status().snapshotIndex === snapshotIndex) await setTimeout(10);
  await client.close();
  await Promise.all(nodes.map((node) => node.close()));
}

// Bun has another TLS library, which rejects some options that OpenSSL accepts. A server on Deno cannot accept TLS clients.
if (!('Deno' in globalThis)) {
  const secured = await RaftNode.start({
    id: 1,
    cluster: [await freeAddress()],
    dataDir: path.join(data, 'secured'),
    machine: new StackMachine(),
  });
  const server = await startServer({ node: secured, listen: { port: 0 }, tls: { certs: 'certs/node1' } });
  const client = await Client.connect({
    addresses: [`localhost:${server.port}`],
    tls: { ca: 'certs/ca/ca.crt' },
  });
  assert.equal(await client.stack('jobs').push('encrypted'), 1);
  await client.close();
  await server.close();
  await secured.close();
}
console.log('everything is closed');
