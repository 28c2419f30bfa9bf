// @shares-process
import t from '../../support/tap.ts';
import { WatcherPlaces } from '../../../lib/server/http/watcher-places.ts';

function takeAll(places: WatcherPlaces, owner: string, isAdminDashboard = false): (() => void)[] {
  const taken: (() => void)[] = [];
  for (let leave; (leave = places.take(owner, isAdminDashboard)) !== null;) taken.push(leave);
  return taken;
}

t.test('however many apps are greedy, each namespace and the dashboard get places', async (t) => {
  const places = new WatcherPlaces();
  const apps = Array.from({ length: 256 }, (_, i) => takeAll(places, `app${i}`));
  t.strictSame(
    apps.map(({ length }) => length),
    apps.map((_, i) => (i === 0 ? 256 : i <= 8 ? 32 : 2)),
  );
  const others = Array.from({ length: 2000 }, (_, i) => takeAll(places, `user/${i}`));
  t.equal([...apps, ...others].flat().length, 1280, 'the total is bounded');
  const dashboards = takeAll(places, 'ops//overview', true);
  t.equal(dashboards.length, 32);

  for (const leave of [...apps, ...others, dashboards].flat()) leave();
  t.equal(takeAll(places, 'ops//overview', true).length, 32 + 256, 'all places are given back');
});
