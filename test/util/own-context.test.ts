import { AsyncLocalStorage } from 'node:async_hooks';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from '../support/tap.ts';
import { EventSource } from '../../lib/util/listeners.ts';
import { until } from '../support/until.ts';
import { startOnFiles } from '../support/cluster/one-node.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;
const tenant = new AsyncLocalStorage<object>();
const listener = (): [] => [];

class News extends EventSource<{ news: number }> {}

t.test('a removed listener does not keep the context of its registration alive', async (t) => {
  const node = await startOnFiles(t);
  await node.ready();
  const news = new News();
  const kinds: Record<string, () => () => void> = {
    on: () => news.on('news', listener),
    onLeader: () => node.onLeader(listener),
    onFailure: () => node.onFailure(listener),
    onRoom: () => node.onRoom(listener),
    addFindings: () => node.addFindings(listener),
  };
  for (const [kind, add] of Object.entries(kinds)) {
    const store = tenant.run({}, () => {
      add()();
      return new WeakRef(tenant.getStore()!);
    });
    await until(`the context of ${kind} is collected`, () => {
      collect();
      return store.deref() === undefined;
    });
    t.equal(store.deref(), undefined, kind);
  }
});

t.test('a listener that is removed from one event keeps its context for another', async (t) => {
  const node = await startOnFiles(t);
  const store = {};
  const seen = new Set<object | undefined>();
  const source = (): [] => (seen.add(tenant.getStore()), []);
  tenant.run(store, () => node.addFindings(source));
  node.onLeader(source)();
  seen.clear();
  node.explain();
  t.ok(seen.has(store));
});
