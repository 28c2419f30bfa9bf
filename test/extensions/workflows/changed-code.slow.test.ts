// @shares-process
// A workflow is changed at random, deployed among its old workers, and rolled back. `CHANGE_SEEDS=500` tries more.
import t, { type Test } from '../../support/tap.ts';
import { StepError, UnrecoverableError, type WorkflowRun } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { Random } from '../../../lib/core/random.ts';
import { until } from '../../support/until.ts';
import { DAY_MS, gate, parked, working } from './support/rig.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

/** `effect` is what a step does to the world, whatever its name is. */
interface Line {
  readonly kind: 'step' | 'transaction' | 'pair' | 'race' | 'wait' | 'throw' | 'caught' | 'sleep' | 'poll';
  readonly name: string;
  readonly effect: string;
  readonly formerly?: string;
  readonly added?: true;
  readonly isUnread?: true;
}

const line = (kind: Line['kind'], name: string): Line => ({ kind, name, effect: name });
const WAITS = ['go 0', 'go 1', 'go 2'];
const waitBefore = (at: number): number => at - (at % 3) - 1;

/** `at` and `other` are lines with steps. */
const CHANGES: Record<string, (old: Line[], at: number, other: number) => Line[]> = {
  add: (old, at) =>
    old.toSpliced(
      at,
      0,
      { ...line('step', 'new'), isUnread: true },
      { ...line('pair', 'newer'), added: true },
    ),
  'add and rename': (old, at, other) =>
    old
      .with(at, { ...old[at]!, name: 'new', isUnread: true })
      .toSpliced(other, 0, { ...line('step', 'newer'), added: true }),
  formerly: (old, at) => old.with(at, { ...old[at]!, name: 'new', formerly: old[at]!.name }),
  rename: (old, at) => old.with(at, { ...old[at]!, name: 'new' }),
  remove: (old, at) => old.toSpliced(at, 1),
  reorder: (old, at, other) => old.with(at, old[other]!).with(other, old[at]!),
  'rename and move': (old, at, other) =>
    old.toSpliced(at, 1).toSpliced(other, 0, { ...old[at]!, name: 'new' }),
  'move before a wait': (old, at) =>
    old.toSpliced(at, 1).toSpliced(waitBefore(at), 0, { ...old[at]!, isUnread: true }),
  branch: (old, at) => [...old.slice(0, at), { ...old[at]!, name: 'new' }],
  throw: (old, at) => old.toSpliced(at, 0, line('throw', 'bug')),
  'throw in a race': (old, at) => old.toSpliced(at, 0, line('caught', 'bug')),
};

/** Changes that hold exactly the runs that are past them. */
const ADDITIONS: typeof CHANGES = {
  // The new step takes over the effect of the old one, which stays in its place.
  split: (old, at) =>
    old.toSpliced(at, 1, { ...old[at]!, effect: 'rest' }, { ...old[at]!, name: 'new', isUnread: true }),
  'add a sleep': (old, at) => old.toSpliced(at, 0, line('sleep', 'new')),
  'add a wait': (old, at) => old.toSpliced(at, 0, line('poll', 'new')),
};

/** A step ends only after what `afterEffect` returns. */
async function follow(
  run: WorkflowRun,
  lines: readonly Line[],
  effects: string[],
  afterEffect?: (name: string) => Promise<void> | undefined,
): Promise<void> {
  for (const { kind, name, effect, formerly, added, isUnread } of lines) {
    const step = async (part: string): Promise<number> => {
      const work = () => {
        const result = { receipt: { number: effects.push(`${run.id} ${effect}${part}`) } };
        return afterEffect?.(name)?.then(() => result) ?? result;
      };
      const options = { formerly: formerly && formerly + part, added };
      const result = await run[kind === 'transaction' ? kind : 'step'](name + part, work, options);
      return isUnread ? 0 : result.receipt.number;
    };
    const both = (): Promise<number> => step(' a').then(() => step(' b'));
    const late = (): Promise<void> => run.sleep(name, DAY_MS, { formerly });
    if (kind === 'throw') throw new TypeError('a bug');
    if (kind === 'caught')
      await run
        .race(name, { bug: () => Promise.reject(new TypeError('a bug')) })
        .catch(() => step(' refund'));
    else if (kind === 'wait') await run.waitFor(name);
    else if (kind === 'poll') await run.waitFor(name, { timeoutMs: 0 });
    else if (kind === 'sleep') await run.sleep(name, 0);
    else if (kind === 'pair') await Promise.all([both(), step(' c')]);
    else if (kind === 'race') await run.race(name, { both, late }, { formerly });
    else await step('');
  }
}

