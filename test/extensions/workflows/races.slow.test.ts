// @shares-process
// Who wins a race, also after a deployment, and what becomes of the losers.
import t, { type Test } from '../../support/tap.ts';
import { UnrecoverableError, type WorkflowRun } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { aborted, DAY_MS, gate, heldFor, parked, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

type Code = (run: WorkflowRun) => Promise<unknown>;
let flows = 0;

/** Takes a run with the first code as far as it goes, and resolves to its result under the second, which gets a replay too. An operator resumes its `holds`. */
async function redeployed(t: Test, before: Code, after: Code, holds = 0): Promise<unknown> {
  const name = `redeployed-${flows++}`;
  const [old, next] = [before, after].map((code, version) =>
    client.workflow(name, { version }, async (run) => {
      const result = await code(run);
      await run.waitFor('end');
      return result;
    }),
  );
  const { stop } = working(t, old!);
  const id = await old!.start(null);
  await clock.advance(DAY_MS);
  await stop();
  const { errors } = working(t, next!);
  await next!.retry(id);
  await clock.advance(DAY_MS);
  for (let i = 0; i < holds; i++) {
    t.ok(await next!.resume(id));
    await clock.advance(DAY_MS);
  }
  await next!.send(id, 'end');
  await parked(next!);
  t.equal(errors.length, holds);
  return (await next!.get(id))!.result;
}

/** A branch of steps. One whose name ends with a number sleeps for so many minutes, and `added` in a name declares it. */
async function chain(run: WorkflowRun, ...names: string[]): Promise<string> {
  for (const name of names) {
    const minutes = /\d+$/.exec(name)?.[0];
    const options = { added: name.includes('added') || undefined };
    await (minutes
      ? run.sleep(name, Number(minutes) * 60_000, options)
      : run.step(name, () => name, options));
  }
  return names[0]!;
}

t.test('no deployment changes the winner of run.race', async (t) => {
  const race =
    (branches: Record<string, string[]>): Code =>
    (run) =>
      run.race(
        'race',
        Object.fromEntries(
          Object.entries(branches).map(([name, steps]) => [name, () => chain(run, ...steps)]),
        ),
      );
  const before = race({ a: ['a', 'a 1'], b: ['b', 'b 2'] });
  const changes = {
    'a longer winner': { a: ['a', 'a 1', 'added', 'added 30'], b: ['b', 'b 2'] },
    'a shorter loser': { a: ['a', 'a 1'], b: ['b'] },
    'a new branch': { c: ['c'], a: ['a', 'a 1'], b: ['b', 'b 2'] },
    'no winner': { b: ['b'] },
  };
  for (const [what, branches] of Object.entries(changes))
    t.strictSame(
      await redeployed(t, before, race(branches), Number(what === 'no winner')),
      { name: 'a', value: 'a' },
      what,
    );
  t.match(await redeployed(t, before, race({ a: ['a', 'a 1'] }), 1), { name: 'a' }, 'no loser, held once');
  const moved: Code = async (run) => [
    await race({ a: ['a', 'a 1'], b: ['b 2'] })(run),
    await run.step('b', () => 'again'),
  ];
  t.strictSame(
    await redeployed(t, before, moved, 1),
    [{ name: 'a', value: 'a' }, 'b'],
    'a step that is moved out',
  );
  const plain: Code = (run) => Promise.race([chain(run, 'b', 'b 2'), chain(run, 'a', 'a 1')]);
  t.match(
    await redeployed(t, plain, race({ b: ['b', 'b 2'], a: ['a', 'a 1'] }), 1),
    { name: 'a' },
    'was plain',
  );
});

t.test('added steps do not change the winner of a Promise.race or Promise.any', async (t) => {
  const race =
    (a: string[], b: string[], how: 'race' | 'any' = 'race'): Code =>
    async (run) => {
      const branches = [chain(run, ...b).then(() => 'b'), chain(run, ...a).then(() => 'a')];
      const winner = await (how === 'race' ? Promise.race(branches) : Promise.any(branches));
      return run.step(`follow ${winner}`, () => winner);
    };
  const a = ['a', 'a 1'];
  const b = ['b', 'b 2'];
  const changes = {
    'before the winner': race(['added', ...a], b),
    'within the winner': race(['a', 'added', 'a 1'], b),
    'after the winner': race([...a, 'added', 'added 30', 'added too'], b),
    'with any': race([...a, 'added'], b, 'any'),
    'to both': race([...a, 'added', 'added too'], ['added first', ...b]),
    'instead of the end of the loser': race(a, ['b', 'added']),
  };
  for (const [what, after] of Object.entries(changes))
    t.equal(await redeployed(t, race(a, b), after, Number(what.startsWith('instead'))), 'a', what);
});

t.test('the losers are stopped', async (t) => {
  const [began, deaf] = [gate(), gate()];
  const reasons: unknown[] = [];
  const child = client.workflow('rival', (run) => run.waitFor('never'));
  const flow = client.workflow('losers', async (run) => {
    const outer = run.step('outer', () => deaf.opened);
    const late = (name: string) => (): Promise<unknown> => run.step(name, () => t.fail(`${name} has run`));
    const { name } = await run.race('first', {
      go: () => run.waitFor('go'),
      step: () =>
        run.step(
          'hears',
          ({ signal }) => (began.open(), aborted(signal).catch((why: unknown) => reasons.push(why))),
        ),
      deaf: () => run.step('deaf', () => deaf.opened).then(late('after a step')),
      shared: () => outer.then(late('after an outer step')),
      failing: () => run.step('fails', () => Promise.reject(new Error('no')), { backoffMs: DAY_MS }),
      nested: () => run.race('inner', { sleep: () => run.sleep('nap', DAY_MS).then(late('after a sleep')) }),
      child: () => run.child('child', child, null, { id: 'rival' }),
      other: () => run.waitFor('other'),
    });
    deaf.open();
    await run.sleep('replay', 2 * DAY_MS);
    return [name, await run.waitFor('other')];
  });
  const { errors } = working(t, flow);
  const id = await flow.start(null);
  await began.opened;
  await until('the child has started', async () => (await child.get('rival')) !== undefined);
  await flow.send(id, 'go', 1);
  await t.rejects(child.result('rival'), { code: 'RUN_CANCELLED' });
  await flow.send(id, 'other', 2);
  await clock.advance(3 * DAY_MS);
  t.strictSame(await flow.result(id), ['go', 2]);
  t.match([reasons, errors], [[{ code: 'ABORTED', message: /has won/ }], { length: 1 }]);
  const { steps, events } = (await flow.inspect(id))!;
  const abandoned = steps.filter(({ state }) => state === 'abandoned').map(({ name }) => name);
  t.strictSame([abandoned.sort(), events], [['child', 'fails', 'nap', 'other'], []]);
  t.match(
    steps.find(({ kind }) => kind === 'race'),
    { name: 'first', state: 'done', winner: 'go', value: 1 },
  );
});

t.test('a replay takes the losers as far as they had come, and no further', async (t) => {
  const deaf = gate();
  const seen: string[] = [];
  const define = (version: number) =>
    client.workflow('saga', { version }, async (run) => {
      const done: unknown[] = [];
      const note = async (name: string, work: () => unknown = () => 0): Promise<unknown> =>
        done.push(await run.step(name, work).then(() => name));
      await run.race('order', {
        fulfil: async () => {
          if (version > 0) await run.step('added', () => t.fail('a loser has begun a step'));
          await note('charge');
          done.push(await run.waitFor('part'));
          await run.race('decided', { a: () => note('a'), b: () => run.waitFor('part') });
          await run.race('open', { c: () => note('c').then(() => note('deaf', () => deaf.opened)) });
        },
        late: () => run.waitFor('late'),
      });
      deaf.open();
      seen.push(done.join());
      return run.waitFor('part');
    });
  const flow = define(0);
  const old = working(t, flow);
  const id = await flow.start(null);
  await flow.send(id, 'part', 'box');
  await until('c is done', async () => (await flow.inspect(id))!.steps.some(({ name }) => name === 'c'));
  await flow.send(id, 'late');
  await until('the race is over', () => seen.length > 0);
  await parked(flow);
  await flow.retry(id);
  await parked(flow);
  await old.stop();
  t.ok(seen.length > 1);
  t.strictSame([new Set(seen), old.errors], [new Set(['charge,box,a,c']), []]);
  working(t, define(1));
  await flow.send(id, 'part', 'next');
  t.match(await heldFor(flow, id), /"charge", but the code skips it and leaves the race/);
  await flow.resume(id);
  t.equal(await flow.result(id), 'next');
});

t.test('a renamed wait takes over what the old one has got, and no other wait does', async (t) => {
  const any = async (run: WorkflowRun, name: string, change: { formerly?: string; added?: true } = {}) =>
    (await run.waitForAny(name, ['ok', 'other'], { timeoutMs: 60_000, ...change }))?.value ?? 'none';
  const plain: Code = async (run) => [await run.waitFor('ok'), await run.waitFor('ok')];
  const first: Code = async (run) => [await any(run, 'a', { formerly: 'ok' }), await run.waitFor('ok')];
  const named: Code = async (run) => [await any(run, 'manager')];
  const changes: Record<string, [Code[], unknown[]]> = {
    'the first renamed': [
      [plain, first],
      [1, 2],
    ],
    'and back': [
      [plain, first, plain],
      [1, 2],
    ],
    'added before': [
      [named, async (run) => [await any(run, 'legal', { added: true }), await any(run, 'manager')]],
      [2, 1],
    ],
    'with formerly': [[named, async (run) => [await any(run, 'boss', { formerly: 'manager' })]], [1]],
  };
  for (const [what, [codes, result]] of Object.entries(changes)) {
    const handle = client.workflow(what);
    const id = await handle.start(null);
    for (const value of [1, 2]) await handle.send(id, 'ok', value);
    for (const [version, code] of codes.entries()) {
      const flow = client.workflow(
        what,
        { version },
        async (run) => [await code(run), await run.waitFor('end')][0],
      );
      const { stop } = working(t, flow);
      await flow.retry(id);
      if (version === codes.length - 1) await flow.send(id, 'end');
      await parked(flow);
      t.strictSame((await flow.get(id))!.held, undefined, what);
      await stop();
    }
    t.strictSame((await handle.get(id))!.result, result, what);
  }
});

t.test('races in a loop lose no event, also if all have come before', async (t) => {
  const sent = ['a', 'b', 'b', 'a', 'a', 'b'];
  const flow = client.workflow('inbox', async (run) => {
    const got: unknown[] = [];
    for (const i of sent.keys()) {
      const { value } = await run.race(`next ${i}`, {
        a: () => run.waitFor('a'),
        b: () => run.race(`inner ${i}`, { b: () => run.waitFor('b') }).then((inner) => inner.value),
      });
      got.push(value);
      if (i % 2 === 1) await run.sleep(`replay ${i}`, DAY_MS);
    }
    return got;
  });
  const id = await flow.start(null);
  for (const [i, event] of sent.entries()) await flow.send(id, event, i);
  working(t, flow);
  await clock.advance(4 * DAY_MS);
  t.strictSame(await flow.result(id), [...sent.keys()]);
});

t.test('continueAsNew keeps the events that waits have taken and no code has read', async (t) => {
  const uses: Record<string, [(run: WorkflowRun, wait: Promise<unknown>) => unknown, number[]]> = {
    lost: [(run, wait) => run.race('race', { a: () => wait, b: () => 0 }), [1, 2]],
    'lost, in a function': [
      (run, wait) => run.race('race', { a: async () => t.fail(String(await wait)), b: () => 0 }),
      [1, 2],
    ],
    'never awaited': [() => 0, [1, 2]],
    won: [(run, wait) => run.race('race', { a: () => wait, b: () => run.sleep('late', DAY_MS) }), [2]],
    'awaited after the race': [
      (run, wait) => run.race('race', { a: () => wait, b: () => 0 }).then(() => wait),
      [2],
    ],
    'awaited beside other steps': [
      (run, wait) => Promise.all([wait, run.step('a', () => 0).then(() => run.step('b', () => 0))]),
      [2],
    ],
    'awaited between other results': [
      (run, wait) => Promise.all([run.sleep('early', 0), wait, run.sleep('late', 1000)]),
      [2],
    ],
    'awaited by an item of a map': [
      (run, wait) => run.map([0, 1], async (i) => (i === 0 ? wait : run.sleep('late', 1000))),
      [2],
    ],
    'won a plain race': [(run, wait) => Promise.race([wait, run.sleep('late', 1000)]), [2]],
    'handled, and awaited again': [(_, wait) => (void wait.then(() => 0).catch(() => 0), wait), [2]],
    'only caught': [(_, wait) => void wait.catch(() => 0), [1, 2]],
    'caught, and lost': [
      (run, wait) => {
        const caught = wait.catch(() => 0);
        return run.race('race', { a: () => caught, b: () => 0 });
      },
      [1, 2],
    ],
    'converted, and won a later race': [
      async (run, wait) => {
        const converted = wait.then(String);
        await run.race('first', { a: () => converted, b: () => 0 });
        await run.race('second', { a: () => converted, b: () => run.sleep('late', DAY_MS) });
      },
      [2],
    ],
    'used by a function, and awaited again': [
      async (run, wait) => {
        const used = (async () => String(await wait))();
        await run.race('race', { a: () => used, b: () => 0 });
        await used;
        await wait;
      },
      [2],
    ],
    'won beside a race in the loser': [
      (run, wait) =>
        run.race('race', {
          a: () => wait,
          b: () => run.race('inner', { only: () => 0 }).then(() => run.sleep('late', DAY_MS)),
        }),
      [2],
    ],
  };
  const flow = client.workflow('carried', async (run, use: string | null) => {
    if (use === null) {
      const got: unknown[] = [];
      for (let one; (one = await run.waitFor('event', { timeoutMs: 0 })) !== undefined;) got.push(one);
      return got;
    }
    await uses[use]![0](run, run.waitFor('event'));
    await (run.id === 'replayed'
      ? run.sleep('next', DAY_MS)
      : run.step('next', () => until('taken', isTaken)));
    return run.continueAsNew(null);
  });
  const isTaken = async (): Promise<boolean> => (await flow.inspect('direct'))!.events.length < 2;
  working(t, flow);
  for (const [use, [, left]] of Object.entries(uses))
    for (const id of ['direct', 'replayed']) {
      await client.transaction(async (tx) => {
        await tx.workflow(flow).start(use, { id });
        for (const value of [1, 2]) await tx.workflow(flow).send(id, 'event', value);
      });
      await clock.advance(2 * DAY_MS);
      t.strictSame(await flow.result(id), left, `${use}, ${id}`);
      await flow.delete(id);
    }
});

t.test(
  'an event that may only have reached a loser holds the run, and passes on when it is resumed',
  async (t) => {
    t.capture(process, 'emitWarning');
    const next = async (run: WorkflowRun): Promise<never> => {
      await run.sleep('settle', DAY_MS);
      return run.continueAsNew(true);
    };
    const lose = (run: WorkflowRun, stopped: Promise<unknown>): Promise<never> =>
      run.race('race', { stopped: () => stopped, due: () => 0 }).then(() => next(run));
    const loseAfterUse = (run: WorkflowRun, stop = run.waitFor('stop')): Promise<unknown> =>
      run.race('race', {
        work: async () => [await stop, await run.step('charge', () => 0), await run.waitFor('never')],
        late: () => run.sleep('late', DAY_MS / 2),
      });
    let replays = 0;
    const first = (...all: Promise<unknown>[]) => Promise.race(all);
    const codes: Record<string, (run: WorkflowRun, isLast: boolean) => unknown> = {
      callback: (run, isLast) => (isLast ? run.waitFor('stop') : lose(run, run.waitFor('stop').then(String))),
      function: (run, isLast) =>
        isLast ? run.waitFor('stop') : lose(run, (async () => String(await run.waitFor('stop')))()),
      'slow loser': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const stopped = run.waitFor('stop').then(String);
        await run.race('race', {
          stopped: () => Promise.all([stopped, run.sleep('slow', 9 * DAY_MS)]),
          due: () => run.sleep('due', DAY_MS),
        });
        return run.continueAsNew(true);
      },
      plain: async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        await Promise.race([run.waitFor('stop'), run.step('due', () => 0)]);
        return next(run);
      },
      'written by hand': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        await new Promise((resolve) => {
          for (const one of [run.waitFor('stop'), run.step('due', () => 0)]) void one.then(resolve);
        });
        return next(run);
      },
      'a function that continues, in a helper': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const stopped = async (): Promise<unknown> => [await run.waitFor('stop'), await run.now('when')];
        await first(
          stopped(),
          run.step('due', () => 0),
        );
        return next(run);
      },
      'followed only by a step that had begun': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const slept = (async () => run.sleep('settle', DAY_MS))();
        await first((async () => run.waitFor('stop'))(), Promise.resolve());
        await slept;
        return run.continueAsNew(true);
      },
      'with an input that differs in each replay': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        await first(run.waitFor('stop'), Promise.resolve());
        await run.sleep('settle', DAY_MS);
        return run.continueAsNew(++replays);
      },
      'a loser with a numbered step, like the one in the input': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const stopped = async (): Promise<unknown> => [await run.waitFor('stop'), await run.uuid()];
        await first(stopped(), Promise.resolve());
        await run.sleep('settle', DAY_MS);
        return run.continueAsNew(await run.uuid());
      },
      'a loser in each round of a loop': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const [due, stop] = [run.step('due', () => 0), run.waitFor('stop')];
        for (const round of [1, 2]) {
          await first(due, stop);
          await run.sleep(`pause ${round}`, DAY_MS / 2);
        }
        return run.continueAsNew(true);
      },
      'a loser with a step that the program numbers': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        let steps = 0;
        const step = (name: string): Promise<number> => run.step(`${name} ${++steps}`, () => 0);
        const stopped = async (): Promise<unknown> => [await run.waitFor('stop'), await step('time')];
        await first(stopped(), Promise.resolve());
        await run.sleep('settle', DAY_MS);
        await step('report');
        return run.continueAsNew(true);
      },
      'a loser that continues with a numbered step after another result': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const joined = Promise.all([run.waitFor('stop'), run.sleep('grace', DAY_MS / 2)]);
        void joined.then(() => run.now());
        await run.sleep('settle', 1.5 * DAY_MS);
        await run.now();
        return run.continueAsNew(true);
      },
      'the same, after the result that the winner awaits too': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const settled = run.sleep('settle', DAY_MS);
        void run.waitFor('stop').then(() => settled.then(() => run.uuid()));
        await settled.then(() => 0).then(() => 0);
        return run.continueAsNew(await run.uuid());
      },
      'a loser whose numbered sleep still runs': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        let naps = 0;
        const nap = (ms: number): Promise<void> => run.sleep(`nap ${++naps}`, ms);
        const settled = run.sleep('settle', DAY_MS / 2);
        void run.waitFor('stop').then(() => settled.then(() => nap(9 * DAY_MS)));
        await settled.then(() => 0).then(() => 0);
        await nap(DAY_MS / 2);
        return run.continueAsNew(true);
      },
      'a losing map that ends with the winner': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = run.sleep('deadline', DAY_MS / 2);
        await first(
          deadline,
          run.map(['stop', 'never'], (name) => first(run.waitFor(name), deadline)),
        );
        return next(run);
      },
      'a losing map that ends with a winner that began after it': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = Promise.resolve().then(() => run.sleep('deadline', DAY_MS / 2));
        await first(
          deadline,
          run.map(['stop', 'never'], (name) => first(run.waitFor(name), deadline)),
        );
        return next(run);
      },
      'an ignored map that ends with an awaited one': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = Promise.resolve().then(() => run.sleep('deadline', DAY_MS / 2));
        void run.map(['stop', 'never'], (name) => first(run.waitFor(name), deadline));
        await run.map([0], () => deadline);
        return next(run);
      },
      'an ignored map that ends with the winner of run.race': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = Promise.resolve().then(() => run.sleep('deadline', DAY_MS / 2));
        void run.map(['stop', 'never'], (name) => first(run.waitFor(name), deadline));
        await run.race('race', { late: () => deadline });
        return next(run);
      },
      'an ignored map that uses up the number of a step': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = run.sleep('deadline', DAY_MS / 2);
        void run.map(['stop', 'never'], (name) => first(run.waitFor(name), deadline)).then(() => run.uuid());
        await deadline;
        for (let i = 0; i < 50; i++) await Promise.resolve();
        await run.uuid();
        return next(run);
      },
      'a map that loses a tie with another': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = run.sleep('deadline', DAY_MS / 2);
        const stopped = run.map(['stop', 'never'], (name) => first(run.waitFor(name), deadline));
        await first(
          run.map([0], () => deadline.then(() => 0)),
          stopped.then(String).then(String),
        );
        return next(run);
      },
      'a callback whose race shares a result with the call': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const deadline = run.sleep('deadline', DAY_MS / 2);
        void run.waitFor('stop').then(() => run.race('race', { late: () => deadline }));
        await deadline;
        return next(run);
      },
      'the winner of a race within a losing branch': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const [stop, never] = [run.waitFor('stop'), run.waitFor('never')];
        const inner = async (): Promise<unknown> => run.race('inner', { stopped: () => stop });
        await run.race('race', {
          work: async () => [await inner(), await never],
          late: () => run.sleep('late', DAY_MS / 2),
        });
        return next(run);
      },
      'a losing branch that has kept it for a later step': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        const got: unknown[] = [];
        const [stop, never] = [run.waitFor('stop'), run.waitFor('never')];
        await run.race('race', {
          both: async () => [got.push(await stop), await never],
          late: () => run.sleep('late', DAY_MS / 2),
        });
        await run.step('book', () => got.length);
        return next(run);
      },
      'a losing branch that has acted on it': (run, isLast) =>
        isLast ? run.waitFor('stop') : loseAfterUse(run).then(() => run.continueAsNew(true)),
      'the same, in a replay': (run, isLast) =>
        isLast ? run.waitFor('stop') : loseAfterUse(run).then(() => next(run)),
      'plain, in a helper': async (run, isLast) => {
        if (isLast) return run.waitFor('stop');
        await first(
          run.waitFor('stop'),
          run.step('due', () => 0),
        );
        return next(run);
      },
    };
    for (const [name, code] of Object.entries(codes)) {
      const flow = client.workflow(`outlived ${name}`, code);
      working(t, flow);
      const id = await flow.start(false);
      await parked(flow);
      await flow.send(id, 'stop', 'too dear');
      await parked(flow);
      for (let days = 0; days < 2; days++) await clock.advance(DAY_MS).then(() => parked(flow));
      t.match(
        await heldFor(flow, id),
        /the event of the wait "stop", which may only have reached the loser/,
        name,
      );
      await flow.resume(id);
      t.equal(await flow.result(id), 'too dear', name);
    }
  },
);

