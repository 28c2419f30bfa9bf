import path from 'node:path';
import { fileURLToPath } from 'node:url';

/** True if Node runs the TypeScript sources directly, false if it runs their compiled copies in build/. */
export const RUNS_SOURCES: boolean = path.extname(import.meta.url) === '.ts';

/**
 * Returns the URL at which a child process or thread can load a source file: the source itself or its compiled copy,
 * whichever this process runs.
 *
 * @param source a path relative to the repository, such as `lib/index.ts`
 */
export function moduleUrl(source: string): string {
  return new URL(`../../${RUNS_SOURCES ? source : source.replace(/\.ts$/, '.js')}`, import.meta.url).href;
}

/** Like `moduleUrl`, but returns a file path. */
export function modulePath(source: string): string {
  return fileURLToPath(moduleUrl(source));
}
