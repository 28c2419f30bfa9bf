import type { Test } from 'tap';
import { testDir } from '../../support/test-dir.ts';
import { ChangedCopy } from './changed-copy.ts';

/** A known bug, as a change of one line or a few in the compiled code, or in the sources of the core. */
export interface Bug {
  readonly name: string;
  /** Who had it. */
  readonly seenIn: string;
  /** The file, without its ending: below lib/core for the simulator of cores, otherwise below lib. */
  readonly file: string;
  readonly change: readonly (readonly [from: string, to: string])[];
  /** The number of seeds within which it must be found. */
  readonly within: number;
  /** The first seed that is tried; default 1. */
  readonly from?: number;
  /** The seed that found it last. It is tried first, which saves the search until a change of the code shifts it. */
  readonly foundBy?: number;
  /** Options of the run, for a bug that needs a rare coincidence of certain faults. */
  readonly options?: object;
}

/** A function that runs a seed and throws if something is wrong. */
export interface Scenario {
  /** The module, without its ending, and the function's name there. */
  readonly module: string;
  readonly name: string;
  /** The folder that `Bug.file` is in; default `lib`. */
  readonly folder?: string;
}

/** Puts each bug into a copy of the compiled code, and lets the run look for it. */
export function findBugs(t: Test, scenario: Scenario, bugs: readonly Bug[]): void {
  const { module, name, folder = 'lib' } = scenario;
  for (const bug of bugs) {
    t.test(bug.name, async (t) => {
      const copy = new ChangedCopy(testDir(t), [module]);
      for (const [from, to] of bug.change) copy.change(`${folder}/${bug.file}`, from, to);
      const run = (await copy.load<Record<string, (seed: number, options?: object) => unknown>>(module))[
        name
      ]!;
      await findSeed(t, bug, run);
    });
  }
}

/** Asserts that a seed fails, and resolves to it. */
export async function findSeed(
  t: Test,
  bug: Bug,
  run: (seed: number, options?: object) => unknown,
): Promise<number | null> {
  const { from = 1, within, foundBy } = bug;
  const seeds = Array.from({ length: within }, (_, i) => from + i);
  for (const seed of foundBy === undefined ? seeds : [foundBy, ...seeds]) {
    try {
      await run(seed, bug.options);
    } catch (error) {
      t.pass(`found with seed ${seed}: ${(error as Error).message}`);
      return seed;
    }
  }
  t.fail(`not found within ${within} seeds (${bug.seenIn})`);
  return null;
}
