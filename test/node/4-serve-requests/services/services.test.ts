// @shares-process
import t from '../../../support/tap.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { defineMachine } from '../../../../lib/machine/index.ts';
import { RaftNode } from '../../../../lib/node/node.ts';
import type {
  NodeService,
  ServiceDefinition,
} from '../../../../lib/node/4-serve-requests/services/node-service.ts';
import { info } from '../../../../lib/util/finding.ts';
import { Client } from '../../../../lib/client.ts';
import { until } from '../../../support/until.ts';
import { memoryEnvironment } from '../../../support/cluster/memory-environment.ts';

function start(...services: ServiceDefinition[]): Promise<RaftNode> {
  const machine = defineMachine({ name: 'none', collections: {}, commands: {} });
  // The node's own timers are too long to cause the turn that a service asks for.
  const timers = { heartbeatMs: 3_600_000, electionTimeoutMs: 7_200_000 };
  const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir: 'in memory', machine, ...timers, services };
  return RaftNode.start(options, memoryEnvironment(new MemoryDisk()));
}

t.test(
  'a service is started, gets the turns that it asks for, answers, and is stopped in order',
  async (t) => {
    const calls: string[] = [];
    const note = (call: string) => async (): Promise<void> => void calls.push(call);
    let dueMs = Infinity;
    const node = await start({
      name: 'alarm',
      create: ({ loop }): NodeService => ({
        start: note('start'),
        adminOps: {
          ringIn: {
            right: 'admin',
            fields: ['ms'],
            run: (request) => ({ dueMs: (dueMs = loop.now + request.integer('ms')) }),
          },
        },
        nextTurnMs: () => dueMs,
        turn(nowMs) {
          if (nowMs < dueMs) return;
          dueMs = Infinity;
          calls.push('ring');
        },
        findings: () => [info('node', 'SETUP', calls.join())],
        leave: note('leave'),
        stop: () => void calls.push('stop'),
        close: note('close'),
      }),
    });
    t.teardown(() => node.close());
    await Client.local(node).requestWriter.admin({ op: 'ringIn', ms: 50 }, 'adminQuery', undefined);
    await until('the turn', () => calls.includes('ring'));
    t.ok(node.explain().findings.some(({ message }) => message === 'start,ring'));
    await node.close();
    t.strictSame(calls, ['start', 'ring', 'leave', 'stop', 'close']);
  },
);

t.test('a service that cannot start fails the start of its node, and the others are closed', async (t) => {
  let isClosed = false;
  const first = { name: 'first', create: () => ({ close: async () => void (isClosed = true) }) };
  const second = { name: 'second', create: () => ({ start: () => Promise.reject(new Error('no files')) }) };
  await t.rejects(start(first, second), /no files/);
  t.ok(isClosed);
});
