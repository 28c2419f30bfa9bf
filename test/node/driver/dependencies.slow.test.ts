import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '../../support/tap.ts';
import { GUARD_TURNS, HOOK_ORDER, STORAGE_TURNS } from '../../../lib/node/driver/order.ts';
import { root } from '../../support/root.ts';
import { type ComponentNode, largestCycle, readComponentGraph } from '../support/component-graph.ts';
import { correctionsOf } from '../support/component-drawing.ts';

const MAX_CYCLE = 8;
const FAULT_HANDLING = /^(repair\/|answers\/|snapshots\/state-repair|health\/(file-watch|quarantine-guard))/;

const graph = readComponentGraph(root);
const namesOf = (fits: (component: ComponentNode) => boolean): string[] =>
  [...graph].flatMap(([name, component]) => (fits(component) ? name : []));

t.test('the graph has dependencies of every form', async (t) => {
  const uses = (from: string, to: string): boolean =>
    graph.get(from)!.dependencies.some(({ name }) => name === to);
  t.ok(uses('admission', 'holds'), 'picked from CommonDeps');
  t.ok(uses('holdWatch', 'applier'), 'declared as a shape, without an import');
  t.ok(uses('dataRepair', 'backups'), 'declared by a helper of the component');
  t.ok(uses('applier', 'records'), 'through a field that the component owns');
  t.ok(uses('applier', 'answers'), 'through a callback of the driver');
});

t.test(`no dependency cycle has more than ${MAX_CYCLE} components`, async (t) => {
  const cycle = largestCycle(graph);
  t.ok(cycle.length <= MAX_CYCLE, `the largest has ${cycle.length}: ${cycle.join(', ')}`);

  const entangled = { ...graph.get('holds')!, dependencies: [{ name: 'view', optional: [] }] };
  t.ok(largestCycle(new Map(graph).set('holds', entangled)).length > MAX_CYCLE, 'one wrong edge is noticed');
});

const design = readFileSync(join(root, 'docs', 'internals', 'design.md'), 'utf8');

t.test('the drawing under "The driver" in docs/internals/design.md is true', async (t) => {
  const corrections = correctionsOf(design, graph);
  t.equal(corrections.length, 0, corrections.join('; ') || 'nothing needs to change');
});

t.test('each kind of mistake in the drawing gets its correction', async (t) => {
  const drawing = [
    '## The driver',
    '```text',
    '┌─ top ────┐',
    '│ a        ├─▶ middle',
    '├─ middle ─┤',
    '│ [c b]    ├─▶ bottom',
    '├─ bottom ─┤',
    '│ d        │',
    '└──────────┘',
    '```',
  ].join('\n');
  const check = (changes: Record<string, string>, text = drawing): string[] => {
    const uses = Object.entries({ a: 'bd', b: 'c', c: 'bd', d: '', ...changes });
    const nodeOf = (names: string): ComponentNode => ({
      ...graph.get('holds')!,
      dependencies: names.split('').map((name) => ({ name, optional: [] })),
    });
    return correctionsOf(text, new Map(uses.map(([name, names]) => [name, nodeOf(names)])));
  };
  t.strictSame(check({}), []);
  t.match(check({ e: 'bd' }), [/^add e to .* "middle" or a higher one$/]);
  t.match(check({}, drawing.replace('d  ', 'd x')), [/^remove x,/]);
  t.match(check({}, drawing.replace('d  ', 'd a')), [/^a is in the drawing twice/]);
  t.match(check({ c: 'd' }), [/^remove the brackets around b c,/]);
  t.match(check({}, drawing.replace('[c b]', 'c b')), [/^put brackets around b c,/]);
  t.match(check({ c: 'b' }), [/"top" to "middle, bottom"$/, /^remove the arrow of "middle"$/]);
  t.match(check({ a: '', d: 'a' }), [/^d in "bottom" uses a in the higher group "top"/]);
});

t.test('Holds knows no component', async (t) => {
  t.strictSame(graph.get('holds')!.dependencies, []);
});

t.test('requests/, loop/ and members/ name no component that handles damage or divergence', async (t) => {
  const handlers = namesOf(({ file }) => FAULT_HANDLING.test(file));
  t.ok(handlers.includes('dataRepair'));
  const offenders = namesOf(
    ({ file, named }) =>
      /^(requests|loop|members)\//.test(file) && named.some((name) => handlers.includes(name)),
  );
  t.strictSame(offenders, []);
});

t.test('no component is an optional dependency, whose absence would skip a check', async (t) => {
  const optional = [...graph].flatMap(([name, { dependencies }]) =>
    dependencies.flatMap((dependency) => dependency.optional.map((field) => `${name}: ${field}`)),
  );
  t.strictSame(optional, []);
});

t.test('each ordered hook is listed once in order.ts, unless it has a fixed place in the code', async (t) => {
  const inPhasesOfTurn = [
    'handOver',
    'activation',
    'earlyCalls',
    'machineTimer',
    'commitInterest',
    'waiting',
    'waiters',
    'admission',
    'rounds',
  ];
  const rankedByExplain = ['dataRepair', 'fileWatch', 'memory', 'activation', 'answers'];
  const onDataLane = ['rounds'];
  const called = {
    turn: [...STORAGE_TURNS, ...GUARD_TURNS, ...HOOK_ORDER.turn!, ...inPhasesOfTurn],
    peerUp: [...HOOK_ORDER.peerUp!, ...onDataLane],
    peerDown: [...HOOK_ORDER.peerDown!, ...onDataLane],
    snapshotInstalled: [...HOOK_ORDER.snapshotInstalled!],
    findings: [...HOOK_ORDER.findings!, ...rankedByExplain],
  };
  for (const [hook, names] of Object.entries(called)) {
    const owners = namesOf(({ members }) => members.includes(hook)).filter((name) => name !== 'components');
    t.strictSame(names.sort(), owners.sort(), hook);
  }
});
