import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Test } from 'tap';
import { type Running, start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { fences, savedAs } from './fences.ts';

export async function killAll(programs: readonly Running[]): Promise<void> {
  for (const { child } of programs) child.kill('SIGKILL');
  await Promise.all(programs.map(({ finished }) => finished));
}

/** Runs the README's embedded example, in a directory that has the package. */
export async function runReadmeReplicas(t: Test, cwd: string): Promise<void> {
  const program = fences('README.md').find((block) => savedAs(block) !== undefined);
  const file = savedAs(program!)!;
  writeFileSync(path.join(cwd, file), program!.code);
  const run = (): Running => start(process.execPath, [file], { cwd });
  const replicas = [run(), run(), run()];
  t.teardown(() => killAll(replicas));
  const output = (): string => replicas.map((one) => one.stdout()).join('');
  const errors = (): string => replicas.map((one) => one.stderr()).join('');
  const lines = (replica: Running): string[] => replica.stdout().split('\n').slice(0, -1);

  await until(
    () => `each replica to finish a value: ${errors()}`,
    () => replicas.every((one) => one.stdout().includes(' finishes ')),
  );
  // The kill follows a new "takes", so it interrupts a handler.
  const busy = 0;
  const before = lines(replicas[busy]!).length;
  await until('the replica to take another value', () => {
    const now = lines(replicas[busy]!);
    return now.length > before && now.at(-1)!.includes(' takes ');
  });
  await killAll([replicas[busy]!]);
  const last = lines(replicas[busy]!).at(-1)!;
  t.match(last, / takes /, 'the replica died with an unfinished value');
  const [name, value] = last.split(' takes ');
  await until(
    () => `another replica to finish ${value}: ${output()}${errors()}`,
    () => replicas.slice(1).some((one) => one.stdout().includes(` finishes ${value}\n`)),
  );
  replicas[busy] = run();
  await until('the same replica to work again', () => replicas[busy]!.stdout().includes(`${name} takes `));
  // The names of its first start would look like duplicates.
  await until('a value with a new name', () => output().includes(` piece ${replicas[busy]!.child.pid}.`));
  replicas[busy].child.kill('SIGTERM');
  t.equal((await replicas[busy].finished).code, 0, 'SIGTERM closes a replica');
  // On a busy host, a start may take long enough to be reported, by that replica or by one that waits for it.
  const slowStart = /^.*\[CORDWOOD_(START_WAITS|QUORUM_UNREACHABLE)\].*\n(\(Use `node.*\n)?/gm;
  t.equal(errors().replace(slowStart, ''), '', 'no replica has complained');
  await killAll(replicas);
}
