import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import type { Command } from 'commander';
import { unquoted } from '../util/text.ts';
import { UsageError } from './exit-codes.ts';

/*
 * Arguments often arrive in another form than the user meant: split at a space, still in quotes, empty because a variable
 * is not set, or with a `~` that no shell has replaced. `main.ts` repairs or refuses them before a command runs.
 */

/** Options whose value is a comma-separated list. */
const LISTS: ReadonlySet<string> = new Set([
  '--cluster',
  '--addr',
  '--voters',
  '--learners',
  '--proxy-from',
  '--rights',
]);

/**
 * Joins lists that were given in pieces: `--cluster a:1, b:2` arrives as two words, the first of which ends with a comma,
 * and `--cluster a:1 --cluster b:2` as two options, of which only the last would count. A node would then start a cluster
 * of its own.
 */
export function joinLists(args: readonly string[]): string[] {
  const end = args.indexOf('--');
  // What follows is for another program.
  if (end >= 0) return [...joinLists(args.slice(0, end)), ...args.slice(end)];
  const joined: string[] = [];
  /** Where in `joined` the value of each list is. */
  const places = new Map<string, number>();
  for (let i = 0; i < args.length; i++) {
    const word = args[i]!;
    const [flag = ''] = word.split('=', 1);
    const isApart = flag === word;
    let value = isApart ? args[i + 1] : word.slice(flag.length + 1);
    if (!LISTS.has(flag) || value === undefined) {
      joined.push(word);
      continue;
    }
    if (isApart) i++;
    while (value.endsWith(',') && args[i + 1]?.startsWith('-') === false) value += args[++i]!;
    const place = places.get(flag);
    // An empty value is refused, so it must not disappear in a list.
    if (place !== undefined && value.trim() !== '')
      joined[place] = `${joined[place]!.replace(/,\s*$/, '')},${value}`;
    else {
      joined.push(...(isApart ? [flag, value] : [`${flag}=${value}`]));
      places.set(flag, joined.length - 1);
    }
  }
  return joined;
}

/**
 * Lets numbers, choices and other options with their own parser be in quotes, unless the quotes are part of the value.
 */
export function acceptQuotes(command: Command): void {
  for (const option of command.options) {
    const { parseArg } = option;
    if (parseArg === undefined) continue;
    option.argParser((text: string, previous: unknown): unknown => {
      const plain = unquoted(text);
      if (plain === text) return parseArg(text, previous);
      try {
        return parseArg(text, previous);
      } catch {
        return parseArg(plain, previous);
      }
    });
  }
  for (const each of command.commands) acceptQuotes(each);
}

/** For these options, an empty text has a meaning: list from the beginning; a cluster without a name. */
export const MAY_BE_EMPTY: ReadonlySet<string> = new Set([
  '--after',
  '--cluster-name',
  '--former-cluster-name',
]);
/**
 * The value of a stack may be an empty text, an empty prefix matches every name, and the arguments of another program
 * are not checked.
 */
const ARGUMENTS_MAY_BE_EMPTY: ReadonlySet<string> = new Set(['value', 'prefix', 'args', 'program']);

/**
 * Refuses empty options and arguments before a command does anything. They come from variables that are not set: with
 * `--addr "$ADDR"`, a push would go to the cluster on the default ports, and with `--data "$DIR"`, a node would write
 * to the directory it was started in.
 */
export function refuseEmpty(command: Command): void {
  for (const option of command.options) {
    const flag = option.long ?? option.flags;
    if (MAY_BE_EMPTY.has(flag) || !isEmpty(command.getOptionValue(option.attributeName()))) continue;
    throw new UsageError(`${flag} is empty: give it a value, or leave it out`);
  }
  for (const [i, argument] of command.registeredArguments.entries()) {
    const name = argument.name();
    if (ARGUMENTS_MAY_BE_EMPTY.has(name) || !isEmpty(command.processedArgs[i])) continue;
    throw new UsageError(`${argument.required ? `<${name}>` : `[${name}]`} is empty: give it a value`);
  }
}

function isEmpty(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(isEmpty);
  return typeof value === 'string' && value.trim() === '';
}

const IS_PATH = /<(?:dir|file)>$/;
/** `$DATA`, `${DATA}`, `$(DATA)` and `%DATA%`. */
const VARIABLE = /\$(?:[a-z_]\w*|\{\w+\}|\(\w+\))|%[a-z_]\w*%/i;

/**
 * Converts the options of a command that are paths to the form that a shell would have passed. In `--data=~/data`, no
 * shell replaces the `~`, and in the settings files of containers and services, quotes are not removed. A node would
 * store its data in a directory with that name, and would find no data when it is started in another way.
 */
export function readPaths(command: Command): void {
  for (const option of command.options) {
    const name = option.attributeName();
    const given: unknown = command.getOptionValue(name);
    if (!IS_PATH.test(option.flags) || typeof given !== 'string') continue;
    const meant = pathOf(given, option.long!);
    if (meant !== given) command.setOptionValueWithSource(name, meant, command.getOptionValueSource(name));
  }
}

/** @param what the name of the option or variable, for the error */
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

/** Parses the variable `name` of an option that has no value. */
export function switchOf(text: string, name: string): boolean {
  const word = unquoted(text).toLowerCase();
  if (['1', 'true', 'yes', 'on'].includes(word)) return true;
  if (['0', 'false', 'no', 'off'].includes(word)) return false;
  throw new UsageError(`${name} must be true or false, not "${text}"`);
}
