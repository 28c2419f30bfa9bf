// @shares-process
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client/index.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('in a new cluster, every part works before the last node is started', async (t) => {
  const dir = testDir(t);
  const cluster = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const start = async (id: number): Promise<RaftNode> => {
    const machine = combine({ name: 'jobs', parts: [new QueuePart()] });
    const node = await RaftNode.start({
      id,
      cluster,
      dataDir: path.join(dir, `${id}`),
      machine,
      electionTimeoutMs: 100,
      heartbeatMs: 20,
    });
    t.teardown(() => node.close({ transfer: false }));
    return node;
  };
  const [first] = await Promise.all([start(1), start(2)]);
  const client = Client.local(first, { timeoutMs: 60_000 });
  t.teardown(() => client.close());

  // Two of three are enough for everything, also for what no command has needed before.
  t.equal(await client.queue('mail').push('hello'), 1);
  await start(3);
  t.equal(await client.queue('mail').push('all are there'), 2);
});
