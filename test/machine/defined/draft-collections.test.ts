import t from 'tap';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { type Collection, KeyedCollection } from '../../../lib/machine/defined/collection.ts';
import { DraftCollections } from '../../../lib/machine/defined/draft-collections.ts';

function filled(): Collection<unknown> {
  const access = { mode: 'write' as const, effects: null, interned: new Map<string, number>(), onKey: null };
  const items = new KeyedCollection('items', new KeyedStore().map(), access);
  for (let n = 0; n < 200; n += 2) items.set(`${n}`, { n });
  return items;
}

function exercise(items: Collection<unknown>): string[] {
  return Array.from({ length: 200 }, (_, n) => {
    const key = (factor: number): string => `${(n * factor) % 199}`;
    const limits = [{ prefix: key(1)[0] }, { from: key(3), before: key(5) }, { after: key(17) }][n % 3];
    const range = { ...limits, reverse: n % 2 === 0, offset: n % 5 };
    const changes = [items.set(key(7), { n }).size, items.delete(key(11)), items.update(key(13), { m: n })];
    return JSON.stringify([changes, items.count(range), items.first(range), [...items.entries(range)]]);
  });
}

t.test('a draft behaves like its collection, and leaves it as it is', (t) => {
  const items = filled();
  t.strictSame(exercise(new DraftCollections({ items }).state['items']!), exercise(filled()));
  t.strictSame([...items], [...filled()]);
  t.end();
});
