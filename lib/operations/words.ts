import { isUtf8 } from 'node:buffer';
import { type Field, flag as flagField, wordOf } from '../../protocol/operations/fields.ts';
import type { Operation } from '../../protocol/operations/operation.ts';
import { nearName } from '../util/text.ts';
import { arrayOf, textValue, utf8Of } from './encoded-value.ts';
import {
  type Api,
  malformed,
  type OperationRequest,
  parseField,
  parseJson,
  parseKey,
  requestOf,
} from './operation-request.ts';
import { shellWords } from './shell-words.ts';

/* Operations as words: `map put users ann 5 --ttl 30s`. The command line, `cordwood nc` and RESP have the same ones. */

export type Word = string | Uint8Array;

export interface Argument {
  readonly field: Field;
  /** What messages call it. */
  readonly what: string;
  readonly isRequired: boolean;
  /** It takes all further words: several values, or in a short form the rest of the line. */
  readonly isRest: boolean;
}

export interface Syntax {
  readonly operation: Operation;
  readonly api: Api;
  /** The words that name the operation. */
  readonly words: readonly string[];
  readonly args: readonly Argument[];
  /** How many of them are required. */
  readonly required: number;
  /** By their flags: `--ttl`. */
  readonly options: ReadonlyMap<string, Field>;
}

function syntaxOf(operation: Operation, api: 'command' | 'line'): Syntax[] {
  const parts = operation[api]?.split(' ') ?? [];
  const args = parts.flatMap((part) => {
    const [, bracket, name, dots] = /^([<[])(\w+)(\.\.\.)?[>\]]$/.exec(part) ?? [];
    if (name === undefined) return [];
    const field = operation.takes.find((one) => one.name === name)!;
    const isRest = dots !== undefined || (api === 'line' && name === 'value');
    return [{ field, what: `the ${wordOf(field)}`, isRequired: bracket === '<', isRest }];
  });
  const others = operation.takes.filter(
    (field) => field.type !== 'values' && !args.some((arg) => arg.field === field),
  );
  const options = new Map(others.map((field) => [`--${wordOf(field)}`, field]));
  const words = parts.slice(0, parts.length - args.length);
  const required = args.filter(({ isRequired }) => isRequired).length;
  return parts.length === 0 ? [] : [{ operation, api, words, args, required, options }];
}

const byWords = (all: readonly Syntax[]): ReadonlyMap<string, Syntax> =>
  new Map(all.map((syntax) => [syntax.words.join(' '), syntax]));

/** The commands of some operations. */
export class Vocabulary {
  /** All operations that have words. */
  readonly commands: readonly Syntax[];
  /** The short forms of `cordwood nc`. */
  readonly shortLines: readonly Syntax[];
  readonly #commands: ReadonlyMap<string, Syntax>;
  readonly #shortLines: ReadonlyMap<string, Syntax>;
  /** The first words of the commands that have two. A program's data type may use one that is also a stack command. */
  readonly #groups: ReadonlySet<string>;

  constructor(operations: readonly Operation[]) {
    this.commands = operations.flatMap((operation) => syntaxOf(operation, 'command'));
    this.shortLines = operations.flatMap((operation) => syntaxOf(operation, 'line'));
    this.#commands = byWords(this.commands);
    this.#shortLines = byWords(this.shortLines);
    this.#groups = new Set(this.commands.flatMap(({ words }) => (words.length > 1 ? words[0]! : [])));
  }

  /** Returns the command that `words` begin with, in upper or lower case. */
  find(words: readonly Word[]): Syntax | undefined {
    const first = lowerCase(words[0]);
    const inGroup = this.#groups.has(first)
      ? this.#commands.get(`${first} ${lowerCase(words[1])}`)
      : undefined;
    return inGroup ?? this.#commands.get(first);
  }

  /**
   * Parses a line of `cordwood nc`, without its line break: a short form, or a command. A word with spaces in it is
   * written as a JSON string. Returns undefined if the line names no operation.
   *
   * @throws CordwoodError `MALFORMED`
   */
  parseLine(line: Buffer): OperationRequest | undefined {
    const [first, rest] = firstWordOf(line);
    const short = this.#shortLines.get(first);
    if (short !== undefined) return parseShortLine(short, first, rest);
    const syntax = this.find([first, firstWordOf(rest)[0]]);
    return syntax && parseWords(syntax, [first, ...splitWords(rest, Infinity)]);
  }

