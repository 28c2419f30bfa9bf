// @shares-process
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { Preallocation } from '../../../lib/log/engine/preallocation.ts';
import { defaultLogSizes } from '../../../lib/log/log-store.ts';
import type { Segment } from '../../../lib/log/segments/log-image.ts';
import t from '../../support/tap.ts';

t.test('the size of segments follows the amount of log between compactions', async (t) => {
  const disk = new MemoryDisk();
  disk.mkdir('log');
  const preallocation = new Preallocation(disk, 'log', defaultLogSizes, undefined);
  let capacityBytes = preallocation.capacityAfter(undefined);
  const sizes = [1, 1, 0, 0, 0, 0, 0, 6, 6, 6, 6].map((compactions, sequence) => {
    const full = { header: { sequence, capacityBytes }, writeOffset: capacityBytes } as unknown as Segment;
    for (let i = 0; i < compactions; i++) preallocation.compacted(full);
    capacityBytes = preallocation.capacityAfter(full);
    return capacityBytes >> 20;
  });
  t.strictSame(sizes, [8, 8, 8, 16, 32, 64, 64, 32, 16, 8, 8]);
});
