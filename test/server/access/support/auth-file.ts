import { mkdtempSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { Right } from '../../../../protocol/constants.ts';
import { newToken } from '../../../../lib/server/access/identities.ts';
import type { Ending } from '../../../support/ending.ts';
import type { Grant } from '../../../../lib/operations/grants.ts';

export interface UserEntry {
  tokens: string[];
  rights: Right[];
  connections?: number;
  requestsPerSecond?: number;
  bytesPerSecond?: number;
  namespace?: string | undefined;
  mayDropNamespaces?: boolean;
  only?: readonly Grant[] | undefined;
}

/** An `--auth` file in a directory of its own, and the tokens that were made for it. */
export class AuthFile {
  readonly path: string;
  readonly users: Record<string, UserEntry> = {};
  anonymous: Right[] = [];
  namespaces: Record<string, { maxBytes: number }> | undefined;
  strict: boolean | undefined;
  /** Every token of this file, to look for where none must be. */
  readonly tokens: string[] = [];

  constructor(t: Ending) {
    const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-auth-'));
    // On Windows, this fails while a server is reading the file.
    t.teardown(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }));
    this.path = path.join(directory, 'auth.json');
  }

  /** Adds a user, or another token for one. Returns the token; `write` puts it in force. */
  add(name: string, rights: Right[], connections?: number): string {
    const { token, digest } = newToken(name);
    this.tokens.push(token);
    const tokens = [...(this.users[name]?.tokens ?? []), digest];
    this.users[name] = { tokens, rights, ...(connections === undefined ? {} : { connections }) };
    return token;
  }

  write(): void {
    const { users, anonymous, namespaces, strict } = this;
    writeFileSync(this.path, JSON.stringify({ users, anonymous: { rights: anonymous }, namespaces, strict }));
  }
}
