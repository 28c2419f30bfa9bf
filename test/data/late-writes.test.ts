// @shares-process
// A write that the library makes automatically must not undo a later write of the program.
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from '../support/tap.ts';
import type { CallOptions } from '../../lib/client/options.ts';
import { KeptEntry } from '../../lib/data/maps/client/kept-entry.ts';
import { CacheWriter } from '../../lib/data/web/cache-writer.ts';
import { startTestNode } from '../../lib/testing/index.ts';
import { until } from '../support/until.ts';

for (const hasRate of [true, false])
  t.test(`an update abandons a pending renewal only if that is unordered, rate: ${hasRate}`, async (t) => {
    let renewal: CallOptions | undefined;
    const put = async (_key: string, _value: number, options?: CallOptions): Promise<number> => {
      if (options?.isRenewal !== true) return 1;
      renewal = options;
      return new Promise((_, reject) =>
        options.signal?.addEventListener('abort', () => reject(new Error('aborted'))),
      );
    };
    const entry = await KeptEntry.begin(
      { put, delete: async () => true },
      'k',
      1,
      { ttlMs: 1000 },
      () => hasRate,
    );
    await until('a renewal', () => renewal !== undefined);
    await entry.update(2);
    t.equal(await entry.release(), true);
    await nextTurn();
    t.strictSame([renewal!.signal?.aborted === true, entry.signal.aborted], [hasRate, false]);
  });

t.test('two refused writes to a cache do not delete the value of a third', async (t) => {
  const test = await startTestNode();
  t.teardown(() => test.close());
  const map = test.client.map('m');
  const policy = { maxBytes: undefined, disposable: 'all', isRefusal: () => true } as const;
  const writer = new CacheWriter(test.client.partCalls, 'm', policy);
  const refusals: ((error: Error) => void)[] = [];
  const refused = Promise.allSettled(
    [1, 2].map(() => writer.complete('k', new Promise((_, reject) => refusals.push(reject)))),
  );
  refusals[0]!(new Error('full'));
  await nextTurn();
  await writer.complete('k', map.put('k', 3));
  refusals[1]!(new Error('full'));
  await refused;
  t.equal(await map.get('k'), 3);
});
