// @shares-process
// Runs whose code has a bug or disagrees with their journal, and the tools that find those before a deployment.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import t, { type Test } from '../../support/tap.ts';
import { adviceFor } from '../../../lib/node/8-api/status/finding-advice.ts';
import { UnrecoverableError, type WorkflowOptions, type WorkflowRun } from '../../../lib/client.ts';
import { JobQueue } from '../../../lib/data/queues/client/job-queue.ts';
import { describeWorkflows } from '../../../lib/extensions/workflows/health.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { aborted, all, DAY_MS, parked, type Working, working } from './support/rig.ts';

const machine = builtInMachine();
const { client, clock, node } = await startTestNode({ machine, after: (close) => t.teardown(close) });

type Code = (run: WorkflowRun, step: (name: string) => Promise<string>) => unknown;

/** Starts the run `r`. `deploy` replaces its worker, and resolves when the run has ended, waits or is held. */
async function started(t: Test) {
  const flow = client.workflow(t.name);
  const effects: string[] = [];
  const codes: Code[] = [];
  let worker: Working | undefined;
  await flow.start(null, { id: 'r' });
  const deploy = async (code: Code, options: WorkflowOptions = {}) => {
    await worker?.stop();
    if (options.version !== undefined) await clock.advance(25_000);
    await flow.retry('r');
    codes.push(code);
    const wrapper = (run: WorkflowRun): unknown =>
      code(run, (name) => run.step(name, () => (effects.push(name), name)));
    // Workers tell deployments apart by the text of the function.
    wrapper.toString = () => `code ${codes.indexOf(code)}`;
    const next = client.workflow(t.name, options, wrapper);
    worker = working(t, next);
    await parked(flow);
    return { ...(await flow.get('r'))!, errors: worker.errors };
  };
  return { flow, effects, deploy };
}

const steps =
  (...names: string[]): Code =>
  async (run, step) => {
    for (const name of names) await step(name);
    return run.waitFor('end');
  };
const bug = (): never => {
  throw new TypeError('a bug');
};
const WAITING = { state: 'running', held: undefined };

function metric(wanted: string, workflow: string): number | undefined {
  let found: number | undefined;
  const note: Parameters<typeof describeWorkflows>[0]['gauge'] = (name, _help, values) => {
    if (name === wanted && typeof values !== 'number')
      found = values.find(([labels]) => labels['workflow'] === workflow)?.[1];
  };
  describeWorkflows({ gauge: note, counter: note, histogram: () => undefined }, node.metrics(), machine);
  return found;
}

t.test('a broken deployment holds sleeping runs without waking them, until its rollback', async (t) => {
  const good = client.workflow('parcel', (run) => run.sleep('trip', DAY_MS));
  const first = working(t, good);
  const id = await good.start(null);
  await parked(good);
  await first.stop();
  await good.queue.pause();
  const broken = working(t, client.workflow('parcel', bug));
  await until('it is held', () => broken.errors.length > 0);
  t.match(broken.errors, [
    { code: 'RUN_HELD', message: /before it reached the sleep "trip": TypeError: a bug/ },
  ]);
  for (const runs of [good.held(), good.list()])
    t.match(await all(runs), [{ id, state: 'running', held: { step: 'trip' } }]);
  t.equal(metric('cordwood_workflow_held_runs', 'parcel'), 1);
  const finding = node.explain().findings.find(({ code }) => code === 'RUNS_HELD')!;
  t.match(finding, { message: /"parcel" has 1 held run/ });
  t.equal(
    adviceFor({ ...finding, node: 1, about: 1, addresses: ['a:1'] }).command,
    'cordwood workflow held parcel --addr a:1',
  );
  await broken.stop();
  working(t, good);
  await until('it is free', () => metric('cordwood_workflow_held_runs', 'parcel') === 0);
  await parked({ queue: client.queue('workflow:parcel/upkeep') });
  t.match(await good.queue.status(), { waiting: 0, delayed: 1 }, 'no deployment has needed a job');
  await good.queue.resume();
  await clock.advance(DAY_MS);
  await good.result(id);
});

t.test('so does an added step that fails before the place where the run was', async (t) => {
  const { deploy, flow } = await started(t);
  await deploy(steps('charge'));
  await deploy((run, step) => run.step('audit', bug, { added: true }).then(() => steps('charge')(run, step)));
  await clock.advance(DAY_MS);
  t.match(await flow.get('r'), { state: 'running', held: { reason: /a bug/ } });
  await clock.advance(10);
  const fixed: Code = (run, step) =>
    run.step('audit', () => 0, { added: true }).then(() => steps('charge')(run, step));
  t.has(await deploy(fixed), WAITING);
});

