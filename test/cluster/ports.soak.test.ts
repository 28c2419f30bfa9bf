// Many or difficult clients at the ports of real nodes. `npm run chaos:ports` does the same with thousands of them.
import t from '../support/tap.ts';
import { frozenNode } from './chaos/ports/frozen-node.ts';
import { limitedClient } from './chaos/ports/limited-client.ts';
import { returningClients } from './chaos/ports/returning-clients.ts';
import { slowBackup } from './chaos/ports/slow-backup.ts';
import { unfinishedHandshakes } from './chaos/ports/unfinished-handshakes.ts';

t.test('all clients come back over TLS when their leader has died, and every push runs once', async (t) => {
  const { pushes, values } = await returningClients(60, 1);
  t.equal(values, pushes);
});

t.test('handshakes that nobody finishes keep out neither clients nor admins nor nodes', async (t) => {
  const { open, refused, answered } = await unfinishedHandshakes(300, 4);
  t.equal(open, 300);
  t.ok(refused > 0, `${refused} certificates refused`);
  t.ok(answered > 0, `${answered} calls answered meanwhile`);
});

t.test('a backup that is read slowly is complete, and does not fill the memory of the node', async (t) => {
  // Pieces that have been sent remain until V8 collects them, which it begins at 64 MiB. Half of the backup must be well above that.
  const megabytes = 320;
  const options = { nodes: 1, megabytes, bytesPerSecond: 4_000_000, slowBytes: 8 << 20 };
  const { bytes, isWhole, grownBytes, grownWhileSlowBytes, lost } = await slowBackup(options);
  t.ok(isWhole);
  t.equal(lost, 0, 'a cluster made from it has everything');
  t.ok(bytes > megabytes << 20);
  t.ok(grownWhileSlowBytes < 48 << 20, `${grownWhileSlowBytes} bytes more memory while the reader was slow`);
  t.ok(grownBytes < bytes / 2, `${grownBytes} bytes more memory`);
});

t.test('a node that stood still answers again, with the help of the leader', async (t) => {
  // Long enough for the other nodes to give up their connections with it.
  const { answeredMs } = await frozenNode({ rounds: 1, frozenMs: 2_000, encrypted: true });
  t.equal(answeredMs.length, 1);
});

t.test('only the client that sends too much is held back', async (t) => {
  const { heldBack, answered, allowed, others } = await limitedClient(200, 100);
  t.strictSame(Object.keys(heldBack), ['greedy']);
  t.ok(heldBack['greedy']! > 0);
  t.ok(answered > 0);
  t.ok(answered <= allowed, `${answered} calls, and ${allowed} were allowed`);
  t.equal(others.length, 3);
});
