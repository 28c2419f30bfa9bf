import { Argument, type Command, Option } from 'commander';
import type { Field } from '../../protocol/machines/fields.ts';
import type { Operation, Table } from '../../protocol/machines/operation.ts';
import { parseField, viewOf } from '../../lib/operations/operation-request.ts';
import { COMMANDS, type Syntax, wordOf } from '../../lib/operations/words.ts';
import { clusterOptions, idempotencyKey } from '../command-line/cluster-options.ts';
import { asUsage } from '../command-line/exit-codes.ts';
import { warnIfShort } from '../command-line/numbers.ts';
import type { OperationOptions } from './run-command.ts';

/* The commands of the tables of operations. */

/** Adds the command that begins with `word`, with its subcommands if it has any. Returns it. */
export function registerWord(program: Command, word: string, { group }: Table): Command {
  const parent =
    group === undefined ? program : program.command(word).summary(group.summary).description(group.help);
  for (const syntax of COMMANDS) if (syntax.words[0] === word) registerOperation(parent, syntax);
  return parent;
}

function registerOperation(parent: Command, syntax: Syntax): void {
  const { operation, words, args, options } = syntax;
  const { summary, right, takes, answered, at } = operation;
  const command = parent.command(words.at(-1)!).summary(summary).description(descriptionOf(operation));
  for (const { field, what, isRequired, isRest } of args) {
    const word = `${wordOf(field)}${isRest ? '...' : ''}`;
    const argument = new Argument(isRequired ? `<${word}>` : `[${word}]`, helpOf(field));
    if (field.choices !== undefined) argument.choices(field.choices);
    else if (!['text', 'value'].includes(field.type)) argument.argParser(parserOf(field, what));
    command.addArgument(argument);
  }
  const named = [...options].map(([flag, field]) => {
    const option = new Option(`${flag}${placeholderOf(field)}`, helpOf(field));
    if (!['flag', 'value'].includes(field.type)) option.argParser(parserOf(field, flag));
    command.addOption(option);
    return [field.name, option.attributeName()] as const;
  });
  if (takes.some(({ type }) => type === 'value'))
    command.option('--json-value', 'parse values as JSON: numbers, lists, objects, …');
  if (viewOf(operation, 'command').only === 'value' && answered.some(({ type }) => type === 'value'))
    command.option('--raw', 'print no newline after the value');
  if (right === 'write')
    command.option(
      '--key <text>',
      'idempotency key: a command repeated with the same key runs only once',
      idempotencyKey,
    );
  if (at?.command?.isOneObject === true) command.option('--json-lines', 'print a line of JSON for each item');
  clusterOptions(command).action(async () => {
    const given = command.opts<OperationOptions & Record<string, unknown>>();
    const entries = [
      ...args.map(({ field }, i) => [field.name, command.processedArgs[i] as unknown] as const),
      ...named.map(([name, attribute]) => [name, given[attribute]] as const),
    ];
    const fields = Object.fromEntries(entries.filter(([, content]) => content !== undefined));
    await (await import('./run-command.ts')).runCommand(operation, fields, given);
  });
}

function descriptionOf(operation: Operation): string {
  const { summary, lists, text, notFound, empty, takes } = operation;
  // `print the value` becomes `Prints the value.`
  const {
    help = summary.replace(
      /^(.)(\w*)(.*)/,
      (_, first: string, verb, rest) => `${first.toUpperCase()}${verb}s${rest}.`,
    ),
  } = operation;
  const sentences = [help];
  if (lists !== undefined && typeof text === 'string' && text.includes('\t'))
    sentences.push(`Tab-separated columns: ${text.match(/\w+/g)!.join(', ')}.`);
  const inCapitals = (_: string, name: string): string =>
    wordOf(takes.find((field) => field.name === name)!).toUpperCase();
  const reasons = [empty ?? [], notFound ?? []]
    .flat()
    .join(', or ')
    .replace(/\{(\w+)\}/g, inCapitals);
  if (reasons !== '' && !/exit status/i.test(help)) sentences.push(`Exit status 1 if ${reasons}.`);
  return sentences.join(' ');
}

function helpOf({ type, help, fallback }: Field): string {
  const text = help ?? (type === 'value' ? 'text, or - to read stdin' : '');
  return fallback === undefined ? text : `${text} (default: ${String(fallback)})`;
}

function placeholderOf({ type, unit }: Field): string {
  if (type === 'flag') return '';
  if (type === 'time') return unit === 's' ? ' <seconds>' : ' <ms>';
  return ` <${type === 'integer' ? 'n' : type === 'lock' ? 'lock' : type === 'data' ? 'json' : 'text'}>`;
}

function parserOf(field: Field, what: string): (text: string) => unknown {
  const limited = field.name === 'limit' ? { ...field, min: 1 } : field;
  return (text) => {
    const content = asUsage(() => parseField(limited, text, what, field.unit));
    // Something that lasts for 30 ms was probably meant to last for 30 s.
    if (field.type === 'time' && field.unit === undefined && field.min > 0)
      warnIfShort(what, text, content as number);
    return content;
  };
}