t.test('a run that crashes its workers is held', async (t) => {
  const { flow } = await started(t);
  await (await flow.queue.take())!.fail('its lease has ended', { final: true });
  working(
    t,
    client.workflow(t.name, () => 1),
  );
  t.match(await until('it is held', async () => (await flow.get('r'))!.held), { reason: /no worker could/ });
  await flow.resume('r');
  t.equal(await flow.result('r'), 1);
});

t.test('an older version does not leave the course of a newer one', async (t) => {
  const { deploy, effects } = await started(t);
  const two: Code = (run, step) => steps(run.lowestVersion >= 2 ? 'charge with tax' : 'charge')(run, step);
  await deploy(two, { version: 2 });
  t.match(await deploy(steps('charge'), { version: 1 }), { held: { step: 'charge with tax' } });
  t.has(await deploy(two, { version: 2 }), WAITING);
  t.strictSame(effects, ['charge with tax']);
});

t.test('added steps and waits run once they are declared', async (t) => {
  const { deploy, effects, flow } = await started(t);
  await deploy(steps('charge'));
  const code =
    (added?: true): Code =>
    async (run, step) => {
      if ((await run.step('risk', () => 'low', { added })) !== 'low') return step('void');
      await run.step('audit', () => effects.push('audit'), { added });
      await run.waitFor('approved', { added });
      return steps('charge')(run, step);
    };
  t.match(await deploy(code()), { held: { step: 'charge' } });
  t.has(await deploy(code(true)), WAITING);
  await flow.send('r', 'approved');
  await flow.send('r', 'end', 1);
  t.strictSame([await flow.result('r'), effects], [1, ['charge', 'audit']]);
});

for (const kind of ['waitFor', 'sleep'] as const)
  t.test(`a lost await before ${kind} holds the runs that are waiting there`, async (t) => {
    const effects: string[] = [];
    const wait = (run: WorkflowRun): Promise<unknown> =>
      kind === 'sleep' ? run.sleep('paid', DAY_MS) : run.waitFor('paid');
    const note = (name: string) => (): number => effects.push(name);
    const define = (code: (run: WorkflowRun) => unknown) => client.workflow(t.name, code);
    const right = async (run: WorkflowRun): Promise<void> => {
      await wait(run);
      await run.step('ship', note('ship'));
    };
    const good = define(right);
    const slipped = define(async (run) => {
      void wait(run);
      await run.step('ship', note('ship'));
    });
    const renamed = define(async (run) => {
      void wait(run);
      await run.step('dispatch', note('ship'), { formerly: 'ship' });
    });
    const extended = define(async (run) => {
      await Promise.all([wait(run), run.step('remind', note('remind'), { added: true })]);
      await run.step('ship', note('ship'));
    });
    let worker = working(t, good);
    for (const id of ['asleep', 'woken']) await good.start(null, { id });
    await parked(good);
    await worker.stop();
    for (const code of [slipped, renamed])
      t.match(await code.check(), { length: 2, 0: { step: 'ship', reason: /missing await/ } });
    t.strictSame(await extended.check(), []);

    await good.send('woken', 'another event');
    worker = working(t, slipped);
    await until('both are held', async () => (await all(good.held())).length === 2);
    t.strictSame(effects, []);
    await good.resume('woken');
    await good.result('woken');
    t.strictSame(effects.splice(0), ['ship'], 'an operator can let it continue');
    await worker.stop();

    working(t, extended);
    await until('the added step', () => effects.length > 0);
    await (kind === 'sleep' ? clock.advance(DAY_MS) : good.send('asleep', 'paid'));
    await good.result('asleep');
    t.strictSame(effects, ['remind', 'ship']);
  });

const PAUSES: Record<string, Code> = {
  wait: (run) => run.waitFor('next'),
  sleep: (run) => run.sleep('next', DAY_MS),
  child: (run) => run.child('next', 'unserved', null),
  step: (run) => run.step('next', () => Promise.reject(new Error('down')), { backoffMs: DAY_MS }),
};
for (const [kind, pause] of Object.entries(PAUSES))
  t.test(`unchanged code that turns off before a stored ${kind} is held`, async (t) => {
    const { deploy, effects, flow } = await started(t);
    let isLate = false;
    const code: Code = async (run, step) => {
      if (isLate) await step('void');
      return pause(run, step);
    };
    await deploy(code);
    isLate = true;
    t.match(await deploy(code), { held: { step: 'next', reason: /"void".*clocks/ } });
    t.strictSame(effects, []);
    await flow.resume('r');
    await parked(flow);
    t.strictSame([effects, (await flow.get('r'))!.held], [['void'], undefined]);
  });

