// A replica that calls `process.exit` right after its job, as a leader or as a follower.
import { Client, RaftNode } from '../../../../lib/index.ts';
import { PATIENCE_MS, until } from '../../../support/until.ts';

const [task, dataDir] = process.argv.slice(2) as [string, string];
const [role, thread] = [task.split(' ')[0], task.endsWith(' with a thread')];
const node = await RaftNode.start({ autopilot: true, voters: role === 'alone' ? 1 : 3, dataDir, thread });
await node.ready({ timeoutMs: PATIENCE_MS });
const client = Client.local(node, { timeoutMs: PATIENCE_MS });
const queue = client.queue(task);
await queue.push(0);
// A transfer fails if it takes longer than an election timeout, as it can on a busy computer.
if (role === 'leader')
  await until('the leadership', () =>
    client.admin.transferLeadershipTo(node.id).then(
      () => true,
      () => false,
    ),
  );
await queue.work(() => void setImmediate(() => process.exit()));
