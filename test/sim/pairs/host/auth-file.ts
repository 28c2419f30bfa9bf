import { createHash } from 'node:crypto';
import fs from 'node:fs/promises';
import type { Replacements } from './replacements.ts';

const RIGHTS = ['metrics', 'read', 'write', 'backup', 'admin'];

/** The `--auth` file of all nodes, which exists only in memory. Programs log in; callers without a token may do as much. */
export class AuthFile {
  readonly path = 'simulated-auth.json';
  /** `maxBytes` by namespace. */
  quotas: Readonly<Record<string, number>> = {};
  /** The number of the token that the nodes accept, and of the one that programs have been given. */
  accepted = 1;
  given = 1;

  constructor(replace: Replacements) {
    const { open } = fs;
    const handle = (bytes: Buffer): object => ({
      stat: () => Promise.resolve({ isFile: () => true, size: bytes.length, mode: 0o600 }),
      readFile: () => Promise.resolve(bytes),
      close: () => Promise.resolve(),
    });
    replace.in(fs, {
      open: (...inputs: Parameters<typeof open>) =>
        inputs[0] === this.path ? Promise.resolve(handle(Buffer.from(this.#text))) : open(...inputs),
    });
  }

  /** For the option `token`. */
  readonly token = (): string => tokenOf(this.given);

  get #text(): string {
    const hash = createHash('sha256').update(tokenOf(this.accepted)).digest('hex');
    return JSON.stringify({
      anonymous: { rights: RIGHTS },
      users: { app: { tokens: [`sha256:${hash}`], rights: RIGHTS } },
      namespaces: Object.fromEntries(
        Object.entries(this.quotas).map(([name, maxBytes]) => [name, { maxBytes }]),
      ),
    });
  }
}

function tokenOf(number: number): string {
  return `cw_app_${String(number).padStart(48, '0')}`;
}
