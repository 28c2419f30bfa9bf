import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { Client } from '../../lib/client.ts';
import { COMMAND } from './cluster.ts';

/** What a benchmark needs of a built checkout. */
export interface Checkout {
  /** Its `cordwood.js`. */
  readonly command: string;
  connect(addresses: readonly string[]): Promise<Client>;
}

/** Loads the checkout in `directory`; null: this one. */
export async function loadCheckout(directory: string | null): Promise<Checkout> {
  const built = (file: string): string => path.resolve(directory!, 'dist', file);
  const library =
    directory === null
      ? { Client }
      : ((await import(pathToFileURL(built('lib/client/index.js')).href)) as { Client: typeof Client });
  return {
    command: directory === null ? COMMAND : built('bin/cordwood.js'),
    connect: (addresses) => library.Client.connect({ addresses, timeoutMs: 30_000 }),
  };
}

/** The name of another checkout in tables. */
export function nameOfCheckout(directory: string): string {
  return path.basename(path.resolve(directory));
}
