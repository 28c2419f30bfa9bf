import { hasCode } from '../../../data/queues/client/retry-command.ts';
import type { TransactionOptions } from '../../../data/transactions/client/transaction-runner.ts';
import { noRun } from '../errors.ts';
import { type Head, HELD, heldId } from '../layout.ts';
import { tellParentNow } from './run-changes.ts';
import { infoOf } from './run-reads.ts';
import type { RunStore } from './run-store.ts';

/** What an operator can decide about a run that is held. */
export type Decision = 'resume' | 'fail';

const AT_ONCE = 100;

/** Resolves to false if the run is not held. */
export async function endHold(
  store: RunStore,
  id: string,
  decision: Decision,
  call: TransactionOptions,
): Promise<boolean> {
  const wasHeld = await store.edit(
    id,
    async (edit) => {
      const head = await edit.readHead();
      if (head === undefined) throw noRun(store.workflow, id);
      if (head.state !== 'running' || head.held === undefined) return false;
      const { reason: message, stack, retryFrom, step, isDivergence, rollback } = head.held;
      if (decision === 'resume')
        edit.replaceHead(head, {
          ...head,
          held: undefined,
          isResumed: true,
          resumedAt: isDivergence && step,
          acceptedVersion: rollback?.version ?? head.acceptedVersion,
          isUndoResumed: head.isCancelling,
          retryFrom,
        });
      else {
        const error = { name: 'CordwoodError', code: 'RUN_HELD', message, stack };
        const endedMs = Math.max(store.wallNow(), head.startedMs);
        const failed: Head = { ...head, state: 'failed', endedMs, error, retryFrom };
        edit.planReport(infoOf(id, failed, await edit.map.get(edit.keys.input)));
        edit.cancelJobs(head);
        edit.replaceHead(head, failed);
        edit.plan('close');
      }
      // For a failed run, this job becomes its failed one.
      edit.wake(head);
      return true;
    },
    call,
  );
  if (wasHeld && decision === 'fail') await tellParentNow(store, id, call);
  return wasHeld;
}

/** Resolves to the number of runs that were held. */
export async function endAllHolds(
  store: RunStore,
  decision: Decision,
  call: TransactionOptions,
): Promise<number> {
  const { signal, timeoutMs } = call;
  const first = call.idempotencyKey === undefined ? undefined : await firstRequest(store, call);
  const end = (id: string): Promise<boolean> =>
    endHold(store, id, decision, { signal, timeoutMs }).catch((error: unknown) => {
      if (!hasCode(error, 'NOT_FOUND')) throw error;
      return false;
    });
  let count = 0;
  for await (const entries of store.pages(HELD, AT_ONCE, { signal, timeoutMs })) {
    const meant = entries.filter(({ revision }) => first === undefined || revision <= first.revision);
    count += (await Promise.all(meant.map(({ key }) => end(heldId(key))))).filter(Boolean).length;
  }
  return first?.count ?? count;
}

/**
 * Stores under the idempotency key which holds the request covers. A retry finishes those, and leaves later
 * holds alone.
 */
async function firstRequest(
  store: RunStore,
  call: TransactionOptions,
): Promise<{ revision: number; count: number }> {
  const found = { revision: 0, count: 0 };
  for await (const entries of store.pages(HELD, AT_ONCE, {
    signal: call.signal,
    timeoutMs: call.timeoutMs,
  })) {
    found.revision = Math.max(found.revision, ...entries.map(({ revision }) => revision));
    found.count += entries.length;
  }
  return store.commit(() => found, call);
}