t.test('a step that is added outside the function of the workflow runs once it is declared', async (t) => {
  const { deploy } = await started(t);
  let helper = steps('charge');
  const code: Code = (run, step) => helper(run, step);
  await deploy(code);
  helper = (run, step) => run.step('audit', () => 0, { added: true }).then(() => steps('charge')(run, step));
  t.has(await deploy(code), WAITING);
});

t.test('the real result of an added step cannot lead past finished steps', async (t) => {
  const { deploy, effects } = await started(t);
  await deploy(steps('ship'));
  const held = await deploy(async (run, step) =>
    steps((await run.step('is paid', () => false, { added: true })) ? 'ship' : 'void')(run, step),
  );
  t.match(held, { held: { step: 'ship', reason: /continues with the step "void"/ } });
  t.strictSame(effects, ['ship']);
});

t.test('an operator resumes or fails held runs, which do not expire', async (t) => {
  const { deploy, effects, flow } = await started(t);
  await deploy(steps('chrage', 'mail'));
  t.equal(await flow.resume('r'), false);
  await deploy(steps('charge', 'mail'));
  await clock.advance(400 * DAY_MS);
  t.equal(await flow.resumeAll(), 1);
  await parked(flow);
  t.has(await deploy(steps('charge', 'mail')), WAITING);
  t.strictSame(effects, ['chrage', 'mail', 'charge']);
  t.match(await deploy(steps('mail')), { held: { step: 'charge' } }, 'other steps stay protected');
  t.equal(await flow.failAll(), 1);
  await t.rejects(flow.result('r'), { code: 'RUN_FAILED', message: /"charge"/ });
  t.strictSame(await all(flow.held()), []);
  t.has(await deploy(steps('charge', 'mail')), WAITING, 'it can be retried');
});

const SLIPS: Record<string, [Code, RegExp]> = {
  'an error': [(_, step) => step('a').then(bug), /after the step "a": TypeError/],
  'a bug in a step': [
    (run, step) => run.step('a', bug, { maxTries: 2, backoffMs: 0 }).catch(() => step('refund')),
    /"a" has a bug/,
  ],
  'a result that cannot be stored': [(_, step) => step('a').then(() => Symbol('a')), /cannot be stored/],
  'the result of a transaction': [(run) => run.transaction('a', () => Symbol('a')), /"a" has run/],
  'the input of a child': [(run) => run.child('c', 'c', Symbol('a')), /"c" cannot be started/],
  'a missing await': [(_, step) => void step('a'), /without awaiting the step "a"/],
  'a name that is used twice': [(_, step) => step('a').then(() => step('a')), /used twice/],
};
for (const [name, [code, reason]] of Object.entries(SLIPS))
  t.test(`${name} holds a run until the fix`, async (t) => {
    const { deploy, effects } = await started(t);
    t.match(await deploy(code), { state: 'running', held: { reason } });
    await clock.advance(10);
    t.match(await deploy((_, step) => step('a')), { state: 'done' });
    t.strictSame(effects, ['a']);
  });

for (const [what, first] of Object.entries({
  'a result that cannot be stored': () => Symbol('a'),
  'a bug in its only attempt': bug,
}))
  for (const order of ['resume', 'version'])
    t.test(`a step with ${what} runs again only by ${order}`, async (t) => {
      const { deploy, flow } = await started(t);
      let calls = 0;
      const code: Code = (run) => run.step('charge', () => (++calls === 1 ? first() : 5), { maxTries: 1 });
      for (const undoOnCancel of [false, true]) {
        t.match(await deploy(code, { undoOnCancel }), { held: { step: 'charge' } });
        await clock.advance(10);
      }
      await (order === 'resume' ? flow.resume('r') : deploy(code, { version: 1 }));
      t.strictSame([await flow.result('r'), calls], [5, 2]);
      await until(
        'the attempt is counted',
        () => metric('cordwood_workflow_failed_attempts_total', t.name) === 1,
      );
    });

