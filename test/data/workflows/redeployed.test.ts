// Runs whose journals have failures, timeouts and lost races, under code that no longer comes to these.
import t, { type Test } from 'tap';
import { UnrecoverableError, type WorkflowRun } from '../../../lib/client/index.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { DAY_MS, parked, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

type Code = (run: WorkflowRun) => Promise<unknown>;

/** Starts a run. `deploy` replays it with some code, and resolves to what that returns; to `waits` if it does not. */
async function started(t: Test) {
  const flow = client.workflow(t.name);
  const id = await flow.start(null);
  const errors: string[] = [];
  const deploy = async (code: Code, days = 0, version = 0): Promise<unknown> => {
    let outcome: unknown = 'waits';
    await flow.send(id, 'wake');
    const next = client.workflow(t.name, { version }, async (run) => {
      outcome = await code(run);
      await run.waitFor('end');
    });
    const { stop } = working(t, next, { onError: (error) => errors.push(String(error)) });
    await parked(flow);
    if (days > 0) await clock.advance(days * DAY_MS);
    await stop();
    return outcome;
  };
  return { deploy, errors, pay: () => flow.send(id, 'paid', 500), retry: () => flow.retry(id) };
}

const broken: Code = () => Promise.reject(new TypeError('a bug'));
const plain: Code = (run) => run.waitFor('paid');
const timed: Code = (run) => run.waitFor('paid', { timeoutMs: DAY_MS });
const raced = async (run: WorkflowRun, name: string): Promise<unknown> =>
  (await run.race(name, { paid: () => plain(run), late: () => run.sleep(name, DAY_MS) })).value;

for (const [kind, wait] of Object.entries({ timeouts: timed, races: raced })) {
  const reminding: Code = async (run) => {
    for (let turn = 0; ; turn++) {
      const paid = await wait(run, `turn ${turn}`);
      if (paid !== undefined) return paid;
      await run.step(`remind ${turn}`, () => 0);
    }
  };

  t.test(`a wait that replaces a loop of ${kind} gets the event of that`, async (t) => {
    const { deploy, pay, errors } = await started(t);
    await deploy(reminding, 2.5);
    await pay();
    t.equal(await deploy(reminding), 500);
    t.equal(await deploy(plain), 500);
    t.equal(await deploy((run) => raced(run, 'deadline')), 500);
    t.strictSame(errors, []);
    t.equal(await deploy((run) => wait(run, 'turn 0')), undefined, 'a shorter loop keeps its outcome');
    t.match(errors, [/has received the event "paid" in a later wait/]);
  });

  t.test(`a wait that replaces a loop of ${kind} goes on waiting`, async (t) => {
    const { deploy, pay, errors } = await started(t);
    await deploy(reminding, 2.5);
    t.equal(await deploy(plain), 'waits');
    await pay();
    t.equal(await deploy(plain), 500);
    t.equal(await deploy(reminding), 500, 'old code sees the event too');
    t.strictSame(errors, []);
  });

  t.test(`a retry after a broken deployment keeps the event of a loop of ${kind}`, async (t) => {
    const { deploy, pay, retry } = await started(t);
    await deploy(reminding, 2.5);
    await pay();
    await deploy(reminding);
    await deploy(broken);
    await retry();
    t.equal(await deploy(reminding), 500);
  });
}

t.test('a wait whose timeout is removed after it has ended waits again', async (t) => {
  const { deploy, pay, retry, errors } = await started(t);
  t.equal(await deploy(timed, 2), undefined);
  t.equal(await deploy((run) => run.waitFor('paid', { timeoutMs: undefined })), undefined);
  t.equal(await deploy(plain), 'waits');
  await pay();
  t.equal(await deploy(plain), 500);
  t.match(errors, [/"paid" had timed out/]);
  t.equal(errors.length, 1);
  await deploy(broken);
  await retry();
  t.equal(await deploy(plain), 500);
});

t.test('a loser passes over the same timeouts in each replay', async (t) => {
  const { deploy, pay } = await started(t);
  await deploy(timed, 2);
  const code: Code = async (run) => (await raced(run, 'first')) ?? timed(run);
  t.equal(await deploy(code, 1.5), 'waits');
  await pay();
  t.equal(await deploy(code), 500);
});

t.test('a retry after a broken deployment does not ship after a refund', async (t) => {
  const { deploy, retry } = await started(t);
  let attempts = 0;
  const ship = (): string => {
    if (++attempts === 1) throw new UnrecoverableError('sold out');
    return 'shipped';
  };
  const code: Code = (run) => run.step('ship', ship).catch(() => run.step('refund', () => 'refunded'));
  await deploy(code);
  await deploy(broken);
  await retry();
  t.strictSame([await deploy(code), attempts], ['refunded', 1]);
});

t.test('a loop that is shortened only for new runs keeps the event of an old one', async (t) => {
  const reminding: Code = async (run) => {
    for (let left = run.lowestVersion >= 2 ? 1 : 5; left > 0; left--) if (await timed(run)) return 'paid';
    return 'unpaid';
  };
  await t.test('an old run', async (t) => {
    const { deploy, pay, errors } = await started(t);
    await deploy(reminding, 2.5, 1);
    await pay();
    t.equal(await deploy(reminding, 0, 1), 'paid');
    t.equal(await deploy(reminding, 0, 2), 'paid');
    t.strictSame(errors, []);
  });
  await t.test('a new run', async (t) => {
    const { deploy } = await started(t);
    t.equal(await deploy(reminding, 2.5, 2), 'unpaid');
  });
});

t.test('the lowest version follows a rollback, and begins afresh with a new journal', async (t) => {
  const { deploy } = await started(t);
  const lowest: Code = (run) => Promise.resolve(run.lowestVersion);
  t.equal(await deploy(lowest, 0, 2), 2);
  await clock.advance(DAY_MS);
  t.equal(await deploy(lowest, 0, 0), 0);
  t.equal(await deploy(lowest, 0, 2), 0);
  t.equal(await deploy((run) => (run.lowestVersion < 3 ? run.continueAsNew(null) : lowest(run)), 0, 3), 3);
});
