/**
 * Removes each guard of the code in subjects.ts in turn, and fails unless a test or the simulator notices, or survivors.ts
 * says why none can. A guard is tried only with the checks in which it has an effect, the cheapest first, until one fails.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type * as Chaos from '../cores/core-chaos.ts';
import { programOptions } from '../../support/program-options.ts';
import { root } from '../../support/root.ts';
import { loadChanged, sourceOf } from '../support/changed-sources.ts';
import { type Guard, guardsOf, instrumented } from './guards.ts';
import type { Check } from './repeatable-tap.ts';
import { SUBJECTS } from './subjects.ts';
import type * as Switchboard from './switchboard.ts';

const USAGE = `npm run mutate -- [--subject NAME] [--only TEXT] [--seeds N] [--resume]

--subject only one of: ${Object.keys(SUBJECTS).join(', ')}
--only    only the guards whose names contain this text, such as a file or a function
--seeds   how many runs of the simulator may try each guard of the core after the tests; default 20
--resume  skip the guards whose removal an earlier run has noticed
`;
const { values } = programOptions(USAGE, {
  subject: { type: 'string' },
  only: { type: 'string', default: '' },
  seeds: { type: 'string', default: '20' },
  resume: { type: 'boolean', default: false },
});
const seeds = Number(values.seeds);
if (!Number.isInteger(seeds) || seeds < 0) throw new Error(`--seeds: not a whole number: ${values.seeds}`);
const subjects = Object.entries(SUBJECTS).flatMap(([name, subject]) =>
  (values.subject ?? name) === name ? subject : [],
);
if (subjects.length === 0) throw new Error(`--subject: not one of ${Object.keys(SUBJECTS).join(', ')}`);

/** The runs for a guard are chosen among this many times as many, because most guards have no effect in most runs. */
const CHOICE = 10;
const MAX_STEPS = 1e9;
const PROGRESS_FILE = join(root, 'node_modules', '.cache', 'cordwood-mutation.json');
const HERE = './test/sim/mutation';

const guards: Guard[] = [];
/** The simulator runs only the core, so it should evaluate these guards and no others. */
const coreGuards: Guard[] = [];
const program = await compile();
const { switchboard } = program;
const tests = (await profile(program.collected)).sort((a, b) => a.steps - b.steps);
const runs = await profile(
  Array.from({ length: coreGuards.length > 0 ? CHOICE * seeds : 0 }, (_, i) => simulation(i)),
);
process.exitCode = (await mutate()) === 0 ? 0 : 1;

interface Profile {
  readonly check: Check;
  readonly seen: Uint8Array;
  readonly steps: number;
}

/** Returns the number of guards that need attention. */
async function mutate(): Promise<number> {
  const isResumed = values.resume && existsSync(PROGRESS_FILE);
  const killers = JSON.parse(isResumed ? readFileSync(PROGRESS_FILE, 'utf8') : '{}') as Record<
    string,
    string
  >;
  const explained = new Set(subjects.flatMap(({ survivors }) => Object.values(survivors).flat()));
  const counts = { noticed: 0, explained: 0, open: 0 };
  const report = (line: string): void => {
    counts.open++;
    say(line);
  };
  mkdirSync(dirname(PROGRESS_FILE), { recursive: true });
  for (const [number, { name, line }] of guards.entries()) {
    const isExplained = explained.delete(name);
    if (!name.includes(values.only)) continue;
    const killer = killers[name] ?? (await killerOf(number));
    if (killer !== null) {
      killers[name] = killer;
      writeFileSync(PROGRESS_FILE, JSON.stringify(killers, null, 1));
      if (isExplained) report(`has a reason, but "${killer}" notices: ${name}`);
      else counts.noticed++;
    } else if (isExplained) counts.explained++;
    else report(`survives, line ${line}: ${name}`);
  }
  for (const name of explained) report(`has a reason, but is gone: ${name}`);
  const simulated = guards.filter((_, number) => runs.some(({ seen }) => seen[number]! > 0));
  if (runs.length > 0) {
    for (const guard of coreGuards) if (!simulated.includes(guard)) say(`not simulated: ${guard.name}`);
    say(
      `${simulated.length} of ${coreGuards.length} guards of the core were evaluated in ${runs.length} runs of the simulator`,
    );
  }
  say(`${counts.noticed} removals were noticed, ${counts.explained} have a reason, ${counts.open} are open`);
  return counts.open;
}

