// @shares-process
import t from '../../support/tap.ts';
import type { OperationRequest } from '../../../lib/operations/operation-request.ts';
import { QueuedRenewals } from '../../../lib/server/resp/queued-renewals.ts';
import { RespParser } from '../../../lib/server/resp/resp-parser.ts';
import { until } from '../../support/until.ts';

t.test('a renewal is repeated until its turn, unless it is refused or stands behind MULTI', async (t) => {
  const runs: string[] = [];
  const count = (name: string): number => runs.filter((run) => run === name).length;
  const served = new RespParser(1 << 20);
  served.add(Buffer.from('push\nrenew ended\nrenew live\nmulti\nrenew late\nexec\nrenew last\n'));
  served.next();
  const renewals = new QueuedRenewals(
    {
      renewalIn: ([first, name]) =>
        String(first) === 'renew'
          ? ({ operation: {}, fields: { name: String(name), ttlMs: 1 } } as unknown as OperationRequest)
          : undefined,
      renew: async ({ fields }) => {
        runs.push(fields['name'] as string);
        return fields['name'] === 'ended' ? false : {};
      },
    },
    served,
  );
  t.teardown(() => renewals.close());
  await until('repeats', () => count('live') >= 8);
  t.strictSame([count('ended'), count('late')], [1, 0]);
  for (let i = 0; i < 5; i++) served.next();
  const before = count('live');
  await until('the last one is repeated', () => count('last') >= 3);
  t.strictSame([count('live'), count('late')], [before, 0]);
});