  /** Like `parseLine`, with the quoting of a shell. Short forms then take options, and no argument is the rest of the line. */
  parseShellLine(line: Buffer): OperationRequest | undefined {
    const words = shellWords(line);
    const short = this.#shortLines.get(lowerCase(words[0]));
    const syntax = short === undefined || isRestOfLine(short) ? (this.find(words) ?? short) : short;
    if (syntax === undefined || !isRestOfLine(syntax)) return syntax && parseWords(syntax, words);
    return parseWords({ ...syntax, args: syntax.args.map((arg) => ({ ...arg, isRest: false })) }, words);
  }

  /** Returns an option of this line's command that `parseLine` takes for a part of its value. */
  optionInValue(line: Buffer): string | undefined {
    if (!line.includes(' --')) return undefined;
    const short = this.#shortLines.get(firstWordOf(line)[0]);
    if (short === undefined || !isRestOfLine(short)) return undefined;
    const text = `${line.toString('latin1')} `;
    return flagsOf(short).find((flag) => text.includes(` ${flag} `) || text.includes(` ${flag}=`));
  }
}

/** Whether this is a short form whose last argument is the rest of the line, so that it takes no options. */
export function isRestOfLine({ api, args }: Syntax): boolean {
  return api === 'line' && args.some(({ isRest }) => isRest);
}

/** Returns all options that `parseWords` accepts for a command. */
export function flagsOf({ operation, options }: Syntax): string[] {
  const keys = operation.right === 'write' ? KEY_FLAGS : [];
  const json = operation.takes.some(({ type }) => type === 'value') ? ['--json-value'] : [];
  return [...new Set([...options.keys(), ...keys, ...json])];
}

export { wordOf };

/** Returns words and arguments as the help shows them: `counter add NAME [NUMBER]`. */
export function usageOf({ words, args }: Syntax): string {
  const shown = args.map(({ field, isRequired }) => {
    const word = wordOf(field).toUpperCase();
    return isRequired ? word : `[${word}]`;
  });
  return [...words, ...shown].join(' ');
}

export function usageWithOptions(syntax: Syntax): string {
  return [usageOf(syntax), ...[...syntax.options.keys()].map((flag) => `[${flag}]`)].join(' ');
}

function lowerCase(word: Word = ''): string {
  return word.length > 32 ? '' : (typeof word === 'string' ? word : utf8Of(word)).toLowerCase();
}

/**
 * Parses a command, with the words that name it. Required arguments are taken as they are, so a value may begin with
 * `--`. Options stand before or after them, and `--` ends the options. Besides its fields, a write takes `--key`, and one
 * with values `--json-value`.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function parseWords(syntax: Syntax, words: readonly Word[]): OperationRequest {
  const { operation, args, required } = syntax;
  const fields: Record<string, unknown> = {};
  const given: Word[] = [];
  const extras: Extras = {};
  let hasOptions = true;
  for (let i = syntax.words.length; i < words.length; i++) {
    const word = words[i]!;
    // As the last word, `--` is an argument if one is still missing.
    const isNeeded = i === words.length - 1 && given.length < required;
    if (hasOptions && syntax.api === 'command' && word.length === 2 && startsWithDashes(word) && !isNeeded) {
      hasOptions = false;
      continue;
    }
    const mayBeOption =
      hasOptions && startsWithDashes(word) && (given.length === 0 || given.length >= required);
    const [flag = '', inline] = mayBeOption ? textOf(word, 'an option').split(/=(.*)/s) : [];
    const field = syntax.options.get(flag);
    const next = (): string => {
      if (inline === undefined && ++i === words.length) throw malformed(`${flag} needs a value`);
      return inline ?? textOf(words[i]!, flag);
    };
    if (field?.type === 'value') extras.value = next();
    else if (field !== undefined)
      fields[field.name] = parseField(
        field,
        field.type === 'flag' ? (inline ?? '') : next(),
        flag,
        field.unit,
      );
    else if (KEY_FLAGS.includes(flag) && operation.right === 'write')
      extras.idempotencyKey = parseKey(next());
    else if (flag === '--json-value' && operation.takes.some(({ type }) => type === 'value'))
      extras.isJson = parseField(JSON_VALUE, inline ?? '', flag) as boolean;
    else if (!mayBeOption || given.length < (syntax.api === 'line' ? args.length : required))
      given.push(word);
    else throw unknownOption(syntax, flag);
  }
  if (given.length < required || (given.length > args.length && args.at(-1)?.isRest !== true))
    throw malformed(`usage: ${usageWithOptions(syntax)}`);
  return requestOfWords(syntax, given, fields, extras);
}

/** Both name the idempotency key. The key of a job is `--unique`. */
export const KEY_FLAGS: readonly string[] = ['--idempotency-key', '--key'];
const JSON_VALUE = flagField('jsonValue');

