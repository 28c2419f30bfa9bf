import assert from 'node:assert/strict';
import { importAll } from '../../support/import-all.ts';
import { events } from './events.ts';
import type { Pair } from './pair-run.ts';
import type { Workload } from './workload.ts';

let pairs: Promise<Pair[]> | undefined;

/** Returns every workload of any file `test/…/x.workload.ts` with every event. */
export function allPairs(): Promise<Pair[]> {
  return (pairs ??= importAll<{ workloads: readonly Workload[] }>('workload').then((files) =>
    files.flatMap(({ workloads }) => workloads.flatMap(pairsOf)),
  ));
}

function pairsOf(workload: Workload): Pair[] {
  const excluded = Object.keys(workload.excludes ?? {});
  const met = events.filter(({ name }) => !excluded.includes(name));
  assert.equal(met.length + excluded.length, events.length, `${workload.name} excludes an unknown event`);
  return [...met, ...(workload.ownEvents ?? [])]
    .filter(({ embedsPrograms }) => embedsPrograms !== true || workload.canEmbed === true)
    .map((event) => ({ workload, event }));
}
