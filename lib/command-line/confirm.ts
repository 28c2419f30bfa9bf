import { createInterface } from 'node:readline/promises';
import { UsageError } from './exit-codes.ts';

/** Asks the person at the terminal. */
export async function confirm(prompt: string): Promise<boolean> {
  if (!process.stdin.isTTY)
    throw new UsageError('cannot ask for confirmation because stdin is not a terminal: use --yes');
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    // oxlint-disable-next-line cordwood/words -- Node's name
    return (await terminal.question(`${prompt} Type yes: `)).trim() === 'yes';
  } catch (error) {
    if ((error as Error).name !== 'AbortError') throw error;
    // Ctrl-C and Ctrl-D mean no, but leave the cursor after the prompt.
    process.stderr.write('\n');
    return false;
  } finally {
    terminal.close();
  }
}
