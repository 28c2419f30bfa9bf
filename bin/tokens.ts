import { closeSync, fchmodSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { textOf } from '../lib/bytes/marked-text.ts';
import { ANONYMOUS } from '../lib/server/access/caller.ts';
import { newToken, parseAuthFile, readIdentities } from '../lib/server/access/identities.ts';
import { type Right, Rights } from '../protocol/constants.ts';
import { CordwoodError } from '../protocol/errors.ts';
import { UsageError } from './command-line/exit-codes.ts';
import { printLine } from './terminal/print.ts';

export interface TokenOptions {
  readonly rights?: string;
  readonly auth?: string;
  readonly json?: boolean;
}

/**
 * Creates a token and prints it on stdout alone, so that `cordwood token new ci > ci.token` writes only the token to
 * the file.
 */
export function printNewToken(name: string, options: TokenOptions): void {
  const rights = options.rights === undefined ? undefined : rightsOf(options.rights);
  const { token, digest } = tokenFor(name);
  const entry = { tokens: [digest], rights: rights ?? ['read'] };
  if (options.auth !== undefined) new EditedAuthFile(options.auth, true).addToken(name, digest, rights);
  if (options.json === true) {
    printLine(JSON.stringify({ name, token, entry }));
    return;
  }
  printLine(token);
  if (options.auth !== undefined) return;
  process.stderr.write(
    `For "users" in the --auth file:\n  ${JSON.stringify(name)}: ${JSON.stringify(entry)}\n`,
  );
}

/** `cordwood token rights` */
export function changeRights(name: string, list: string, { auth }: { readonly auth: string }): void {
  const rights = rightsOf(list);
  new EditedAuthFile(auth).setRights(name, rights);
  printLine(`${name}: ${rights.join(', ') || 'no rights'}`);
}

/** `cordwood token retire` */
export function retireTokens(name: string, { auth }: { readonly auth: string }): void {
  const count = new EditedAuthFile(auth).retireTokens(name);
  printLine(count === 0 ? `${name} has no older token` : `${name}: the older token is removed`);
}

/** @param list names with commas, or `none` */
function rightsOf(list: string): Right[] {
  if (list.trim() === 'none') return [];
  const rights = list
    .split(',')
    .map((right) => right.trim())
    .filter((right) => right !== '');
  const unknown = rights.find((right) => !Rights.includes(right as Right));
  if (unknown !== undefined)
    throw new UsageError(
      `--rights ${unknown}: there is no such right; rights are ${Rights.join(', ')}, or none`,
    );
  return rights as Right[];
}

function tokenFor(name: string): ReturnType<typeof newToken> {
  try {
    return newToken(name);
  } catch (error) {
    throw CordwoodError.is(error) ? new UsageError(error.message) : error;
  }
}

interface Entry {
  tokens?: string[];
  rights: readonly Right[];
}

interface Content {
  users?: Record<string, Entry>;
  anonymous?: { rights?: readonly Right[] };
}

/** An `--auth` file that commands change. All other content of the file is kept. */
class EditedAuthFile {
  readonly #path: string;
  readonly #content: Content;

  /**
   * @param mayBeNew create the file if it does not exist. In a new file, clients without a login may do everything, so
   * that a node that gets this file continues to serve all its clients.
   */
  constructor(path: string, mayBeNew = false) {
    this.#path = path;
    this.#content = read(path, mayBeNew);
  }

  /** Adds a token. If `rights` is undefined, the rights of the name do not change; a new name gets `read`. */
  addToken(name: string, digest: string, rights: readonly Right[] | undefined): void {
    const users = (this.#content.users ??= {});
    const old = Object.hasOwn(users, name) ? users[name] : undefined;
    const tokens = old?.tokens ?? [];
    if (tokens.length >= 2)
      throw new UsageError(
        `${name} has two tokens in ${this.#path}: remove the older one first, with "cordwood token retire ${name} --auth ${this.#path}"`,
      );
    users[name] = { ...old, tokens: [...tokens, digest], rights: rights ?? old?.rights ?? ['read'] };
    this.#write();
  }

  /** Removes all tokens of a name except the newest. Returns how many there were. */
  retireTokens(name: string): number {
    const entry = this.#entry(name);
    const tokens = entry.tokens ?? [];
    entry.tokens = tokens.slice(-1);
    this.#write();
    return tokens.length - entry.tokens.length;
  }

  /** Sets the rights of an existing name, or of clients without a login. */
  setRights(name: string, rights: readonly Right[]): void {
    if (name === ANONYMOUS) this.#content.anonymous = { ...this.#content.anonymous, rights };
    else this.#entry(name).rights = rights;
    this.#write();
  }

  #entry(name: string): Entry {
    const { users = {} } = this.#content;
    if (Object.hasOwn(users, name)) return users[name]!;
    throw new UsageError(
      `${this.#path} has no ${JSON.stringify(name)}: make a token with "cordwood token new"`,
    );
  }

  #write(): void {
    const text = `${JSON.stringify(this.#content, null, 2)}\n`;
    readIdentities(text);
    // Written in place, so that its owner and mode do not change: the user that runs a node must still be able to read
    // it.
    writeFileSync(this.#path, text);
  }
}

function read(path: string, mayBeNew: boolean): Content {
  let text: string;
  try {
    text = textOf(readFileSync(path));
  } catch (error) {
    if (!mayBeNew || (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    const file = openSync(path, 'wx', 0o600);
    fchmodSync(file, 0o600);
    closeSync(file);
    return { users: {}, anonymous: { rights: Rights } };
  }
  try {
    readIdentities(text);
  } catch (error) {
    throw CordwoodError.is(error) ? new UsageError(`${path} cannot be used: ${error.message}`) : error;
  }
  return parseAuthFile(text) as Content;
}
