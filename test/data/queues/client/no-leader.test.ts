// @shares-process
import path from 'node:path';
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { Client } from '../../../../lib/client/index.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { testDir } from '../../../support/test-dir.ts';

t.test('a worker that cannot wait for a job is told why there is no leader', async (t) => {
  const cluster = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const dataDir = path.join(testDir(t), 'data');
  const node = await RaftNode.start({ id: 1, cluster, dataDir, machine: builtInMachine() });
  t.teardown(() => node.close());
  const client = Client.local(node, { timeoutMs: 100 });
  await t.rejects(client.queue('mail').take({ waitMs: 1 }), {
    code: 'NO_LEADER',
    outcome: 'not_applied',
    message: /of 3 voters 2 are needed, and this node reaches 1/,
  });
});
