// npm run test:image: builds the image and runs containers of it. Needs Linux, root, buildah and ip.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { buildImage } from './build-image.ts';
import { modulePath } from '../../support/module-path.ts';

const place = mkdtempSync(path.join(tmpdir(), 'cordwood-image-'));
try {
  const startMs = performance.now();
  writeFileSync(`${place}/image.json`, JSON.stringify(buildImage(place)));
  console.log(`# the image was built in ${((performance.now() - startMs) / 1000).toFixed(0)} s`);
  const containers = modulePath('test/deploy/image/containers.ts');
  // In namespaces of its own, which end with it: nothing of the network or the mounts is left.
  const { status } = spawnSync(
    'unshare',
    [
      '--net',
      '--mount',
      '--pid',
      '--fork',
      '--kill-child',
      '--mount-proc',
      process.execPath,
      containers,
      place,
    ],
    { stdio: 'inherit', env: { ...process.env, TAP_TIMEOUT: '480' } },
  );
  process.exitCode = status ?? 1;
} finally {
  rmSync(place, { recursive: true, force: true });
}
