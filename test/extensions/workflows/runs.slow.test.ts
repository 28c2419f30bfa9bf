// @shares-process
// What can be done with runs from outside.
import t from '../../support/tap.ts';
import { Client, UnrecoverableError, type WorkflowRun } from '../../../lib/client.ts';
import { Definition } from '../../../lib/extensions/workflows/client/definition.ts';
import { RunStore } from '../../../lib/extensions/workflows/client/run-store.ts';
import { RollCall } from '../../../lib/extensions/workflows/worker/deployment/deployments.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import type { StandardSchema } from '../../../lib/util/standard-schema.ts';
import { until } from '../../support/until.ts';
import { aborted, all, DAY_MS, gate, heldFor, parked, working } from './support/rig.ts';

const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });

const keysOf = async (workflow: string): Promise<string[]> =>
  (await all(client.map(`workflow:${workflow}`).list())).map(({ key }) => key);

t.test('cancelling reaches the running step, the children and those who wait', async (t) => {
  const stopped: string[] = [];
  let running = 0;
  const hang = (name: string, signal: AbortSignal): Promise<never> => {
    running++;
    return aborted(signal).finally(() => stopped.push(name));
  };
  const leaf = client.workflow('leaf', (run) => run.step('hang', ({ signal }) => hang('leaf', signal)));
  const middle = client.workflow('middle', (run) => run.child('leaf', leaf, null));
  const top = client.workflow('top', (run) =>
    Promise.all([run.child('middle', middle, null), run.step('hang', ({ signal }) => hang('top', signal))]),
  );
  const errors = [leaf, middle, top].map((one) => working(t, one).errors);
  await top.start(null, { id: 't' });
  const waiting = t.rejects(top.result('t'), { code: 'RUN_CANCELLED' });
  await until('both steps run', () => running === 2);
  t.strictSame([await top.cancel('t'), await top.cancel('t')], [true, false]);
  await waiting;
  await until('both have stopped', () => stopped.length === 2);
  t.match(await all(leaf.list()), [{ state: 'cancelled' }]);
  t.match((await top.inspect('t'))!.steps, [{ kind: 'child', state: 'abandoned' }]);
  await t.rejects(top.retry('t'), { code: 'CONFLICT' });
  await t.rejects(top.cancel('none'), { code: 'NOT_FOUND' });
  t.strictSame(errors.flat(), []);
});

t.test('cancelling reaches children and grandchildren while their parents have no worker', async (t) => {
  const last = client.workflow('third', (run) => run.waitFor('never'));
  const middle = client.workflow('second', (run) => run.child('next', last, null, { id: 'c' }));
  const first = client.workflow('first', (run) => run.child('next', middle, null, { id: 'b' }));
  const workers = [first, middle].map((one) => working(t, one));
  await first.start(null, { id: 'a' });
  await until('the grandchild', async () => (await last.get('c')) !== undefined);
  for (const worker of workers) await worker.stop();
  await first.cancel('a');
  t.match([await middle.get('b'), await last.get('c')], [{ state: 'cancelled' }, { state: 'cancelled' }]);
});

t.test(
  'a parent hears that its child was cancelled or deleted, and ends the children that it leaves',
  async (t) => {
    const child = client.workflow('idle', (run) => run.waitFor('never'));
    const parent = client.workflow('parent', async (run) => {
      void run.child('left', child, null, { id: 'left' });
      const ends = ['cancelled', 'deleted'].map((id) => run.child(id, child, null, { id }));
      return Promise.all(ends.map((end) => end.catch((error: unknown) => (error as { code: string }).code)));
    });
    working(t, child);
    working(t, parent);
    const id = await parent.start(null);
    await parked(parent);
    await child.cancel('cancelled');
    await child.delete('deleted');
    t.match(await heldFor(parent, id), /without awaiting the child "left"/);
    await parent.resume(id);
    t.strictSame(await parent.result(id), ['RUN_CANCELLED', 'RUN_CANCELLED']);
    await t.rejects(child.result('left'), { code: 'RUN_CANCELLED' });
  },
);

