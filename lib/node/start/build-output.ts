import { existsSync, realpathSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from '../../util/logger.ts';

/** Directories that a framework or package manager replaces as a whole. */
const TOOL_DIRECTORIES: ReadonlySet<string> = new Set([
  '.angular',
  '.astro',
  '.netlify',
  '.next',
  '.nitro',
  '.nuxt',
  '.output',
  '.parcel-cache',
  '.serverless',
  '.svelte-kit',
  '.turbo',
  '.vercel',
  '.webpack',
  'dist',
  'node_modules',
]);
/** These names have other uses, such as `/home/build`, so they count only beside a project file. */
const PROJECT_DIRECTORIES: ReadonlySet<string> = new Set(['build', 'out']);
const PROJECT_FILES = ['package.json', 'tsconfig.json', 'node_modules'];

/** Returns the build output directory that is or contains `dataDir`, after resolving symbolic links; null if there is none. */
export function buildOutputAround(dataDir: string): string | null {
  for (let at = resolveLinks(dataDir); at !== path.dirname(at); at = path.dirname(at)) {
    const name = path.basename(at);
    const isBeside = (file: string): boolean => existsSync(path.join(at, '..', file));
    if (TOOL_DIRECTORIES.has(name) || (PROJECT_DIRECTORIES.has(name) && PROJECT_FILES.some(isBeside)))
      return at;
  }
  return null;
}

/** Only warns, because the name of a directory is no proof that it will be deleted. */
export function warnOfBuildOutput(dataDir: string, logger: Logger): void {
  const output = buildOutputAround(dataDir);
  if (output === null) return;
  logger.warn(
    { code: 'BUILD_OUTPUT', dataDir, needsOperator: true },
    `the data directory ${dataDir} is inside the build output ${output}, so the next build or installation may delete ` +
      'all data. Stop the nodes, move the data to a persistent location, and set dataDir (or --data) to its absolute path',
  );
}

function resolveLinks(directory: string): string {
  try {
    return realpathSync(directory);
  } catch {
    // A transient I/O error in this check must not prevent the node from starting.
    return path.resolve(directory);
  }
}
