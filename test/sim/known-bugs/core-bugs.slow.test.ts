// @shares-process
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '../../support/tap.ts';
import * as sound from '../cores/core-chaos.ts';
import { root } from '../../support/root.ts';
import { testDir } from '../../support/test-dir.ts';
import { loadChanged } from '../support/changed-sources.ts';
import { replacedOnce } from './changed-copy.ts';
import { coreBugs } from './core-bugs.ts';
import { findSeed } from './find-bugs.ts';

const directory = testDir(t);
/** The seed that found each bug last. A change of the core shifts them, and `UPDATE_SEEDS=1` saves the new ones. */
const SEEDS_FILE = join(root, 'test', 'sim', 'known-bugs', 'core-bug-seeds.json');
const seeds = JSON.parse(readFileSync(SEEDS_FILE, 'utf8')) as Record<string, number>;

for (const [number, bug] of coreBugs.entries())
  t.test(bug.name, async (t) => {
    const plant = (file: string, source: string): string =>
      file === `lib/core/${bug.file}.ts`
        ? bug.change.reduce((code, [from, to]) => replacedOnce(code, from, to), source)
        : source;
    const code = "export * from './test/sim/cores/core-chaos.ts';";
    const faulty = await loadChanged<typeof sound>(code, join(directory, `${number}.mjs`), plant);
    const scenario = bug.needsRepairs === true ? 'coreRepairChaos' : 'coreChaos';
    const seed = await findSeed(t, { ...bug, foundBy: seeds[bug.name] ?? 1 }, faulty[scenario]);
    if (seed === null) return;
    t.doesNotThrow(() => sound[scenario](seed), 'the seed passes without the bug');
    seeds[bug.name] = seed;
    if (process.env['UPDATE_SEEDS'] !== undefined)
      writeFileSync(SEEDS_FILE, `${JSON.stringify(seeds, null, 2)}\n`);
  });