interface Extras {
  /** A value that was given as an option. */
  value?: string;
  isJson?: boolean;
  idempotencyKey?: string;
}

function requestOfWords(
  { operation, api, args }: Syntax,
  given: readonly Word[],
  fields: Record<string, unknown>,
  { value, isJson, idempotencyKey }: Extras,
): OperationRequest {
  const encode = (word: Word): Uint8Array => {
    const bytes = typeof word === 'string' ? Buffer.from(word) : word;
    return isJson === true ? parseJson(bytes, 'the value') : textValue(bytes);
  };
  if (value !== undefined) fields['value'] = encode(value);
  for (let i = 0; i < args.length && i < given.length; i++) {
    const { field, what, isRest } = args[i]!;
    const words = given.slice(i, isRest ? undefined : i + 1);
    if (field.type === 'value') addValues(fields, words.map(encode));
    else
      fields[field.name] = parseField(
        field,
        words.map((word) => textOf(word, what)).join(' '),
        what,
        field.unit,
      );
  }
  const request = requestOf(operation, fields, api, flagOf);
  return idempotencyKey === undefined ? request : { idempotencyKey, ...request };
}

/** Adds the field for the encoded values of an argument: `value` for one, `values` for several. */
export function addValues(fields: Record<string, unknown>, values: readonly Uint8Array[]): void {
  if (values.length === 1) fields['value'] = values[0];
  else fields['values'] = arrayOf(values);
}

export function flagOf(field: Field): string {
  return field.type === 'values' ? 'several values' : `--${wordOf(field)}`;
}

function startsWithDashes(word: Word): boolean {
  return typeof word === 'string' ? word.startsWith('--') : word[0] === 0x2d && word[1] === 0x2d;
}

function textOf(word: Word, what: string): string {
  if (typeof word === 'string') return word;
  if (!isUtf8(word)) throw malformed(`${what} is not UTF-8`);
  return utf8Of(word);
}

function unknownOption({ words, options }: Syntax, flag: string): Error {
  const meant = nearName(flag, [...options.keys()]);
  const hint = meant === undefined ? 'put -- before arguments that begin with --' : `did you mean ${meant}?`;
  return malformed(`${words.join(' ')} has no option ${flag.slice(0, 40)} (${hint})`);
}

const SPACE = 0x20;
const QUOTE = 0x22;

function parseShortLine(short: Syntax, first: string, rest: Buffer): OperationRequest {
  const restAt = short.args.findIndex(({ isRest }) => isRest);
  if (short.args[0]?.field.name === 'prefix' && /[^ "] +$/.test(rest.toString('latin1')))
    throw malformed('a space at the end may be part of the prefix: write the prefix in quotes');
  if (restAt === -1) return parseWords(short, [first, ...splitWords(rest, Infinity)]);
  const given = splitWords(rest, restAt);
  if (given.length < short.required) throw malformed(`usage: ${usageOf(short)}`);
  return requestOfWords(short, given, {}, {});
}

/** Returns the first word of a line in lower case, and what follows it. */
export function firstWordOf(line: Buffer): [word: string, rest: Buffer] {
  const start = skipBlanks(line, 0);
  let end = start;
  while (end < line.length && !isBlank(line[end]!)) end++;
  return [line.toString('latin1', start, Math.min(end, start + 40)).toLowerCase(), line.subarray(end)];
}

/** Splits a line at spaces. After `most` words, all that follows the next space is one more word, unchanged. */
function splitWords(line: Buffer, most: number): Word[] {
  const words: Word[] = [];
  let end = 0;
  while (words.length < most) {
    const start = skipBlanks(line, end);
    if (start === line.length) return words;
    if (line[start] === QUOTE) {
      for (end = start + 1; end < line.length && line[end] !== QUOTE;) end += line[end] === 0x5c ? 2 : 1;
      end = Math.min(end + 1, line.length);
      if (end < line.length && line[end] !== SPACE)
        throw malformed('a space is missing after a word in quotes');
      words.push(unquoted(line.subarray(start, end)));
      continue;
    }
    end = line.indexOf(SPACE, start);
    if (end === -1) end = line.length;
    words.push(line.subarray(start, end));
  }
  if (end < line.length) words.push(line.subarray(end + 1));
  return words;
}

function unquoted(word: Buffer): string {
  const text = textOf(word, 'a word in quotes');
  try {
    return JSON.parse(text) as string;
  } catch {
    throw malformed('a word in quotes is not a JSON string');
  }
}

function skipBlanks(line: Buffer, at: number): number {
  while (at < line.length && isBlank(line[at]!)) at++;
  return at;
}

function isBlank(byte: number): boolean {
  return byte === SPACE || byte === 0x09;
}
