// Mistakes of operators and programs, and outages, strand no run and cost it nothing.
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { StepError, UnrecoverableError } from '../../../lib/client.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import type { StandardSchema } from '../../../lib/util/standard-schema.ts';
import { until } from '../../support/until.ts';
import { all, DAY_MS, gate, heldFor, parked, working } from './support/rig.ts';

const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });

t.test('runs get back the jobs that somebody has dropped or discarded', async (t) => {
  const child = client.workflow('dropped', { keepMs: DAY_MS }, (run) => run.waitFor('never'));
  const flow = client.workflow('discarded', async (run, waits: boolean) =>
    waits ? run.child('child', child, null, { id: 'c' }).catch(() => 'told') : run.sleep('nap', 60_000),
  );
  const first = working(t, flow);
  await flow.start(true, { id: 'parent' });
  await flow.start(false, { id: 'sleeper' });
  await parked(flow);
  await first.stop();
  await child.cancel('c');
  await client.queue('workflow:dropped/upkeep').drop();
  await flow.queue.discard((await all(flow.queue.find({ key: 'sleeper' })))[0]!.id);
  working(t, flow);
  working(t, child);
  t.equal(await flow.result('parent'), 'told');
  await until('the sleeper has a job', async () => (await flow.queue.status())!.delayed === 1);
  await clock.advance(DAY_MS + 1000);
  t.match([await flow.get('sleeper'), await all(child.list())], [{ state: 'done' }, { length: 0 }]);
});

t.test('a task of the upkeep continues after it has used up its attempts', async (t) => {
  const flow = client.workflow('buried', { keepMs: 0 }, () => null);
  await flow.cancel(await flow.start(null));
  await (await client.queue('workflow:buried/upkeep').take())!.fail('crashed', { final: true });
  working(t, flow);
  await until('the run is removed', async () => (await all(flow.list())).length === 0);
  t.equal((await client.queue('workflow:buried/upkeep').status())!.failed, 0);
});

t.test('onFailed hears of a run that is gone by then, and again if it throws', async (t) => {
  const flow = client.workflow('reported', { keepMs: 0 }, () => Promise.reject(new UnrecoverableError('no')));
  const heard: unknown[] = [];
  const onFailed = (run: unknown): unknown => heard.push(run) === 1 && Promise.reject(new Error('later'));
  working(t, flow, { onFailed });
  await flow.start('input', { id: 'r' });
  await clock.advance(31_000);
  const run = { id: 'r', state: 'failed', input: 'input', error: { message: 'no' } };
  t.match([heard, await flow.get('r')], [{ length: 2, 0: run, 1: run }, undefined]);
});

t.test('a failed run gets its failed job, also if a wake-up has replaced that', async (t) => {
  const flow = client.workflow('replaced', () => Promise.reject(new UnrecoverableError('no')));
  working(t, flow);
  await flow.start(null, { id: 'r' });
  const hasFailedJob = async (): Promise<boolean> => (await flow.queue.status())!.failed === 1;
  await until('its job has failed', hasFailedJob);
  await flow.queue.discard();
  await flow.queue.push({ run: 'r' }, { key: 'r' });
  await until('it has another one', hasFailedJob);
  await flow.cancel('r');
  t.equal(await hasFailedJob(), false);
});

t.test('the keys of steps differ for each start, and stay through attempts and retries', async (t) => {
  const keys: string[] = [];
  const other = Client.local(node, { namespace: 'other' });
  const define = (own: Client) => {
    const child = own.workflow('keys-child', { keepMs: 0 }, (run) =>
      run.step('a', ({ key }) => keys.push(key)),
    );
    const flow = own.workflow('keys', async (run) => {
      const charge = ({ key }: { key: string }): unknown =>
        keys.push(key) < 3 && Promise.reject(new Error('no'));
      await run.step('charge', charge, { maxTries: 2, backoffMs: 0 });
      await run.child('c', child, null);
    });
    for (const one of [child, flow]) working(t, one);
    return flow;
  };
  const [flow, elsewhere] = [define(client), define(other)];
  await t.rejects(flow.result(await flow.start(null, { id: '1' })), { code: 'RUN_FAILED' });
  await flow.retry('1');
  await flow.result('1');
  t.equal(new Set(keys.slice(0, 3)).size, 1);
  await flow.delete('1');
  for (const one of [flow, elsewhere]) await one.result(await one.start(null, { id: '1' }));
  t.strictSame([keys.length, new Set(keys).size], [8, 6]);
});