function picker(seed: number): <Item>(items: readonly Item[]) => Item {
  const rng = new Random(seed);
  return (items) => items[Math.floor(rng.next() * items.length)]!;
}

function randomLines(pick: ReturnType<typeof picker>): Line[] {
  const kinds = ['step', 'transaction', 'pair', 'race'] as const;
  return WAITS.flatMap((wait, i) => [
    line(pick(kinds), `s${i}`),
    line(pick(kinds), `t${i}`),
    line('wait', wait),
  ]);
}

async function deployAndRollBack(t: Test, seed: number, change: string): Promise<void> {
  const pick = picker(seed);
  const lines = randomLines(pick);
  const steps = lines.flatMap(({ kind }, i) => (kind === 'wait' ? [] : i));
  const isMove = change === 'move before a wait';
  const place = pick(isMove ? steps.slice(2) : steps);
  const changed = (CHANGES[change] ?? ADDITIONS[change]!)(lines, place, pick(steps));
  const effects: string[] = [];
  const code = (run: WorkflowRun): Promise<void> => follow(run, lines, effects);
  const old = client.workflow(`child ${seed}`, code);
  const next = client.workflow(old.name, (run) => follow(run, changed, effects));
  const parent = client.workflow(`parent ${seed}`, (run) =>
    run.child('child', old, null, { id: run.id }).catch((error: unknown) => {
      if (!(error instanceof StepError)) throw error;
      return run.step('refund', () => effects.push('refund'));
    }),
  );
  const unsent = new Map(['a', 'b', 'c', 'd'].map((id) => [id, [...WAITS]]));
  const ids = [...unsent.keys()];
  const advance = async (counts: readonly number[]): Promise<void> => {
    for (const [id, events] of unsent)
      for (const event of events.splice(0, pick(counts)))
        await old.send(id, event).catch((error: unknown) => t.match(error, { message: /it is done/ }));
    await parked(old);
  };

  working(t, parent);
  const first = working(t, old, { concurrency: 1 });
  for (const id of ids) await parent.start(null, { id });
  await parked(parent);
  await advance([0, 1, 2]);
  const waitOf = (id: string): number => lines.findIndex(({ name }) => name === unsent.get(id)![0]);
  // One run is always at the place where the new step could pass for an added one.
  const isHeldAddition = change === 'add' || change in ADDITIONS;
  const critical = isMove ? waitBefore(place) : isHeldAddition ? place : -1;
  while (waitOf('a') < critical) await old.send('a', unsent.get('a')!.shift()!);
  await parked(old);
  const endangered = critical < 0 ? [] : ids.filter((id) => waitOf(id) >= critical);
  const before = effects.length;
  const mismatches = await next.check();
  t.strictSame(
    [await old.check(), effects.length],
    [[], before],
    'a check has no effect, and the old code fits',
  );
  if (isHeldAddition)
    t.strictSame(mismatches.map(({ id }) => id).sort(), endangered, 'only the runs past it are listed');
  else if (change === 'formerly') t.strictSame(mismatches, [], 'the change is safe');
  t.strictSame(
    endangered.filter((id) => !mismatches.some((one) => one.id === id)),
    [],
    'a doubtful step is not taken for an added one',
  );

  const canary = working(t, next, { concurrency: 1 });
  await advance([0, 1]);
  await first.stop();
  await advance([0, 1]);
  await canary.stop();

  const last = working(t, old);
  await advance([WAITS.length]);
  for (const id of ids) {
    const { state, steps: journal } = (await old.inspect(id))!;
    // Only a run that has taken the course of the new code may stay held.
    const taken = effects
      .filter((one) => one.startsWith(id))
      .map((one) => lines.findIndex(({ name }) => name === one.split(' ')[1]));
    const isReordered =
      change === 'reorder' &&
      taken.some((at, i) => at !== taken[i - 1] && at !== steps[steps.indexOf(taken[i - 1]!) + 1]);
    const stored = lines.map((one) =>
      journal.some(({ name }) => name === one.name || name === `${one.name} a`),
    );
    const hasGap = change === 'remove' && stored.some((isStored, i) => isStored && stored[i - 1] === false);
    const hasNew = change !== 'formerly' && journal.some(({ name }) => name.startsWith('new'));
    const indexOf = (at: number): number => journal.findIndex(({ name }) => name.startsWith(lines[at]!.name));
    const hasMoved = isMove && indexOf(place) >= 0 && indexOf(place) < indexOf(critical);
    t.notOk(endangered.includes(id) && (hasNew || hasMoved), 'no run leaves its course');
    const isForeign = state === 'running' && (isReordered || hasGap || hasNew || hasMoved);
    if (!isForeign) await parent.result(id, { timeoutMs: 60_000 });
    else {
      const held = await until('it is held', async () => (await old.get(id))!.held);
      t.ok(
        journal.some(({ name }) => name === held.step) && held.reason.includes(`"${held.step}"`),
        held.reason,
      );
    }
  }
  await last.stop();
  t.strictSame(
    effects.filter((effect, i) => effects.indexOf(effect) < i || effect.includes('refund')),
    [],
    'nothing is repeated or undone',
  );
}

