// Runs at their limits: more steps and events than one transaction can hold.
import t from '../../support/tap.ts';
import { RunKeys } from '../../../lib/extensions/workflows/layout.ts';
import { MAX_PENDING_EVENTS, MAX_RUN_STEPS } from '../../../lib/extensions/workflows/limits.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { DAY_MS, heldFor, working } from './support/rig.ts';

t.setTimeout(900_000);
const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

async function inThousands(count: number, work: (i: number) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < count; at += 1000)
    await Promise.all(Array.from({ length: Math.min(1000, count - at) }, (_, i) => work(at + i)));
}

t.test('a long journal is replayed, emptied and removed, and one step too many holds the run', async (t) => {
  t.setTimeout(900_000);
  let calls = 0;
  const flow = client.workflow('long', { keepMs: DAY_MS }, async (run, steps: number): Promise<unknown> => {
    await inThousands(steps, (i) => run.step(`a ${i}`, () => calls++));
    await run.sleep('replay', 3_600_000).catch(() => t.fail('a limit can be caught'));
    return run.continueAsNew(MAX_RUN_STEPS);
  });
  working(t, flow);
  const id = await flow.start(11_000);
  await until('it sleeps', async () => (await flow.queue.status())!.delayed === 1, 600_000);
  await clock.advance(3_600_000, { handlerMs: 600_000 });
  t.match(await heldFor(flow, id, 600_000), /at most 25000 steps.*continueAsNew/);
  await flow.fail(id);
  t.equal(calls, 11_000 + MAX_RUN_STEPS);
  // A record and a mark for each step, the head, the input, and the frontier that the sleep has stored.
  t.equal(await client.map('workflow:long').count('run/'), 2 * MAX_RUN_STEPS + 3);
  t.match(await client.map('workflow:long').get(new RunKeys(id).frontier), { round: 0 });
  await clock.advance(DAY_MS + 60_000, { handlerMs: 600_000 });
  t.equal(await client.map('workflow:long').count(), 1);
  t.match(await flow.queue.status(), { failed: 0 });
});

t.test('results beyond the size of a journal hold the run', async (t) => {
  const flow = client.workflow('large', async (run) => {
    for (let i = 0; ; i++) await run.step(`a ${i}`, () => Buffer.alloc(1_000_000));
  });
  working(t, flow);
  t.match(await heldFor(flow, await flow.start(null), 600_000), /64 MiB/);
});

t.test('an inbox is bounded, and a run that ends with a full one expires', async (t) => {
  t.setTimeout(900_000);
  const flow = client.workflow('inbox', { keepMs: 0 }, (run) => run.waitFor('event'));
  const id = await flow.start(null);
  await inThousands(MAX_PENDING_EVENTS, (i) =>
    flow.send(id, 'event', i, { idempotencyKey: `${i}`, timeoutMs: 600_000 }),
  );
  await t.rejects(flow.send(id, 'event'), { code: 'LIMIT' });
  const result = flow.result(id);
  working(t, flow);
  t.ok(((await result) as number) < 1000);
  await until('it is gone', async () => (await client.map('workflow:inbox').count()) === 1, 600_000);
});
