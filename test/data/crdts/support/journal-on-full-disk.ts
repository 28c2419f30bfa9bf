import assert from 'node:assert/strict';
import type { FullDiskStory } from '../../../cluster/chaos/small-disks.ts';
import { until } from '../../../support/until.ts';

/** For `npm run chaos:disk-full`: the journal of `first` waits for room while that node is stopped and started. */
const journalOnFullDisk: FullDiskStory = async (disks, cluster, first, second) => {
  const atSecond = (await cluster.client({ addresses: [second.address] })).merged.map('large');
  await atSecond.put('key', 0);
  const atFirst = (await cluster.client({ addresses: [first.address] })).merged.map('large');
  await until('the first change to arrive', async () => (await atFirst.get('key')) === 0);
  disks.fill(first.id, 0);
  for (let i = 0; i < 20; i++) {
    await atSecond.put('key', new Uint8Array(500_000));
    disks.topUp(first.id);
  }
  assert.equal((await first.signal('SIGTERM')).code, 0);
  first.start();
  await cluster.settled();
  disks.empty(first.id);
  await atSecond.drop();
  await cluster.converged();
};

export default journalOnFullDisk;
