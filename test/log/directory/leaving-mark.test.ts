// @shares-process
import fs from 'node:fs';
import t from '../../support/tap.ts';
import { leavingMark, systemLeavingMark } from '../../../lib/log/directory/leaving-mark.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('the mark of a real node is written without a blocking sync', async (t) => {
  const directory = testDir(t);
  const disk = new NodeDisk();
  const syncs = [t.capture(disk, 'datasync'), t.capture(disk, 'syncDirectory')];
  const mark = systemLeavingMark(disk, directory);
  await mark.set();
  await mark.set();
  t.strictSame(fs.readdirSync(directory), ['journal-leaving']);
  t.ok(leavingMark(disk, directory).exists());
  await mark.clear();
  await mark.clear();
  t.notOk(mark.exists());
  t.strictSame(
    syncs.map((calls) => calls().length),
    [0, 0],
  );
});

t.test('a mark that cannot be written rejects', async (t) => {
  await t.rejects(systemLeavingMark(new NodeDisk(), `${testDir(t)}/missing`).set(), { code: 'ENOENT' });
});

t.test('a process without free descriptors still writes the mark', async (t) => {
  const mark = systemLeavingMark(new NodeDisk(), testDir(t));
  t.capture(fs.promises, 'open', () => Promise.reject(new Error('EMFILE: too many open files')));
  await mark.set();
  t.ok(mark.exists());
});