t.test('workers that keep starting try a held step with a growing pause', async (t) => {
  const { deploy } = await started(t);
  let calls = 0;
  const code: Code = (run) => run.transaction('a', () => (calls++, bug()), { maxTries: 1 });
  for (const ms of [...Array<number>(8).fill(DAY_MS), 10, 10]) {
    await clock.advance(ms);
    await deploy(code);
  }
  t.equal(calls, 8);
});

const fraud = (run: WorkflowRun): Promise<number> => run.step('fraud', () => 0, { added: true });
const UNDECLARED: Record<string, Code> = {
  'a rename beside an added step': (run, step) => Promise.all([fraud(run), step('pay')]),
  'a rename before an added step': (run, step) => step('pay').then(() => fraud(run)),
  'a rename after an added step': (run, step) => fraud(run).then(() => step('pay')),
  'a fallback on a field of a new result': async (run, step) =>
    (await step('pay')).length === 3 || steps('charge', 'mail')(run, step),
  'a fallback on an empty new result': async (run, step) =>
    (await step('pay')) || steps('charge', 'mail')(run, step),
  'a fallback on a comparison with a new result': async (run, step) =>
    (await step('pay')) === 'charge' || steps('charge', 'mail')(run, step),
  'another order': steps('mail', 'charge'),
};
for (const [name, code] of Object.entries(UNDECLARED))
  t.test(`${name} is found by check, and held`, async (t) => {
    const { deploy, effects, flow } = await started(t);
    await deploy(steps('charge', 'mail'));
    const next = client.workflow(t.name, (run) => code(run, (one) => run.step(one, bug)));
    t.match(await next.check(), [{ step: 'charge' }]);
    t.match(await deploy(code), { held: { step: 'charge' } });
    t.strictSame(effects, ['charge', 'mail']);
    await flow.resume('r');
    await parked(flow);
    t.equal((await flow.get('r'))!.held, undefined);
  });

t.test('the check of sleeping runs after a deployment does not undo a concurrent resume', async (t) => {
  const { deploy, flow } = await started(t);
  await deploy(steps('charge', 'mail'));
  const upkeep = client.queue(`workflow:${t.name}/upkeep`);
  await upkeep.pause();
  t.match(await deploy(steps('mail', 'charge')), { held: { step: 'charge' } });
  await flow.queue.pause();
  // The resume arrives just after the check has found the run's job asleep.
  const find = Reflect.get(JobQueue.prototype, 'find');
  let isResumed = false;
  t.capture(JobQueue.prototype, 'find', async function* (this: JobQueue, ...given: Parameters<typeof find>) {
    yield* find.apply(this, given);
    if (this.name === flow.queue.name) isResumed ||= await flow.resume('r');
  });
  await upkeep.resume();
  await until('the resume', () => isResumed);
  await parked({ queue: upkeep });
  t.equal((await flow.get('r'))!.held, undefined);
});

t.test('a run whose finally has run does not ship after the fix', async (t) => {
  const { deploy, effects } = await started(t);
  await deploy((_, step) =>
    step('lock')
      .then(bug)
      .finally(() => step('release')),
  );
  t.match(await deploy(steps('lock', 'ship', 'release')), { held: { step: 'release' } });
  t.strictSame(effects, ['lock', 'release']);
});

t.test('a retry of named steps waives only what followed their failure', async (t) => {
  const { deploy, effects, flow } = await started(t);
  let [charge, calls] = ['charge', 0];
  const refuse = (): Promise<never> => Promise.reject(new UnrecoverableError('no'));
  const code: Code = async (run, step) => {
    await step(charge);
    await run.step('ship', () => calls++ > 0 || refuse()).catch(() => step('apologize').then(refuse));
  };
  await deploy(code);
  charge = 'pay';
  await flow.retry('r', { steps: ['ship'] });
  await parked(flow);
  t.match(await flow.get('r'), { held: { step: 'charge' } });
  charge = 'charge';
  t.match(await deploy(code), { state: 'done' });
  t.strictSame(effects, ['charge', 'apologize']);
});

t.test('a resume waives nothing that the operator has not seen', async (t) => {
  const { deploy, flow } = await started(t);
  let charge = 'charge';
  await deploy((_, step) => step(charge).then(bug));
  charge = 'pay';
  await flow.resume('r');
  await parked(flow);
  t.match(await flow.get('r'), { held: { step: 'charge' } });
});

t.test('a schema that throws holds the run, and uses up no event', async (t) => {
  const { deploy, flow } = await started(t);
  const schema = { '~standard': { version: 1, vendor: 'test', validate: bug } } as const;
  await flow.send('r', 'end', 1);
  for (const options of [{ schema }, { events: { end: schema } }]) {
    t.match(await deploy(steps(), options), { held: { reason: /schema.* threw/ } });
    await clock.advance(10);
  }
  t.match(await deploy(steps()), { result: 1 });
});