t.test('events that the next input depends on are received, also in long rounds', async (t) => {
  const count = 300;
  const voters = ['ann', 'bob', 'cid'];
  const flow = client.workflow('received', async (run, got: unknown[] | null) => {
    if (got !== null)
      return [...got, await run.waitForAny('rest', ['plan', 'item', ...voters], { timeoutMs: 0 })];
    let plan: unknown;
    void run.waitFor('plan').then((value) => (plan = value));
    const votes = await Promise.all(voters.map((voter) => run.waitFor(voter)));
    const items = async (): Promise<void> => {
      for (let i = 0; i < count; i++) await run.waitFor('item');
    };
    await Promise.all([items(), run.sleep('period', DAY_MS)]);
    return run.continueAsNew([plan, votes]);
  });
  const id = await flow.start(null);
  await flow.send(id, 'plan', 'large');
  for (const [i, voter] of voters.entries()) await flow.send(id, voter, i + 1);
  for (let i = 0; i < count; i++) await flow.send(id, 'item');
  const { errors } = working(t, flow);
  await parked(flow);
  await clock.advance(2 * DAY_MS);
  t.strictSame(errors, []);
  t.strictSame(await flow.result(id), ['large', [1, 2, 3], null]);
});

t.test('events that the code has provably used neither hold the run nor come again', async (t) => {
  const settle = (run: WorkflowRun): Promise<unknown> => run.sleep('settle', DAY_MS);
  const waitAndSleep = (run: WorkflowRun): Promise<unknown> =>
    run.map([0, 1], (i) => (i === 0 ? run.waitFor('e') : run.sleep('item', 1000)));
  const manyWaits = (run: WorkflowRun): Promise<unknown> =>
    run.map(Array(300).keys(), async (i) => run.waitForAny(`item ${i}`, ['e']));
  const codes: Record<string, [events: number, code: (run: WorkflowRun) => Promise<unknown>]> = {
    'a flag, and then a step': [
      1,
      async (run) => {
        const got: unknown[] = [];
        void run.waitFor('e').then((value) => got.push(value));
        await settle(run);
        if (got.length > 0) await run.step('use', () => 0);
      },
    ],
    'a losing branch, and then a step for each of its events': [
      1,
      async (run) => {
        const got: unknown[] = [];
        const [wait, never] = [run.waitFor('e'), run.waitFor('never')];
        await run.race('race', {
          both: async () => [got.push(await wait), await never],
          late: () => settle(run),
        });
        for (const value of got) await run.step(`book ${String(value)}`, () => 0);
      },
    ],
    'awaited after a step has begun': [
      1,
      async (run) => {
        const wait = run.waitFor('e');
        await settle(run);
        const logged = run.step('log', () => 0);
        await run.step(`book ${String(await wait)}`, () => 0);
        await logged;
      },
    ],
    'the winner of a later race': [
      1,
      async (run) => {
        const wait = run.waitFor('e');
        await settle(run);
        await run.race('race', { stopped: () => wait, late: () => run.sleep('late', 9 * DAY_MS) });
        await run.step('book', () => 0);
      },
    ],
    'concurrent functions with numbered steps': [
      2,
      (run) =>
        Promise.all(['a', 'b'].map(async (name) => [await run.waitForAny(name, ['e']), await run.now()])),
    ],
    'a map with a shared deadline': [
      1,
      async (run) => {
        const deadline = settle(run);
        const [got] = await run.map(['e', 'never'], (name) => Promise.race([run.waitFor(name), deadline]));
        if (got !== undefined) await run.step('book', () => 0);
      },
    ],
    'a background loop that the code polls': [
      1,
      async (run) => {
        const got: unknown[] = [];
        void (async () => {
          for (;;) got.push(await run.waitFor('e'));
        })();
        for (let i = 0; got.length === 0; i++) await run.sleep(`poll ${i}`, DAY_MS);
      },
    ],
    'a callback, and a second await': [
      1,
      async (run) => {
        const got: unknown[] = [];
        const wait = run.waitFor('e');
        void wait.then((value) => got.push(value));
        await settle(run);
        if (got.length > 0) await wait;
      },
    ],
    'a second await, after a callback with a numbered step': [
      1,
      async (run) => {
        const wait = run.waitFor('e');
        void wait.then(() => run.uuid());
        await settle(run);
        await run.uuid();
        await wait;
      },
    ],
    'a value that a concurrent function would throw without': [
      1,
      async (run) => {
        const got: unknown[] = [];
        const shipped = (async () => {
          await settle(run);
          if (got.length === 0) throw new TypeError('no address');
        })();
        got.push(await run.waitFor('e'));
        await shipped;
      },
    ],
    'more items of a map than replays': [300, manyWaits],
    'such a map as the winner of a race': [
      300,
      (run) => run.race('race', { all: () => manyWaits(run), late: () => run.sleep('late', 9 * DAY_MS) }),
    ],
    'such a map beside a step that ends later': [
      301,
      (run) => Promise.all([manyWaits(run), run.waitForAny('last', ['e'])]),
    ],
    'such a map, whose items have maps of steps': [
      300,
      (run) =>
        run.map(Array(300).keys(), async (i) => {
          await run.waitForAny(`item ${i}`, ['e']);
          await run.map([0, 1], (j) => run.step(`step ${i} ${j}`, () => 0));
        }),
    ],
    'a wait beside more maps than replays': [
      1,
      (run) =>
        Promise.all([
          run.waitFor('e'),
          run.map(Array(300).keys(), (i) => run.map([0, 1], (j) => run.step(`step ${i} ${j}`, () => 0))),
        ]),
    ],
    'a map that has won a plain race': [
      1,
      async (run) => {
        await Promise.race([waitAndSleep(run), run.sleep('late', DAY_MS / 2)]);
        await run.step('book', () => 0);
        await run.sleep('next', DAY_MS);
      },
    ],
    'such a map, without which the code throws': [
      1,
      async (run) => {
        const all = waitAndSleep(run);
        if (!(await Promise.race([all, run.sleep('late', DAY_MS / 2)]))) throw new Error('too late');
        await run.step('book', () => 0);
        await run.sleep('next', DAY_MS);
      },
    ],
    'a map that has won run.race, in a round of fixed length': [
      1,
      async (run) => {
        const period = settle(run);
        await run.race('race', {
          all: () => waitAndSleep(run),
          late: () => run.sleep('late', DAY_MS / 2),
        });
        await run.step('book', () => 0);
        await period;
      },
    ],
    'a Promise.all that has won run.race, in a round of fixed length': [
      1,
      async (run) => {
        const period = settle(run);
        await run.race('race', {
          all: () => Promise.all([run.waitFor('e'), run.sleep('item', 1000)]),
          late: () => run.sleep('late', DAY_MS / 2),
        });
        await run.step('book', () => 0);
        await period;
      },
    ],
    'a map, and then a read within a step': [
      1,
      async (run) => {
        const period = settle(run);
        await waitAndSleep(run);
        await run.step('read', () => client.counter('read in a step').get());
        await period;
      },
    ],
    'a callback that begins a step for which the call waits': [
      1,
      async (run) => {
        let cooling: Promise<unknown> | undefined;
        const coolDown = (): Promise<unknown> => (cooling ??= settle(run));
        void run.waitFor('e').then(coolDown);
        await run.sleep('pause', DAY_MS / 2);
        await coolDown();
      },
    ],
    'a map beside a loop with numbered steps': [
      1,
      async (run) => {
        void (async () => {
          for (let i = 0; ; i++) await run.sleep(`tick ${i}`, DAY_MS / 3).then(() => run.now());
        })();
        await waitAndSleep(run);
        await run.now();
        await run.sleep('next', DAY_MS / 2);
      },
    ],
    'maps in a loop': [
      20,
      async (run) => {
        for (let i = 0; i < 10; i++) await run.map([0, 1], (j) => run.waitForAny(`item ${i} ${j}`, ['e']));
      },
    ],
  };
  for (const [name, [events, code]] of Object.entries(codes)) {
    const flow = client.workflow(`used ${name}`, async (run, isLast: boolean) => {
      if (isLast) return (await run.waitForAny('rest', ['e'], { timeoutMs: 0 })) ?? 'no event';
      await code(run);
      return run.continueAsNew(true);
    });
    const id = await flow.start(false);
    for (let i = 0; i < events; i++) await flow.send(id, 'e', i);
    const { errors } = working(t, flow);
    if (events === 1) {
      await parked(flow);
      await clock.advance(2 * DAY_MS);
    }
    t.equal(await flow.result(id), 'no event', name);
    t.strictSame(errors, [], name);
  }
});

