// @shares-process
// Runs whose journals have failures, timeouts and lost races, under code that no longer comes to these.
import t, { type Test } from '../../support/tap.ts';
import { UnrecoverableError, type WorkflowRun } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { DAY_MS, heldFor, parked, type Working, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

type Code = (run: WorkflowRun) => Promise<unknown>;

/**
 * Starts a run. `deploy` replays it with some code, and resolves to what that returns; to `waits` if it does not, and to `held`
 * if it holds the run. `force` also resumes a held run.
 */
async function started(t: Test) {
  const flow = client.workflow(t.name);
  const id = await flow.start(null);
  const replay = async (resumes: boolean, code: Code, days = 0, version = 0): Promise<unknown> => {
    let outcome: unknown = 'waits';
    await flow.send(id, 'wake');
    const next = client.workflow(t.name, { version }, async (run) => {
      outcome = await code(run);
      await run.waitFor('end');
    });
    const { stop } = working(t, next);
    await parked(flow);
    // A changed wait and a skipped step are two holds.
    for (let left = resumes ? 2 : 0; left > 0 && (await flow.resume(id)); left--) await parked(flow);
    if (days > 0) await clock.advance(days * DAY_MS);
    await stop();
    return (await flow.get(id))!.held === undefined ? outcome : 'held';
  };
  return {
    deploy: replay.bind(null, false),
    force: replay.bind(null, true),
    pay: () => flow.send(id, 'paid', 500),
    retry: () => flow.retry(id),
    steps: async () =>
      (await flow.inspect(id))!.steps.flatMap(({ kind, name }) => (kind === 'step' ? name : [])),
  };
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
    const { deploy, force, pay } = await started(t);
    await deploy(reminding, 2.5);
    await pay();
    t.equal(await deploy(reminding), 500);
    t.equal(await deploy(plain), 'held');
    t.equal(await force(plain), 500);
    t.equal(await deploy((run) => wait(run, 'turn 0')), 'held', 'a shorter loop would miss the event');
  });

  t.test(`a wait that replaces a loop of ${kind} continues waiting`, async (t) => {
    const { deploy, force, pay, steps } = await started(t);
    await deploy(reminding, 2.5);
    t.equal(await force(plain), 'waits');
    await pay();
    t.equal(await deploy(plain), 500);
    if (wait === raced) {
      // The run has continued without deciding the last race, so the old code would add that decision at a point it has passed.
      t.equal(await deploy(reminding), 'held');
      t.equal(await deploy(plain), 500, 'the hold has changed nothing');
      t.equal(await force(reminding), 500, 'old code sees the event too, once it is accepted');
    }
    t.equal(await deploy(reminding), 500, 'old code sees the event too');
    t.strictSame(await steps(), ['remind 0', 'remind 1'], 'and sends no further reminder');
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
  const { deploy, force, pay, retry } = await started(t);
  t.equal(await deploy(timed, 2), undefined);
  t.equal(await deploy((run) => run.waitFor('paid', { timeoutMs: undefined })), undefined);
  t.equal(await deploy(plain), 'held');
  t.equal(await force(plain), 'waits');
  await pay();
  t.equal(await deploy(plain), 500);
  await deploy(broken);
  await retry();
  t.equal(await deploy(plain), 500);
});

t.test('a loser passes over the same timeouts in each replay', async (t) => {
  const { deploy, force, pay } = await started(t);
  await deploy(timed, 2);
  const code: Code = async (run) => (await raced(run, 'first')) ?? timed(run);
  t.equal(await force(code, 1.5), 'waits');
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
    const { deploy, pay } = await started(t);
    await deploy(reminding, 2.5, 1);
    await pay();
    t.equal(await deploy(reminding, 0, 1), 'paid');
    t.equal(await deploy(reminding, 0, 2), 'paid');
  });
  await t.test('a new run', async (t) => {
    const { deploy } = await started(t);
    t.equal(await deploy(reminding, 2.5, 2), 'unpaid');
  });
});

t.test('the lowest version follows a rollback, and begins afresh with a new journal', async (t) => {
  const { deploy, force } = await started(t);
  const lowest: Code = (run) => Promise.resolve(run.lowestVersion);
  t.equal(await deploy(lowest, 0, 2), 2);
  await clock.advance(DAY_MS);
  t.equal(await force(lowest, 0, 0), 0);
  t.equal(await deploy(lowest, 0, 2), 0);
  t.equal(await force((run) => (run.lowestVersion < 3 ? run.continueAsNew(null) : lowest(run)), 0, 3), 3);
});

t.test('a continueAsNew at a point that the run has passed', async (t) => {
  /** Starts a run that pays four of five items, and waits. `deploy` lets it continue as new after so many turns. */
  async function paying(t: Test, hasCheckpoint = false) {
    const items = ['ann', 'bob', 'cy', 'di', 'ed'];
    const paid: string[] = [];
    const flow = client.workflow(t.name);
    const id = await flow.start(0);
    let worker: Working | undefined;
    const deploy = async (turns: number): Promise<void> => {
      await worker?.stop();
      const code = client.workflow(t.name, async (run, from: number): Promise<unknown> => {
        for (const [turn, item] of items.slice(from).entries()) {
          if (turn === turns) {
            if (hasCheckpoint) await run.step('checkpoint', () => undefined);
            return run.continueAsNew(from + turn);
          }
          if (item === 'ed') await run.waitFor('go');
          await run.step(`pay ${item}`, () => paid.push(item));
        }
        return paid.join(' ');
      });
      worker = working(t, code);
    };
    await deploy(Infinity);
    await parked(flow);
    await deploy(3);
    await flow.send(id, 'go');
    t.match(await heldFor(flow, id), /"pay di"/);
    return { flow, id, deploy };
  }

  for (const hasCheckpoint of [false, true])
    await t.test(`repeats no turn of a loop${hasCheckpoint ? ', also after a new step' : ''}`, async (t) => {
      const { flow, id, deploy } = await paying(t, hasCheckpoint);
      await deploy(Infinity);
      t.equal(await flow.result(id), 'ann bob cy di ed');
    });

  await t.test('can be forced', async (t) => {
    const { flow, id } = await paying(t);
    await flow.resume(id);
    t.equal(await flow.result(id), 'ann bob cy di di ed');
  });
});

t.test('a retry after a broken deployment does not ship beside a refund that was retried', async (t) => {
  const { deploy, retry } = await started(t);
  let attempts = 0;
  const ship = (): void => {
    if (++attempts === 1) throw new UnrecoverableError('sold out');
  };
  const refund = client.workflow('refund', () => Promise.reject(new UnrecoverableError('no')));
  const code: Code = (run) =>
    run.step('ship', ship).catch(() => run.child('refund', refund, null, { id: 'r' }));
  await deploy(code);
  const { stop } = working(t, refund, { onError: () => undefined });
  await t.rejects(refund.result('r'), { code: 'RUN_FAILED' });
  await clock.advance(1000);
  await stop();
  await deploy(code);
  t.ok(await retry());
  await deploy(code);
  await deploy(broken);
  t.notOk(await retry(), 'the run is held, and has not failed');
  t.strictSame([await deploy(code), attempts], ['waits', 1]);
});
