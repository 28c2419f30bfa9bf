// @shares-process
import t from '../../../support/tap.ts';
import { EntryKey, TIME_BYTES } from '../../../../lib/data/maps/state/entry-key.ts';
import { Level } from '../../../../lib/machine/level.ts';
import { keysToClear, MapEntries } from '../../../../lib/data/maps/state/map-entries.ts';
import { Pager } from '../../../../lib/bytes/paging/pager.ts';
import { PagedDisk, SMALL_FILES } from '../../../bytes/paging/paged-disk.ts';

t.test('a step of clearing large maps makes the node wait for the disk only a few times', (t) => {
  const [maps, pager, key] = [new MapEntries(new Level(1)), new Pager(), new EntryKey()];
  const { device } = new PagedDisk();
  pager.connect(device, SMALL_FILES);
  pager.keepOnly([maps.store.pool]);
  const count = 18_000;
  const value = Buffer.alloc(500);
  for (let n = 0; n < count; n++) {
    key.endAt(TIME_BYTES + key.bytes.write(`m\0${String((n * 7919) % count).padStart(5, '0')}`, TIME_BYTES));
    maps.put(key, value, 0, value.length, 1, 0);
  }
  pager.budgetBytes = 0;
  while (pager.needsMaintenance) pager.maintain();
  pager.budgetBytes = 1 << 20;
  const { reads } = pager.files!.readAhead;
  const { keys, hasMore } = keysToClear(maps, {}, 500, true);
  for (const found of keys) maps.entries.delete(found);
  t.strictSame([keys.length, hasMore], [63, true]);
  t.ok(pager.files!.readAhead.reads - reads <= 1, 'all other leaves were prefetched together');
  t.equal(keysToClear(maps, {}, 500, false).keys.length, 500, 'an earlier level takes what it always has');
  t.end();
});
