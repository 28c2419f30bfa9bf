// What the commands that select a stack by name do about the values that its workers have taken.
import path from 'node:path';
import t from '../../support/tap.ts';
import { contentsOf } from '../../data/stacks/support/workers.ts';
import { mistakes } from '../support/mistakes.ts';

const { clientOf, cordwood, deletions, node, restore, undo, url } = await mistakes(t);
const dir = path.dirname(url);
const TAKEN = `s/taken/w-${'0a'.repeat(12)}`;
const linesOf = ({ stderr }: { stderr: string }): string[] =>
  stderr.split('\n').filter((line) => line.includes('workers'));
const warning = (count: number): RegExp =>
  new RegExp(`"s" has, at its top, ${count} values? that workers had taken`);
const ALL = ['taken 2', 'taken 1', 'waiting'];

const client = clientOf('shop');
await client.stack('s').push('waiting');
await client.stack('quiet').push('waiting');
for (const serial of [1, 2]) await client.stack(`${TAKEN}/${serial}`).push(`taken ${serial}`);
// None of these holds a value of `s` that is in progress.
await client.stack(`${TAKEN}/3`).create();
for (const name of ['s/failed', 's/taken/mine', `s/taken/x/${TAKEN.slice(2)}/1`])
  await client.stack(name).push('other');
await clientOf('other').stack(`${TAKEN}/4`).push('other');
const everything = await contentsOf(client);

await t.test('an export of a stack has them as waiting values', async (t) => {
  const exported = async (...flags: string[]): Promise<string[]> =>
    linesOf(await cordwood('export', path.join(dir, 'part'), '--force', '--namespace', 'shop', ...flags));
  t.match(await exported('--stack', 's'), [warning(2)]);
  await cordwood('import', path.join(dir, 'part'), '--namespace', 'shop', '--stack', 's', '--as', 'exported');
  t.strictSame(await client.stack('exported').range(), ALL);
  await client.stack('exported').drop();
  t.match(await exported('--stack', 's', '--stack', `${TAKEN}/1`), [warning(1)]);
  t.strictSame(await exported('--stack', 'quiet'), []);
  t.strictSame(await exported(), []);
  await cordwood('import', path.join(dir, 'part'), '--namespace', 'shop', '--as', 'copy');
  t.strictSame(await contentsOf(clientOf('copy')), everything);
});

await t.test('a stack whose name is too long for a worker is exported', async (t) => {
  const name = 'x'.repeat(1024);
  await clientOf('long').stack(name).push(1);
  const flags = ['--namespace', 'long', '--stack', name];
  t.match(await cordwood('export', path.join(dir, 'long'), ...flags), { code: 0 });
});

await t.test('so has an import', async (t) => {
  await cordwood('export', path.join(dir, 'all'));
  const imported = (name: string) =>
    cordwood(
      'import',
      path.join(dir, 'all'),
      '--namespace',
      'shop',
      '--stack',
      name,
      '--as',
      `imported ${name}`,
    );
  t.match(linesOf(await imported('s')), [warning(2)]);
  t.strictSame(await client.stack('imported s').range(), ALL);
  const quiet = await imported('quiet');
  t.strictSame([quiet.code, linesOf(quiet)], [0, []]);
});

await t.test('and a restore', async (t) => {
  const { commitIndex } = node.status();
  for (const flags of [['--dry-run'], []]) {
    const result = await restore(commitIndex, 'shop', '--stack', 's', '--as', 'restored', ...flags);
    t.match([result.code, linesOf(result)], [0, [warning(2)]]);
  }
  t.strictSame(await client.stack('restored').range(), ALL);
  t.strictSame(linesOf(await restore(commitIndex, 'shop', '--as', 'whole')), []);
  t.strictSame(await clientOf('whole').stack(`${TAKEN}/2`).range(), ['taken 2']);
});

await t.test('a drop leaves them alone, so its undo neither loses nor repeats one', async (t) => {
  const own = clientOf('dropped');
  await own.stack('s').pushMany(['waiting', 'taken']);
  const stopping = new AbortController();
  const handle = async (): Promise<void> => {
    stopping.abort();
    await own.stack('s').drop();
    await undo((await deletions('dropped'))[0]!);
    stopping.signal.throwIfAborted();
  };
  await own.stack('s').work(handle, { signal: stopping.signal });
  t.strictSame(await contentsOf(own), { s: ['taken', 'waiting'] });
});
