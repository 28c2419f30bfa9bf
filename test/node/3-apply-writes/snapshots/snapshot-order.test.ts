// @shares-process
import { setImmediate } from 'node:timers/promises';
import t from '../../../support/tap.ts';
import { writeSnapshot } from '../../../../lib/node/3-apply-writes/snapshots/snapshot-content.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';

t.test('a snapshot does not count before the journal that it shows is synced', async (t) => {
  const events: string[] = [];
  const store = { create: async () => ({ commit: async () => events.push('committed') }) };
  const view = { chunks: () => [], release: () => undefined };
  const after = setImmediate().then(() => void events.push('synced'));
  await writeSnapshot(store as never, { index: 1 } as never, view, { runtime: systemRuntime, after });
  t.strictSame(events, ['synced', 'committed']);
});
