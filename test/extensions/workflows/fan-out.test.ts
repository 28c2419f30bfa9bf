// @shares-process
// What a retry does with children that have failed after their parent.
import t from '../../support/tap.ts';
import { UnrecoverableError } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { DAY_MS, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

for (const undoes of [false, true])
  t.test(
    undoes ? 'they stay failed once the undoing has begun' : 'one retry continues them all',
    async (t) => {
      let isBroken = true;
      const effects: string[] = [];
      const attempt = (effect: string): void => {
        if (isBroken) throw new UnrecoverableError('down');
        effects.push(effect);
      };
      const parcel = client.workflow(`parcel-${undoes}`, async (run, n: number) => {
        await run.step('pack', () => effects.push(`pack ${n}`));
        await run.sleep('pick-up', n * 3_600_000);
        await run.step('ship', () => attempt(`ship ${n}`));
      });
      const order = client.workflow(`order-${undoes}`, async (run) => {
        try {
          await Promise.all([1, 2, 3].map((n) => run.child(`parcel ${n}`, parcel, n)));
        } catch (error) {
          if (!undoes) throw error;
          await run.step('refund', () => attempt('refund'));
          await run.sleep('cool-off', 60_000);
        }
      });
      working(t, parcel);
      working(t, order);
      const id = await order.start(null);
      await clock.advance(DAY_MS);
      await t.rejects(order.result(id), { code: 'RUN_FAILED' });
      isBroken = false;
      effects.length = 0;
      await order.retry(id);
      await clock.advance(DAY_MS);
      await t.resolves(order.result(id));
      t.strictSame(effects.sort(), undoes ? ['refund'] : ['ship 1', 'ship 2', 'ship 3']);
    },
  );
