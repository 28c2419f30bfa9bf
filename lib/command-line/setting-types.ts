import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import type { Option } from 'commander';
import { misplacedSecret, secretIn } from '../util/secrets.ts';
import { unquoted } from '../util/text.ts';
import { UsageError } from './exit-codes.ts';

/** How a kind of setting is read, from a flag or from a variable. */
export interface SettingType {
  /** Returns the text that a shell would have passed. `what` names the flag or variable in errors. */
  readonly read: (text: string, what: string) => string;
  /** The value is separated by commas, and may be given in pieces. */
  readonly isList?: true;
  /** An empty text has a meaning. */
  readonly mayBeEmpty?: true;
  /** The value is or contains a secret. Every other type refuses one. */
  readonly takesSecret?: true;
}

/** The types of settings. None is for users' data, such as a value or the name of a stack, which stays as it is. */
export const Type: Readonly<
  Record<'text' | 'list' | 'path' | 'optionalPath' | 'destination' | 'clusterName' | 'secret', SettingType>
> = {
  text: { read: unquoted },
  list: { read: unquoted, isList: true },
  path: { read: pathOf },
  optionalPath: { read: pathOf, mayBeEmpty: true },
  // A quoted URL is never a path, although an earlier version may have created a directory with that name.
  destination: { read: (text, what) => (text.includes('://') ? unquoted(text) : pathOf(text, what)) },
  clusterName: { read: unquoted, mayBeEmpty: true },
  secret: { read: unquoted, takesSecret: true },
};

/** The placeholder of a flag declares its type. */
const BY_PLACEHOLDER: ReadonlyMap<string, SettingType> = new Map([
  ['host', Type.text],
  ['host:port', Type.text],
  ['list', Type.list],
  ['networks', Type.list],
  ['ids', Type.list],
  ['id=name,...', Type.list],
  ['role[:name]', Type.text],
  ['file', Type.path],
  ['dir', Type.path],
  ['url', Type.destination],
  ['backup', Type.destination],
  ['cluster', Type.clusterName],
  ['redis-url', Type.secret],
]);

/** Returns the type of a flag; undefined for a switch, for users' data, and for a number, which has a parser of its own. */
export function typeOf({ flags }: Option): SettingType | undefined {
  return BY_PLACEHOLDER.get(/<(.*)>$/.exec(flags)?.[1] ?? '');
}

/**
 * Reads the text of a flag or variable by its type.
 *
 * @throws UsageError
 */
export function readSetting(type: SettingType, text: string, what: string): string {
  const secret = type.takesSecret === true ? null : secretIn(text);
  if (secret !== null) throw new UsageError(`${what} ${misplacedSecret(secret)}`);
  const value = text.trim() === '' ? '' : type.read(text, what);
  // It comes from a variable that is not set. With `--addr "$ADDR"`, a push would go to the cluster on the default ports.
  if (value === '' && type.mayBeEmpty !== true)
    throw new UsageError(
      `${what} is empty: give it a value, or ${what.startsWith('-') ? 'leave it out' : 'unset it'}`,
    );
  return value;
}

/** `$DATA`, `${DATA}`, `$(DATA)` and `%DATA%`. */
const VARIABLE = /\$(?:[a-z_]\w*|\{\w+\}|\(\w+\))|%[a-z_]\w*%/i;

/**
 * In `--data=~/data`, no shell replaces the `~`. A node would store its data in a directory with that name, and would find no
 * data when it is started in another way.
 */
export function pathOf(text: string, what: string): string {
  // A directory with data may really have this name.
  if (existsSync(text)) return text;
  const plain = unquoted(text);
  const variable = VARIABLE.exec(plain)?.[0];
  if (variable !== undefined && !existsSync(plain))
    throw new UsageError(
      `${what}: ${variable} was not expanded in "${plain}": specify the full path, or create the path first if you mean that literal name`,
    );
  return /^~(?:[/\\]|$)/.test(plain) ? path.join(homedir(), plain.slice(1)) : plain;
}

/** Parses the variable `name` of an option that has no value, after `readSetting`. */
export function switchOf(text: string, name: string): boolean {
  const word = text.toLowerCase();
  if (['1', 'true', 'yes', 'on'].includes(word)) return true;
  if (['0', 'false', 'no', 'off'].includes(word)) return false;
  throw new UsageError(`${name} must be true or false, not "${text}"`);
}
