// @shares-process
// What happens around the end of a run: undoing, last events, parents and the reuse of its id.
import t from '../../support/tap.ts';
import { CordwoodError, UnrecoverableError } from '../../../lib/client.ts';
import { CODE_KEY, type Deployed } from '../../../lib/extensions/workflows/layout.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { DAY_MS, gate, parked, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });
const CANCELLED = { code: 'RUN_CANCELLED' };

t.test('a cancelled run undoes its steps, the last one first', async (t) => {
  const effects: string[] = [];
  const booked = gate();
  const trip = client.workflow(t.name, { undoOnCancel: true }, async (run) => {
    const step = (name: string): Promise<unknown> => run.step(name, () => effects.push(name));
    await step('charge');
    run.onCancel(() => run.sleep('bank', DAY_MS).then(() => step('refund')));
    await run.step('book', () => (effects.push('book'), booked.opened));
    run.onCancel(() => step('unbook'));
    if (run.id === 'failed') throw new UnrecoverableError('no');
    if (run.id === 'refunding') await step('refund');
    await run.race('race', { go: () => run.waitFor('go'), late: () => run.sleep('late', DAY_MS / 2) });
    await step('travel');
  });
  const { errors } = working(t, trip);
  for (const id of ['busy', 'waiting', 'failed', 'refunding']) {
    await trip.start(null, { id });
    await (id === 'busy' ? until('it books', () => effects.includes('book')) : parked(trip));
    t.strictSame([await trip.cancel(id), await trip.cancel(id)], [true, false]);
    booked.open();
    await parked(trip);
    t.match(await trip.get(id), { state: 'running', cancelling: true });
    await t.rejects(trip.send(id, 'go'), { code: 'CONFLICT' });
    await clock.advance(2 * DAY_MS);
    if (id === 'refunding') await until('it is held for the name', () => trip.resume(id));
    await t.rejects(trip.result(id, { timeoutMs: 20_000 }), CANCELLED);
    t.equal(
      effects.splice(0).join(' '),
      id === 'refunding' ? 'charge book refund unbook' : 'charge book unbook refund',
      id,
    );
  }
  const id = await trip.start(null);
  await parked(trip);
  await trip.cancel(id, { force: true });
  await t.rejects(trip.result(id), CANCELLED);
  t.strictSame([effects, errors.length], [['charge', 'book'], 2]);
  t.match(errors, [{ message: 'no' }, { message: /"refund" of onCancel has the name of a finished step/ }]);
});

for (const cause of ['a failed step', 'a timeout'])
  t.test(`a cancellation does not repeat the refund after ${cause}`, async (t) => {
    let refunds = 0;
    const order = client.workflow(cause, { undoOnCancel: true }, async (run) => {
      run.onCancel(() => run.step(run.id, () => refunds++));
      if (cause === 'a timeout') await run.waitFor('packed', { timeoutMs: 0 });
      else await run.step('ship', () => Promise.reject(new UnrecoverableError('no'))).catch(() => undefined);
      await run.step('refund', () => refunds++);
      throw new UnrecoverableError('refunded');
    });
    working(t, order);
    for (const id of ['refund', 'undo']) {
      await t.rejects(order.result(await order.start(null, { id })), { code: 'RUN_FAILED' });
      await order.cancel(id);
    }
    await t.rejects(order.result('refund'), CANCELLED);
    t.match(await until('it is held', async () => (await order.get('undo'))!.held), {
      reason: /may repeat the step "refund"/,
    });
    t.equal(refunds, 2);
  });

t.test('a run from before undoOnCancel undoes a child whose end it has not heard of', async (t) => {
  const old = client.workflow('late', (run) => run.child('book', 'booking', null, { id: 'b' }));
  const { stop } = working(t, old);
  const id = await old.start(null);
  await parked(old);
  await stop();
  await old.queue.pause();
  const booking = client.workflow('booking', () => 'seat');
  working(t, booking);
  await booking.result('b');
  let undone: unknown;
  const next = client.workflow('late', { undoOnCancel: true }, async (run) => {
    const seat = await run.child('book', booking, null, { id: 'b' });
    run.onCancel(() => run.waitFor('agreed').then(() => run.step('unbook', () => (undone = seat))));
  });
  working(t, next);
  await until(
    'it is deployed',
    async () => (await client.map<Deployed>('workflow:late').get(CODE_KEY))?.undoingHash,
  );
  await old.cancel(id);
  await old.queue.resume();
  await parked(old);
  await old.send(id, 'agreed');
  await t.rejects(old.result(id), CANCELLED);
  t.equal(undone, 'seat');
});

