// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/index.ts';
import { SpaceGuard } from '../../../../lib/node/1-sensors/disk-space/space-guard.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

t.test('a full disk stops the growth of young keys, and keeps those that it has', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.leader();
  await node.ready();
  const { state } = node[INTERNALS];
  Object.assign(state.limits, { maxKeys: 10 });
  await using client = Client.local(node);
  await client.stack('s').pushMany(Array.from({ length: 6000 }, (_, n) => 5999 - n));
  const pop = (n: number) => client.stack('s').pop({ idempotencyKey: `${n}`.padEnd(250) });
  const popFrom = (first: number) => Promise.all(Array.from({ length: 200 }, (_, n) => pop(first + n)));
  const findings = () => node.explain().findings.filter(({ code }) => code === 'KEYS_FORGOTTEN_EARLY');

  for (let n = 0; n < 2000; n += 200) await popFrom(n);
  t.intercept(SpaceGuard.prototype, 'refusal', { get: () => 'the disk of the leader is nearly full' });
  await t.rejects(client.stack('s').push(0), { code: 'DISK_FULL' });
  t.strictSame([await pop(0), await pop(0), findings()], [0, 0, []]);

  for (let n = 2000; n < 6000; n += 200) await popFrom(n);
  t.strictSame([await client.stack('s').size(), await pop(4100)], [0, 4100]);
  t.ok(node.metrics().idempotencyKeys!.count < 3500);
  t.match(findings(), [{ message: /free space on the disks/ }]);
});