const names = Object.keys({ ...CHANGES, ...ADDITIONS });
for (let seed = 0; seed < Number(process.env['CHANGE_SEEDS'] ?? 2 * names.length); seed++) {
  const change = names[seed % names.length]!;
  t.test(`seed ${seed}: ${change}`, (t) => deployAndRollBack(t, seed, change));
}

/** Version 2 moves the effect of a step to a new, later step. It is rolled back while one run stands at each of its lines. */
async function rollBackAtEveryStep(t: Test, seed: number): Promise<void> {
  const pick = picker(seed);
  const lines = randomLines(pick);
  const at = pick(lines.flatMap(({ kind }, i) => (kind === 'wait' ? [] : i)));
  const split = lines
    .with(at, { ...lines[at]!, effect: 'rest' })
    .toSpliced(1 + pick([...lines.keys()].slice(at)), 0, { ...lines[at]!, name: 'new' });
  const effects: string[] = [];
  const [stopped, standing] = [gate(), new Set<string>()];
  const define = (version: number) =>
    client.workflow(`versioned ${seed}`, { version }, (run) =>
      follow(run, version >= 2 && run.lowestVersion >= 2 ? split : lines, effects, (name) =>
        name === run.id ? (standing.add(name), stopped.opened) : undefined,
      ),
    );
  const [old, next] = [define(1), define(2)];
  const unsent = new Map<string, string[]>();
  const send = async (id: string, count = WAITS.length): Promise<void> => {
    if (!unsent.has(id)) unsent.set(id, [...WAITS]);
    for (const event of unsent.get(id)!.splice(0, count)) await old.send(id, event);
  };

  const first = working(t, old);
  for (const id of ['untouched', 'touched']) await old.start(null, { id });
  await parked(old);
  await first.stop();
  const second = working(t, next);
  await send('touched', 1);
  await parked(next);
  // Each run is named after the line at which it stands. A run that stands in the last step would end.
  const stops = split.at(-1)!.kind === 'wait' ? split : split.slice(0, -1);
  for (const [i, { name }] of stops.entries()) {
    await next.start(null, { id: name });
    await send(name, split.slice(0, i).filter(({ kind }) => kind === 'wait').length);
  }
  await until('each run is at its line', async () => {
    const { waiting, taken } = (await next.queue.status())!;
    return waiting === 0 && taken === standing.size && standing.size === stops.length - WAITS.length;
  });
  const stopping = second.stop();
  stopped.open();
  await stopping;
  await next.start(null, { id: 'unstarted' });

  const newer = [...stops.map(({ name }) => name), 'touched', 'unstarted'].sort();
  t.strictSame((await old.check()).map(({ id }) => id).sort(), newer);
  const before = effects.length;
  // The old worker starts either while version 2 still counts as alive, or afterwards.
  if (pick([false, true])) await clock.advance(25_000);
  const rolledBack = working(t, old);
  // The other runs must be held although nothing wakes them.
  for (const id of [...newer.filter(() => pick([false, true])), 'untouched']) await send(id);
  await old.result('untouched');
  await clock.advance(25_000);
  for (const id of newer) {
    const { reason } = await until(`${id} is held`, async () => (await old.get(id))!.held);
    t.match(reason, /has version 2.*older version 1.*Deploy version 2 again/);
    t.notMatch(reason, /Roll the code back|raise version/i);
  }
  await rolledBack.stop();
  t.strictSame(
    effects.slice(before).filter((effect) => !effect.startsWith('untouched')),
    [],
    'the old code has executed no step of a newer run',
  );

  const last = working(t, define(pick([2, 3])));
  for (const id of newer) await send(id);
  for (const id of newer) await next.result(id, { timeoutMs: 60_000 });
  await last.stop();
  const effectsOf = (id: string): string[] =>
    effects.flatMap((one) => (one.startsWith(`${id} `) ? one.slice(id.length + 1) : [])).sort();
  for (const id of newer)
    t.strictSame(
      effectsOf(id).filter((effect) => !effect.startsWith('rest')),
      effectsOf('untouched'),
      `${id} has had each effect once`,
    );
}

