// @shares-process
import { readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost, type CommandResult } from '../support/run-command.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { testDir } from '../../support/test-dir.ts';

const host = new CommandHost();
t.teardown(() => host.close());
const cordwood = (args: readonly string[]): Promise<CommandResult> => host.run(args);

t.test('--keep names backups by time and removes the oldest', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const server = await startServer({ node: await cluster.leader(), listen: { port: 0 } });
  t.teardown(() => server.close());
  const dir = testDir(t);
  const old = ['2020-01-01', '2020-01-02', '2020-01-03'].map((day) => `cordwood-${day}T00-00-00-000Z.backup`);
  const others = ['by-hand.backup', 'cordwood-2020.backup', 'notes'];
  for (const name of [...old, ...others]) writeFileSync(path.join(dir, name), 'old');
  const backup = (where: string): ReturnType<typeof cordwood> =>
    cordwood(['backup', where, '--keep', '2', '--addr', server.address]);

  t.match(await backup(dir), { code: 0, stderr: '' });
  const left = readdirSync(dir).filter((name) => !others.includes(name));
  t.equal(left.length, 2);
  t.equal(left[0], old[2]);
  t.match(left[1], /^cordwood-2\d{3}-.*Z\.backup$/);
  t.ok(
    others.every((name) => readdirSync(dir).includes(name)),
    'other files stay',
  );

  const ofOne = await cordwood([
    'backup',
    dir,
    '--keep',
    '1',
    '--namespace',
    'default',
    '--addr',
    server.address,
  ]);
  t.equal(ofOne.code, 0);
  t.ok(
    left.every((name) => readdirSync(dir).includes(name)),
    'a backup of one namespace pushes out no whole one',
  );
  others.push(readdirSync(dir).find((name) => name.endsWith('Z.default.backup'))!);

  // After the clock has gone back, the new backup has not the latest name, and stays anyway.
  const later = ['2999-01-01', '2999-01-02'].map((day) => `cordwood-${day}T00-00-00-000Z.backup`);
  for (const name of later) writeFileSync(path.join(dir, name), 'later');
  t.match(await backup(dir), { code: 0 });
  const now = readdirSync(dir).filter(
    (name) => /^cordwood-2\d{3}-/.test(name) && ![...later, ...others].includes(name),
  );
  t.ok(readdirSync(dir).includes(others.at(-1)!), 'nor the other way round');
  t.equal(now.length, 1);
  t.not(now[0], left[1]);

  t.match(await backup(path.join(dir, 'absent')), {
    code: 2,
    stderr: /--keep needs a directory that exists/,
  });
  await server.close();
  t.equal((await backup(dir)).code, 3, 'no backup');
  t.ok(readdirSync(dir).includes(now[0]!), 'and none removed');
});
