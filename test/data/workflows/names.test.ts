// Steps that work on items. A warning comes once in a process, so these tests have a file of their own.
import t from 'tap';
import { UnrecoverableError, type WorkflowRun } from '../../../lib/client/index.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { DAY_MS, parked, working } from './support/rig.ts';

const { client } = await startTestNode({ after: (close) => t.teardown(close) });

const ITEMS = ['a', 'b'];
const warnings: string[] = [];
process.on('warning', ({ code, message }: Error & { code?: string }) => {
  if (code?.startsWith('CORDWOOD_WORKFLOW')) warnings.push(`${code}: ${message}`);
});

t.test('branches with their items in their names keep their results through a deployment', async (t) => {
  const paid: string[] = [];
  const pay = (run: WorkflowRun, item: string): Promise<string> =>
    run.step(`pay ${item}`, () => (paid.push(item), item));
  const old = client.workflow('branches', (run) =>
    Promise.all(
      ITEMS.map(async (item) => {
        if (item === 'a') await run.waitFor('approved');
        return pay(run, item);
      }),
    ),
  );
  const { stop } = working(t, old);
  const id = await old.start(0);
  await parked(old);
  await stop();
  const next = client.workflow('branches', (run) => Promise.all(ITEMS.map((item) => pay(run, item))));
  working(t, next);
  t.strictSame([await next.result(id), paid], [ITEMS, ['b', 'a']]);
});

t.test('so do the turns of a loop through a retry', async (t) => {
  const mailed: string[] = [];
  let isBroken = true;
  const flow = client.workflow('turns', async (run) => {
    let failures = 0;
    for (const item of ITEMS)
      try {
        await run.step(`pay ${item}`, () => {
          if (isBroken && item === 'a') throw new UnrecoverableError('declined');
        });
        await run.step(`mail ${item}`, () => mailed.push(item));
      } catch {
        failures++;
      }
    if (failures > 0) throw new Error('not all are paid');
  });
  working(t, flow);
  const id = await flow.start(0);
  await t.rejects(flow.result(id), { code: 'RUN_FAILED' });
  isBroken = false;
  await t.rejects(flow.retry(id), { code: 'CONFLICT', message: /turns share their names/ });
  await flow.retry(id, { steps: ['pay a'] });
  await flow.result(id);
  t.strictSame(mailed, ['b', 'a']);
});

t.test('shared names and missing awaits cause warnings, and loops and races do not', async (t) => {
  const codes: ((run: WorkflowRun) => unknown)[] = [
    async (run) => {
      for (const item of ITEMS)
        await Promise.race([run.step('poll', () => item), run.sleep('limit', DAY_MS)]);
    },
    (run) => Promise.all(ITEMS.map((item) => run.step('pay', () => item))),
    (run) => void run.step('mail', () => 0),
  ];
  const flow = client.workflow('warned', (run, i: number) => codes[i]!(run));
  working(t, flow);
  for (const i of codes.keys()) await flow.result(await flow.start(i));
  await until('both warnings have come', () => warnings.length >= 2);
  t.equal(warnings.length, 2);
  t.match(warnings, [/^CORDWOOD_WORKFLOW_NAME: .*"pay"/, /^CORDWOOD_WORKFLOW_UNAWAITED: .*"mail"/]);
});
