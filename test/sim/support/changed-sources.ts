import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type BuildOptions } from 'esbuild';
import { root } from '../../support/root.ts';

/**
 * Compiles the module `code` with the sources that it imports into `outfile`, and loads that. Each source goes through
 * `change` first. Paths are relative to the package.
 */
export async function loadChanged<Exports>(
  code: string,
  outfile: string,
  change: (file: string, source: string) => string,
  options: Pick<BuildOptions, 'alias'> = {},
): Promise<Exports> {
  await build({
    ...options,
    stdin: { contents: code, resolveDir: root },
    absWorkingDir: root,
    outfile,
    bundle: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    packages: 'external',
    logLevel: 'silent',
    // Test files are imported only for their effects.
    ignoreAnnotations: true,
    plugins: [
      {
        name: 'change',
        setup: (bundler) =>
          bundler.onLoad({ filter: /\.ts$/ }, ({ path }) => {
            const file = relative(root, path).replaceAll('\\', '/');
            return { contents: change(file, sourceOf(file)), loader: 'ts' };
          }),
      },
    ],
  });
  return (await import(pathToFileURL(outfile).href)) as Exports;
}

export function sourceOf(file: string): string {
  return readFileSync(join(root, file), 'utf8');
}