t.test('a run that needs too many replays is held, and gets no used event again if resumed', async (t) => {
  const rounds = 260;
  const flow = client.workflow('many maps', async (run, isLast: boolean) => {
    if (isLast) return (await run.waitForAny('rest', ['e'], { timeoutMs: 0 })) ?? 'no event';
    for (let i = 0; i < rounds; i++) await run.map([0, 1], (j) => run.waitForAny(`item ${i} ${j}`, ['e']));
    return run.continueAsNew(true);
  });
  const id = await flow.start(false);
  await Promise.all(Array.from({ length: 2 * rounds }, (_, i) => flow.send(id, 'e', i)));
  working(t, flow);
  t.match(await heldFor(flow, id), 'more than 256 replays');
  await flow.resume(id);
  t.equal(await flow.result(id), 'no event');
});

t.test('the replay without an event leaves no failure of a step unhandled', async (t) => {
  const flow = client.workflow('caught late', async (run, isLast: boolean) => {
    if (isLast) return (await run.waitFor('stop', { timeoutMs: 0 })) ?? 'no event';
    const mail = (async () => {
      await run.sleep('first', DAY_MS);
      await run.step('mail', () => Promise.reject(new UnrecoverableError('no mail')));
    })();
    await run.waitFor('stop');
    await mail.catch(() => undefined);
    return run.continueAsNew(true);
  });
  const id = await flow.start(false);
  await flow.send(id, 'stop', 'too dear');
  working(t, flow);
  await parked(flow);
  await clock.advance(2 * DAY_MS);
  t.equal(await flow.result(id), 'no event');
});

