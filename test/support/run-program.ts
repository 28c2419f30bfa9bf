import { spawn, type ChildProcess } from 'node:child_process';
import path from 'node:path';
import { distDirectory } from './built.ts';
import { modulePath, RUNS_SOURCES } from './module-path.ts';

/** The path of the `cordwood` command that users install. A test that runs from the sources needs no build, and starts them. */
export const PROGRAM: string = RUNS_SOURCES
  ? modulePath('bin/cordwood.ts')
  : path.join(distDirectory(), 'bin/cordwood.js');

export interface Finished {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

const running = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/** Kills `child` with this process, so that a test that ends badly leaves nothing behind. */
export function killAtExit(child: ChildProcess): void {
  running.add(child);
  child.once('exit', () => running.delete(child));
}

/** A program that runs; `finished` resolves at its end. */
export interface Running {
  readonly child: ChildProcess;
  readonly finished: Promise<Finished>;
  /** What it has printed so far. */
  stdout(): string;
  stderr(): string;
}

/** Where a program runs. */
export interface Place {
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  /** A file descriptor that gets the output instead of `Finished.stdout`. */
  readonly stdout?: number;
}

export function start(program: string, args: readonly string[], place: Place = {}): Running {
  const { cwd, env, stdout: target } = place;
  const child = spawn(program, args, { cwd, env, stdio: ['pipe', target ?? 'pipe', 'pipe'] });
  killAtExit(child);
  let stdout = '';
  let stderr = '';
  child.stdout?.setEncoding('utf8').on('data', (text: string) => (stdout += text));
  child.stderr!.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  // A program may end before it has read its input.
  child.stdin!.on('error', () => {});
  const finished = new Promise<Finished>((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code) => resolve({ code, stdout, stderr }));
  });
  return { child, finished, stdout: () => stdout, stderr: () => stderr };
}

/** Runs the `cordwood` command in a process of its own, to its end. */
export function cordwood(
  args: readonly string[],
  input: string | Uint8Array = '',
  place: Place = {},
): Promise<Finished> {
  const { child, finished } = start(process.execPath, [PROGRAM, ...args], place);
  child.stdin!.end(input);
  return finished;
}

/** Runs any program to its end. Its exit code is null if it is not there. */
export async function run(
  program: string,
  args: readonly string[],
  input: string | Uint8Array = '',
): Promise<Finished> {
  try {
    const { child, finished } = start(program, args);
    child.stdin!.end(input);
    return await finished;
  } catch (error) {
    return { code: null, stdout: '', stderr: (error as Error).message };
  }
}
