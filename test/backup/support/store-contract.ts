import { randomBytes } from 'node:crypto';
import type { Test } from 'tap';
import { Repository } from '../../../lib/backup/repository.ts';
import type { OpenStore } from '../../../lib/backup/stores/open-store.ts';

/** Checks what a backup relies on, apart from conditions. */
export async function checkStore(t: Test, opened: OpenStore): Promise<void> {
  const repository = new Repository({ ...opened, keys: [] });
  const list = async (prefix: string, after?: string): Promise<string[]> => {
    const found: string[] = [];
    for await (const name of repository.names(prefix, after)) found.push(name);
    return found;
  };
  t.strictSame(await list('h/'), []);
  t.equal(await repository.find('h/a/none'), null);
  const names = [
    'h/a.v1/log/01/5-1',
    'h/a.v1/log/01/7-1',
    'h/a.v1/log/02/1-1',
    'h/a.v1/sources/1',
    'h/b.v1/bases/1',
  ];
  const large = randomBytes(300_000);
  for (const name of [...names.toReversed(), 'other/1']) await repository.put(name, large);
  t.ok(large.equals(await repository.get(names[0]!)));
  t.strictSame(await list('h/'), names);
  t.strictSame(await list('h/a.v1/log/', 'h/a.v1/log/01/6'), names.slice(1, 3));
  t.strictSame(await list('h/', 'h/a.v1/~'), names.slice(4));
  for (const name of [...names.slice(0, 4), 'h/a.v1/none']) await repository.delete(name);
  t.strictSame(await list('h/'), names.slice(4));
}
