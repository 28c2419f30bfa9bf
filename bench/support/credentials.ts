import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { newToken } from '../../lib/server/access/identities.ts';

/** The options with which a client encrypts its connections and logs in. `ca` is a path. */
export interface Credentials {
  readonly tls?: { readonly ca: string };
  readonly token?: string;
}

/** Writes a file for `--auth` with one user, who may read and write. Returns its path, and the user's token. */
export function writeAuthFile(directory: string): { readonly file: string; readonly token: string } {
  const { token, digest } = newToken('bench');
  const file = path.join(directory, 'auth.json');
  writeFileSync(file, JSON.stringify({ users: { bench: { tokens: [digest], rights: ['read', 'write'] } } }));
  return { file, token };
}
