// A new cluster hands out no job until `cordwood resume`, whatever the age or the state of its data.
import t from '../../support/tap.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { LATE_PAUSES } from '../../../lib/machine/features.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { copyAsKilled, saveInPages, wipe } from '../../node/support/damaged-directory.ts';
import { unpack } from '../../node/support/packed-files.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const ADDRESS = '127.0.0.1:1';
const host = new CommandHost();
t.teardown(() => host.close());
const dir = testDir(t);
// Backups whose queues have level 1, level 2, and level 3 without notes of pauses.
unpack('queue-backups', dir);

type Cordwood = (...args: string[]) => Promise<string>;

async function withNode(
  dataDir: string,
  use: (cordwood: Cordwood, client: Client, node: RaftNode) => Promise<void>,
): Promise<void> {
  await using node = await RaftNode.start({ id: 1, cluster: [ADDRESS], peerListen: '127.0.0.1:0', dataDir });
  await using server = await startServer({ node, listen: { port: 0 } });
  await using client = Client.local(node, { timeoutMs: 60_000 });
  const cordwood: Cordwood = async (...args) => {
    const { code, stdout, stderr } = await host.run([...args, '--addr', server.address, '--timeout', '60s']);
    if (code !== 0) throw new Error(stderr);
    return stdout;
  };
  await use(cordwood, client, node);
}

/** BullMQ's queues are listed from a survey, which may be a few seconds old. */
function untilPaused(cordwood: Cordwood, isExpected: (names: string[]) => boolean): Promise<unknown> {
  let names: string[] = [];
  return until(
    () => `other paused queues than ${names.join()}`,
    async () => {
      const lines = (await cordwood('queue', 'list', '--details', '--json')).trim().split('\n');
      const queues = lines.map((line) => JSON.parse(line) as { name: string; paused?: boolean });
      return isExpected((names = queues.filter(({ paused }) => paused).map(({ name }) => name)));
    },
  );
}

const place = (dataDir: string): string[] => ['--cluster', ADDRESS, '--id', '1', '--data', dataDir];
const OF_BULLMQ = ['bull:log-paused', 'bull:snapshot-paused'];

for (const [name, count, wasPaused] of [
  ['first-queues', 5, []],
  ['no-pauses', 29, OF_BULLMQ],
  ['no-notes', 29, OF_BULLMQ],
] as const)
  await t.test(`resume leaves only the queues paused that were paused in the backup: ${name}`, async (t) => {
    const restored = await host.run(['restore', `${dir}/${name}.backup`, ...place(`${dir}/${name}`)]);
    t.match(restored, { code: 0, stdout: /start paused.*cordwood resume/ });
    await withNode(`${dir}/${name}`, async (cordwood) => {
      await untilPaused(cordwood, ({ length }) => length === count);
      t.match(JSON.parse(await cordwood('resume', '--json')), {
        resumed: { length: count - wasPaused.length },
      });
    });
    await withNode(`${dir}/${name}`, async (cordwood, _, node) => {
      await t.resolves(untilPaused(cordwood, (names) => names.join() === wasPaused.join()));
      t.ok(node.status().config.features!.includes(LATE_PAUSES), 'code that would pause earlier is kept out');
    });
  });

await t.test('with --no-paused, the queues run at once', async (t) => {
  await host.run(['restore', `${dir}/no-notes.backup`, ...place(`${dir}/running`), '--no-paused']);
  await withNode(`${dir}/running`, async (cordwood, _, node) => {
    t.notOk(node.status().config.features!.includes(LATE_PAUSES));
    await t.resolves(untilPaused(cordwood, (names) => names.join() === OF_BULLMQ.join()));
    t.match(await cordwood('resume'), /^no queue is recorded/);
  });
});

await t.test('if the pause needs a lost page, no job runs, and the advice of recover works', async (t) => {
  const nameOf = (n: number): string => `queue-${String(n).padStart(4, '0')}!`;
  const [first, last] = [nameOf(0), nameOf(2999)];
  await withNode(`${dir}/live`, async (_, client, node) => {
    await client.map('kept').put('key', 1);
    await Promise.all(Array.from({ length: 3000 }, (_, n) => client.queue(nameOf(n)).set({ maxTries: 3 })));
    for (const name of [first, last]) await client.queue(name).push('job');
    await saveInPages(node);
    await client.admin.vacuum();
    copyAsKilled(`${dir}/live`, `${dir}/damaged`);
  });
  wipe(`${dir}/damaged/pages`, nameOf(1500), 12_000);
  const recover = (to: string, ...flags: string[]) =>
    host.run(['recover', `${dir}/damaged`, ...place(`${dir}/${to}`), '--yes', '--force', ...flags]);
  t.match(await recover('stopped'), { code: 0, stderr: /"cannot be read".*--no-paused/ });
  await t.rejects(
    withNode(`${dir}/stopped`, async (_, client) => {
      await client.queue(first).take();
    }),
    { message: /cannot be read/ },
  );
  t.match(await recover('new', '--no-paused'), { code: 0 });
  await withNode(`${dir}/new`, async (_, client) => {
    t.equal(await client.map('kept').get('key'), 1);
    for (const name of [first, last]) t.match(await client.queue(name).take(), { value: 'job' }, name);
  });
});

await t.test('resume ends no pause that an operator has made after the restore', async (t) => {
  const names = ['again', 'confirmed', 'untouched'];
  const bullmq = (client: Client, command: string, name: string, ...inputs: unknown[]): Promise<unknown> =>
    client.command(encodeValue([BULL_OP, command, [`bull:${name}`, ...inputs]]));
  await withNode(`${dir}/shop`, async (cordwood, client) => {
    for (const name of names) {
      await client.queue(name).push(1);
      await bullmq(client, 'configure', name, [['concurrency', '5']]);
    }
    await cordwood('backup', `${dir}/shop.backup`);
  });
  await host.run(['restore', `${dir}/shop.backup`, ...place(`${dir}/shop-restored`)]);
  await withNode(`${dir}/shop-restored`, async (_, client) => {
    await client.queue('again').resume();
    await bullmq(client, 'pause', 'again', false);
    for (const name of ['again', 'confirmed']) {
      await client.queue(name).pause();
      await bullmq(client, 'pause', name, true);
    }
  });
  await withNode(`${dir}/shop-restored`, async (cordwood, client) => {
    const result = JSON.parse(await cordwood('resume', '--json')) as Record<string, { name: string }[]>;
    const namesIn = (list: string): string[] => result[list]!.map(({ name }) => name).sort();
    t.strictSame(namesIn('resumed'), ['bull:untouched', 'untouched']);
    t.strictSame(namesIn('leftPaused'), ['again', 'bull:again', 'bull:confirmed', 'confirmed']);
    const taken = await Promise.all(names.map((name) => client.queue(name).take()));
    t.strictSame(taken.map(Boolean), [false, false, true]);
    t.match(await cordwood('resume'), /^no queue is recorded/);
  });
});