async function killerOf(number: number): Promise<string | null> {
  const hasEffect = ({ seen }: Profile): boolean => seen[number] === 3;
  for (const { check, steps } of [...tests.filter(hasEffect), ...runs.filter(hasEffect).slice(0, seeds)]) {
    if ((await failureOf(check, number, 20 * steps + 100_000)) === null) continue;
    // The failure must not come from what an earlier mutant has left behind.
    await profile([check]);
    return check.name;
  }
  return null;
}

/** Runs checks with all guards in place. */
async function profile(checks: readonly Check[]): Promise<Profile[]> {
  const profiles: Profile[] = [];
  for (const check of checks) {
    const cause = await failureOf(check, -1, MAX_STEPS);
    if (cause !== null) throw new Error(`"${check.name}" fails with all guards in place`, { cause });
    profiles.push({ check, seen: switchboard.seen, steps: MAX_STEPS - switchboard.stepsLeft });
  }
  return profiles;
}

async function failureOf(check: Check, removed: number, stepsLeft: number): Promise<unknown> {
  Object.assign(switchboard, { removed, stepsLeft, seen: new Uint8Array(guards.length) });
  try {
    await check.run();
    return null;
  } catch (error) {
    return error;
  }
}

/** Goes through the ranges of seeds that have features of their own (lib/testing/scenario.ts), with and without repairs. */
function simulation(number: number): Check {
  const seed = (number % 5) * 1e9 + number;
  return number % 3 === 0
    ? { name: `core seed ${seed}`, run: () => program.coreChaos(seed) }
    : { name: `core-repair seed ${seed}`, run: () => program.coreRepairChaos(seed) };
}

/** Compiles the tests and the simulator with sources whose guards can be switched off, and fills `guards`. */
function compile(): Promise<typeof Chaos & typeof Switchboard & { collected: Check[] }> {
  const changed = new Map<string, string>();
  const header = `import { guard } from ${JSON.stringify(join(root, HERE, 'switchboard.ts'))};`;
  for (const file of subjects.flatMap(({ sources }) => filesIn(sources, '.ts'))) {
    const source = sourceOf(file);
    const found = guardsOf(file.replace(/^lib\/(core\/)?|\.ts$/g, ''), source);
    changed.set(file, header + instrumented(source, found, guards.length));
    guards.push(...found);
    if (file.startsWith('lib/core/')) coreGuards.push(...found);
  }
  const code = [
    ...subjects.flatMap(({ tests }) => filesIn(tests, '.test.ts')).map((file) => `import './${file}';`),
    `export * from './test/sim/cores/core-chaos.ts';`,
    `export * from '${HERE}/switchboard.ts';`,
    `export * from '${HERE}/repeatable-tap.ts';`,
  ].join('\n');
  // In the folder of the tests, which find their files from there.
  const outfile = join(root, 'build', 'test', 'core', 'mutants.mjs');
  const alias = { tap: `${HERE}/repeatable-tap.ts` };
  return loadChanged(code, outfile, (file, source) => changed.get(file) ?? source, { alias });
}

/** Replaces each folder among `paths` with its files that have this ending. */
function filesIn(paths: readonly string[], ending: string): string[] {
  return paths.flatMap((path) =>
    path.endsWith(ending)
      ? path
      : readdirSync(join(root, path), { recursive: true, encoding: 'utf8' })
          // A slow test would run again for each guard.
          .filter((file) => file.endsWith(ending) && !/\.(slow|soak)\.test\.ts$/.test(file))
          .map((file) => `${path}/${file.replaceAll('\\', '/')}`)
          .sort(),
  );
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
