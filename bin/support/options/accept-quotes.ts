import type { Command } from 'commander';
import { unquoted } from '../../../lib/util/unquoted.ts';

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
