// @shares-process
import fs, { existsSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';

import { makeDirectory } from '../../../lib/log/disk/node-disk.ts';

t.test('a directory and its parents are created for this user only, and the call can be repeated', (t) => {
  const directory = path.join(testDir(t), 'a', 'b', 'c');
  makeDirectory(directory);
  makeDirectory(directory);
  t.equal(statSync(directory).isDirectory(), true);
  if (process.platform !== 'win32') t.equal(statSync(path.dirname(directory)).mode & 0o777, 0o700);
  t.end();
});

t.test('a name is durable before anything is below it', { skip: process.platform === 'win32' }, (t) => {
  const dir = testDir(t);
  const synced: string[] = [];
  const names = new Map<number, string>();
  const { openSync, fsyncSync } = fs;
  t.teardown(() => Object.assign(fs, { openSync, fsyncSync }));
  fs.openSync = (file, ...rest) => {
    const fd = openSync(file, ...rest);
    names.set(fd, String(file));
    return fd;
  };
  fs.fsyncSync = (fd) => {
    synced.push(path.relative(dir, names.get(fd)!));
    fsyncSync(fd);
  };
  makeDirectory(path.join(dir, 'a', 'b', 'c'));
  t.strictSame(synced, ['', 'a', 'a/b']);
  makeDirectory(path.join(dir, 'a', 'b', 'c'));
  t.equal(synced.length, 3, 'what was there is left as it is');
  t.end();
});

t.test('a file at the path or above it is an error', (t) => {
  const file = path.join(testDir(t), 'file');
  writeFileSync(file, '');
  t.throws(() => makeDirectory(file), { code: 'EEXIST' });
  t.throws(() => makeDirectory(path.join(file, 'below')), {
    code: process.platform === 'win32' ? 'ENOENT' : 'ENOTDIR',
  });
  t.end();
});

// Node's recursive mkdir never returns there: `cordwood start --data /proc/x` used a whole core and did nothing.
t.test('a refused directory causes an error, not a loop', { skip: !existsSync('/proc/self') }, (t) => {
  t.throws(() => makeDirectory('/proc/cordwood'), { code: 'ENOENT' });
  t.throws(() => makeDirectory('/proc/cordwood/data'), { code: 'ENOENT' });
  t.end();
});