t.test('an event that comes while the run ends is received, or else reported', async (t) => {
  const sender = client.workflow('batch');
  const batch = client.workflow('batch', async (run, event: string) => {
    let count = 0;
    while ((await run.waitFor('item', { timeoutMs: 0 })) !== undefined) count++;
    // This stands for a sender that comes between the last wait and the commit.
    if (count === 0) await sender.send(run.id, event);
    return count;
  });
  const { errors } = working(t, batch);
  t.equal(await batch.result(await batch.start('item')), 1);
  t.equal(await batch.result(await batch.start('other')), 0);
  await until('it is reported', () =>
    /without receiving 1 of its events, such as "other"/.test(errors.map(String).join()),
  );
});

t.test('a sender can wait until its event is received, and is told if it never will be', async (t) => {
  const flow = client.workflow('receipts', async (run) => {
    if ((await run.waitFor('end')) === 'badly') throw new UnrecoverableError('no');
    await run.waitFor('item');
  });
  working(t, flow);
  const send = (id: string, event: string, options = {}): Promise<unknown> =>
    flow.send(id, event, null, { untilReceived: true, ...options }).then(
      () => 'received',
      (error: unknown) => (CordwoodError.is(error) ? `${error.code} ${error.outcome}` : error),
    );
  const endings = {
    done: [(id: string) => flow.send(id, 'end'), 'received', 'CONFLICT not_applied'],
    cancelled: [(id: string) => flow.cancel(id), 'CONFLICT not_applied', 'CONFLICT not_applied'],
    deleted: [(id: string) => flow.delete(id), 'NOT_FOUND not_applied', 'NOT_FOUND not_applied'],
    failed: [(id: string) => flow.send(id, 'end', 'badly'), 'RUN_FAILED unknown', 'RUN_FAILED unknown'],
  } as const;
  for (const [id, [end, ...outcomes]] of Object.entries(endings)) {
    await flow.start(null, { id });
    await flow.send(id, 'item', null, { idempotencyKey: 'first' });
    const sends = [send(id, 'item', { idempotencyKey: 'first' }), send(id, 'other')];
    await until('both are stored', async () => (await flow.inspect(id))!.events.length === 2);
    await end(id);
    t.strictSame(await Promise.all(sends), outcomes, id);
  }
  const [id, stop] = [await flow.start(null), new AbortController()];
  const sending = send(id, 'item', { signal: stop.signal });
  await until('it is stored', async () => (await flow.inspect(id))!.events.length === 1);
  stop.abort();
  t.match(await sending, / unknown$/, 'a sender that stops waiting does not take its event for lost');
  t.equal(
    await send('done', 'item', { idempotencyKey: 'first' }),
    'received',
    'a repeat gets the same answer',
  );
});

t.test('steps after a wait do not hold the undoing of a saga', async (t) => {
  const effects: string[] = [];
  const flow = client.workflow('approved', { undoOnCancel: true }, async (run) => {
    for (const name of ['charge', 'book']) {
      await run.step(name, () => effects.push(name));
      run.onCancel(() => run.step(`undo ${name}`, () => effects.push(`undo ${name}`)));
      await run.waitFor('go');
      await run.step(`mail ${name}`, () => effects.push('mail'));
    }
  });
  const id = await flow.start(null);
  await flow.send(id, 'go');
  working(t, flow);
  await parked(flow);
  await flow.cancel(id);
  await t.rejects(flow.result(id), CANCELLED);
  t.strictSame(effects, ['charge', 'mail', 'book', 'undo book', 'undo charge']);
});

t.test('a parent hears of the end of a child that has no worker', async (t) => {
  const parent = client.workflow('parent', (run) => run.child('c', 'unserved', null, { id: 'c' }));
  working(t, parent);
  const id = await parent.start(null);
  await parked(parent);
  await client.workflow('unserved').cancel('c');
  await t.rejects(parent.result(id), { code: 'RUN_FAILED', message: /was cancelled/ });
});

t.test('the id of a run can be used again after its end', async (t) => {
  const flow = client.workflow('reused', (run) =>
    run.waitFor('go').then(() => run.step('key', ({ key }) => key)),
  );
  working(t, flow);
  const start = async (options = {}): Promise<boolean> =>
    (await flow.tryStart(null, { id: 'a', reuseId: true, ...options })).started;
  const end = (): Promise<string> => flow.send('a', 'go').then(() => flow.result('a'));
  t.strictSame([await start(), await start()], [true, false]);
  const first = await end();
  t.equal(await start({ reuseId: false }), false);
  t.equal((await Promise.all([start(), start(), start()])).filter(Boolean).length, 1);
  t.not(await end(), first);
  await start({ idempotencyKey: 'once' });
  const last = await end();
  await start({ idempotencyKey: 'once' });
  t.match(await flow.get('a'), { result: last }, 'a repeat of a start replaces nothing');
});
