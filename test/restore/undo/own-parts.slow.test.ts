// Built-in data comes back into a running cluster that has parts of a user, whose code the command lacks.
import { writeFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { CommandHost, type CommandResult, run } from '../../bin/support/run-command.ts';
import machine from '../support/own-parts-machine.ts';
import { modulePath } from '../../support/module-path.ts';

const host = new CommandHost();
const dir = testDir(t);
const backupTo = { url: `${dir}/backup`, intervalMs: 10 };
const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir: `${dir}/data` };
// The base is to have the part's data.
await (async () => {
  await using first = await RaftNode.start({ ...options, machine: machine() });
  await using client = Client.local(first);
  await client.send(['note', 'old']);
})();
const node = await RaftNode.start({ ...options, machine: machine(), backupTo });
const server = await startServer({ node, listen: { port: 0 } });
const client = Client.local(node);
t.teardown(async () => {
  for (const each of [host, client, server, node]) await each.close();
});

async function shipped(): Promise<string> {
  const index = node.status().commitIndex;
  await until('the backup', () => node.metrics().backup!.shippedIndex >= Math.max(1, index));
  return String(index);
}
const restore = (source: string, ...args: string[]): Promise<CommandResult> =>
  host.run(['restore', source, '--addr', server.address, '--map', 'orders', ...args]);

await shipped();
await Promise.all([client.send(['note', 'new']), client.map('orders').put('a', 1)]);
await client.map('orders').put('b', 2);

await t.test('without their code, from a history and from a file', async (t) => {
  const to = await shipped();
  t.match(await host.run(['backup', `${dir}/file`, '--addr', server.address]), { code: 0 });
  await client.map('orders').clear();
  t.match(await restore(backupTo.url, '--to', to, '--merge'), { code: 0 });
  t.match(await restore(`${dir}/file`, '--as', 'copy'), { code: 0 });
  t.strictSame([await client.map('orders').get('b'), await client.map('copy').get('a')], [2, 1]);
  const whole = await host.run([
    'restore',
    `${dir}/file`,
    '--cluster',
    '127.0.0.1:1',
    '--data',
    `${dir}/new`,
  ]);
  t.match(whole.stdout, 'start your program');
});

await t.test('their code is asked for if a timer has shifted the revisions', async (t) => {
  await client.send(['note', 'due']);
  await until('the timer', async () => (await client.ask(['has', 'due'])) === false);
  await client.map('orders').put('c', 3);
  await client.queue('parcels').push('parcel');
  const args = ['--to', await shipped(), '--as', 'later'];
  t.match(await restore(backupTo.url, ...args), { stderr: /INCOMPATIBLE_VERSION.*Give --machine FILE/ });
  writeFileSync(`${dir}/wrong.mjs`, 'export default 1');
  // In the bundle of the tests, which `host` runs, `import()` has become `require`.
  const restoreWith = (module: string): Promise<CommandResult> =>
    run(['restore', backupTo.url, '--addr', server.address, '--map', 'orders', ...args, '--machine', module]);
  t.match(await restoreWith(`${dir}/wrong.mjs`), { stderr: /not a function/ });
  const module = modulePath('test/restore/support/own-parts-machine.ts');
  t.match(await restoreWith(module), { code: 0 });
  t.equal(await client.map('later').get('c'), 3);
  // A queue is read from its part, which the module's copy of the library has made.
  const queue = ['--queue', 'parcels', ...args, '--machine', module];
  t.match(await run(['restore', backupTo.url, '--addr', server.address, ...queue]), { code: 0 });
  t.equal((await client.queue('later').take())?.value, 'parcel');
});

await t.test('an export names them, and has the built-in data', async (t) => {
  await client.counter('visits').add(7);
  for (const args of [[], ['--machine', modulePath('test/restore/support/own-parts-machine.ts')]])
    t.match(await run(['export', '--addr', server.address, ...args]), {
      code: 0,
      stdout: '"name":"visits","value":7',
      stderr: 'not exported: the custom state machine "notes"',
    });
});
