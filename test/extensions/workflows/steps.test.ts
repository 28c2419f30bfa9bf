// @shares-process
// What the code of a workflow can rely on.
import t from '../../support/tap.ts';
import { StepError, UnrecoverableError, type WorkflowRun } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { until } from '../../support/until.ts';
import { aborted, DAY_MS, gate, heldFor, parked, working } from './support/rig.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_WORKFLOW_RACE');

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

const withoutNonce = (key: string): string => /^(.*)@[\da-f]{12}$/.exec(key)![1]!;

t.test('an order goes through every kind of step, and each happens once', async (t) => {
  const keys: string[] = [];
  const shipping = client.workflow('shipping', (run, input: { charge: string; packed: unknown }) =>
    run.step('label', ({ key }) => ({ key: withoutNonce(key), ...input })),
  );
  const order = client.workflow('order', async (run, input: { cents: number }) => {
    const charge = await run.step('charge', ({ key }) => `${keys.push(withoutNonce(key))} × ${input.cents}`);
    await run.transaction('stock', (tx) => tx.counter('sold').add(1));
    const packed = await run.waitFor('packed', { timeoutMs: DAY_MS });
    await run.sleep('cool-off', 30 * DAY_MS);
    return run.child('ship', shipping, { charge, packed });
  });
  const { errors } = working(t, order);
  working(t, shipping);
  t.equal(await order.start({ cents: 5 }, { id: 'a/1' }), 'a/1');
  t.equal(await order.start({ cents: 6 }, { id: 'a/1' }), 'a/1');
  await parked(order);
  t.match(await order.inspect('a/1'), {
    state: 'running',
    input: { cents: 5 },
    steps: [
      { name: 'charge', kind: 'step', state: 'done', value: '1 × 5', tries: 1 },
      { name: 'stock', kind: 'transaction', state: 'done' },
      { name: 'packed', kind: 'event', state: 'waiting', events: ['packed'], untilMs: Number },
    ],
  });
  await order.send('a/1', 'packed', { by: 'ann' });
  await clock.advance(30 * DAY_MS - 60_000);
  t.match(await order.get('a/1'), { state: 'running' });
  await clock.advance(120_000);
  const key = 'shipping/order%3Aa%2F1%3Aship/label';
  t.strictSame(await order.result('a/1'), { key, charge: '1 × 5', packed: { by: 'ann' } });
  t.strictSame([keys, await client.counter('sold').get(), errors], [['order/a%2F1/charge'], 1, []]);
  t.match(await shipping.get('order:a/1:ship'), { state: 'done', parent: { workflow: 'order', id: 'a/1' } });
});

t.test('a result has its stored form the first time, too', async (t) => {
  const seen: unknown[] = [];
  const flow = client.workflow('forms', async (run) => {
    seen.push(
      await run.step('a', () => ({ url: new URL('http://localhost/'), none: undefined, at: new Date(5) })),
    );
    seen.push(await run.step('b', () => undefined));
    await run.sleep('replay', DAY_MS);
  });
  working(t, flow);
  await flow.start(null);
  await clock.advance(DAY_MS + 1000);
  const stored = [{ url: 'http://localhost/', at: new Date(5) }, undefined];
  t.strictSame(seen, [...stored, ...stored]);
});

t.test('a race has the same winner in every replay', async (t) => {
  const winners: string[] = [];
  const slow = gate();
  const flow = client.workflow('race', async (run) => {
    const first = run.step('slow', () => slow.opened.then(() => 'slow'));
    const second = run.step('fast', () => 1).then(() => run.step('then', () => 'fast'));
    winners.push(await Promise.race([first, second]));
    slow.open();
    await first;
    await run.sleep('replay', DAY_MS);
    await run.sleep('again', DAY_MS);
  });
  working(t, flow);
  const id = await flow.start(null);
  await clock.advance(2 * DAY_MS + 1000);
  await flow.result(id);
  t.strictSame(winners, ['fast', 'fast', 'fast']);
});

t.test('a run is parked only when all its branches wait, and hears of events meanwhile', async (t) => {
  const slow = gate();
  const heard: unknown[] = [];
  const flow = client.workflow('branches', (run) =>
    Promise.all([
      run.step('slow', () => slow.opened),
      run.waitFor('ping').then((value) => heard.push(value)),
      run.sleep('short', 5).then(() => heard.push('slept')),
    ]),
  );
  working(t, flow);
  const id = await flow.start(null);
  await until('the sleep is over', () => heard.length === 1);
  await flow.send(id, 'ping', 7);
  await until('the event has come', () => heard.length === 2);
  t.equal((await flow.queue.status())!.taken, 1);
  slow.open();
  await flow.result(id);
  t.strictSame(heard, ['slept', 7]);
});

