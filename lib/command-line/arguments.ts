import type { Command, Option } from 'commander';
import { repeatedOption, unquoted } from '../util/text.ts';
import { UsageError } from './exit-codes.ts';
import { readSetting, Type, typeOf } from './setting-types.ts';

/*
 * Arguments often arrive in another form than the user meant: split at a space, still in quotes, empty because a variable
 * is not set, or with a `~` that no shell has replaced. `main.ts` repairs or refuses them before a command runs.
 */

/** Returns the options of a command and of its subcommands, each with its command. */
function optionsUnder(command: Command): (readonly [Option, Command])[] {
  return [
    ...command.options.map((option) => [option, command] as const),
    ...command.commands.flatMap(optionsUnder),
  ];
}

/** Returns the flags whose values are lists, in the command that `args` names. */
export function listFlags(program: Command, args: readonly string[]): string[] {
  const inner = program.commands.find((command) => command.name() === args[0]);
  if (inner !== undefined) return listFlags(inner, args.slice(1));
  return program.options.filter((option) => typeOf(option)?.isList === true).map(({ long }) => long!);
}

/**
 * Joins lists that were given in pieces: `--cluster a:1, b:2` arrives as two words, the first of which ends with a comma,
 * and `--cluster a:1 --cluster b:2` as two options, of which only the last would count. A node would then start a cluster
 * of its own.
 */
export function joinLists(args: readonly string[], lists: readonly string[]): string[] {
  const end = args.indexOf('--');
  // What follows is for another program.
  if (end >= 0) return [...joinLists(args.slice(0, end), lists), ...args.slice(end)];
  const joined: string[] = [];
  /** Where in `joined` the value of each list is. */
  const places = new Map<string, number>();
  for (let i = 0; i < args.length; i++) {
    const word = args[i]!;
    const [flag = ''] = word.split('=', 1);
    const isApart = flag === word;
    let value = isApart ? args[i + 1] : word.slice(flag.length + 1);
    if (!lists.includes(flag) || value === undefined) {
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
  for (const [option] of optionsUnder(command)) {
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
}

/** An option declares with these words in its help that each of its values counts. */
const REPEATABLE = 'can be repeated';

/** Refuses an option that is given twice with different values, of which only the last would count. */
export function refuseRepeats(program: Command): void {
  for (const [option, command] of optionsUnder(program)) {
    if (!option.required || option.variadic || option.description.includes(REPEATABLE)) continue;
    let first: string | undefined;
    command.on(`option:${option.name()}`, (text: string) => {
      // An empty part of a list has its own error.
      if ((first ??= text) !== text && text.trim() !== '') throw new UsageError(repeatedOption(option.long!));
    });
  }
}

/** For this option, an empty text means: list from the beginning. */
const AFTER = '--after';
/**
 * The value of a stack may be an empty text, an empty prefix matches every name, and the arguments of another program
 * are not checked.
 */
const ARGUMENTS_MAY_BE_EMPTY: ReadonlySet<string> = new Set(['value', 'prefix', 'args', 'program']);

/** These arguments take the value of `--backup-to`, often from its variable. */
const DESTINATIONS: ReadonlySet<string> = new Set(['backup', 'path']);

/**
 * Reads the options of a command by their types, and refuses empty options and arguments, before the command does anything. With
 * `--data "$DIR"` and no such variable, a node would write to the directory that it was started in.
 */
export function readSettings(command: Command): void {
  for (const option of command.options) {
    const [flag, name, type] = [option.long ?? option.flags, option.attributeName(), typeOf(option)];
    const given: unknown = command.getOptionValue(name);
    if (type !== undefined && typeof given === 'string')
      command.setOptionValueWithSource(
        name,
        readSetting(type, given, flag),
        command.getOptionValueSource(name),
      );
    else if (flag !== AFTER && isEmpty(given))
      throw new UsageError(`${flag} is empty: give it a value, or leave it out`);
  }
  for (const [i, argument] of command.registeredArguments.entries()) {
    const name = argument.name();
    const given: unknown = command.processedArgs[i];
    const what = argument.required ? `<${name}>` : `[${name}]`;
    if (!ARGUMENTS_MAY_BE_EMPTY.has(name) && isEmpty(given))
      throw new UsageError(`${what} is empty: give it a value`);
    if (DESTINATIONS.has(name) && typeof given === 'string')
      command.processedArgs[i] = readSetting(Type.destination, given, what);
  }
}

function isEmpty(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(isEmpty);
  return typeof value === 'string' && value.trim() === '';
}
