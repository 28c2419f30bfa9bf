import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { UsageError } from './exit-codes.ts';

/** Refuses an argument of this process in which Node has replaced bytes that are not UTF-8 by U+FFFD. */
export function refuseOtherEncodings(args: readonly string[]): void {
  const at = args.findIndex((argument) => argument.includes('\ufffd'));
  if (at === -1 || arrivedAsUtf8()) return;
  throw new UsageError(
    `argument ${at + 1} is not UTF-8, or has the character U+FFFD that replaces such bytes. Nothing was done: ` +
      'convert it, as with iconv -t UTF-8, or pass a value as - on stdin',
  );
}

/** Only Linux shows the original bytes, and not behind npx, which has decoded them already. */
function arrivedAsUtf8(): boolean {
  if (process.env['npm_command'] === 'exec') return false;
  try {
    return isUtf8(readFileSync('/proc/self/cmdline'));
  } catch {
    return false;
  }
}
