// A program that calls `process.exit` as early as it can.
import { Client } from '../../../../lib/client.ts';

const [task, address] = process.argv.slice(2) as [string, string];
const own =
  task === 'closes its node'
    ? await (await import('../../../../lib/testing/test-node.ts')).startTestNode()
    : null;
const client = own?.client ?? (await Client.connect({ addresses: [address], connectTimeoutMs: 60_000 }));
const queue = client.queue(task);

const pushes = Array.from({ length: 100 }, (_, i) => queue.push(i));
// A closing node still commits what has reached it.
if (own !== null)
  Promise.all(pushes).then(
    () => process.stderr.write('all answered'),
    () => undefined,
  );
if (task === 'drains') await client.drain();
await own?.node.close();
await (own ?? client).close();
process.exit();
