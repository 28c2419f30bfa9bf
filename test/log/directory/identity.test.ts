// @shares-process
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { DataDirectory } from '../../../lib/log/directory/data-directory.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { engineFeature } from '../../../lib/machine/features.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('version 0.1.0 refuses a directory that uses features, with an explanation', async (t) => {
  const path = testDir(t);
  const options = { path: `${path}/1`, clusterId: 'wood', nodeId: 1, members: [] };
  const formatOf = (): unknown =>
    (JSON.parse(readFileSync(`${options.path}/identity`, 'utf8').split('\n')[0]!) as { format: unknown })
      .format;
  const directory = await DataDirectory.open(options);
  const { incarnation } = directory.identity;
  t.equal(formatOf(), 1);
  directory.useFeatures(['revisions', 'notes']);
  // That version accepts the number 1 alone, and shows any other format in its error.
  t.match(formatOf(), /^2 \(the cluster uses revisions, notes: start this node with the version/);
  await directory.close();

  const again = await DataDirectory.open(options);
  t.match(again.identity, { incarnation, features: ['revisions', 'notes'] });
  // The entry that activated them was never committed.
  again.useFeatures([]);
  t.equal(formatOf(), 1);
  await again.close();
});

t.test('version 0.3.0 refuses a directory by its format once it cannot read the snapshots', async (t) => {
  const options = { path: `${testDir(t)}/1`, clusterId: 'wood', nodeId: 1, members: [] };
  for (const [level, format] of [
    [5, 3],
    [4, 2],
  ] as const) {
    const directory = await DataDirectory.open(options);
    directory.useFeatures([engineFeature(level)]);
    t.match(readFileSync(`${options.path}/identity`, 'utf8'), `{"format":"${format} (`);
    await directory.close();
  }
});

t.test("on a full disk, the log's reserve makes room for the features", async (t) => {
  const path = `${testDir(t)}/1`;
  const directory = await DataDirectory.open({ path, clusterId: 'wood', nodeId: 1, members: [] });
  const reserve = `${path}/log/reserve`;
  writeFileSync(reserve, 'room');
  let isFull = (): boolean => existsSync(reserve);
  t.capture(NodeDisk.prototype, 'datasync', () => {
    if (isFull()) throw systemError('ENOSPC', 'no space');
  });
  directory.useFeatures(['notes']);
  t.strictSame(directory.identity.features, ['notes']);
  isFull = () => true;
  t.throws(() => directory.useFeatures(['notes', 'more']), { code: 'DISK_FULL' });
  await directory.close();
});