t.test(
  'a retry repeats the failed step, also in a child, and no step that the code has got over',
  async (t) => {
    const calls: string[] = [];
    let isBroken = true;
    const attempt = (name: string, fails: boolean) => (): void => {
      calls.push(name);
      if (fails) throw new UnrecoverableError(`${name} is broken`);
    };
    const child = client.workflow('mail', async (run) => {
      await run.step('render', attempt('render', false));
      await run.step('send', attempt('send', isBroken));
    });
    const flow = client.workflow('pay', async (run) => {
      await run
        .step('card', attempt('card', true))
        .catch(() => run.step('invoice', attempt('invoice', false)));
      await run.child('mail', child, null);
      return run.waitFor('thanks');
    });
    const failures: unknown[] = [];
    working(t, child);
    working(t, flow, { onFailed: (run) => failures.push(run) });
    await flow.start(null, { id: 'p' });
    await t.rejects(flow.result('p'), {
      code: 'RUN_FAILED',
      message: /step "mail": .* step "send": send is broken/,
    });
    await until('onFailed was called', () => failures.length > 0);
    t.match(failures, [{ id: 'p', state: 'failed', error: { step: 'mail' } }]);
    // The job fails one command after its run.
    await parked(flow);
    t.match(await flow.queue.stats(), { failed: 1, totals: { failed: 1 } });
    t.match(await all(flow.list({ state: 'failed' })), [{ id: 'p', reason: /^step "mail"/ }]);

    await flow.send('p', 'thanks', 'kept');
    isBroken = false;
    t.strictSame([await flow.retry('p'), await flow.retry('p').catch(() => false)], [true, false]);
    t.equal(await flow.result('p'), 'kept');
    t.strictSame(calls, ['card', 'invoice', 'render', 'send', 'send']);
    t.match([await flow.queue.status(), await child.queue.status()], [{ failed: 0 }, { failed: 0 }]);
  },
);

t.test('a child that has failed is kept for as long as its parent can be retried', async (t) => {
  const paid: string[] = [];
  let isBroken = true;
  const child = client.workflow('item', { keepMs: 1000 }, async (run) => {
    await run.step('pay', () => paid.push(run.id));
    await run.step('ship', () => {
      if (isBroken) throw new UnrecoverableError('no van');
    });
  });
  const flow = client.workflow('cart', { keepMs: 10 * DAY_MS }, (run) =>
    run.child('item', child, null, { id: run.id }),
  );
  working(t, child);
  working(t, flow);
  const ids = ['failed', 'left', 'repaired'];
  for (const id of ids) await flow.start(null, { id });
  for (const id of ids) await t.rejects(flow.result(id), { code: 'RUN_FAILED' });
  isBroken = false;
  await child.retry('repaired');
  await child.result('repaired');
  await clock.advance(8 * DAY_MS);
  for (const id of ['failed', 'repaired']) {
    await flow.retry(id);
    await flow.result(id);
  }
  t.strictSame(paid.toSorted(), ids);
  await clock.advance(4 * DAY_MS);
  await until('the children are gone', async () => (await all(child.list())).length === 0);
});

t.test('a retry repeats no step that a refund has followed, unless it is named', async (t) => {
  const calls: string[] = [];
  const flow = client.workflow('saga', async (run) => {
    try {
      const ship = (): unknown => (calls.push('ship') === 1 ? Promise.reject(new Error('no van')) : null);
      await run.step('ship', ship, { maxTries: 1 });
    } catch (error) {
      await run.step('refund', () => calls.push('refund'));
      throw error;
    }
  });
  working(t, flow);
  const id = await flow.start(null);
  await t.rejects(flow.result(id), { code: 'RUN_FAILED' });
  const advice = /retry with the option steps: \["ship"\]/;
  await t.rejects(flow.retry(id), { code: 'CONFLICT', message: advice });
  await flow.retry(id, { steps: [] });
  await t.rejects(flow.result(id), { code: 'RUN_FAILED', message: advice });
  t.strictSame(calls, ['ship', 'refund']);
  await t.rejects(flow.retry(id, { steps: ['refund'] }), {
    code: 'NOT_FOUND',
    message: /no failed step "refund"/,
  });
  await flow.retry(id, { steps: ['ship'] });
  await flow.result(id);
  t.strictSame(calls, ['ship', 'refund', 'ship']);
});