t.test('resuming another hold does not pass a doubtful event on', async (t) => {
  let hasBug = true;
  const flow = client.workflow('held twice', async (run, isLast: boolean) => {
    if (isLast) return run.waitFor('stop');
    void run.waitFor('stop').then(() => 0);
    await run.sleep('settle', DAY_MS);
    await run.step('stop', () => {
      if (hasBug) throw new TypeError('a bug');
    });
    return run.continueAsNew(true);
  });
  const id = await flow.start(false);
  await flow.send(id, 'stop', 'too dear');
  working(t, flow);
  await parked(flow);
  await clock.advance(2 * DAY_MS);
  t.match(await heldFor(flow, id), /a bug/);
  hasBug = false;
  await flow.resume(id);
  t.match(await heldFor(flow, id), /the event of the wait "stop"/);
  await flow.resume(id);
  t.equal(await flow.result(id), 'too dear');
});

t.test(
  'if the workers were away, a branch whose events have all come in time beats its deadline',
  async (t) => {
    const flow = client.workflow('away', async (run) => {
      const { name } = await run.race('race', {
        both: () => run.waitFor('a').then(() => run.waitFor('b')),
        other: () => run.waitFor('c'),
        late: () => run.sleep('deadline', DAY_MS),
      });
      return name;
    });
    working(t, flow);
    const ids = ['both', 'late'];
    for (const id of ids) await flow.start(null, { id });
    await parked(flow);
    await flow.queue.pause();
    for (const id of ids) await flow.send(id, 'a');
    await flow.send('both', 'b');
    await clock.advance(2 * DAY_MS);
    for (const id of ids) for (const event of ['c', 'b']) await flow.send(id, event);
    await flow.queue.resume();
    t.strictSame(await Promise.all(ids.map((id) => flow.result(id))), ids);
  },
);

