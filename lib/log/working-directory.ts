import { existsSync, realpathSync } from 'node:fs';
import { CordwoodError } from '../../protocol/errors.ts';

/** The directory that `useInstead` was given. */
let substitute: string | null = null;

/**
 * Called before each start of a thread: Node asks for the working directory then, and ends the thread if there is none.
 * Fails if the directory this process works in has been removed, as deploy tools remove old releases.
 */
export function checkWorkingDirectory(): void {
  try {
    // Not `process.cwd()`, which returns the path it remembers from before.
    realpathSync.native('.');
  } catch (error) {
    if (substitute === null || !existsSync(substitute)) throw removedDirectory(error);
    process.chdir(substitute);
  }
}

/**
 * Makes the process change to `directory` if its own working directory has been removed. Use this only in a process
 * that runs nothing but Cordwood: relative paths of another program would lead to the wrong place.
 */
export function useInstead(directory: string): void {
  substitute = directory;
}

/** Whether the process may change to another directory, so that threads can start at any time. */
export function hasSubstitute(): boolean {
  return substitute !== null;
}

/** Wraps the system's error about a working directory that has been removed. */
export function removedDirectory(cause: unknown): CordwoodError {
  const message =
    'the working directory of this process has been removed: start it again from an existing directory';
  return new CordwoodError('BAD_OPTION', message, { cause });
}
