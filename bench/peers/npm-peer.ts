import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';

/** The packages for comparison have their own package.json, which is in the checkout, not in dist/bench/peers. */
const PEERS = new URL('../../../bench/peers/', import.meta.url);

/** Returns the path of a file in an npm package for comparison; null if these packages are not installed. */
export function npmPeer(file: string): string | null {
  const found = fileURLToPath(new URL(`node_modules/${file}`, PEERS));
  return existsSync(found) ? found : null;
}

export const NOT_INSTALLED = 'not installed (npm ci --prefix bench/peers)';

/** Loads a package for comparison. */
export const requirePeer: (name: string) => unknown = createRequire(PEERS);
