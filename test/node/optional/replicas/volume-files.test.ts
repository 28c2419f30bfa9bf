// @shares-process
import fs from 'node:fs/promises';
import t from '../../../support/tap.ts';
import { systemError } from '../../../../lib/log/disk/disk-error.ts';
import { SystemVolumeFiles } from '../../../../lib/node/optional/replicas/volume-files.ts';
import { testDir } from '../../../support/test-dir.ts';

t.test('a replica can replace its note on a full volume', async (t) => {
  const files = new SystemVolumeFiles(testDir(t));
  await fs.mkdir(`${files.path}/places/1`, { recursive: true });
  await files.writeNote(1, '{"peerAddress":"the old one, which is longer"}');
  const { writeFile } = fs;
  t.capture(fs, 'writeFile', (...args: Parameters<typeof writeFile>) =>
    (args[0] as string).endsWith('.new')
      ? Promise.reject(systemError('ENOSPC', 'no space'))
      : writeFile(...args),
  );
  await files.writeNote(1, '{"peerAddress":"new"}');
  t.strictSame(JSON.parse((await files.readNote(1))!.text), { peerAddress: 'new' });
  await t.rejects(files.writeNote(2, '{}'), { code: 'ENOSPC' });
});
