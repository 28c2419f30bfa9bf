// @shares-process
import t from '../../support/tap.ts';
import { type Head, RunKeys, storeName } from '../../../lib/extensions/workflows/layout.ts';
import { AWAITED_EVENTS_RESERVE, MAX_PENDING_EVENTS } from '../../../lib/extensions/workflows/limits.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { parked, working } from './support/rig.ts';

t.test('a full inbox still takes the event that its run waits for, within bounds', async (t) => {
  const { client } = await startTestNode({ after: (close) => t.teardown(close) });
  const flow = client.workflow('batch', (run) => run.waitForAny('decision', ['go', 'stop']));
  const { stop } = working(t, flow);
  const id = await flow.start(null);
  await parked(flow);
  await stop();
  // So many calls of `send` would take seconds.
  const keys = new RunKeys(id);
  const { nonce } = (await client.map(storeName('batch')).get(keys.head)) as Head;
  const fill = (from: number, count: number): Promise<void> =>
    client.transaction((tx) => {
      const map = tx.map(storeName('batch'));
      for (let i = from; i < from + count; i++) {
        map.put(`${keys.inbox}-${i}`, { event: 'item', sentMs: 0 });
        map.put(keys.markOf(`${keys.inbox}-${i}`), nonce);
      }
    });
  for (let at = 0; at < MAX_PENDING_EVENTS; at += 500) await fill(at, 500);

  await t.rejects(flow.send(id, 'item'), { code: 'LIMIT' });
  await t.rejects(flow.send(id, 'other'), { code: 'LIMIT' });
  await flow.send(id, 'go', 1);
  await client.transaction((tx) => tx.workflow(flow).send(id, 'stop'));
  await fill(MAX_PENDING_EVENTS, AWAITED_EVENTS_RESERVE - 2);
  await t.rejects(flow.send(id, 'go'), { code: 'LIMIT' });
  working(t, flow);
  t.strictSame(await flow.result(id), { name: 'go', value: 1 });
});
