import fs from 'node:fs';
import { createRequire } from 'node:module';
import t from '../../support/tap.ts';
import { claimedSinceMs, refuseClaimed } from '../../../lib/log/directory-lock/lock-claim.ts';
import { lockDirectory } from '../../../lib/log/directory-lock/directory-lock.ts';
import { listenAlone, shortPathTo } from '../../../lib/log/directory-lock/live-socket.ts';
import { testDir } from '../../support/test-dir.ts';

const skip = process.platform === 'win32' && 'claims are not sockets in the file system';

t.test('symlinked packages still resolve after each use of a lock', { skip }, async (t) => {
  const app = fs.realpathSync(testDir(t, { data: {} }));
  const data = `${app}/data`;
  const { resolve } = createRequire(`${app}/`);
  const real = `${app}/real.js`;
  fs.writeFileSync(real, '');
  // Node must have the directories in its cache already, as it has those of a running application.
  resolve('./real.js');
  let links = 0;
  const check = (after: string): void => {
    const link = `${app}/link-${links++}.js`;
    fs.symlinkSync(real, link);
    t.equal(resolve(link), real, after);
  };
  const lock = await lockDirectory(data);
  const claim = fs.readdirSync(data).find((name) => name.startsWith('LOCK.'))!;
  check('taking it');
  await claimedSinceMs(data);
  check('asking for its age');
  await t.rejects(refuseClaimed(data), { code: 'DIRECTORY_LOCKED' });
  check('finding it taken');
  await lock.release();
  check('releasing it');
  const short = shortPathTo(data);
  const dead = await listenAlone(`${short.path}/s`);
  fs.renameSync(`${data}/s`, `${data}/${claim}`);
  await dead.close();
  short.close();
  await refuseClaimed(data);
  t.strictSame(fs.readdirSync(data), []);
  check('removing the claim of a dead process');
});
