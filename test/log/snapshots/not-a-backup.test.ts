// @shares-process
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import t from '../../support/tap.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { BackupFile } from '../../../lib/log/snapshots/backup-file.ts';
import { root } from '../../support/root.ts';
import { testDir } from '../../support/test-dir.ts';
import { crc32 } from '../../../protocol/crc.ts';

const disk = new NodeDisk();
const directory = testDir(t);

function problemOf(name: string, content: Uint8Array | string): string {
  const file = path.join(directory, name);
  writeFileSync(file, content);
  try {
    BackupFile.open(disk, file).close();
    return '';
  } catch (error) {
    t.match(error, { code: 'SNAPSHOT_DAMAGED' });
    return (error as Error).message.replace(file, 'FILE');
  }
}

t.test('a file that is not a backup is not called a damaged one', async (t) => {
  const bytes = readFileSync(path.join(root, 'test/fixtures/data-v1/stacks.backup'));
  t.equal(problemOf('whole', bytes), '');

  t.equal(problemOf('packed', gzipSync(bytes)), 'FILE: this is a gzip file, not a backup: unpack it first');
  t.equal(problemOf('empty', ''), 'FILE: the file is empty');
  t.equal(
    problemOf('answer', '{"error":{"code":"UNAUTHORIZED"}}\n'),
    'FILE: this is not a backup, and begins with "{\\"error\\":{\\"code\\":\\"UNAUTHORIZED\\"}}"',
  );
  t.equal(problemOf('token', 'cw_ops_c0f09ea552ae52daf345c6069f32\n'), 'FILE: this is not a backup');
  t.equal(problemOf('noise', Buffer.from([7, 0, 0, 1, 255, 3])), 'FILE: this is not a backup');
  t.equal(problemOf('cut', bytes.subarray(0, -1)), 'FILE: its end is missing or damaged');
  t.equal(problemOf('begun', bytes.subarray(0, 10)), 'FILE is cut short');
});

t.test('a backup of a later format says so', async (t) => {
  const bytes = readFileSync(path.join(root, 'test/fixtures/data-v1/stacks.backup'));
  bytes[4] = 9;
  t.equal(problemOf('rotten', bytes), 'FILE: checksum of the snapshot header does not verify');
  const afterChecksum = bytes.subarray(16, 24 + bytes.readUInt32LE(8));
  bytes.writeUInt32LE(crc32(afterChecksum, crc32(bytes.subarray(0, 12))), 12);
  t.equal(
    problemOf('later', bytes),
    'FILE: snapshot format 9 is not known here (if a newer version of Cordwood wrote the file, use that version)',
  );
});
