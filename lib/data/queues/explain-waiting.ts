import type { Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import { printError } from '../../command-line/print.ts';
import { runOperation } from '../../operations/run-operation.ts';
import { pause, systemRuntime } from '../../util/runtime.ts';
import { Queues } from './operations.ts';

const POLL_MS = 1000;

/**
 * Says on stderr why `queue work --until-empty` neither runs a job nor exits, once for each new reason, until `signal` aborts.
 *
 * @param activity returns null while a program runs, and otherwise a number that changes with each job
 */
export async function explainWaiting(
  client: Client,
  name: string,
  activity: () => number | null,
  signal: AbortSignal,
): Promise<void> {
  const asked = { operation: Queues.stats, fields: { name, details: true } };
  for (let said: string | null = null; !signal.aborted;) {
    const before = activity();
    await pause(systemRuntime, POLL_MS, signal);
    if (before === null || before !== activity()) continue;
    // The worker makes the same query, and reports an error that lasts.
    const page = await runOperation(client, asked, { signal, timeoutMs: client.defaultTimeoutMs }).catch(
      () => null,
    );
    const queue = (page?.['queues'] as Result[] | undefined)?.[0];
    const reason = queue === undefined || before !== activity() ? null : reasonOf(queue);
    if (reason === null || reason === said) continue;
    printError(`waiting, because ${reason}`);
    said = reason;
  }
}

function reasonOf({ paused, waiting, delayed, taken }: Result): string | null {
  if (waiting === 0 && delayed === 0) return taken === 0 ? null : 'other workers still have jobs';
  if (paused === true) return 'the queue is paused: resume it with cordwood queue resume';
  if (waiting === 0) return 'the remaining jobs are delayed, or wait for a retry';
  return 'a paused group or a limit holds the waiting jobs back: see cordwood queue groups, and cordwood queue status';
}
