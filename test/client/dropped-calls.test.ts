// Which commands a close warns of.
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { startOneNode } from '../support/cluster/one-node.ts';
import { expectWarnings } from '../support/expect-warnings.ts';
import { until } from '../support/until.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');
const node = await startOneNode(t);
let warnings = 0;
process.on('warning', ({ code }: NodeJS.ErrnoException) => {
  if (code === 'CORDWOOD_CALLS_DROPPED') warnings++;
});

/** Closes a client that has a call in flight, and resolves to whether that has caused the warning. */
async function warnsAtClose(client: Client): Promise<boolean> {
  const before = warnings;
  await until('a call is in flight', () => client.outstanding > 0);
  await client.close();
  await setImmediate();
  return warnings > before;
}

t.test('a close warns of the commands of the program, and not of renewals', async (t) => {
  const [renewing, writing] = [Client.local(node), Client.local(node)];
  await renewing.map('m').keep('a', 1, { ttlMs: 1000 });
  t.intercept(node, 'submit', { value: () => undefined });
  t.notOk(await warnsAtClose(renewing));
  const refused = t.rejects(writing.map('m').put('b', 1), { code: 'CLOSED' });
  t.ok(await warnsAtClose(writing));
  await refused;
});

t.test('nor of the command that ends the hold of a failed transaction', async (t) => {
  const client = Client.local(node);
  await using rival = Client.local(node);
  let wins = 0;
  const losing = client.transaction(
    async (tx) => {
      await tx.counter('c').get();
      await rival.counter('c').add(1, { idempotencyKey: `${++wins}` });
      tx.counter('c').add(1);
    },
    { maxAttempts: 3 },
  );
  await t.rejects(losing, { code: 'CONFLICT' });
  t.equal(client.outstanding, 1);
  const before = warnings;
  await client.close();
  await setImmediate();
  t.equal(warnings, before);
});

t.test('the warning says whether the commands may have run', async (t) => {
  const [unsent, sent] = [Client.local(node), Client.local(node)];
  await sent.stack('s').push(1);
  const submitted = t.capture(node, 'submit');
  const unknown = t.rejects(sent.stack('s').pop(), { code: 'CLOSED', outcome: 'unknown' });
  await until('the pop is sent', () => submitted.calls.length > 0);
  const refused = t.rejects(unsent.stack('s').pop(), { code: 'CLOSED', outcome: 'not_applied' });
  for (const [client, message] of [
    [unsent, /^1 command did not run/],
    [sent, /^1 command had no response/],
  ] as const) {
    // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
    const [warning] = await Promise.all([once(process, 'warning'), client.close()]);
    t.match(warning, [{ message }]);
  }
  await Promise.all([unknown, refused]);
});

t.test('the warning has one full stop after a reason that ends with one', async (t) => {
  await using client = Client.local(node);
  const refused = t.rejects(client.stack('s').pop(), { code: 'CLOSED' });
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
  const warning = once(process, 'warning');
  client.end(new CordwoodError('CLOSED', 'The machine has failed.'));
  t.match(await warning, [{ message: /has failed\. Await/ }]);
  await refused;
});
