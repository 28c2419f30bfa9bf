import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { CounterPart } from '../../../../lib/data/counters/state/counter-part.ts';
import { combine, defineMachine } from '../../../../lib/index.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import { processMemory } from '../../../../lib/node/0-base/process-memory/process-memory.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import { SimMemory } from '../../../../lib/testing/cluster/sim-memory.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeOpenSession } from '../../../../protocol/client/client-codec.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { hearReports } from '../../support/hear-reports.ts';
import { Pretended, Unpaged } from '../../support/pretended-memory.ts';
import { testDir } from '../../../support/test-dir.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const MIB = 1 << 20;
const FULL = { code: 'MEMORY_FULL', outcome: 'not_applied' };
const codesOf = (node: RaftNode): string[] => node.explain().findings.map(({ code }) => code);

t.test('one voter whose memory is full stops growth, and nothing else', async (t) => {
  const rams = [1, 2, 3].map(() => new Pretended());
  const cluster = await NodeCluster.start(t, 3, {
    ramOf: (id) => rams[id - 1],
    electionTimeoutMs: 400,
    machineOf: () => new Unpaged(),
  });
  const leader = await cluster.leader();
  await using client = Client.local(leader);
  // So much that the memory of the process can be that of the data.
  for (let i = 0; i < 5; i++) await client.stack('big').push(Buffer.alloc(MIB));
  const other = cluster.node((leader.id % 3) + 1);
  const ram = rams[other.id - 1]!;
  t.equal(ram.collections, 0, 'far from the limit, nothing is collected');

  ram.garbage = 300 * MIB;
  await until('a collection', () => ram.garbage === 0);
  t.match(other.metrics().memory, { full: false, limitBytes: 400 * MIB }, 'garbage is no data');

  ram.live.buffers = 120 * MIB;
  await until('the warning', () => codesOf(other).includes('MEMORY_LOW'));
  await client.stack('s').push(1);

  ram.live.buffers = 150 * MIB;
  await until('the leader to know', () => codesOf(leader).includes('MEMORY_FULL'));
  await t.rejects(client.stack('s').push(2), {
    ...FULL,
    message: new RegExp(`memory of node ${other.id} is full`),
  });
  await using newcomer = Client.local(other);
  t.equal(await newcomer.stack('s').pop(), 1);

  ram.live.buffers = 0;
  await until('room', () => !codesOf(leader).includes('MEMORY_FULL'));
  t.equal(await client.stack('s').push(3), 1);
});

t.test('a learner whose memory is full stops nobody but itself', async (t) => {
  const rams = [1, 2, 3].map(() => new Pretended());
  const options = {
    ramOf: (id: number) => rams[id - 1],
    electionTimeoutMs: 400,
    machineOf: () => new Unpaged(),
  };
  const cluster = await NodeCluster.start(t, 3, options);
  const leader = await cluster.leader();
  await using client = Client.local(leader);
  await until('the leader to hear all voters', () => leader.explain().healthy);
  const learner = cluster.node((leader.id % 3) + 1);
  await client.admin.set({ voters: [1, 2, 3].filter((id) => id !== learner.id), learners: [learner.id] });
  for (let i = 0; i < 10; i++) await client.stack('big').push(Buffer.alloc(MIB));
  let hasReported = false;
  hearReports(cluster, leader.id, (_, { memoryFull }) => (hasReported ||= memoryFull === true));
  rams[learner.id - 1]!.live.buffers = 150 * MIB;
  await until('the leader to know', () => hasReported);
  t.equal(await client.stack('s').push(1), 1);
  t.equal(learner.failure, null);
  rams[learner.id - 1]!.live.buffers = 300 * MIB;
  await until('the learner to stop', () => learner.failure);
  t.match(learner.failure, {
    code: 'MEMORY_FULL',
    message: /does not fit into this learner's memory of 400 MiB/,
  });
  t.equal(await client.stack('s').push(2), 2);
});

t.test('the last of the reserve is kept for short commands', async (t) => {
  const ram = new SimMemory();
  const options = {
    ramOf: () => ram,
    electionTimeoutMs: 400,
    machineOf: builtInMachine,
  };
  const node = await (await NodeCluster.start(t, 1, options)).leader();
  await using client = Client.local(node);
  const queue = client.queue('reports');
  await queue.pushMany([1, 2], { keepResultMs: 3_600_000 });
  ram.fill();
  await until('the node to know', () => codesOf(node).includes('MEMORY_FULL'));
  await (await queue.take())!.finish(Buffer.alloc(5000));
  ram.imposedFill = 1.1;
  const job = (await queue.take())!;
  await t.rejects(job.finish(Buffer.alloc(5000)), FULL);
  await t.resolves(queue.drop());
});

