/**
 * Removes each guard of lib/core in turn, and fails unless a test of the core or its simulator notices, or survivors.ts says why
 * none can. A guard is tried only with the checks in which it has an effect, the cheapest first, until one fails.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type * as Chaos from '../../../lib/testing/cores/core-chaos.ts';
import { programOptions } from '../../support/program-options.ts';
import { root } from '../../support/root.ts';
import { loadChanged, sourceOf } from '../support/changed-sources.ts';
import { type Guard, guardsOf, instrumented } from './guards.ts';
import type { Check } from './repeatable-tap.ts';
import { survivors } from './survivors.ts';
import type * as Switchboard from './switchboard.ts';

const USAGE = `npm run mutate -- [--only TEXT] [--seeds N] [--resume]

--only    only the guards whose names contain this text, such as a file or a function
--seeds   how many runs of the simulator may try each guard after the tests; default 20
--resume  skip the guards whose removal an earlier run has noticed
`;
const { values } = programOptions(USAGE, {
  only: { type: 'string', default: '' },
  seeds: { type: 'string', default: '20' },
  resume: { type: 'boolean', default: false },
});
const seeds = Number(values.seeds);
if (!Number.isInteger(seeds) || seeds < 0) throw new Error(`--seeds: not a whole number: ${values.seeds}`);

/** The runs for a guard are chosen among this many times as many, because most guards have no effect in most runs. */
const CHOICE = 10;
const MAX_STEPS = 1e9;
const PROGRESS_FILE = join(root, 'node_modules', '.cache', 'cordwood-mutation.json');
const HERE = './test/sim/mutation';

const guards: Guard[] = [];
const program = await compile();
const { switchboard } = program;
const tests = (await profile(program.collected)).sort((a, b) => a.steps - b.steps);
const runs = await profile(Array.from({ length: CHOICE * seeds }, (_, i) => simulation(i)));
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
  const explained = new Set(Object.values(survivors).flat());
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
  if (runs.length > 0)
    for (const guard of guards) if (!simulated.includes(guard)) say(`not simulated: ${guard.name}`);
  say(
    `${simulated.length} of ${guards.length} guards were evaluated in ${runs.length} runs of the simulator`,
  );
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

/** Compiles the tests and the simulator with a core whose guards can be switched off, and fills `guards`. */
function compile(): Promise<typeof Chaos & typeof Switchboard & { collected: Check[] }> {
  const changed = new Map<string, string>();
  const header = `import { guard } from ${JSON.stringify(join(root, HERE, 'switchboard.ts'))};`;
  for (const file of filesIn('lib/core', '.ts')) {
    const source = sourceOf(`lib/core/${file}`);
    const found = guardsOf(file.replace(/\.ts$/, ''), source);
    changed.set(`lib/core/${file}`, header + instrumented(source, found, guards.length));
    guards.push(...found);
  }
  const code = [
    ...filesIn('test/core', '.test.ts').map((file) => `import './test/core/${file}';`),
    `export * from './lib/testing/cores/core-chaos.ts';`,
    `export * from '${HERE}/switchboard.ts';`,
    `export * from '${HERE}/repeatable-tap.ts';`,
  ].join('\n');
  // In the folder of the tests, which find their files from there.
  const outfile = join(root, 'build', 'test', 'core', 'mutants.mjs');
  const alias = { tap: `${HERE}/repeatable-tap.ts` };
  return loadChanged(code, outfile, (file, source) => changed.get(file) ?? source, { alias });
}

function filesIn(folder: string, ending: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(ending))
    .map((file) => file.replaceAll('\\', '/'))
    .sort();
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