t.test('steps have attempts, pauses and time limits of their own', async (t) => {
  const times: number[] = [];
  let outages = 0;
  const flow = client.workflow('tries', async (run) => {
    const flaky = await run.step(
      'flaky',
      ({ tries }) => {
        times.push(clock.now());
        if (tries < 8) throw new Error('not yet');
        return tries;
      },
      { maxTries: 8, backoffMs: 60_000, maxBackoffMs: 240_000 },
    );
    await run.step(
      'outage',
      () => {
        if (++outages < 3) throw new Error('wrapped', { cause: new CordwoodError('NO_LEADER', 'none') });
      },
      { maxTries: 1 },
    );
    const caught = await Promise.allSettled([
      run.step('hangs', ({ signal }) => aborted(signal), { maxTries: 1, timeLimitMs: 5 }),
      run.step('final', () =>
        Promise.reject(Object.assign(new UnrecoverableError('declined'), { code: 402 })),
      ),
    ]);
    return [
      flaky,
      ...caught.map((one) => 'reason' in one && one.reason instanceof StepError && one.reason.code),
    ];
  });
  const { errors } = working(t, flow);
  const id = await flow.start(null);
  await clock.advance(DAY_MS);
  t.match(await flow.result(id), [8, 'TIMEOUT', 402]);
  const minutes = times.slice(1).map((ms, i) => Math.round((ms - times[i]!) / 60_000));
  t.strictSame(minutes, [1, 2, 4, 4, 4, 4, 4]);
  t.equal(errors.length, 7 + 2 + 2);
  t.strictSame(
    (await flow.inspect(id))!.steps.map(({ tries }) => tries),
    [8, 1, 1, 1],
  );
});

t.test('a step whose transaction is always too slow fails in the end', async (t) => {
  let calls = 0;
  const flow = client.workflow('too-slow', (run) =>
    run.step(
      'slow',
      () => {
        calls++;
        return client.transaction(() => gate().opened, { timeoutMs: 5 });
      },
      { maxTries: 1 },
    ),
  );
  working(t, flow);
  const id = await flow.start(null);
  await clock.advance(60_000);
  await t.rejects(flow.result(id), { code: 'RUN_FAILED' });
  t.equal(calls, 4);
});

t.test('a transaction that fails changes nothing, and its attempts count', async (t) => {
  let calls = 0;
  const flow = client.workflow('books', (run) =>
    run.transaction('book', async (tx) => {
      tx.counter('booked').add(1);
      if (++calls < 3) throw new Error('not yet');
      return tx.counter('booked').get();
    }),
  );
  working(t, flow);
  const id = await flow.start(null);
  await clock.advance(10_000);
  t.strictSame([await flow.result(id), await client.counter('booked').get()], [1, 1]);
  t.match((await flow.inspect(id))!.steps, [{ tries: 3, error: { message: 'not yet' } }]);
});

t.test('events are kept until their wait, in order, and each comes once', async (t) => {
  type Events = { item: number; stop: null; other: string };
  const flow = client.workflow('cart', async (run: WorkflowRun<Events>) => {
    const got: unknown[] = [await run.waitFor('other', { timeoutMs: 0 })];
    for (;;) {
      const event = await run.waitForAny('next', ['stop', 'item'], { timeoutMs: DAY_MS });
      got.push(event?.name === 'item' ? event.value : (event?.name ?? 'timeout'));
      if (event?.name === 'stop') return got;
    }
  });
  await t.rejects(flow.send('c', 'item', 0), { code: 'NOT_FOUND' });
  await client.transaction(async (tx) => {
    await tx.workflow(flow).start(null, { id: 'c' });
    for (const item of [1, 2, 3]) await tx.workflow(flow).send('c', 'item', item);
  });
  for (let i = 0; i < 2; i++) await flow.send('c', 'item', 4, { idempotencyKey: 'four' });
  await t.rejects(flow.send('c', 'stop', null, { idempotencyKey: 'four' }), { code: 'KEY_REUSED' });
  t.match(
    (await flow.inspect('c'))!.events,
    [1, 2, 3, 4].map((value) => ({ name: 'item', value })),
  );
  working(t, flow);
  await parked(flow);
  await clock.advance(DAY_MS + 1000);
  for (let item = 5; item < 60; item++) await flow.send('c', 'item', item);
  await flow.send('c', 'stop');
  const items = Array.from({ length: 55 }, (_, i) => 5 + i);
  t.strictSame(await flow.result('c'), [null, 1, 2, 3, 4, 'timeout', ...items, 'stop']);
  await flow.send('c', 'item', 4, { idempotencyKey: 'four' });
  await t.rejects(flow.send('c', 'item', 60), { code: 'CONFLICT', message: /it is done/ });
});