t.test('sessions that their clients have left behind are closed when memory is short', async (t) => {
  const ram = new SimMemory();
  ram.limitBytes = () => 8 * MIB;
  const node = await (await NodeCluster.start(t, 1, { ramOf: () => ram, electionTimeoutMs: 50 })).leader();
  await using client = Client.local(node);
  await client.stack('s').push(1);
  const frames = new ByteWriter(1024);
  for (let i = 0; i < 1000; i++) encodeOpenSession(frames, i);
  node.submit(frames.buffer, 0, frames.position, { out: new ByteWriter(1024), flush: () => undefined });
  await until('the sessions', () => node[INTERNALS].state.sessionCount === 1001);
  ram.imposedFill = 0.9;
  await until('most of them to be closed', () => node[INTERNALS].state.sessionCount < 200);
  t.equal(await client.stack('s').push(2), 2);
});

const inHeap = (namesRoom = true): StateMachine =>
  defineMachine({
    name: 'texts',
    version: 1,
    initial: () => ({ texts: [] as string[] }),
    apply: (state, command: string) =>
      command === 'clear' ? (state.texts = []).length : state.texts.push(command),
    query: ({ texts }) => texts.length,
    makesRoom: namesRoom ? (command) => command === 'clear' : undefined,
  });

t.test('the memory of the program around a small state counts only once', async (t) => {
  const ram = new Pretended();
  const cluster = await NodeCluster.start(t, 1, {
    ramOf: () => ram,
    electionTimeoutMs: 400,
    machineOf: () => inHeap(),
  });
  const node = await cluster.leader();
  await using client = Client.local(node);
  await client.send('a');
  ram.live.heap = 200 * MIB;
  await until('a second look', () => ram.collections > 0 && node.metrics().memory!.fill < 0.8);
  t.equal(await client.send('b'), 2);
});

const KINDS = {
  'a state in buffers': {
    machineOf: (): StateMachine => new Unpaged(),
    add: (client: Client) => client.stack('s').push(Buffer.alloc(MIB / 2)),
    clear: (client: Client) => client.stack('s').drop(),
  },
  'a state in the heap': {
    machineOf: () => inHeap(),
    add: (client: Client) => client.send('x'.repeat(MIB / 2)),
    clear: (client: Client) => client.send('clear'),
  },
  'a machine that does not say which commands make room': {
    machineOf: () => combine({ name: 'texts', base: inHeap(false), parts: [new CounterPart()] }),
    add: (client: Client) => client.send('x'.repeat(MIB / 2)),
    clear: (client: Client) => client.send('clear'),
  },
};

for (const [kind, { machineOf, add, clear }] of Object.entries(KINDS))
  t.test(`real memory is full before its limit, and free at once when cleared: ${kind}`, async (t) => {
    const real = processMemory();
    real.collect();
    const atStart = real.held();
    const limitBytes = atStart.heap + atStart.buffers + 200 * MIB;
    const dataDir = testDir(t);
    const [port] = await freePorts(1);
    await using node = await RaftNode.start({
      id: 1,
      cluster: [`127.0.0.1:${port}`],
      dataDir,
      machine: machineOf(),
      maxMemoryBytes: limitBytes,
    });
    await using client = Client.local(node);
    let added = 0;
    const fill = async (): Promise<void> => {
      for (; added < 200; added++) await add(client);
    };
    await t.rejects(fill(), FULL);
    t.ok(added > 20 && added < 110, `${added / 2} MiB fit, with room for a second copy`);
    await until('no snapshot to hold the data', () => !node.metrics().snapshots.running);
    await clear(client);
    await t.resolves(add(client));
  });

// This comes last, because the tests of real memory would take the data that it leaves for a part of their limit.
t.test(
  'the heap of the program around built-in data counts only once, however much data there is',
  async (t) => {
    const ram = new Pretended();
    const options = {
      ramOf: () => ram,
      electionTimeoutMs: 400,
      machineOf: builtInMachine,
    };
    const node = await (await NodeCluster.start(t, 1, options)).leader();
    await using client = Client.local(node);
    for (let i = 0; i < 8; i++) await client.stack('big').push(Buffer.alloc(MIB));
    ram.live = { heap: 150 * MIB, buffers: 20 * MIB };
    await until('a look', () => node.metrics().memory!.heldBytes === 170 * MIB);
    t.equal(await client.stack('s').push(1), 1);
    t.notOk(codesOf(node).includes('MEMORY_LOW'));
  },
);
