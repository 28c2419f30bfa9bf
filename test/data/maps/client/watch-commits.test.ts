// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';

const client = Client.local(await startOneNode(t));

t.test('a watch shows what a transaction has committed, and nothing from its middle', async (t) => {
  const map = client.map('net');
  await map.put('old', 0);
  const after = await map.put('gone', 0);
  await client.transaction((tx) => {
    const own = tx.map('net');
    own.put('balance', -5);
    own.put('scratch', 'x'.repeat(20_000));
    own.delete('old');
    own.put('gone', 1);
    own.put('balance', 5);
    own.delete('scratch');
    own.put('old', 2);
    own.delete('gone');
  });
  await map.transact({ changes: [1, 2].map((value) => ({ key: 'end', value })) });
  const seen = [];
  for await (const { type, key, value, more } of map.watch('', { after })) {
    seen.push([type, key, value, more]);
    if (key === 'end') break;
  }
  t.strictSame(seen, [
    ['put', 'balance', 5, true],
    ['put', 'old', 2, true],
    ['delete', 'gone', undefined, undefined],
    ['put', 'end', 2, undefined],
  ]);
});

t.test('a watcher that stops after any event, and resumes as the manual says, misses nothing', async (t) => {
  for (let stopAfter = 1; stopAfter <= 6; stopAfter++) {
    const map = client.map(`resumed ${stopAfter}`);
    for (const key of ['z', 'y']) await map.put(key, 0);
    const seen = new Set<string | undefined>();
    let after: number | undefined;
    const follow = async (events: number): Promise<void> => {
      for await (const { key, revision, more } of map.watch('', { after, initial: after === undefined })) {
        if (seen.size === 0) {
          await map.transact({ changes: ['a', 'b', 'c'].map((key) => ({ key, value: 1 })) });
          await map.put('d', 1);
        }
        seen.add(key);
        if (more !== true) after = revision;
        if (--events === 0 || seen.size === 6) return;
      }
    };
    await follow(stopAfter);
    if (seen.size < 6) await follow(Infinity);
    t.strictSame([...seen].sort(), ['a', 'b', 'c', 'd', 'y', 'z']);
  }
});
