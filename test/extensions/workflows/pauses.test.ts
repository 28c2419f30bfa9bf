// @shares-process
// What a run takes from its worker while it works and while it waits.
import t from '../../support/tap.ts';
import { RetryAfterError, UnrecoverableError } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { DAY_MS, gate, parked, working } from './support/rig.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_WORKFLOW_ADDED');

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

t.test(
  'run.map keeps its limit through replays, and a failure waits for the items that have begun',
  async (t) => {
    const log: string[] = [];
    const flow = client.workflow('map', (run, bad: number) =>
      run.map([3, 1, 4], { concurrency: 2 }, async (days, i) => {
        await run.step(`begin ${i}`, () => log.push(`+${i}`));
        await run.sleep(`nap ${i}`, days * DAY_MS);
        if (i === bad) throw new UnrecoverableError('no');
        return run.step(`end ${i}`, () => (log.push(`-${i}`), days));
      }),
    );
    working(t, flow);
    for (const [bad, order, outcome] of [
      [-1, '+0 +1 -1 +2 -0 -2', { result: [3, 1, 4] }],
      [1, '+0 +1 -0', { state: 'failed' }],
    ] as const) {
      const id = await flow.start(bad);
      await clock.advance(6 * DAY_MS);
      t.match(await flow.get(id), outcome);
      t.equal(log.splice(0).join(' '), order);
    }
  },
);

t.test('a limiter that is stuck is named before the run is held', async (t) => {
  const flow = client.workflow('stuck', () => gate().opened);
  const { errors } = working(t, flow);
  const id = await flow.start(null);
  await until('it is reported', () => errors.length > 0);
  t.match(errors, [{ code: 'BAD_OPTION', message: /limiter/ }]);
  await clock.advance(11_000, { handlerMs: 0 });
  t.match(await until('it is held', async () => (await flow.get(id))!.held), { reason: /limiter/ });
});

t.test('the wake-ups of a deployment go behind new runs, and behind runs that get an event', async (t) => {
  const log: string[] = [];
  const old = client.workflow('behind', (run) => run.waitFor('go'));
  const { stop } = working(t, old);
  for (const id of ['a', 'b', 'c']) await old.start(null, { id });
  await parked(old);
  await stop();
  await old.queue.pause();
  const next = client.workflow('behind', async (run) => {
    await run.step('audit', () => log.push(run.id), { added: true });
    return run.waitFor('go');
  });
  working(t, next, { concurrency: 1 });
  await until('all are woken', async () => (await old.queue.status())!.waiting === 3);
  await next.start(null, { id: 'new' });
  await next.send('b', 'go');
  await old.queue.resume();
  await parked(old);
  t.strictSame(
    [log.slice(0, 2).sort(), log.slice(2).sort()],
    [
      ['b', 'new'],
      ['a', 'c'],
    ],
  );
});

t.test('an error names the pause of its step', async (t) => {
  const flow = client.workflow('patient', (run) =>
    run.step('call', ({ tries }) =>
      tries === 1 ? Promise.reject(new RetryAfterError('429', '86400')) : tries,
    ),
  );
  working(t, flow);
  const id = await flow.start(null);
  await clock.advance(0.9 * DAY_MS);
  t.match(await flow.get(id), { state: 'running' });
  await clock.advance(0.2 * DAY_MS);
  t.equal(await flow.result(id), 2);
  const pauses = [5, 'Wed, 21 Oct 2015 07:28:00 GMT', null, 'soon'].map(
    (after) => new RetryAfterError('', after).retryAfterMs,
  );
  t.strictSame(pauses, [5, 0, undefined, undefined]);
});

t.test('a slow step shows with its worker and its age', async (t) => {
  const { opened, open } = gate();
  const flow = client.workflow('slow', (run) =>
    run.step('upload', () => opened).then(() => run.waitFor('end')),
  );
  working(t, flow);
  const id = await flow.start(null);
  const running = await until('it shows', async () => (await flow.inspect(id))!.running);
  open();
  t.match(running, [{ name: 'upload', tries: 1, worker: String, ageMs: Number }]);
  await parked(flow);
  t.equal((await flow.inspect(id))!.running, undefined);
});

t.test('a long run gives its slot up during a short sleep when another is due', async (t) => {
  let calls = 0;
  const flow = client.workflow('polite', async (run, length: number) => {
    if (length === 0) return calls;
    calls++;
    await run.map(Array.from({ length }), (_, i) => run.step(`${i}`, () => 0));
    return run.sleep('nap', length - 100);
  });
  const [long, short] = [await flow.start(1500), await flow.start(0)];
  working(t, flow, { concurrency: 1 });
  await flow.result(short);
  await clock.advance(2000);
  await flow.result(long);
  t.equal(calls, 2, 'it was parked, and replayed');
});
