import { createInterface } from 'node:readline/promises';
import { UsageError } from './exit-codes.ts';

/** Asks the person at the terminal. */
export async function confirm(question: string): Promise<boolean> {
  if (!process.stdin.isTTY)
    throw new UsageError('cannot ask for confirmation because stdin is not a terminal: use --yes');
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    return (await terminal.question(`${question} Type yes: `)).trim() === 'yes';
  } catch (error) {
    if ((error as Error).name !== 'AbortError') throw error;
    // Ctrl-C and Ctrl-D mean no, but leave the cursor after the question.
    process.stderr.write('\n');
    return false;
  } finally {
    terminal.close();
  }
}
