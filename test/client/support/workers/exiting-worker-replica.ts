// A replica that calls `process.exit` right after its value, as a leader or as a follower.
import { Client, RaftNode } from '../../../../lib/index.ts';
import { PATIENCE_MS, until } from '../../../support/until.ts';
import { KINDS } from './kinds.ts';

const [kindName, task, dataDir] = process.argv.slice(2) as [string, string, string];
const kind = KINDS.find(({ name }) => name === kindName)!;
const [role, thread] = [task.split(' ')[0], task.endsWith(' with a thread')];
const node = await RaftNode.start({ autopilot: true, voters: role === 'alone' ? 1 : 3, dataDir, thread });
await node.ready({ timeoutMs: PATIENCE_MS });
const client = Client.local(node, { timeoutMs: PATIENCE_MS });
await kind.add(client, task, [0]);
// A transfer fails if it takes longer than an election timeout, as it can on a busy computer.
if (role === 'leader')
  await until('the leadership', () =>
    client.admin.transferLeadershipTo(node.id).then(
      () => true,
      () => false,
    ),
  );
await kind.work(client, task, () => void setImmediate(() => process.exit()));
