// @shares-process
import { AsyncLocalStorage } from 'node:async_hooks';
import t from '../support/tap.ts';

t.test('the context is empty also if the module was loaded during a request', async (t) => {
  const tenant = new AsyncLocalStorage<number>();
  const { inEmptyContext } = await tenant.run(17, () => import('../../lib/util/empty-context.ts'));
  const seen = await tenant.run(18, () =>
    inEmptyContext(async () => {
      const before = tenant.getStore();
      await Promise.resolve();
      return [before, tenant.getStore()];
    }),
  );
  t.strictSame(seen, [undefined, undefined]);
});