t.test('retrying the failed job of a run retries the run', async (t) => {
  let calls = 0;
  const flow = client.workflow('on-call', (run) =>
    run.step('a', () => (++calls < 3 ? Promise.reject(new Error('down')) : 'up'), { maxTries: 1 }),
  );
  working(t, flow);
  const id = await flow.start(null);
  for (const expected of [1, 2]) {
    await until(
      'its job has failed',
      async () => calls === expected && (await flow.queue.status())!.failed === 1,
    );
    await flow.queue.retry();
  }
  await until('it is done', async () => (await flow.get(id))!.state === 'done');
  t.equal(calls, 3);
});

t.test('a retry gives a run its job back', async (t) => {
  const flow = client.workflow('jobless', () => 'done');
  const id = await flow.start(null);
  await flow.queue.drop();
  t.strictSame([await flow.retry(id), await flow.retry(id)], [true, false]);
  working(t, flow);
  t.equal(await flow.result(id), 'done');
});

t.test('a run whose workers keep dying is held, and one that moves on does not', async (t) => {
  const tries: number[] = [];
  const flow = client.workflow('crash', async (run) => {
    for (const name of ['a', 'b'])
      await run.step(name, async () => tries.push((await all(flow.queue.list('taken')))[0]!.tries));
  });
  const crash = async (times: number): Promise<void> => {
    for (let i = 0; i < times; i++) {
      await flow.queue.take({ leaseMs: 60_000 });
      await clock.advance(70_000, { handlerMs: 0 });
    }
  };
  await flow.start(null, { id: 'poison' });
  await crash(5);
  await flow.start(null, { id: 'unlucky' });
  await crash(4);
  working(t, flow);
  t.match(await heldFor(flow, 'poison'), /the lease ended/);
  await flow.result('unlucky');
  t.strictSame(tries, [5, 1]);
  await flow.resume('poison');
  await flow.result('poison');
});

t.test('a worker that has lost its run writes nothing more', async (t) => {
  const [began, go] = [gate(), gate()];
  let calls = 0;
  const flow = client.workflow('zombie', async (run) => {
    const call = await run.step('a', async () => {
      const own = ++calls;
      if (own === 1) await (began.open(), go.opened);
      return own;
    });
    await run.transaction('b', (tx) => tx.counter('zombie').add(1));
    await run.waitFor('end');
    return call;
  });
  const first = working(t, flow, { concurrency: 1 });
  const id = await flow.start(null);
  await began.opened;
  working(t, flow);
  await clock.advance(40_000, { handlerMs: 0 });
  await until('the second worker is through', async () => (await client.counter('zombie').get()) === 1);
  go.open();
  await first.stop();
  await flow.send(id, 'end');
  t.strictSame([await flow.result(id), await client.counter('zombie').get(), first.errors], [2, 1, []]);
});

t.test('a worker that stops finishes its step, and hands the run over', async (t) => {
  const [began, go] = [gate(), gate()];
  const calls: string[] = [];
  const flowOf = (worker: string) =>
    client.workflow('handover', async (run) => {
      await run.step('a', () => (calls.push(`${worker} a`), began.open(), go.opened));
      await run.step('b', () => calls.push(`${worker} b`));
    });
  const old = working(t, flowOf('old'));
  const id = await flowOf('').start(null);
  await began.opened;
  const stopped = old.stop();
  go.open();
  await stopped;
  working(t, flowOf('new'));
  await flowOf('').result(id);
  t.strictSame(calls, ['old a', 'new b']);
});

