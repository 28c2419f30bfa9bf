// Declared changes of the code, and the limits on how often a step starts.
import { createHash } from 'node:crypto';
import t, { type Test } from '../../support/tap.ts';
import {
  Client,
  CordwoodError,
  UnrecoverableError,
  type WorkflowOptions,
  type WorkflowRun,
} from '../../../lib/index.ts';
import { Definition } from '../../../lib/extensions/workflows/client/definition.ts';
import { RunKeys } from '../../../lib/extensions/workflows/layout.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { aborted, all, DAY_MS, heldFor, parked, type Working, working } from './support/rig.ts';

const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });

type Added = { added?: true };
type Code = (run: WorkflowRun, step: (name: string, options?: Added) => Promise<unknown>) => Promise<unknown>;

/** Starts the run `r`. All deployments have the same source text, which must not matter. */
async function started(t: Test) {
  const flow = client.workflow(t.name);
  const effects: string[] = [];
  let worker: Working | undefined;
  await flow.start(null, { id: 'r' });
  const define = (code: Code, options: WorkflowOptions = {}) =>
    client.workflow(t.name, options, (run) =>
      code(run, (name, given) => run.step(name, () => effects.push(name), given)),
    );
  /** Resolves to the reason for which the run is held. */
  const deploy = async (code: Code, options?: WorkflowOptions) => {
    await worker?.stop();
    await flow.send('r', 'wake');
    worker = working(t, define(code, options));
    await parked(flow);
    return (await flow.get('r'))!.held?.reason;
  };
  return { flow, effects, define, deploy, stop: () => worker!.stop() };
}

const original: Code = (run, step) => step('charge').then(() => run.waitFor('end'));

const ADDITIONS: Record<string, (options: Added) => Code> = {
  step: (options) => (_, step) => step('new', options),
  transaction: (options) => (run) => run.transaction('new', () => 1, options),
  sleep: (options) => (run) => run.sleep('new', 0, options),
  wait: (options) => (run) => run.waitFor('new', { timeoutMs: 0, ...options }),
  uuid: (options) => (run) => run.uuid('new', options),
  race: (options) => (run, step) => run.race('first', { only: () => step('new', options) }, options),
};
const POSITIONS: Record<string, (addition: Code) => Code> = {
  'before a finished step': (addition) => (run, step) => addition(run, step).then(() => original(run, step)),
  'beside a finished step': (addition) => (run, step) =>
    Promise.all([addition(run, step), original(run, step)]),
  'before the pending wait': (addition) => async (run, step) => [
    await step('charge'),
    await addition(run, step),
    await run.waitFor('end'),
  ],
  'beside the pending wait': (addition) => (run, step) =>
    step('charge').then(() => Promise.all([run.waitFor('end'), addition(run, step)])),
};
for (const [kind, addition] of Object.entries(ADDITIONS))
  for (const [position, place] of Object.entries(POSITIONS))
    t.test(`a new ${kind} ${position} holds the run until it is declared`, async (t) => {
      const { flow, effects, define, deploy } = await started(t);
      const [undeclared, declared] = [place(addition({})), place(addition({ added: true }))];
      await deploy(original);
      t.match(await define(undeclared).check(), [{ reason: /"new"/ }]);
      t.strictSame(await define(declared).check(), []);
      t.match(await deploy(undeclared), /"new".*version.*added: true/);
      t.strictSame(effects, ['charge']);
      t.equal(await deploy(original), undefined, 'a rollback releases it');
      t.equal(await deploy(declared), undefined);
      await flow.send('r', 'end');
      await flow.result('r');
      t.strictSame(effects, ['step', 'race'].includes(kind) ? ['charge', 'new'] : ['charge']);
    });

t.test("strict accepts only 'declared', which is no deployment", async (t) => {
  const hashOf = (options: WorkflowOptions): string =>
    Definition.of(
      client.workflow(
        'any',
        options,
        Object.assign(() => 0, { toString: () => 'code' }),
      ),
    ).hash;
  // Workers of the previous release compute this hash.
  const stored = createHash('sha256').update('0 code strict declared').digest('base64url');
  t.equal(hashOf({}), stored);
  for (const strict of [true, false, 'declared'])
    t.throws(() => hashOf({ strict } as never), {
      code: 'BAD_OPTION',
      message: /strict/,
    });
});

