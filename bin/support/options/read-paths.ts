import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import type { Command } from 'commander';
import { UsageError } from './exit-codes.ts';
import { unquoted } from '../../../lib/util/unquoted.ts';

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
  // The path may really have this name, and earlier versions have created such directories.
  if (existsSync(text)) return text;
  const plain = unquoted(text);
  const variable = VARIABLE.exec(plain)?.[0];
  if (variable !== undefined && !existsSync(plain))
    throw new UsageError(
      `${what}: nothing has replaced ${variable} in "${plain}": write the path itself, or create it first if that is its name`,
    );
  return /^~(?:[/\\]|$)/.test(plain) ? path.join(homedir(), plain.slice(1)) : plain;
}
