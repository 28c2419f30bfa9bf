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
  const mails = (): number => output().split('mails ann.').length - 1;

  await until(
    () => `a mail: ${errors()}`,
    () => mails() > 0,
  );
  await until('each replica to pop', () => replicas.every((one) => one.stdout().startsWith('birch\n')));
  // One that works, so that its next job must go to another.
  const busy = replicas.findIndex((one) => one.stdout().includes('mails ann.'));
  await killAll([replicas[busy]!]);
  const before = mails();
  await until('two more from the others', () => mails() >= before + 2);
  const [, line] = replicas[busy]!.stdout().split('\n');
  replicas[busy] = run();
  await until('the same replica to work again', () => replicas[busy]!.stdout().includes(line!));
  replicas[busy].child.kill('SIGTERM');
  t.equal((await replicas[busy].finished).code, 0, 'SIGTERM closes a replica');
  // On a busy host, a start may take long enough to be reported, by that replica or by one that waits for it.
  const slowStart = /^.*\[CORDWOOD_(START_WAITS|QUORUM_UNREACHABLE)\].*\n(\(Use `node.*\n)?/gm;
  t.equal(errors().replace(slowStart, ''), '', 'no replica has complained');
  await killAll(replicas);
}