t.test(
  'after a resume, new code may add, remove and reorder steps, also the wait at which a run is parked',
  async (t) => {
    const calls: string[] = [];
    const note = (name: string) => (): string => (calls.push(name), name);
    const before = client.workflow('deploy', async (run) => {
      for (const name of ['a', 'b', 'c']) await run.step(name, note(name));
      await run.waitFor('approval');
    });
    const after = client.workflow('deploy', async (run) => {
      const results = [];
      for (const name of ['c', 'new', 'a']) results.push(await run.step(name, note(name)));
      return results;
    });
    const old = working(t, before);
    const id = await before.start(null);
    await parked(before);
    await old.stop();
    working(t, after);
    await heldFor(after, id);
    await after.resume(id);
    t.strictSame(await after.result(id), ['c', 'new', 'a']);
    t.strictSame(calls, ['a', 'b', 'c', 'new']);
  },
);

t.test('the stored winner of a race outlasts a deployment that changes its branches', async (t) => {
  const define = (version: number) =>
    client.workflow('approval', { version }, async (run) => {
      const approve = async (): Promise<string> => {
        await run.step('check', () => 0);
        if (version > 0) await run.step('audit', () => 0, { added: true });
        return 'approved';
      };
      const first = await Promise.race([approve(), run.sleep('deadline', DAY_MS).then(() => 'late')]);
      const winner = await run.step('winner', () => first);
      await run.waitFor('end');
      return winner;
    });
  const [before, after] = [define(0), define(1)];
  const old = working(t, before);
  const id = await before.start(null);
  await parked(before);
  await clock.advance(2 * DAY_MS);
  await old.stop();
  working(t, after);
  await after.send(id, 'end', null);
  t.equal(await after.result(id), 'approved');
});

t.test('a run that old code has parked during a rollout reaches the new code', async (t) => {
  const before = client.workflow('rollout', (run) => run.waitFor('approval'));
  const after = client.workflow('rollout', () => 'no approval needed');
  const deployed = (): Promise<unknown> => client.map('workflow:rollout').get('code');
  const old = working(t, before);
  const first = JSON.stringify(await until('the old code is there', deployed));
  const canary = working(t, after);
  await until('the new code is there', async () => JSON.stringify(await deployed()) !== first);
  await parked({ queue: client.queue('workflow:rollout/upkeep') });
  await canary.stop();
  const id = await before.start(null);
  await parked(before);
  await old.stop();
  working(t, after);
  await clock.advance(60_000);
  t.match(await after.get(id), { held: { step: 'approval' } });
});

t.test('a run reaches the new code although an old worker has been the last to start', async (t) => {
  const before = client.workflow('restarted', (run) => run.waitFor('approval'));
  const after = client.workflow('restarted', () => 'no approval needed');
  // The workers look every five seconds of real time, so these stand in for them.
  const [old, next] = [before, after].map(
    (flow) => new RollCall(new RunStore(client.partCalls, 'restarted'), Definition.of(flow)),
  ) as [RollCall, RollCall];
  const stored = async (): Promise<unknown> => client.map('workflow:restarted').get('code');
  const look = async (...calls: RollCall[]): Promise<void> => {
    for (let ms = 0; ms < 40_000; ms += 5000) {
      for (const call of calls) await call.look();
      await clock.advance(5000);
    }
  };
  await next.look();
  const { stop } = working(t, before);
  const id = await before.start(null);
  await look(old, next);
  t.match(await stored(), { hash: Definition.of(before).hash }, 'the codes do not take turns');
  await stop();
  t.match(await before.queue.status(), { waiting: 0, delayed: 1 });
  await look(next);
  t.match(await stored(), { hash: Definition.of(after).hash });
  working(t, after);
  t.match(await heldFor(after, id), /"approval"/);
  const settled = await stored();
  await look(next);
  t.strictSame(await stored(), settled, 'nothing is written afterwards');
});

