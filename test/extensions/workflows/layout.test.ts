// @shares-process
// What a release has stored must continue in every later one. The entries here are written by hand, and never change.
import t from '../../support/tap.ts';
import { derivedNonce } from '../../../lib/extensions/workflows/step-key.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { all, DAY_MS, parked, working } from './support/rig.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_WORKFLOW_RACE');

const START_MS = Date.UTC(2030, 0, 1);
const { client, clock } = await startTestNode({ now: START_MS, after: (close) => t.teardown(close) });

const at = { startedMs: START_MS, endedMs: START_MS };
const FORMAT_1 = {
  'workflow:order': {
    'list/running/8106543999999/17': { startedMs: START_MS, group: 'ann' },
    'run/17\x1fhead': {
      format: 1,
      state: 'running',
      nonce: '0123456789ab',
      startedMs: START_MS,
      group: 'ann',
      round: 2,
      later: 'kept',
    },
    'run/17\x1finput': { cents: 5 },
    'run/17\x1fstep/2/step/0/charge': { state: 'done', ...at, order: 2, value: 'slow' },
    'run/17\x1fstep/2/step/1/charge': { state: 'done', ...at, order: 1, isTransaction: true, value: 'fast' },
    'run/17\x1fstep/2/step/0/fax': {
      state: 'failed',
      ...at,
      order: 3,
      tries: 5,
      error: { name: 'Error', message: 'busy' },
    },
    'run/17\x1fstep/2/event/0/packed': { state: 'waiting', startedMs: START_MS, events: ['packed'] },
    'run/17\x1fstep/2/sleep/0/cool-off': {
      state: 'waiting',
      startedMs: START_MS,
      untilMs: START_MS + DAY_MS,
    },
    'run/17\x1fstep/2/child/0/ship': {
      state: 'waiting',
      startedMs: START_MS,
      child: { workflow: 'shipping', id: 'c' },
    },
    'run/17\x1finbox/0': { event: 'packed', sentMs: START_MS, value: 'B4' },
    'seen/17\x1fonce': 'packed',
  },
  'workflow:shipping': {
    'list/done/8106543999999/c': at,
    'run/c\x1fhead': {
      format: 1,
      state: 'done',
      nonce: 'ba9876543210',
      ...at,
      result: 'label',
      parent: { workflow: 'order', id: '17', nonce: '0123456789ab', place: '2/child/0/ship' },
    },
  },
};

t.test('a run of format 1 continues', async (t) => {
  for (const [map, entries] of Object.entries(FORMAT_1))
    for (const [key, value] of Object.entries(entries)) await client.map(map).put(key, value);
  await client.queue('workflow:order').push({ run: '17' }, { key: '17' });
  await client.queue('workflow:shipping/upkeep').push({ task: 'close', run: 'c' }, { key: 'run/c' });
  const order = client.workflow('order', async (run, input) => [
    input,
    await Promise.race([run.step('charge', () => 'again'), run.transaction('charge', () => 'again')]),
    await run.step('fax', () => 'again').catch((error: unknown) => (error as Error).message),
    ...(await Promise.all([
      run.waitFor('packed'),
      run.sleep('cool-off', 0),
      run.child('ship', 'shipping', null),
    ])),
    await run.step('mail', ({ key }) => key),
  ]);
  await order.send('17', 'packed', 'again', { idempotencyKey: 'once' });
  working(t, order);
  working(
    t,
    client.workflow('shipping', () => 'again'),
  );
  await parked(order);
  t.strictSame(await all(order.list()), [{ id: '17', state: 'running', startedMs: START_MS, group: 'ann' }]);
  await clock.advance(DAY_MS);
  t.strictSame(await order.result('17'), [
    { cents: 5 },
    'fast',
    'busy',
    'B4',
    null,
    'label',
    'order/17/mail/0/2@0123456789ab',
  ]);
  t.match(await client.map('workflow:order').get('run/17\x1fhead'), { state: 'done', later: 'kept' });
  t.match([await all(order.list()), (await order.inspect('17'))!.events], [{ length: 1 }, { length: 0 }]);
});

t.test('a run of format 2 continues', async (t) => {
  const nonce = '0123456789ab';
  const entries = {
    'has/inbox/0': nonce,
    'has/step/0/step/0/charge': nonce,
    head: { format: 2, state: 'running', nonce, startedMs: START_MS, hasInput: true },
    'inbox/0': { event: 'packed', sentMs: START_MS, value: 'B4' },
    input: 5,
    'step/0/step/0/charge': { state: 'done', ...at, order: 1, value: 'paid' },
  };
  for (const [key, value] of Object.entries(entries))
    await client.map('workflow:marked').put(`run/1\x1f${key}`, value);
  const flow = client.workflow('marked', async (run, input) => [
    input,
    await run.step('charge', () => 'again'),
    await run.waitFor('packed'),
  ]);
  await flow.queue.push({ run: '1', isParked: true }, { key: '1' });
  working(t, flow);
  t.strictSame(await flow.result('1'), [5, 'paid', 'B4']);
});

t.test('a child that is started again after a restore gets the nonce that it had', async (t) => {
  t.equal(derivedNonce('0123456789ab', '2/child/0/ship', 1), 'b0e48e203ae4');
});

t.test('a run of a later format is left to workers that know it', async (t) => {
  const flow = client.workflow('later', () => t.fail('it has run'));
  await client.map('workflow:later').put('run/1\x1fhead', { format: 4, state: 'running' });
  await flow.queue.push({ run: '1' });
  working(t, flow);
  await until('it is given back', async () => (await flow.queue.status())!.delayed === 1);
  t.match(await all(flow.queue.list('delayed')), [{ tries: 0 }]);
  const refused = { code: 'UNSUPPORTED', message: /format 4/ };
  await t.rejects(flow.get('1'), refused);
  await t.rejects(flow.cancel('1'), refused);
  await t.rejects(flow.send('1', 'event'), refused);
});
