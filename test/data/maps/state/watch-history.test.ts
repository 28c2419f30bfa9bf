// @shares-process
import t from '../../../support/tap.ts';
import { EntryKey } from '../../../../lib/data/maps/state/entry-key.ts';
import { WatchHistory } from '../../../../lib/data/maps/state/watch-history.ts';

t.test('saved pieces stay as they are while the history is overwritten', async (t) => {
  const history = new WatchHistory(() => 100_000);
  const key = new EntryKey();
  let revision = 0;
  const add = (count: number): void => {
    for (let i = 0; i < count; i++) history.add(++revision, key, Buffer.alloc(1000, revision), 0, 1000, 0);
  };
  add(205);
  const pieces = history.save(0);
  const saved = Buffer.concat(pieces);
  add(300);
  t.ok(history.since > 205, 'all saved changes have left the history');
  t.ok(Buffer.concat(pieces).equals(saved));
});