for (const [change, next] of Object.entries({ removed: 'axc', swapped: 'baxc' }))
  for (const hasCode of [true, false])
    t.test(`a ${change} step holds a run that has never waited; started with code: ${hasCode}`, async (t) => {
      const effects: string[] = [];
      const define = (names: string) =>
        client.workflow(t.name, async (run) => {
          for (const name of names)
            await run.step(name, () => void (effects.push(name), name === 'x' && first.stop()));
        });
      await (hasCode ? define('abxc') : client.workflow(t.name)).start(null, { id: 'r' });
      const first: Working = working(t, define('abxc'));
      await until('the third step', () => effects.length === 3);
      await first.stop();
      t.match(await define(next).check(), [{ id: 'r' }]);
      working(t, define(next));
      t.match(await heldFor(define(next), 'r'), /the journal has/);
      t.strictSame(effects, ['a', 'b', 'x']);
    });

t.test('check names every undeclared addition', async (t) => {
  const { define, deploy } = await started(t);
  await deploy(original);
  const code: Code = async (run, step) => {
    await step('audit');
    await step('charge');
    await run.sleep('pause', 5);
    await run.waitFor('approved');
    return run.waitFor('end');
  };
  t.match(
    (await define(code).check())[0]?.reason,
    /the step "audit", the sleep "pause", the wait "approved"/,
  );
});

t.test('a split step is declared with a version, and old runs keep their path', async (t) => {
  const { flow, effects, deploy } = await started(t);
  await deploy(original);
  const split: Code = async (run, step) => {
    await step('charge');
    if (run.lowestVersion >= 1) await step(`receipt ${run.id}`);
    return run.waitFor('end');
  };
  t.equal(await deploy(split, { version: 1 }), undefined);
  await flow.start(null, { id: 'later' });
  await parked(flow);
  t.strictSame(effects, ['charge', 'charge', 'receipt later']);
});

/** Starts a run under version 2. `rollBack` deploys version 1, and resolves to the reason for which it holds the run. */
async function startedByNewer(t: Test, code: Code) {
  const rig = await started(t);
  const first = await rig.deploy(code, { version: 2 });
  const rollBack = async (old: Code, options?: WorkflowOptions) => {
    await rig.stop();
    await clock.advance(25_000);
    return rig.deploy(old, { version: 1, ...options });
  };
  return { ...rig, first, rollBack };
}

t.test('one resume lets older code continue a newer run, until newer code works on it again', async (t) => {
  const newer: Code = async (run, step) => {
    if (run.lowestVersion >= 2) await step('audit');
    return original(run, step);
  };
  const { flow, effects, deploy, rollBack } = await startedByNewer(t, newer);
  t.match(
    await rollBack(original),
    /older version 1, and the journal has the step "audit".*Deploy version 2/,
  );
  await flow.resume('r');
  await parked(flow);
  t.equal(await deploy(original, { version: 1 }), undefined);
  t.equal(await deploy(newer, { version: 2 }), undefined);
  t.match(await rollBack(original), /older version 1/);
  t.strictSame(effects, ['audit', 'charge']);
});

const paying: Code = (run) => run.step('pay', () => Promise.reject(new TypeError('a bug')), { maxTries: 1 });

t.test('a rollback replaces the reason of a hold, which returns with the newer code', async (t) => {
  const { flow, first, define, deploy, rollBack, stop } = await startedByNewer(t, paying);
  t.match(first, /has a bug.*a higher version/);
  t.match(await rollBack(paying), /Deploy version 2 again/);
  t.equal(await deploy(paying, { version: 2 }), first);
  // The same holds for a run that nothing wakes.
  for (const [version, reason] of [
    [1, /Deploy version 2 again/],
    [2, /has a bug/],
  ] as const) {
    await stop();
    await clock.advance(25_000);
    const worker = working(t, define(paying, { version }));
    await until('the reason changes', async () => reason.test((await flow.get('r'))!.held!.reason));
    await worker.stop();
  }
});

t.test('a resume of another hold does not hand a newer run to older code', async (t) => {
  const { flow, effects, rollBack, stop } = await startedByNewer(t, paying);
  await stop();
  await flow.resume('r');
  t.match(await rollBack((_, step) => step('pay')), /older version 1/);
  t.strictSame(effects, []);
});

t.test('older code neither retries nor undoes a newer run', async (t) => {
  const saga =
    (isBroken: boolean): Code =>
    async (run, step) => {
      run.onCancel(() => step('refund'));
      await run.step('ship', () => isBroken && Promise.reject(new UnrecoverableError('no van')));
      return original(run, step);
    };
  const options = { version: 2, undoOnCancel: true };
  const { flow, effects, define, deploy, rollBack, stop } = await startedByNewer(t, saga(true));
  await stop();
  await flow.retry('r');
  t.match(await rollBack(saga(false)), /older version 1/);
  t.equal(await deploy(saga(false), options), undefined);
  await stop();
  await flow.cancel('r');
  await clock.advance(25_000);
  const older = working(t, define(saga(false), { ...options, version: 1 }));
  t.match((await until('the hold', async () => (await flow.get('r'))!.held)).reason, /older version 1/);
  await older.stop();
  t.strictSame(effects, ['charge']);
  working(t, define(saga(false), options));
  await t.rejects(flow.result('r'), { code: 'RUN_CANCELLED' });
  t.strictSame(effects, ['charge', 'refund']);
});

