// @shares-process
import t from '../../../support/tap.ts';
import { EntryKey } from '../../../../lib/data/maps/state/entry-key.ts';
import { WatchHistory } from '../../../../lib/data/maps/state/watch-history.ts';
import { Topics } from '../../../../lib/machine/topics.ts';

const MAX_BYTES = 1 << 20;

t.test('twenty busy namespaces keep no more changes than two, and a quiet one loses none', async (t) => {
  const topics = new Topics();
  const [quiet, early, ...busy] = Array.from({ length: 22 }, () =>
    Object.assign(new WatchHistory(() => MAX_BYTES), { topics }),
  );
  const key = new EntryKey();
  const value = Buffer.alloc(1000);
  let revision = 0;
  const add = (history: WatchHistory): void => history.add(++revision, key, value, 0, value.length, 0);
  for (let i = 0; i < 30; i++) add(quiet!);
  // A watcher whose keys do not change is given a new position whenever all watchers are checked and its own is old.
  let [position, recalls, wasLost] = [revision, topics.recalls, false];
  const watch = (): void => {
    wasLost ||= position < early!.since;
    if (recalls !== topics.recalls && early!.isOld(position)) position = revision;
    recalls = topics.recalls;
  };
  for (let i = 0; i < 400; i++, watch()) add(early!);
  for (let i = 0; i < 20 * 1500; i++, watch()) add(busy[i % 20]!);
  t.ok([quiet!, early!, ...busy].reduce((sum, { bytes }) => sum + bytes, 0) <= 2 * MAX_BYTES);
  t.equal(quiet!.since, 0);
  t.ok(early!.since > 0, 'one that has become idle gives way');
  t.notOk(wasLost, 'and its watchers move on in time');
});