t.test('older code leaves a run alone while newer code lives, and holds it after a rollback', async (t) => {
  const flowOf = (version: number) =>
    client.workflow('versions', { version }, async (run) => {
      const seen = [];
      for (let i = 0; i < 6; i++)
        seen.push(await run.waitFor('go').then(() => run.step(`who ${i}`, () => version)));
      return seen;
    });
  const [older, newer] = [flowOf(1), flowOf(2)];
  const id = await older.start(null);
  const two = working(t, newer);
  await parked(newer);
  working(t, older);
  for (let i = 1; i <= 3; i++) {
    await older.send(id, 'go');
    await until('the step is done', async () => (await older.inspect(id))!.steps.length > 2 * i);
  }
  await two.stop();
  await clock.advance(25_000);
  for (let i = 0; i < 3; i++) await older.send(id, 'go');
  t.match(await heldFor(older, id), /older version 1/);
  await older.resume(id);
  t.strictSame(await older.result(id), [2, 2, 2, 1, 1, 1]);
});

t.test('runs are listed by state, the newest first, and removed after their time', async (t) => {
  const flow = client.workflow('kept', { keepMs: DAY_MS }, async (run, input: string) => {
    await run.step('a', () => 1);
    if (input === 'failed') throw new UnrecoverableError('no');
    if (input !== 'done') await run.waitFor('end');
  });
  working(t, flow);
  for (const state of ['done', 'failed', 'cancelled', 'running']) {
    await flow.start(state, { id: state });
    await clock.advance(1000);
  }
  await flow.send('cancelled', 'other', 1, { idempotencyKey: 'k' });
  await flow.cancel('cancelled');
  const listed = (await all(flow.list())).map(({ id, state }) => id === state && id);
  t.strictSame(listed, ['running', 'cancelled', 'failed', 'done']);
  await clock.advance(DAY_MS - 60_000);
  t.equal((await all(flow.list())).length, 4);
  await clock.advance(120_000);
  t.match(await all(flow.list()), { length: 1, 0: { id: 'running' } });
  await t.rejects(flow.result('done'), { code: 'NOT_FOUND' });
  t.strictSame([await flow.delete('running'), await flow.delete('running')], [true, false]);
  t.strictSame(await keysOf('kept'), ['code']);
  const empty = { waiting: 0, delayed: 0, taken: 0, failed: 0 };
  t.match([await flow.queue.status(), await client.queue('workflow:kept/upkeep').status()], [empty, empty]);
});

t.test('a list of several pages and states has each run once', async (t) => {
  const flow = client.workflow('many');
  const ids = await Promise.all(Array.from({ length: 450 }, (_, i) => flow.start(i, { id: `r${i}` })));
  await Promise.all(ids.filter((_, i) => i % 3 === 0).map((id) => flow.cancel(id)));
  t.strictSame((await all(flow.list())).map(({ id }) => id).sort(), ids.sort());
  t.equal((await all(flow.list({ state: 'running' }))).length, 300);
});

t.test('a start is part of its transaction, and schedules start runs', async (t) => {
  const flow = client.workflow('report', (_run, input: string) => input);
  working(t, flow);
  const failing = client.transaction(async (tx) => {
    await tx.workflow(flow).start('lost');
    throw new Error('no');
  });
  await t.rejects(failing, { message: 'no' });
  const firstMs = await flow.schedule('nightly', { cron: '0 3 * * *' }, 'sales');
  await clock.advance(firstMs - clock.now() + DAY_MS + 60_000);
  t.equal(await flow.unschedule('nightly'), true);
  const ids = [firstMs + DAY_MS, firstMs].map((ms) => `nightly:${new Date(ms).toISOString()}`);
  t.strictSame(
    (await all(flow.list())).map(({ id }) => id),
    ids,
  );
  t.equal(await flow.result(ids[0]!), 'sales');
});

