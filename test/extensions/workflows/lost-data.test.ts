// @shares-process
// Deleting keys stands in for `cordwood discard`, after which they are just as absent.
import t, { type Test } from '../../support/tap.ts';
import { UnrecoverableError } from '../../../lib/client.ts';
import { MapInTransaction } from '../../../lib/data/maps/client/map-in-transaction.ts';
import { RunEdit } from '../../../lib/extensions/workflows/client/run-edit.ts';
import { RunStore } from '../../../lib/extensions/workflows/client/run-store.ts';
import { RunKeys } from '../../../lib/extensions/workflows/layout.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { until } from '../../support/until.ts';
import { all, DAY_MS, parked, type Working, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });
const LOST = { code: 'DATA_LOST' };

const repair = (name: string): Promise<unknown> =>
  client.queue(`workflow:${name}/upkeep`).push({ task: 'mend' });
const lose = (name: string, id: string, part = ''): Promise<number> =>
  client.map(`workflow:${name}`).clear(`run/${id}\x1f${part}`);
const reported = ({ errors }: Working, text: string): Promise<unknown> =>
  until(text, () =>
    errors.some((one) => CordwoodError.is(one) && one.code === 'DATA_LOST' && one.message.includes(text)),
  );

t.test('a run stops whichever range of its keys is lost, and others continue', async (t) => {
  let calls = 0;
  const flow = client.workflow('pay', async (run, input: string) => {
    calls++;
    await Promise.all([run.step('a', () => 1), run.transaction('b', () => 2)]);
    await run.waitFor('go');
    return input;
  });
  const map = client.map('workflow:pay');
  const keysOf = async (id: string): Promise<string[]> =>
    (await all(map.list(`run/${id}\x1f`))).map(({ key }) => key);
  const begin = async (id: string): Promise<void> => flow.send(await flow.start('input', { id }), 'early');
  const first = working(t, flow);
  await begin('whole');
  await parked(flow);
  const keys = await keysOf('whole');
  const places = [...keys.keys()];
  // A run is complete without its frontier.
  const frontier = keys.indexOf(new RunKeys('whole').frontier);
  const ranges = places
    .flatMap((from) => places.slice(from).map((last) => [from, last + 1]))
    .filter(([from, end]) => from !== frontier || end !== frontier + 1);
  await Promise.all(ranges.map(String).map(begin));
  await parked(flow);
  await first.stop();
  for (const range of ranges)
    await Promise.all((await keysOf(String(range))).slice(...range).map((key) => map.delete(key)));
  calls = 0;
  const failures: unknown[] = [];
  working(t, flow, { onFailed: ({ error }) => failures.push(error!.code) });
  await until('all have stopped', () => failures.length === ranges.length);
  await parked(flow);
  t.strictSame([...new Set(failures), (await flow.queue.status())!.failed], ['DATA_LOST', ranges.length]);
  await t.rejects(flow.result('0,1'), LOST);
  await t.rejects(flow.retry('0,1', { steps: [] }), LOST);
  await t.rejects(flow.send('0,1', 'go'), LOST);
  await flow.queue.retry();
  await clock.advance(7 * DAY_MS + 1000);
  t.strictSame([calls, (await all(flow.list({ state: 'failed' }))).length], [0, ranges.length]);
  await flow.send('whole', 'go');
  t.equal(await flow.result('whole'), 'input');
  await Promise.all([...ranges.map(String), 'whole'].map((id) => flow.delete(id)));
  t.strictSame(
    [await map.count('run/'), await all(flow.list()), (await flow.queue.status())!.failed],
    [0, [], 0],
  );
});

t.test('runs without a head can be deleted, and no later run takes over their steps', async (t) => {
  const flow = client.workflow('ghost', (run, waits: boolean) => (waits ? run.waitFor('go') : 'result'));
  const first = working(t, flow);
  for (const id of ['deleted', 'again', 'done']) await flow.start(id !== 'done', { id });
  await parked(flow);
  await first.stop();
  await Promise.all([lose('ghost', 'deleted'), lose('ghost', 'again', 'head'), lose('ghost', 'done')]);
  t.strictSame([await flow.delete('deleted'), await flow.delete('deleted')], [true, false]);
  await client.map('workflow:ghost').clear('taken/again');
  await clock.advance(10);
  await flow.start(false, { id: 'again' });
  await reported(working(t, flow), 'after it ended');
  await t.rejects(flow.result('again'), LOST);
  await t.rejects(flow.result('done'), LOST);
  await until('each is listed once', async () => (await all(flow.list())).length === 2);
});