t.test('an event that comes during a step is not delayed by the timeout of the next wait', async (t) => {
  const [began, go] = [gate(), gate()];
  const flow = client.workflow('early', async (run) => {
    await run.step('work', () => (began.open(), go.opened));
    return run.waitFor('ok', { timeoutMs: DAY_MS });
  });
  working(t, flow);
  const id = await flow.start(null);
  await began.opened;
  await flow.send(id, 'ok', 1);
  go.open();
  t.equal(await flow.result(id), 1);
});

t.test('if the workers were away for an event and its timeout, the earlier one wins', async (t) => {
  const flow = client.workflow('offer', async (run) => [
    await run.waitFor('accept', { timeoutMs: 60_000 }),
    await run.waitFor('accept', { timeoutMs: 0 }),
  ]);
  working(t, flow);
  for (const id of ['early', 'late']) await flow.start(null, { id });
  await parked(flow);
  await flow.queue.pause();
  await flow.send('early', 'accept', 'yes');
  await clock.advance(120_000);
  await flow.send('late', 'accept', 'yes');
  await flow.queue.resume();
  t.strictSame(
    [await flow.result('early'), await flow.result('late')],
    [
      ['yes', null],
      [null, 'yes'],
    ],
  );
});

t.test('a step that comes too late, because the code has awaited something else, is reported', async (t) => {
  const foreign = gate();
  const flow = client.workflow('foreign', (run) =>
    Promise.all([
      run.waitFor('never'),
      foreign.opened.then(() => run.step('mail', () => t.fail('it has run'))),
    ]),
  );
  const { errors } = working(t, flow);
  await flow.start(null);
  await parked(flow);
  foreign.open();
  await until('it is reported', () => errors.length > 0);
  t.match(errors, [{ message: /awaited something that is not a step/ }]);
});

t.test('a long loop of short waits is not replayed for each of them', async (t) => {
  let replayed = 0;
  const flow = client.workflow('loop', async (run) => {
    await Promise.all(Array.from({ length: 2000 }, (_, i) => run.step(`fill ${i}`, () => 0)));
    replayed++;
    for (let i = 0; i < 30; i++) await run.sleep(`tick ${i}`, 1);
  });
  working(t, flow);
  await flow.result(await flow.start(null));
  t.ok(replayed <= 3, `${replayed} executions`);
});

t.test('continueAsNew keeps the id and the events, and empties the journal', async (t) => {
  const keys: string[] = [];
  const flow = client.workflow('forever', async (run, sum: number): Promise<number> => {
    const more = (await run.waitFor('add')) as number;
    await run.step('note', ({ key }) => keys.push(withoutNonce(key)));
    return more === 0 ? sum : run.continueAsNew(sum + more);
  });
  await flow.start(0, { id: 'f' });
  for (const more of [1, 2, 0]) await flow.send('f', 'add', more);
  working(t, flow);
  t.equal(await flow.result('f'), 3);
  t.strictSame(keys, ['forever/f/note', 'forever/f/note/0/1', 'forever/f/note/0/2']);
  t.equal(await client.map('workflow:forever').count('run/'), 6);
});

t.test('mistakes in the code hold the run, and say what is wrong', async (t) => {
  const mistakes: [(run: WorkflowRun) => unknown, RegExp][] = [
    [(run) => run.step('', () => 0), /name of a step must be/],
    [(run) => run.step('a', () => 0, { retries: 3 } as never), /unknown option: retries/],
    [(run) => run.sleep('a', '1h' as never), /ms must be a number/],
    [(run) => run.sleepUntil('a', new Date(NaN)), /time must be a date/],
    [(run) => run.waitForAny(['a'] as never, undefined as never), /takes the name of the step/],
    [(run) => run.step('a', () => run.step('b', () => 0), { maxTries: 1 }), /inside another step/],
    [(run) => run.child('a', {} as never, 0), /specify a workflow by its name/],
    [() => new Set(), /Set/],
    [(run) => run.step('unfit', () => new Map()), /Map/],
    [(run) => run.step('large', () => Buffer.alloc(1 << 20)), /"large" has run/],
  ];
  const flow = client.workflow('mistakes', (run, i: number) => mistakes[i]![0](run));
  working(t, flow);
  for (const [i, [, message]] of mistakes.entries())
    t.match(await heldFor(flow, await flow.start(i)), message);
});
