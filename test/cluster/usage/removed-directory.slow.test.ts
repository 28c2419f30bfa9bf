// Deploy tools remove old releases, and npm replaces a package's files, while a node runs that was started from them.
import { cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { root } from '../../support/root.ts';
import { http } from '../../support/cluster/http-stacks.ts';
import { freePorts } from '../../support/free-ports.ts';
import { PROGRAM, start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { testDir } from '../../support/test-dir.ts';
import { distDirectory } from '../../support/built.ts';

t.test('a node takes snapshots when the directories it was started from are gone', async (t) => {
  const dir = testDir(t);
  const [packaged, release] = [path.join(dir, 'package'), path.join(dir, 'release')];
  mkdirSync(release);
  cpSync(distDirectory(), packaged, { recursive: true });
  writeFileSync(path.join(packaged, 'package.json'), '{"type":"module"}');
  symlinkSync(path.join(root, 'node_modules'), path.join(packaged, 'node_modules'));
  const [port, peer] = (await freePorts(2)) as [number, number];
  const args = ['--id', '1', '--cluster', `127.0.0.1:${peer}`, '--port', String(port)];
  const more = ['--data', path.join(dir, 'data'), '--snapshot-log-mb', '1'];
  const node = start(process.execPath, [path.join(packaged, 'bin', 'cordwood.js'), ...args, ...more], {
    cwd: release,
  });
  t.teardown(() => node.child.kill('SIGKILL'));
  const url = `http://127.0.0.1:${port}`;
  const ready = async (): Promise<boolean> =>
    (await http(`${url}/readyz`, '', { method: 'GET' })).status === 200;
  await until('the node to serve', ready);
  const value = 'x'.repeat(250_000);
  // The first one shows that the thread has loaded its code: right after a start it may not have.
  for (const taken of [1, 2]) {
    await until(
      () => `snapshot ${taken}: ${node.stderr()}`,
      async () => {
        t.equal((await http(`${url}/sPush`, `jobs,${value}`)).status, 200);
        return node.stderr().split(/snapshot (?:taken|failed)/).length > taken;
      },
    );
    t.notMatch(node.stderr(), /snapshot failed/);
    if (taken === 1) for (const directory of [packaged, release]) rmSync(directory, { recursive: true });
  }
  t.notMatch(node.stderr(), / (WARN|ERROR) /);
});

t.test('a start in a directory that is gone', { skip: process.platform === 'win32' }, async (t) => {
  const dir = path.join(testDir(t), 'gone');
  mkdirSync(dir);
  const inIt = 'cd "$1" && rmdir "$1" && shift && exec "$@"';
  const line =
    'cordwood: BAD_OPTION the working directory of this process has been removed: ' +
    'start it again from an existing directory (not_applied)\n';
  for (const args of [
    ['--id', '1', '--cluster', '127.0.0.1:1', '--port', '0', '--data', '/x'],
    ['local', 'up'],
  ]) {
    mkdirSync(dir, { recursive: true });
    const { finished } = start('sh', ['-c', inIt, 'sh', dir, process.execPath, PROGRAM, ...args]);
    t.match(await finished, { code: 2, stdout: '', stderr: line });
  }
});
