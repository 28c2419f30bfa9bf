// Job IDs, revisions and fencing tokens after an export and import.
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Counters } from '../../../lib/data/counters/operations.ts';
import { tryOn } from '../../../lib/operations/data-copy.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { CommandHost, type CommandResult } from '../../bin/support/run-command.ts';

const [source, target] = await Promise.all([
  TestCluster.start(t, { nodes: 1 }),
  TestCluster.start(t, { nodes: 1 }),
]);
const host = new CommandHost();
t.teardown(() => host.close());
const file = path.join(source.dir, 'data.jsonl');
const cli = ({ addresses }: TestCluster, ...args: string[]): Promise<CommandResult> =>
  host.run(args, { CORDWOOD_ADDR: addresses[0]! });
const nextId = async (namespace: string): Promise<number> =>
  (await target.client({ namespace })).queue('next').push(0);

function load(header: object, namespace: string): Promise<CommandResult> {
  const lines = [
    { type: 'header', version: 1, ...header },
    { type: 'job', namespace, name: 'q', value: 1 },
    { type: 'end', lines: 2 },
  ];
  writeFileSync(file, lines.map((line) => JSON.stringify(line)).join('\n'));
  return cli(target, 'import', file);
}

t.test('new numbers are higher, also in a namespace that has no data left', async (t) => {
  const [shop, emptied] = [
    await source.client({ namespace: 'shop' }),
    await source.client({ namespace: 'emptied' }),
  ];
  await shop.queue('kept').push('waiting');
  for (const client of [shop, emptied]) {
    await Promise.all(Array.from({ length: 99 }, () => client.queue('q').push(0)));
    await client.queue('q').drop();
  }
  const revision = await shop.map('m').put('k', 1);
  await cli(source, 'export', file);
  t.match(await cli(target, 'import', file), { code: 0, stderr: /^$/ });
  const copy = await target.client({ namespace: 'shop' });
  t.ok((await copy.map('m').entry('k'))!.revision > revision);
  for (const after of [revision - 50, revision])
    await t.rejects(copy.map('m').watch('', { after }).next(), { code: 'COMPACTED', message: /import/ });
  t.match(await copy.queue('kept').job(1), { value: 'waiting', pushedMs: Number });
  t.strictSame([await nextId('shop'), await nextId('emptied'), await nextId('default')], [101, 101, 1]);
  t.ok((await copy.queue('next').take())!.token > revision);
  t.match(await cli(target, 'import', file, '--namespace', 'emptied', '--as', 'chosen'), { code: 0 });
  t.equal(await nextId('chosen'), 101);
  t.match(await cli(target, 'import', file, '--namespace', 'misspelt'), { stderr: /NOT_FOUND/ });
  await cli(source, 'export', file, '--force', '--namespace', 'shop', '--map', 'm');
  await cli(target, 'import', file, '--namespace', 'shop', '--as', 'staging');
  t.equal(await nextId('staging'), 101);
});

t.test('only an export of 0.7.0 gets a warning', async (t) => {
  t.match(await load({ cluster: 'c', index: 7 }, 'old'), { code: 0, stderr: /may repeat.*does not record/ });
  t.notMatch((await load({}, 'written')).stderr, 'may repeat');
  t.strictSame([await nextId('old'), await nextId('written')], [2, 2]);
});

t.test('the numbers of a restored cluster are accepted, and are in the next export', async (t) => {
  const numbers = { revision: 4e13, lastJobId: 1e12 };
  t.match(await load({ ...numbers, jobNamespaces: ['restored', 'filtered'] }, 'restored'), { code: 0 });
  t.notMatch((await cli(target, 'namespace', 'list')).stdout, 'filtered');
  await cli(target, 'export', file, '--force', '--namespace', 'restored');
  const header = JSON.parse(readFileSync(file, 'utf8').split('\n')[0]!) as typeof numbers;
  t.ok(header.revision > numbers.revision);
  t.equal(header.lastJobId, numbers.lastJobId + 1);
});

t.test('no client can exhaust the numbers, or advance them through an ordinary counter', async (t) => {
  for (const header of [
    { revision: 2 ** 53 - 1, lastJobId: 9 },
    { revision: 1, lastJobId: 2 ** 47 - 1 },
  ])
    t.match(await load(header, 'high'), { stdout: /^$/, stderr: /LIMIT.*check the clocks/ });
  const client = await target.client({ namespace: 'high' });
  await t.rejects(tryOn(client, Counters.advanceIds, { name: 'hits', revision: 1, jobId: 9 }), {
    code: 'BAD_COMMAND',
  });
  t.equal(await nextId('high'), 1);
});
