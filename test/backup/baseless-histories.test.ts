// @shares-process
import t from '../support/tap.ts';
import { listExtents } from '../../lib/backup/choose-history.ts';
import { newHistory, Pieces } from '../../lib/backup/object-names.ts';
import { findRestorePoint } from '../../lib/backup/restore-point.ts';
import { ShippingCluster } from './support/shipping-cluster.ts';

await t.test(
  'a newer history without a base is not passed over, unless an older state is named',
  async (t) => {
    const cluster = new ShippingCluster({ nodes: 1 });
    await cluster.shipped();
    await cluster.write(1);
    const index = await cluster.shipped();
    const repository = cluster.store.repository();
    const { history, toMs } = (await listExtents(repository))[0]!;
    const piece = (await Pieces.all(repository, history)).at(-1)!;
    const next = newHistory(history, history, toMs, 1);
    const add = (timeMs: number): unknown =>
      cluster.store.objects.set(Pieces.nameOf(next, { ...piece, timeMs }), new Uint8Array(0));
    add(toMs - 1);
    t.ok(await findRestorePoint(repository, {}), 'one that was given up earlier does not count');
    add(toMs + 1000);
    for (const target of [{}, { timeMs: toMs + 1000 }])
      await t.rejects(findRestorePoint(repository, target), {
        code: 'BACKUP_DAMAGED',
        message: /base snapshot is missing.*--history/,
      });
    for (const target of [{ history: history.name }, { timeMs: toMs }, { index }])
      t.ok(await findRestorePoint(repository, target));
  },
);