t.test('a branch that throws has won too, and a retry continues it', async (t) => {
  let isBroken = true;
  const flow = client.workflow('thrown', (run) =>
    run.race('race', {
      work: () =>
        run.step('work', () => {
          if (isBroken) throw new UnrecoverableError('declined');
          return new URL('http://localhost/');
        }),
      late: () => run.sleep('deadline', DAY_MS),
    }),
  );
  working(t, flow);
  const id = await flow.start(null);
  await t.rejects(flow.result(id), { code: 'RUN_FAILED', message: /step "work": declined/ });
  isBroken = false;
  await clock.advance(2 * DAY_MS);
  await flow.retry(id);
  t.strictSame(await flow.result(id), { name: 'work', value: 'http://localhost/' });
});

t.test('the child of a loser is cancelled although the worker has died after the decision', async (t) => {
  const child = client.workflow('orphan');
  const flow = client.workflow('died', async (run) => {
    await run.race('race', { a: () => run.waitFor('a'), b: () => run.child('b', child, null, { id: 'b' }) });
    await run.waitFor('never');
  });
  working(t, flow);
  await flow.start(null, { id: '1' });
  await parked(flow);
  const decided = { state: 'done', startedMs: 0, order: 9, winner: 'a', lost: ['0/child/0/b'] };
  await client.transaction(async (tx) => {
    const map = tx.map('workflow:died');
    map.put('run/1\x1fhas/step/0/race/0/race', await map.get('run/1\x1fhas/step/0/child/0/b'));
    map.put('run/1\x1fstep/0/race/0/race', decided);
  });
  await flow.send('1', 'a');
  await t.rejects(child.result('b'), { code: 'RUN_CANCELLED' });
});