t.test(
  'a run that has lost its whole range keeps its id, and those without an entry in the lists are found',
  async (t) => {
    const calls: string[] = [];
    const flow = client.workflow('bare', async (run, id: string) => {
      await run.step('charge', () => calls.push(id));
      await run.waitFor('go');
    });
    const map = client.map('workflow:bare');
    const ids = ['gone', 'in transaction', 'repeated', 'unlisted'];
    const worker = working(t, flow);
    for (const id of ids) await flow.start(id, { id });
    await parked(flow);
    await map.clear('list/');
    for (const id of ids.slice(0, 3)) await lose('bare', id);
    await flow.start('again', { id: 'repeated' });
    await client.transaction((tx) => tx.workflow(flow).start('again', { id: 'in transaction' }));
    await reported(worker, '"repeated"');
    await reported(worker, '"in transaction"');
    await repair('bare');
    await reported(worker, '"gone"');
    await until('all are listed', async () => (await all(flow.list())).length === ids.length);
    for (const id of ids.slice(0, 3)) await t.rejects(flow.result(id), LOST);
    t.match(await all(flow.list({ state: 'running' })), [{ id: 'unlisted' }]);
    t.strictSame(calls.sort(), ids);

    await map.clear('taken/');
    await repair('bare');
    await until('the ids are taken again', async () => (await map.count('taken/')) === ids.length);
    for (const id of ids) await flow.delete(id);
    t.equal(await map.count('taken/'), 0);
  },
);

for (const [name, part] of Object.entries({ journal: 'step/', record: '' }))
  t.test(`the parent of a child that has lost its ${name} waits for a decision`, async (t) => {
    const child = client.workflow(name, (run) => run.waitFor('go'));
    const flow = client.workflow(`above ${name}`, (run) =>
      run.child('c', child, null, { id: 'c' }).catch((error: unknown) => (error as CordwoodError).code),
    );
    const [above, below] = [working(t, flow), working(t, child)];
    await flow.start(null, { id: 'p' });
    await parked(flow);
    await parked(child);
    await lose(name, 'c', part);
    await repair(name);
    await reported(below, name);
    if (part === '') await repair(flow.name);
    await reported(above, 'waits for its child');
    await child.cancel('c');
    t.equal(await flow.result('p'), 'RUN_CANCELLED');
  });

t.test('the retry of a parent does not start a lost child again', async (t) => {
  let calls = 0;
  const child = client.workflow('once', () => Promise.reject(new UnrecoverableError(`call ${++calls}`)));
  const flow = client.workflow('retried', (run) => run.child('c', child, null, { id: 'c' }));
  const [above] = [working(t, flow), working(t, child)];
  await t.rejects(flow.result(await flow.start(null, { id: 'p' })));
  await lose('once', 'c');
  await flow.retry('p');
  await reported(above, 'waits for its child');
  t.equal(calls, 1);
});

t.test('a child that has told its parent of its end is not missed', async (t) => {
  const child = client.workflow('told', (run) => run.waitFor('go'));
  const flow = client.workflow('behind', (run) => run.child('c', child, null, { id: 'c' }));
  t.equal(await child.delete('c'), false);
  working(t, flow);
  await flow.start(null, { id: 'p' });
  await parked(flow);
  await flow.queue.pause();
  await child.delete('c');
  const rejoins = t.capture(RunEdit.prototype, 'planRejoin');
  await repair('behind');
  await parked({ queue: client.queue('workflow:behind/upkeep') });
  t.equal(rejoins().length, 0);
});

/** Lets a method fail so many times for this key or prefix. */
function refuse(t: Test, prototype: object, method: string, key: string, times: number): void {
  const original = Reflect.get(prototype, method) as (...given: unknown[]) => unknown;
  let left = times;
  Reflect.set(prototype, method, function (this: unknown, ...given: unknown[]) {
    if (given[0] !== key || left-- <= 0) return original.apply(this, given);
    return Promise.reject(new CordwoodError('DATA_LOST', 'a file is away'));
  });
  t.teardown(() => Reflect.set(prototype, method, original));
}

t.test('data that is away for a while costs no attempts', async (t) => {
  const flow = client.workflow('away', (run) =>
    run.transaction('ship', () => 'shipped', { maxTries: 1 }).catch(() => 'refunded'),
  );
  refuse(t, RunStore.prototype, 'page', 'run/load\x1f', 16);
  refuse(t, MapInTransaction.prototype, 'get', 'run/step\x1fstep/0/step/0/ship', 1);
  const worker = working(t, flow);
  for (const id of ['load', 'step']) await flow.start(null, { id });
  await reported(worker, 'a file is away');
  await clock.advance(600_000);
  t.strictSame([await flow.result('load'), await flow.result('step')], ['shipped', 'shipped']);
});
