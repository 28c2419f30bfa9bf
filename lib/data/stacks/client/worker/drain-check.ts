import type { PinningCalls } from '../../../../client/part-calls.ts';
import type { Attempt } from '../../../transactions/client/attempt.ts';
import { TransactionRunner } from '../../../transactions/client/transaction-runner.ts';
import { Stacks } from '../../operations.ts';
import { parseTakenName, type WorkerNames } from '../../worker-names.ts';
import { StackInTransaction } from '../stack-in-transaction.ts';

const PAGE_LENGTH = 16;

/**
 * Returns a check that resolves to true only if, at one moment, the stack was empty and no worker had a value in progress.
 *
 * Separate reads cannot show that, however often they are repeated: a value is taken before each read of the size, and its
 * handler pushes another and ends before each listing. So both reads use the view of a transaction. A view cannot list stacks
 * once it is behind the log, so the listing comes first, and opens it.
 */
export function drainCheck(
  calls: PinningCalls,
  names: WorkerNames,
): (signal: AbortSignal) => Promise<boolean> {
  const transactions = new TransactionRunner(calls, (attempt) => attempt);
  return async (signal) => {
    let last!: Attempt;
    const isDrained = await transactions.run<boolean>(
      async (attempt) => {
        last = attempt;
        // No condition covers the listing, so the attempt must not move to another view.
        attempt.unchecked++;
        if (await hasValueInProgress(attempt, names)) return false;
        return (await new StackInTransaction(attempt, names.stack).size()) === 0;
      },
      { signal },
    );
    return isDrained && !last.reader.isMixed;
  };
}

async function hasValueInProgress(attempt: Attempt, { stack, workersPrefix }: WorkerNames): Promise<boolean> {
  for (let after: string | undefined; ;) {
    const page = await attempt.read<{ readonly name: string }[]>(Stacks.list, {
      prefix: workersPrefix,
      after,
      limit: PAGE_LENGTH,
    });
    // An empty worker stack counts until it is dropped, so that the workers leave none behind.
    if (page.some(({ name }) => parseTakenName(name)?.stack === stack)) return true;
    if (page.length < PAGE_LENGTH) return false;
    after = page.at(-1)!.name;
  }
}