t.test("the reads of a workflow leave the snapshots of the program's own transactions alone", async (t) => {
  const own = Client.local(node);
  const flow = own.workflow('views');
  await flow.start(null, { id: 'v' });
  let attempts = 0;
  const seen = await own.transaction(async (tx) => {
    attempts++;
    const first = await tx.map('views').get('a');
    await client
      .map('views')
      .transact({ changes: ['a', 'b'].map((key) => ({ key, value: attempts })) }, { independent: true });
    if (attempts === 1) await flow.send('v', 'event', undefined, { independent: true });
    return [first, await tx.map('views').get('b')];
  });
  t.strictSame([attempts, seen], [1, [undefined, undefined]]);
});

t.test("a transaction's function may change a run only if it declares that", async (t) => {
  const flow = client.workflow('declared');
  const independent = true;
  await flow.start(null, { id: 'd' });
  await flow.send('d', 'event');
  await t.rejects(
    client.transaction(() => flow.cancel('d')),
    { code: 'UNSUPPORTED' },
  );
  t.equal((await flow.get('d'))!.state, 'running');
  const results = await client.transaction(async () => [
    await flow.resumeAll({ independent }),
    await flow.cancel('d', { independent }),
    await flow.start(null, { id: 'd', reuseId: true, independent }),
    await flow.delete('d', { independent }),
  ]);
  t.strictSame([results, await flow.get('d')], [[0, true, 'd', true], undefined]);
});

t.test('schemas check inputs and events, and wrong arguments are refused', async (t) => {
  const number: StandardSchema<number> = {
    '~standard': {
      version: 1,
      vendor: 'test',
      validate: (value) => (typeof value === 'number' ? { value } : { issues: [{ message: 'no number' }] }),
    },
  };
  const flow = client.workflow(
    'checked',
    { schema: number, events: { add: number } },
    async (run, input) => input + (await run.waitFor('add')),
  );
  working(t, flow);
  const id = await flow.start(1, { idempotencyKey: 'once' });
  t.equal(await flow.start(1, { idempotencyKey: 'once' }), id);
  await t.rejects(flow.start(2, { idempotencyKey: 'once' }), { code: 'KEY_REUSED' });
  for (const wrong of [
    flow.start('1' as never),
    flow.start(1, { id: 'a\x1fb' }),
    flow.start(1, { id: 'x'.repeat(201) }),
    flow.start(1, { key: 'a' } as never),
    flow.send(id, 'add', '2' as never),
    flow.send(id, 'other' as never),
    flow.result(undefined as never),
    client.workflow('checked').work(),
  ].map((call: Promise<unknown>) => t.rejects(call, { code: 'BAD_OPTION' })))
    await wrong;
  t.throws(() => client.workflow('a/upkeep'), { code: 'BAD_OPTION' });
  await t.rejects(client.workflow('checked').start(Buffer.alloc(1 << 20)), { code: 'TOO_LARGE' });
  await t.rejects(client.workflow('checked').send(id, 'add', Buffer.alloc(1 << 16)), { code: 'TOO_LARGE' });
  await t.rejects(flow.result(id, { timeoutMs: 5 }), { code: 'TIMEOUT' });
  await flow.send(id, 'add', 2);
  t.equal(await flow.result(id), 3);
});

t.test('only a keepMs of the program removes a failed run', async (t) => {
  let isBroken = true;
  const code = (run: WorkflowRun, fails: boolean): Promise<string> =>
    run.step('pay', () => (fails && isBroken ? Promise.reject(new UnrecoverableError('no')) : 'paid'));
  const [plain, limited] = [
    client.workflow('lasting', code),
    client.workflow('limited', { keepMs: 7 * DAY_MS }, code),
  ];
  for (const flow of [plain, limited]) {
    working(t, flow);
    await t.rejects(flow.result(await flow.start(true, { id: 'failed' })), { code: 'RUN_FAILED' });
  }
  await plain.result(await plain.start(false, { id: 'done' }));
  for (let weeks = 0; weeks < 3; weeks++) await clock.advance(8 * DAY_MS);
  await until(
    'two are removed',
    async () => ((await plain.get('done')) ?? (await limited.get('failed'))) === undefined,
  );
  isBroken = false;
  await plain.retry('failed');
  t.equal(await plain.result('failed'), 'paid');
});
