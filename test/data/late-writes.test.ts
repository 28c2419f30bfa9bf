// @shares-process
// A write that the library makes automatically must not undo a later write of the program.
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from '../support/tap.ts';
import { KeptEntry } from '../../lib/data/maps/client/kept-entry.ts';
import type { PutOptions } from '../../lib/data/maps/client/replicated-map.ts';
import { CacheWriter } from '../../lib/data/web/cache-writer.ts';
import { startTestNode } from '../../lib/testing.ts';

t.test('a renewal that is overtaken by an update does not undo it', async (t) => {
  const { client } = await startTestNode({ after: (close) => t.teardown(close) });
  const map = client.map('m');
  const [sent, arrives] = [Promise.withResolvers<null>(), Promise.withResolvers<null>()];
  let renewal: Promise<number> | undefined;
  const put = (key: string, value: string, options: PutOptions): Promise<number> => {
    if (options.isRenewal !== true || renewal !== undefined) return map.put(key, value, options);
    sent.resolve(null);
    return (renewal = arrives.promise.then(() => map.put(key, value, options)));
  };
  const entry = await KeptEntry.begin({ name: 'm', put }, client.partCalls, 'k', 'old', { ttlMs: 3000 });
  await sent.promise;
  await entry.update('new');
  arrives.resolve(null);
  await t.rejects(renewal!, { code: 'CONFLICT' });
  t.strictSame([await map.get('k'), entry.signal.aborted, await entry.release()], ['new', false, true]);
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