t.test('a timeout that is added to a pending wait holds the run until it is resumed', async (t) => {
  const { flow, deploy } = await started(t);
  await deploy((run) => run.waitFor('paid'));
  t.match(await deploy(async (run) => (await run.waitFor('paid', { timeoutMs: 0 })) ?? 'late'), /timeout/);
  await flow.resume('r');
  t.equal(await flow.result('r'), 'late');
});

t.test('a step that a retry begins again is no addition', async (t) => {
  const { flow, deploy } = await started(t);
  let calls = 0;
  const work = () => (++calls <= 2 ? Promise.reject(new Error('down')) : 'shipped');
  await deploy((run, step) =>
    step('charge').then(() => run.step('ship', work, { maxTries: 2, backoffMs: DAY_MS })),
  );
  await clock.advance(2 * DAY_MS);
  await t.rejects(flow.result('r'), { code: 'RUN_FAILED' });
  await flow.retry('r');
  t.equal(await flow.result('r', { timeoutMs: 60_000 }), 'shipped');
});

t.test('a retry does not execute a step that was added before the failed one', async (t) => {
  const { flow, effects, deploy } = await started(t);
  await deploy((run) => run.step('ship', () => Promise.reject(new UnrecoverableError('no van'))));
  await deploy((_, step) => step('new').then(() => step('ship')));
  await flow.retry('r');
  await parked(flow);
  t.strictSame([(await flow.get('r'))!.held?.step, effects], ['ship', []]);
  await flow.resume('r');
  await flow.result('r');
  t.strictSame(effects, ['new', 'ship']);
});

t.test('resume does not cancel a run without the refund that a new step hides', async (t) => {
  const { flow, effects, define, deploy, stop } = await started(t);
  const saga =
    (...names: string[]): Code =>
    async (run, step) => {
      for (const name of names) await step(name);
      run.onCancel(() => step('refund'));
      return run.waitFor('end');
    };
  await deploy(saga('charge'), { undoOnCancel: true });
  await deploy(saga('charge', 'new'), { undoOnCancel: true });
  await flow.cancel('r');
  await parked(flow);
  await flow.resume('r');
  await parked(flow);
  t.match((await flow.get('r'))!.held?.reason, /"new".*onCancel/);
  await stop();
  working(t, define(saga('charge'), { undoOnCancel: true }));
  await t.rejects(flow.result('r'), { code: 'RUN_CANCELLED' });
  t.strictSame(effects, ['charge', 'refund']);
});

t.test('nor without the refund behind an added wait that is pending', async (t) => {
  const { flow, deploy } = await started(t);
  const saga =
    (hasWait: boolean): Code =>
    async (run, step) => {
      if (hasWait) await run.waitFor('new', { added: true });
      run.onCancel(() => step('refund'));
      return original(run, step);
    };
  for (const hasWait of [false, true]) await deploy(saga(hasWait), { undoOnCancel: true });
  await flow.cancel('r');
  await parked(flow);
  await flow.resume('r');
  await parked(flow);
  t.match((await flow.get('r'))!.held?.reason, /"new".*onCancel/);
});

t.test('a journal without a frontier holds a parallel addition too', async (t) => {
  const { effects, deploy } = await started(t);
  await deploy(original);
  t.ok(await client.map(`workflow:${t.name}`).delete(new RunKeys('r').frontier));
  t.match(await deploy((run, step) => Promise.all([step('new'), original(run, step)])), /"new"/);
  t.strictSame(effects, ['charge']);
});

t.test('a deleted run leaves no key behind', async (t) => {
  const { flow, deploy } = await started(t);
  await deploy(original);
  await flow.delete('r');
  t.equal(await client.map(`workflow:${t.name}`).count(new RunKeys('r').range), 0);
});

t.test('a run ignores the frontier of an earlier run with its ID', async (t) => {
  const { flow, effects, define, deploy, stop } = await started(t);
  const [map, key] = [client.map(`workflow:${t.name}`), new RunKeys('r').frontier];
  await deploy(original);
  const frontier = await map.get(key);
  await flow.delete('r');
  // Stored data may have the frontier of a deleted run.
  await map.put(key, frontier);
  await stop();
  await flow.start(null, { id: 'r' });
  // This worker stops during the first step, so the next one continues with a step that has no record.
  const code: Code = async (run, step) => {
    await run.step('reserve', () => void first.stop());
    return step('ship');
  };
  const first: Working = working(t, define(code));
  await until('the first step is stored', async () => (await flow.inspect('r'))!.steps.length > 0);
  await first.stop();
  t.equal(await deploy(code), undefined);
  t.strictSame(effects, ['charge', 'ship']);
});

