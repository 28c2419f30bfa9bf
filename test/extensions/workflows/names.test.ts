// Steps that work on items. A warning comes once in a process, so these tests have a file of their own.
import t from '../../support/tap.ts';
import { UnrecoverableError, type WorkflowRun } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { DAY_MS, heldFor, parked, working } from './support/rig.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_WORKFLOW_RACE');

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
  t.match(await heldFor(next, id), /the wait "approved"/);
  await next.resume(id);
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
    if (failures > 0) throw new UnrecoverableError('not all are paid');
  });
  working(t, flow);
  const id = await flow.start(0);
  await t.rejects(flow.result(id), { code: 'RUN_FAILED' });
  isBroken = false;
  await t.rejects(flow.retry(id), { code: 'CONFLICT', message: /may have undone/ });
  await flow.retry(id, { steps: ['pay a'] });
  await flow.result(id);
  t.strictSame(mailed, ['b', 'a']);
});

t.test('names that do not tell steps apart hold the run, which cannot catch that', async (t) => {
  const called: string[] = [];
  const inTurn = async (begin: (item: string) => Promise<unknown>): Promise<void> => {
    for (const item of ITEMS) await begin(item).catch(() => undefined);
  };
  const codes: ((run: WorkflowRun) => unknown)[] = [
    (run) => inTurn((item) => run.step('pay', () => called.push(item))),
    (run) => Promise.all(ITEMS.map((item) => run.transaction('pay', () => called.push(item)))),
    (run) => inTurn(() => run.sleep('due', 0)),
    (run) => Promise.all(ITEMS.map((item) => run.child('ship', 'shipping', item))),
    (run) => inTurn((item) => run.race('offer', { only: () => item })),
    (run) => inTurn((item) => run.waitForAny('answer', [`yes ${item}`], { timeoutMs: 0 })),
    (run) => Promise.all(ITEMS.map(() => run.waitFor('approved'))),
    // The first loser would take the event that the second turn waits for.
    (run) => inTurn((item) => Promise.any([run.waitFor('stop'), run.sleep(`pause ${item}`, 0)])),
  ];
  const flow = client.workflow('ambiguous', (run, i: number) => codes[i]!(run));
  working(t, flow);
  for (const i of codes.keys())
    t.match(
      await heldFor(flow, await flow.start(i)),
      i < 5 ? /the name "\w+" is used twice/ : /two waits have the name/,
    );
  t.notOk(called.includes('b'));
});

t.test('a missing await holds the run, and the loser of a race does not', async (t) => {
  const codes: ((run: WorkflowRun) => unknown)[] = [
    (run) => run.race('race', { a: () => run.step('poll', () => 0), b: () => run.sleep('limit', DAY_MS) }),
    (run) => void run.step('mail', () => 0),
  ];
  const flow = client.workflow('warned', (run, i: number) => codes[i]!(run));
  working(t, flow);
  await flow.result(await flow.start(0));
  t.match(await heldFor(flow, await flow.start(1)), /without awaiting the step "mail"/);
});

t.test('a worker warns of a Promise.race in its code', async (t) => {
  working(
    t,
    client.workflow('plain', (run) => Promise.race([run.waitFor('a'), run.waitFor('b')])),
  );
  await until('the warning has come', () => warnings.length > 0);
  t.match(warnings[0], /^CORDWOOD_WORKFLOW_RACE: the workflow "plain" uses Promise.race.*use run.race/);
});

t.test('a fix does not ship after a refund that an error of the code has caused', async (t) => {
  const effects: string[] = [];
  let isBroken = true;
  const flow = client.workflow('refunded', async (run, undoes: boolean) => {
    const step = (name: string): Promise<unknown> => run.step(name, () => effects.push(`${name} ${run.id}`));
    await step('charge');
    try {
      if (isBroken) throw new TypeError('a bug');
      await step('ship');
    } catch (error) {
      if (undoes) await step('refund').then(() => step('mail'));
      throw error;
    }
  });
  working(t, flow);
  for (const id of ['a', 'b']) t.match(await heldFor(flow, await flow.start(id === 'a', { id })), /a bug/);
  isBroken = false;
  effects.length = 0;
  for (const id of ['a', 'b']) await flow.retry(id);
  await until('the other hold', async () => /"refund", but the code skips it/.test(await heldFor(flow, 'a')));
  await flow.result('b');
  t.strictSame(effects, ['ship b']);
  await flow.resume('a');
  await flow.result('a');
  t.strictSame(effects, ['ship b', 'ship a']);
});

t.test('run can be taken apart', async (t) => {
  const flow = client.workflow('apart', async ({ id, step, sleep, race, transaction }) => {
    await sleep('nap', 0);
    const { value } = await race('race', { only: () => step('one', () => 1) });
    return [id, value + (await transaction('two', () => 2))];
  });
  working(t, flow);
  t.strictSame(await flow.result(await flow.start(null, { id: 'x' })), ['x', 3]);
});

t.test('a retry replaces a cancelled child whose id the code has chosen', async (t) => {
  const child = client.workflow('chosen', (run) => run.waitFor('go'));
  const flow = client.workflow('chooser', (run) => run.child('child', child, null, { id: 'c' }));
  working(t, flow);
  working(t, child);
  const id = await flow.start(null);
  const isRunning = async (): Promise<boolean> => (await child.get('c'))?.state === 'running';
  await until('the child has started', isRunning);
  await child.cancel('c');
  await t.rejects(flow.result(id), { code: 'RUN_FAILED', message: /was cancelled/ });
  await flow.retry(id);
  await until('it has started again', isRunning);
  await child.send('c', 'go', 7);
  t.equal(await flow.result(id), 7);
});
