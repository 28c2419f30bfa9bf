// @shares-process
// What a node ships while it closes has its CRDTs, although their service has closed before.
import t from '../../support/tap.ts';
import { builtInMachine, Client, collection, defineMachine, RaftNode } from '../../../lib/index.ts';
import { MemoryStore } from '../../backup/support/memory-store.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const own = () =>
  defineMachine({ name: 'own', collections: { all: collection() }, commands: { no: () => null } });

for (const shipped of ['a last base', 'a base for one that is missing', 'a copy that has waited'])
  await t.test(shipped, async (t) => {
    const [dir, store] = [testDir(t), new MemoryStore()];
    const start = (name: string): Promise<RaftNode> =>
      RaftNode.start({
        id: 1,
        cluster: ['127.0.0.1:0'],
        dataDir: `${dir}/${name}`,
        machine: builtInMachine({ parts: shipped === 'a last base' ? [own()] : [] }),
        backupTo: { store, intervalMs: 10, restoreIfEmpty: true },
      });
    const first = await start('first');
    const client = Client.local(first);
    await until('a base', () => first.metrics().backup!.shippedIndex > 0);
    let isClosing = false;
    let isWaiting = false;
    store.before = async (method, name) => {
      if (method !== 'put' || !name.includes('/journals/')) return;
      isWaiting = true;
      await until('the stop', () => isClosing);
      await new Promise((resolve) => setTimeout(resolve, 100));
    };
    await client.merged.counter('views').add(1);
    await until('an upload', () => isWaiting);
    await Promise.all([client.merged.counter('views').add(1), client.counter('c').add(1)]);
    await client.close();
    if (shipped.includes('missing')) for (const name of store.namesIn('bases')) store.objects.delete(name);
    isClosing = true;
    await first.close();
    await using second = await start('second');
    await using again = Client.local(second);
    t.equal(await again.merged.counter('views').get(), 2);
  });