for (const maxRuns of [undefined, 1])
  t.test(`a step beside a wait loses its worker, with maxRuns ${maxRuns}`, async (t) => {
    const { flow, deploy } = await started(t);
    let starts = 0;
    const code = (run: WorkflowRun) =>
      Promise.all([
        run.waitFor('wake'),
        run.step('pay', ({ signal }) => (++starts === 1 ? aborted(signal) : 'paid'), { maxRuns }),
      ]);
    const first = Client.local(node);
    working(t, first.workflow(t.name, code), { closeGraceMs: 0 });
    await until('the step starts', () => starts > 0);
    await first.close();
    t.equal(await deploy(code), undefined);
    if (maxRuns === 1) {
      await t.rejects(flow.result('r'), {
        code: 'RUN_FAILED',
        message: /maxRuns of 1.*may have taken effect/,
      });
      t.equal(starts, 1);
      await flow.retry('r');
    }
    t.strictSame([await flow.result('r'), starts], [[null, 'paid'], 2]);
  });

const outage = (): Promise<never> => Promise.reject(new CordwoodError('NO_LEADER', 'no leader'));

for (const kind of ['step', 'transaction'] as const)
  t.test(`maxRuns counts the postponed starts of a ${kind}`, async (t) => {
    const { flow, deploy } = await started(t);
    let starts = 0;
    await deploy((run) => run[kind]('pay', () => (starts++, outage()), { maxRuns: 3 }));
    await clock.advance(600_000);
    t.strictSame([(await flow.get('r'))!.state, starts], ['failed', 3]);
  });

t.test('a bug in the last start holds the run, and no deployment exceeds maxRuns', async (t) => {
  const { flow, deploy } = await started(t);
  let starts = 0;
  const code: Code = (run) =>
    run.step('pay', () => (starts++, Promise.reject(new TypeError('a bug'))), { maxRuns: 1 });
  t.match(await deploy(code), /has a bug.*used up its maxRuns/);
  await deploy(code, { version: 1 });
  t.strictSame([(await flow.get('r'))!.state, starts], ['failed', 1]);
});

t.test('a step that is postponed repeatedly is a finding until it ends', async (t) => {
  const { deploy } = await started(t);
  const finding = () => node.explain().findings.find(({ code }) => code === 'QUEUE_JOBS_RETURNING');
  let isDown = true;
  await deploy((run) =>
    run.step('pay', () => (isDown ? outage() : Promise.reject(new UnrecoverableError('no')))),
  );
  t.equal(finding(), undefined);
  await clock.advance(60_000);
  t.match((await until('the finding', finding)).message, /the step "pay" of the run "r"/);
  isDown = false;
  await clock.advance(61_000);
  await until('the finding clears', () => finding() === undefined);
});

for (const kind of ['step', 'transaction'] as const)
  t.test(
    `a ${kind} that uses a closed client delays only its run, and fails after the longest shutdown`,
    async (t) => {
      const closed = Client.local(node);
      await closed.close();
      const flow = client.workflow(t.name, (run, isBroken: boolean) =>
        run[kind]('count', () => (isBroken ? closed.counter('n').add() : 0), {
          maxTries: kind === 'step' ? 2 : 1,
        }),
      );
      await Promise.all(Array.from({ length: 15 }, () => flow.start(true)));
      const sound = await flow.start(false);
      working(t, flow, { concurrency: 1 });
      await flow.result(sound, { timeoutMs: 60_000 });
      await clock.advance(60_000);
      t.equal((await all(flow.list({ state: 'failed' }))).length, 2);
      await clock.advance(600_000);
      t.equal((await all(flow.list({ state: 'failed' }))).length, 15);
    },
  );

for (const limit of ['maxRuns', 'maxTries'])
  t.test(
    `steps with ${limit}: 1 that use a closed client fail, and leave the other runs alone`,
    async (t) => {
      const closed = Client.local(node);
      await closed.close();
      const flow = client.workflow(t.name, (run) =>
        run.step('count', () => closed.counter('n').add(), { [limit]: 1 }),
      );
      await Promise.all(Array.from({ length: 30 }, () => flow.start(null)));
      const worker = working(t, flow, { concurrency: 1 });
      await until('three runs fail', async () => (await all(flow.list({ state: 'failed' }))).length >= 3);
      // Without a rest, the worker would fail all runs within these round trips.
      for (let i = 0; i < 200; i++) await client.counter('n').add();
      await worker.stop();
      t.ok((await all(flow.list({ state: 'running' }))).length >= 15);
    },
  );
