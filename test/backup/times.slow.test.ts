// @shares-process
import t from '../support/tap.ts';
import { findRestorePoint } from '../../lib/backup/restore-point.ts';
import { wallTimeOf } from '../../lib/backup/wall-times.ts';
import { parseTime } from '../../lib/restore/source/parse-time.ts';
import { ShippingCluster } from './support/shipping-cluster.ts';

await t.test('times as people and logs write them', async (t) => {
  const timeMs = Date.UTC(2030, 0, 31, 14, 5);
  for (const text of [
    ...[
      '2030-01-31T14:05:00.000Z',
      '2030-01-31 14:05 UTC',
      '2030-01-31 15:05:00,000+01',
      '2030/01/31 9:05:00 -0500 EST',
    ],
    ...['Thu, 31 Jan 2030 14:05:00 GMT', '31/Jan/2030:15:05:00 +0100', 'Thu Jan 31 14:05:00 UTC 2030'],
    ...[new Date(timeMs).toString(), String(timeMs), '10m ago', '600 seconds ago'],
  ])
    t.equal(parseTime(text, '--to', '', timeMs + 600_000), timeMs, text);
  t.throws(() => parseTime('2030-01-31 14:05:09', '--to'), /without a zone/);
  t.throws(() => parseTime('2030-01-31 14:05 CST', '--to'), /ambiguous/);
  t.throws(() => parseTime('2030-02-31T14:05Z', '--to'), /no such time/);
  t.throws(() => parseTime('01/02/2030 14:05Z', '--to'), /must be a time/);
});

for (const [nodes, byMs] of [
  [1, 3_600_000],
  [3, -3_600_000],
] as const)
  await t.test(`after the clocks of ${nodes} nodes were set by ${byMs} ms`, async (t) => {
    const cluster = new ShippingCluster({ nodes });
    const { simulation } = cluster;
    const repository = cluster.store.repository();
    const moment = async (): Promise<{ index: number; timeMs: number }> => {
      await simulation.run(10_000);
      await cluster.finish(cluster.client.counter('n').add());
      const { end } = await findRestorePoint(repository, { index: await cluster.shipped() });
      await simulation.run(5000);
      return end;
    };
    const before = await moment();
    for (const node of simulation.nodes) node.jumpWallClock(byMs);
    const after = await moment();
    await moment();
    const { end, extent } = await findRestorePoint(repository, { wallMs: after.timeMs + byMs + 1000 });
    t.equal(end.index, after.index);
    t.ok(Math.abs(wallTimeOf(extent, end.timeMs) - after.timeMs - byMs) < 1000);
    const wallMs = before.timeMs + Math.max(0, byMs / 2);
    await t.rejects(findRestorePoint(repository, { wallMs }), byMs > 0 ? /skipped it/ : /more than once/);
  });