t.test('code that awaits what can never settle is held, and frees its slot', async (t) => {
  const define = (isRepaired: boolean) =>
    client.workflow('stalled', { version: Number(isRepaired) }, async (run, isRace: boolean) => {
      if (!isRace) return gate().opened;
      let nap: Promise<void> | undefined;
      const shared = (): Promise<void> => (nap ??= run.sleep('nap', 60_000));
      if (isRepaired) void shared();
      await run.race('race', { ready: shared, late: () => run.sleep('late', 1000) });
      return shared();
    });
  const flow = define(false);
  const { stop } = working(t, flow, { concurrency: 1 });
  const ids = [await flow.start(true), await flow.start(false)];
  await clock.advance(60_000, { handlerMs: 200 });
  for (const id of ids) t.match(await heldFor(flow, id), /no step was running or waiting/);
  await stop();
  working(t, define(true));
  await flow.retry(ids[0]!);
  await clock.advance(120_000);
  t.match(await flow.get(ids[0]!), { state: 'done' });
});

t.test('mistakes with races hold the run', async (t) => {
  const mistakes: [Code, RegExp][] = [
    [(run) => run.race('race', { a: run.sleep('a', 1) } as never), /an object with 1 to 100 functions/],
    [(run) => run.race('race', [() => 0] as never), /an object with/],
    [(run) => run.race('race', {}), /an object with/],
    [
      async (run) => {
        await run.race('race', { a: () => chain(run, 'a 1'), b: () => chain(run, 'b', 'b 9') });
        await chain(run, 'replay 5', 'b');
      },
      /"b" is used twice/,
    ],
  ];
  const flow = client.workflow('mistakes', (run, i: number) => mistakes[i]![0](run));
  working(t, flow);
  for (const [i, [, message]] of mistakes.entries()) {
    const id = await flow.start(i);
    await clock.advance(DAY_MS);
    t.match(await heldFor(flow, id), message);
  }
});