for (let seed = 0; seed < Number(process.env['CHANGE_SEEDS'] ?? 4); seed++)
  t.test(`seed ${seed}: a declared split is rolled back at every step`, (t) => rollBackAtEveryStep(t, seed));

/** The code has made the refund itself, and continued, when it is cancelled. Its `onCancel` has another name for the refund. */
async function cancelAfterRefund(t: Test, seed: number): Promise<void> {
  const pick = picker(seed);
  const [before, after] = [0, 1].map(() => pick([[], ['mail'], ['book', 'unbook']]));
  const throws = pick([false, true]);
  let refunds = 0;
  const saga = client.workflow(`saga ${seed}`, { undoOnCancel: true }, async (run) => {
    const other = async (prefix: string, [name, undo]: readonly string[]): Promise<void> => {
      if (name !== undefined) await run.step(prefix + name, () => 0);
      if (undo !== undefined) run.onCancel(() => run.step(prefix + undo, () => 0));
    };
    run.onCancel(() => run.step('undo the charge', () => refunds++));
    await other('first ', before!);
    await run.step('ship', () => Promise.reject(new UnrecoverableError('no'))).catch(() => undefined);
    await run.step('refund', () => refunds++);
    await other('last ', after!);
    if (throws) throw new UnrecoverableError('refunded');
    await run.waitFor('end');
  });
  const id = await saga.start(null);
  const { stop } = working(t, saga);
  await until('it has refunded', () => refunds > 0);
  await parked(saga);
  await saga.cancel(id);
  await parked(saga);
  t.match([await saga.get(id), refunds], [{ held: { reason: /may repeat the step "refund"/ } }, 1]);
  await stop();
}

for (let seed = 0; seed < Number(process.env['CHANGE_SEEDS'] ?? 8); seed++)
  t.test(`seed ${seed}: a cancellation after the refund for a failed step`, (t) =>
    cancelAfterRefund(t, seed),
  );