t.test('a stricter schema is found by check, and holds the run until its rollback or a resume', async (t) => {
  const { deploy, effects, flow } = await started(t);
  const schema = {
    '~standard': { version: 1, vendor: 'test', validate: () => ({ issues: [{ message: 'no' }] }) },
  } as const;
  const code: Code = (run, step) =>
    run
      .waitFor('go')
      .then(() => run.waitFor('end'))
      .catch(() => step('refund'));
  await flow.send('r', 'go');
  for (const options of [{ schema }, { events: { go: schema, end: schema } }]) {
    t.match(await client.workflow(t.name, options, (run) => run.waitFor('go')).check(), [
      { reason: /schema rejects/ },
    ]);
    t.match(await deploy(code, options), { held: { reason: /does not fit/ } });
    await clock.advance(10);
  }
  t.has(await deploy(code), WAITING);
  await deploy(code, { events: { go: schema, end: schema } });
  await flow.send('r', 'end');
  await parked(flow);
  t.strictSame(effects, []);
  await flow.resume('r');
  t.equal(await flow.result('r'), 'refund');
});

t.test('a child whose id is taken holds the run, and fails only by a resume', async (t) => {
  const { deploy, flow } = await started(t);
  await client.workflow('unserved').start(null, { id: 'taken' });
  const code: Code = (run, step) =>
    run.child('c', 'unserved', null, { id: 'taken' }).catch(() => step('refund'));
  t.match(await deploy(code), { held: { step: 'c', reason: /exists already/ } });
  await flow.resume('r');
  t.equal(await flow.result('r'), 'refund');
});

const BUGS: Record<string, () => unknown> = {
  'a TypeError': bug,
  'a wrong URL': () =>
    Promise.reject(new TypeError('Failed to parse URL', { cause: { code: 'ERR_INVALID_URL' } })),
  'a missing module': () => import(new URL('missing.js', import.meta.url).href),
  'an assertion': () => assert.fail(),
  'a bug in Promise.any': () => Promise.any([Promise.resolve().then(bug)]),
};
for (const [name, broken] of Object.entries(BUGS))
  t.test(`${name} leaves a step its attempts for other errors`, async (t) => {
    const { deploy } = await started(t);
    let calls = 0;
    const code =
      (work: () => unknown): Code =>
      (run, step) =>
        run.step('ship', work, { maxTries: 3, backoffMs: 0 }).catch(() => step('refund'));
    t.match(await deploy(code(broken)), { held: { step: 'ship' } });
    await deploy(code(() => (++calls < 3 ? Promise.reject(new Error('503')) : 'shipped')));
    t.equal(await client.workflow(t.name).result('r'), 'shipped');
  });

t.test('check lists a step that is added without a declaration', async (t) => {
  const { deploy } = await started(t);
  await deploy(steps('charge'));
  const check = (added?: true): Promise<unknown> =>
    client
      .workflow(t.name, (run) =>
        run.step('audit', bug, { added }).then(() => steps('charge')(run, (name) => run.step(name, bug))),
      )
      .check();
  t.match(await check(), [{ id: 'r', step: 'charge', reason: /Undeclared additions: the step "audit"/ }]);
  t.strictSame(await check(true), []);
});

t.test('a renamed wait leaves a later one with its old name alone', async (t) => {
  const { deploy, flow } = await started(t);
  await flow.send('r', 'ok');
  const code: Code = (run) =>
    run.waitForAny('first', ['ok'], { formerly: 'ok' }).then(() => run.waitFor('ok'));
  for (const _ of [1, 2]) t.has(await deploy(code), WAITING);
});

t.test('code fails a run on purpose', async (t) => {
  const { deploy } = await started(t);
  const refuse = (): Promise<never> => Promise.reject(new UnrecoverableError('no'));
  t.match(await deploy(refuse), { state: 'failed' });
  t.match(await deploy((run) => run.step('a', refuse)), { state: 'failed', error: { step: 'a' } });
  t.match(await deploy((_, step) => step('a')), { state: 'done' });
});

