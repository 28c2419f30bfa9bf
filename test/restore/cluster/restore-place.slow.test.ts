// @shares-process
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, copyFileSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t from '../../support/tap.ts';
import { PROGRAM } from '../../support/run-program.ts';

const isRoot = process.getuid?.() === 0;
/** Of `nobody`. Root may write everywhere. */
const another = isRoot ? { uid: 65534, gid: 65534 } : {};
const canRun = spawnSync(process.execPath, [PROGRAM, '--version'], another).status === 0;

t.test(
  'a service can restore to its own directory inside one that it may only enter',
  { skip: canRun ? false : 'another user cannot read this checkout' },
  (t) => {
    const base = mkdtempSync(path.join(tmpdir(), 'cordwood-'));
    t.teardown(() => {
      chmodSync(base, 0o755);
      rmSync(base, { recursive: true, force: true });
    });
    const [backup, data] = [`${base}/stacks.backup`, `${base}/data`];
    copyFileSync('test/fixtures/data-v1/stacks.backup', backup);
    mkdirSync(`${data}/lost+found`, { recursive: true });
    if (isRoot) chownSync(data, 65534, 65534);
    chmodSync(backup, 0o644);
    chmodSync(base, 0o111);
    const args = ['--cluster', '127.0.0.1:1', '--id', '1', '--data', data];
    const run = (...words: string[]): string => {
      const { status, stderr } = spawnSync(process.execPath, [PROGRAM, ...words], { ...another, cwd: '/' });
      return `${String(status)} ${stderr.toString()}`;
    };
    t.equal(run('restore', backup, ...args), '0 ');
    t.ok(existsSync(`${data}/identity`));
    t.match(run('restore', backup, ...args), /NOT_EMPTY/);
    t.equal(run('inspect', data), '0 ');
    t.end();
  },
);
