// @shares-process
import t from '../../support/tap.ts';
import { OverviewFindings } from '../../../lib/server/overview/make-overview.ts';
import { findingsOf } from '../../../lib/work-health/troubles.ts';

t.test('the finding of a queue keeps its beginning while its numbers change', async (t) => {
  const overview = new OverviewFindings();
  const sinceAt = (time: number, types: string[]): (number | null)[] => {
    const troubles = [{ code: 'QUEUE_BACKLOG', text: `has a backlog: ${time}` }];
    const findings = findingsOf(types.map((type) => ({ type, name: 'mail', troubles })) as never);
    const cluster = { own: { id: 1, findings }, others: [], members: [] };
    return overview.list(cluster as never, [], time).map(({ since }) => since);
  };
  sinceAt(1000, []);
  t.strictSame(sinceAt(2000, ['queues']), [2000]);
  t.strictSame(sinceAt(3000, ['queues', 'bullmq']), [2000, 3000], 'one of BullMQ may have the same name');
});
