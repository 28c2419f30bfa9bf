// @shares-process
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import t from '../../support/tap.ts';
import { withFile } from '../../../lib/log/disk/disk.ts';
import { RebuiltFile } from '../../../lib/log/parity/rebuilt-file.ts';
import { hasDamagedParity } from '../../../lib/log/parity/parity-file.ts';
import { root } from '../../support/root.ts';
import { diskWith, largeFile, PATH } from '../support/large-parity.ts';

const MIB = 1 << 20;

t.test('the parity that 0.3.0 has written for a file above 64 MiB repairs each of its stripes', async (t) => {
  const parity = gunzipSync(readFileSync(path.join(root, 'test/fixtures/parity-0.3.0.gz')));
  const damaged = largeFile();
  for (let stripe = 0; stripe < 4; stripe++) {
    const at = stripe * 19 * MIB + 777;
    damaged.fill(0x55, at, at + 300_000);
  }
  const disk = diskWith({ [PATH]: damaged.subarray(0, -200_000), [`${PATH}.parity`]: parity });
  t.notOk(hasDamagedParity(disk, PATH));
  t.ok(withFile(disk, disk.open(PATH, 'read'), (fd) => RebuiltFile.of(disk, PATH, fd))!.save());
  t.ok(largeFile().equals(disk.content(PATH)));
});
