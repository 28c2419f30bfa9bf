// What a version offered stays: nothing that `surface.json` names may disappear or change its meaning.
// UPDATE_SURFACE=1 adds what is new. To remove something, edit the file by hand, so that the removal is seen in review.
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { documentedMetrics, readMetrics } from './metrics.ts';
import { missingApi } from './missing-api.ts';
import { readSurface, type Surface } from './surface.ts';
import { testDir } from '../support/test-dir.ts';

const FILE = path.join(root, 'test/surface/surface.json');

t.test('everything that was ever published is still there', async (t) => {
  const now = readSurface(await readMetrics(t), testDir(t));
  t.strictSame(
    documentedMetrics().sort(),
    Object.keys(now.metrics).sort(),
    'docs/metrics.md lists the metrics',
  );
  const before = JSON.parse(readFileSync(FILE, 'utf8')) as Surface;
  t.strictSame(missing(before, now), []);
  if (process.env['UPDATE_SURFACE'] === '1') writeFileSync(FILE, `${JSON.stringify(now, null, 1)}\n`);
});

t.test('what disappears or changes is noticed', async (t) => {
  const before = JSON.parse(readFileSync(FILE, 'utf8')) as Surface;
  const now = structuredClone(before) as { -readonly [Key in keyof Surface]: Surface[Key] };
  const { push, ...stack } = before.api['cordwood']!['Stack']!.members!;
  t.ok(push);
  const { Stack, ...others } = before.api['cordwood']!;
  now.api = { ...before.api, cordwood: { ...others, Stack: { ...Stack!, members: stack } } };
  now.commands = { ...before.commands, 'cordwood push': [] };
  now.wire = { ...before.wire, 'Kind.command': 1 };
  now.metrics = { ...before.metrics, cordwood_term: 'counter' };
  const gone = missing(before, now);
  t.ok(gone.includes('cordwood: Stack.push is gone'));
  t.ok(gone.includes('cordwood push: --addr= is gone'));
  t.ok(gone.includes('wire: Kind.command was 16 and is 1'));
  t.ok(gone.includes('metrics: cordwood_term was gauge and is counter'));
});

function missing(before: Surface, now: Surface): string[] {
  const lists: [string, readonly string[], readonly string[] | undefined][] = [
    ['error codes', before.errorCodes, now.errorCodes],
    ['environment', before.environment, now.environment],
    ['routes', before.routes, now.routes],
    ...Object.entries(before.commands).map(
      ([name, options]): [string, readonly string[], readonly string[] | undefined] => [
        name,
        options,
        now.commands[name],
      ],
    ),
  ];
  return [
    ...missingApi(before.api, now.api),
    ...lists.flatMap(([where, was, is]) =>
      is === undefined
        ? [`${where} is gone`]
        : was.filter((item) => !is.includes(item)).map((item) => `${where}: ${item} is gone`),
    ),
    ...changed('exit codes', before.exitCodes, now.exitCodes),
    ...changed('metrics', before.metrics, now.metrics),
    ...changed('wire', before.wire, now.wire),
  ];
}

function changed(
  where: string,
  before: Readonly<Record<string, unknown>>,
  now: Readonly<Record<string, unknown>>,
): string[] {
  return Object.entries(before).flatMap(([name, was]) => {
    if (!(name in now)) return [`${where}: ${name} is gone`];
    return now[name] === was ? [] : [`${where}: ${name} was ${String(was)} and is ${String(now[name])}`];
  });
}