t.test('a retry ends the pause of a step or a transaction, also while another step runs', async (t) => {
  let isBroken = true;
  const slow = gate();
  const work = (): unknown => isBroken && Promise.reject(new Error('no'));
  const options = { backoffMs: DAY_MS };
  const flow = client.workflow('paused', (run, isBusy: boolean) =>
    Promise.all([
      Promise.all([run.step('a', work, options), run.transaction('b', work, options)]).then(
        () => isBusy && slow.open(),
      ),
      isBusy && run.step('slow', () => slow.opened),
    ]),
  );
  working(t, flow);
  const ids = [await flow.start(false), await flow.start(true)];
  for (const id of ids) await until('both pause', async () => (await flow.inspect(id))!.steps.length === 2);
  isBroken = false;
  for (const id of ids) {
    t.equal(await flow.retry(id), true);
    await flow.result(id);
    t.equal(await client.map('workflow:paused').count(`run/${id}\x1finbox/`), 0);
  }
});

t.test('workers check the inputs and events of senders that have no schemas', async (t) => {
  const length: StandardSchema<string, number> = {
    '~standard': {
      version: 1,
      vendor: 'test',
      validate: (value) =>
        typeof value === 'string' ? { value: value.length } : { issues: [{ message: 'no text' }] },
    },
  };
  const flow = client.workflow('outside', { schema: length, events: { add: length } }, async (run, input) => [
    input,
    await run.waitFor('add').catch((error: unknown) => error instanceof StepError && error.code),
    await run.waitFor('add'),
    await run.waitFor('add'),
  ]);
  working(t, flow);
  const outside = client.workflow('outside');
  t.match(await heldFor(flow, await outside.start(1)), /no text/);
  for (const id of [await outside.start('a'), await flow.start('a')]) {
    for (const value of [2, 'bb']) await outside.send(id, 'add', value);
    await flow.send(id, 'add', 'ccc' as never);
    t.match(await heldFor(flow, id), /does not fit its schema/);
    await flow.resume(id);
    t.strictSame(await flow.result(id), [1, 'BAD_OPTION', 2, 3]);
  }
});

t.test(
  'a step whose name changes in each replay holds its run, and an onError that throws ends no worker',
  async (t) => {
    const flow = client.workflow('names', async (run) => {
      await run.step(`mail ${clock.now()}`, () => null);
      await run.sleep('replay', 60_000);
    });
    const errors: unknown[] = [];
    const warned = new Promise((resolve) => process.once('warning', resolve));
    const onError = (error: unknown): never => {
      errors.push(error);
      throw new UnrecoverableError('cannot log');
    };
    working(t, flow, { onError });
    const id = await flow.start(null);
    await clock.advance(61_000);
    await heldFor(flow, id);
    t.match(
      [errors, await warned],
      [[{ code: 'RUN_HELD', message: /clocks and random numbers/ }], { message: /onError callback threw/ }],
    );
    await flow.start(null);
    await parked(flow);
  },
);

t.test('the clock waits for steps that take real time', async (t) => {
  let days = 0;
  const flow = client.workflow('daily', async (run) => {
    for (let day = 0; day < 30; day++) {
      await run.sleep(`night ${day}`, DAY_MS);
      await run.step(`work ${day}`, () => sleep(day === 3 ? 50 : 2).then(() => days++));
    }
  });
  working(t, flow);
  const id = await flow.start(null);
  await clock.advance(31 * DAY_MS);
  t.match([days, await flow.get(id)], [30, { state: 'done' }]);
});
