// @shares-process
import t from '../../support/tap.ts';
import type { LogEvents } from '../../../lib/log/log-store.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { Lane } from '../../../protocol/constants.ts';
import { SERVICE, type ServiceDefinition } from '../../../lib/node/4-serve-requests/services/node-service.ts';
import { EarlyEvents } from '../../../lib/node/9-turns/early-events.ts';
import { loggerTo } from '../../../lib/util/logger.ts';
import { pause } from '../../../lib/util/runtime.ts';
import { until } from '../../support/until.ts';
import { MIN_FREE_BYTES } from '../../support/cluster/node-cluster.ts';
import { memoryEnvironment } from '../../support/cluster/memory-environment.ts';
import { freePorts } from '../../support/free-ports.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

/** Starts a node whose log says something while the node is still being put together. */
async function start(disk: MemoryDisk, say: (events: LogEvents) => void): Promise<RaftNode> {
  const [port] = await freePorts(1);
  const open = memoryEnvironment(disk);
  return RaftNode.start(
    {
      id: 1,
      cluster: [`127.0.0.1:${port}`],
      dataDir: 'in memory',
      machine: new StackMachine(),
      minFreeBytes: MIN_FREE_BYTES,
    },
    async (options, resolved, events, startPaging) => {
      const environment = await open(options, resolved, events, startPaging);
      return {
        ...environment,
        connect: (...given) => {
          say(events);
          return environment.connect(...given);
        },
      };
    },
  );
}

t.test('a log that fails before the node exists ends the start', async (t) => {
  const failure = new CordwoodError('LOG_FAILED', 'the disk failed: EIO');
  await t.rejects(
    start(new MemoryDisk(), (events) => {
      events.onFailure(failure);
    }),
    failure,
  );
});

t.test('a node knows its free space although the log reported it before the node existed', async (t) => {
  const node = await start(new MemoryDisk(), (events) => {
    events.onSpace?.({ freeBytes: 100, totalBytes: 1 << 30 });
  });
  t.match(node.status(), { diskLow: true, diskFull: true, diskFreeBytes: 100 });
  await node.close();
});

t.test('damage that was found before the node existed is repaired by a snapshot', async (t) => {
  const disk = new MemoryDisk();
  await (await start(disk, () => undefined)).close();
  const node = await start(disk, (events) => {
    events.onDamage?.({ file: 'log/00000001', offset: 0, reason: 'it does not verify' });
  });
  await until('a new snapshot', () => node.status().snapshotIndex > 0);
  await node.close();
  t.equal(node.failure, null);
});

t.test('a node whose vote becomes durable while its services start still leads', async (t) => {
  let termAtStart = 0;
  const slowStarter: ServiceDefinition = {
    name: 'slow-starter',
    create: (node) => ({
      start: async () => {
        // As a page write does.
        node.wake();
        await pause(node.runtime, 5000);
        termAtStart = node.core.term;
      },
    }),
  };
  const machine = (): StackMachine =>
    Object.defineProperty(new StackMachine(), SERVICE, { value: slowStarter });
  const simulation = new SimulatedCluster({ nodes: 1, machine });
  await simulation.run(20_000);
  t.equal(termAtStart, 1, 'the node has voted during the start');
  const pushed = simulation.client().stack('woodpile').push('oak').catch(String);
  await simulation.run(20_000);
  t.equal(await pushed, 1);
});

t.test('an event about a peer before the start is a fault, and is not dropped', async (t) => {
  const { ofPeers } = new EarlyEvents(loggerTo(() => undefined));
  const events = [
    () => ofPeers.onFrame(2, Lane.control, new Uint8Array(16), 0, 16),
    () => ofPeers.onUp(2, Lane.control),
    () => ofPeers.onDown(2, Lane.control),
    () => ofPeers.onRefused(2),
  ];
  for (const event of events) t.throws(event, /before the node has started/);
});

t.test("a peer's objection before the start is logged", async (t) => {
  const lines: string[] = [];
  const { ofPeers } = new EarlyEvents(loggerTo((_level, _fields, message) => lines.push(message)));
  ofPeers.onTurnedAway!(2, 'UNAUTHENTICATED', 'the certificate has expired');
  t.strictSame(lines, ['the certificate has expired']);
});
