import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { installed } from './peer-process.ts';

/** The directory in which Debian's packages install Go sources. */
const GO_SOURCES = '/usr/share/gocode';

/** Whether a program that imports `packages` can be built. */
export function canBuildGo(...packages: readonly string[]): boolean {
  return installed('go') !== null && packages.every((name) => existsSync(path.join(GO_SOURCES, 'src', name)));
}

/** Builds `bench/peers/<name>.go` into `directory` and returns the path of the program. */
export function buildGo(name: string, directory: string): string {
  const program = path.join(directory, path.basename(name));
  // The source is in the checkout, not in dist/bench/peers.
  const source = fileURLToPath(new URL(`../../../bench/peers/${name}.go`, import.meta.url));
  execFileSync(installed('go') ?? 'go', ['build', '-o', program, source], {
    env: {
      ...process.env,
      GO111MODULE: 'off',
      GOPATH: GO_SOURCES,
      GOFLAGS: '',
      GOCACHE: process.env['GOCACHE'] ?? path.join(directory, 'go'),
    },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  return program;
}