t.test('a wait is renamed only with formerly', async (t) => {
  const { deploy, flow } = await started(t);
  await flow.send('r', 'paid', 5);
  await deploy((run) => run.waitFor('paid').then(() => run.waitFor('end')));
  const code =
    (formerly?: string): Code =>
    (run) =>
      Promise.all([run.waitForAny('payment', ['paid'], { formerly }), run.waitFor('end')]);
  t.match(await deploy(code()), { held: { step: 'paid' } });
  await flow.send('r', 'end', 1);
  t.match(await deploy(code('paid')), { result: [{ value: 5 }, 1] });
});

t.test('a renamed step has its new name in new runs, which then need no formerly', async (t) => {
  const { deploy, flow } = await started(t);
  let calls = 0;
  const pay = (): unknown => ++calls > 1 || Promise.reject(new UnrecoverableError('no'));
  const code =
    (name: string, formerly?: string): Code =>
    (run) =>
      run.step(name, pay, { formerly }).then(() => run.waitFor('end'));
  t.match(await deploy(code('pay', 'charge')), { state: 'failed', error: { step: 'pay' } });
  await flow.retry('r', { steps: ['pay'] });
  await parked(flow);
  t.match((await flow.inspect('r'))!.steps, [{ name: 'pay', state: 'done' }, { name: 'end' }]);
  for (const next of [code('pay'), code('settle', 'pay'), code('charge')]) t.has(await deploy(next), WAITING);
  t.equal(calls, 2);
});

t.test('several steps may have the same former name', async (t) => {
  const { deploy, effects } = await started(t);
  const code: Code = async (run) => {
    for (const item of ['a', 'b'])
      await run.step(`pay ${item}`, () => effects.push(item), { formerly: 'pay' });
    return run.waitFor('end');
  };
  for (let replay = 0; replay < 2; replay++) t.has(await deploy((run, step) => code(run, step)), WAITING);
  t.strictSame(effects, ['a', 'b']);
});

t.test('none of them gets the result of another', async (t) => {
  const { deploy, effects, flow } = await started(t);
  const paying =
    (...items: string[]): Code =>
    async (run) => {
      for (const item of items) {
        await run.step(`pay ${item}`, () => effects.push(item), { formerly: 'pay' });
        await run.waitFor(`paid ${item}`);
      }
    };
  await deploy(paying('a', 'b'));
  t.match(await deploy(paying('b')), { held: { step: 'pay' } });
  t.strictSame(effects, ['a']);
  t.has(await deploy(paying('a', 'b')), WAITING);
  await flow.send('r', 'paid b');
  await flow.send('r', 'paid a');
  await flow.result('r');
  t.strictSame(effects, ['a', 'b']);
});

t.test('they may be in the branches of a race', async (t) => {
  const { deploy } = await started(t);
  const code: Code = async (run) => {
    await run.race('first', {
      slow: () => run.step('ask a', ({ signal }) => aborted(signal), { formerly: 'ask' }),
      quick: () => run.step('ask b', () => 1, { formerly: 'ask' }),
    });
    return run.waitFor('end');
  };
  for (let replay = 0; replay < 2; replay++) t.has(await deploy((run, step) => code(run, step)), WAITING);
});

t.test('a uuid keeps its value, also if another is added before it', async (t) => {
  const { deploy } = await started(t);
  const seen = new Set<string>();
  const code: Code = async (run) => (seen.add(await run.uuid()), run.waitFor('end'));
  await deploy(code);
  t.ok((await deploy((run, step) => run.uuid().then(() => code(run, step)))).held);
  t.has(await deploy((run, step) => run.uuid('other', { added: true }).then(() => code(run, step))), WAITING);
  t.match([...seen].join(), /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
});

t.test('a test node that replays after every step finds clocks and random ids', async (t) => {
  const { client: own } = await startTestNode({ replayWorkflows: true, after: (close) => t.teardown(close) });
  let calls = 0;
  const sources: ((run: WorkflowRun) => unknown)[] = [
    async (run) => [new Date(await run.now()), await run.uuid()],
    () => Date.now(),
    () => new Date(),
    () => Math.random(),
    () => randomUUID(),
    () => crypto.randomUUID(),
    (run) => run.step(`call ${++calls}`, () => 0),
  ];
  const flow = own.workflow('tested', async (run, i: number) => {
    await sources[i]!(run);
    await run.step('charge', () => Date.now() + Math.random());
    return 'fine';
  });
  working(t, flow);
  t.equal(await flow.result(await flow.start(0)), 'fine');
  for (let i = 1; i < sources.length; i++)
    await t.rejects(flow.result(await flow.start(i)), {
      code: 'RUN_FAILED',
      message: /outside a step|"call \d+"/,
    });
});
