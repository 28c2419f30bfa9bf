// The compiler and the lint rule keep the order of the layers. These rules about components are beyond both.
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '../../support/tap.ts';
import { HOOK_ORDER, TURN_STAGES } from '../../../lib/node/9-turns/order.ts';
import { Rig } from '../../duties/driver/rig.ts';
import { root } from '../../support/root.ts';

const { driver } = await Rig.start();
const sources = (pattern: string): [file: string, text: string][] =>
  globSync(pattern, { cwd: join(root, 'lib', 'node') }).map((file) => [
    file,
    readFileSync(join(root, 'lib', 'node', file), 'utf8'),
  ]);
const names = sources('*/layer.ts').flatMap(([, text]) =>
  [...text.matchAll(/(\w+)(?:: \w+)? = new /g)].map(([, name]) => name!),
);
const components = names.map((name) => [name, Reflect.get(driver, name) as object] as const);

/** Returns the members of the `…Deps` types in these files that match `member`. */
const dependencies = (pattern: string, member: string): string[] =>
  sources(pattern).flatMap(([file, text]) =>
    (text.match(/^(export )?(interface|type) \w+Deps\b.*?\n\n/gms) ?? []).flatMap((type) =>
      (type.match(new RegExp(`^ +readonly ${member}`, 'gm')) ?? []).map((line) => `${file}: ${line.trim()}`),
    ),
  );

t.test('the path of a request names no component that handles divergence', async (t) => {
  const handler = '(answers|effectsExchange|stateRepair):';
  const path =
    '{2-batch-writes,3-apply-writes/apply,4-serve-requests/{.,forwarding,members,reads,writes},5-leadership}';
  t.strictSame(dependencies(`${path}/*.ts`, handler), []);
  t.notSame(dependencies('**/*.ts', handler), [], 'others do');
});

t.test('no component is an optional dependency, whose absence would skip a check', async (t) => {
  t.strictSame(dependencies('[0-9]*/**/*.ts', `(${names.join('|')})\\?:`), []);
});

t.test('each ordered hook is listed once in order.ts, unless it has a fixed place in the code', async (t) => {
  const rankedByExplain = ['dataRepair', 'fileWatch', 'memory', 'activation', 'answers'];
  const onDataLane = ['rounds'];
  const called = {
    peerUp: [...HOOK_ORDER.peerUp!, ...onDataLane],
    peerDown: [...HOOK_ORDER.peerDown!, ...onDataLane],
    snapshotInstalled: [...HOOK_ORDER.snapshotInstalled!],
    findings: [...HOOK_ORDER.findings!, ...rankedByExplain],
  };
  for (const [hook, names] of Object.entries(called)) {
    const owners = components.flatMap(([name, component]) => (hook in component ? name : []));
    t.strictSame(names.sort(), owners.sort(), hook);
  }
});

t.test('each component that takes turns is in a stage', async (t) => {
  const hooks = ['turn', 'nextTurnMs', 'nextVisitMs', 'turnTakers'];
  const takers = components.flatMap(([name, value]) => (hooks.some((hook) => hook in value) ? name : []));
  takers.push('deferredWrites'); // A part of `admission`.
  t.strictSame([...new Set(Object.values(TURN_STAGES).flat())].sort(), takers.sort());
});
