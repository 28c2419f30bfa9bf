import { isOutage } from '../../../../client/outage.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import { cancelChildren, tellParentNow } from '../../client/run-changes.ts';
import type { RunEdit } from '../../client/run-edit.ts';
import { infoOf } from '../../client/run-reads.ts';
import { adviceAtDeadEnd, describeFailure, describeRun, failureOf, StepError } from '../../errors.ts';
import type { Frontier, Head, RunJob } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { wakeTime } from '../deployment/deployments.ts';
import type { Ending } from '../replay/ending.ts';
import { reportHold, withHold } from '../deployment/holding.ts';
import { withRollbackAdvice } from '../deployment/rollback.ts';
import { Journal, RunLost } from '../execution/journal.ts';
import { endUnlessEventCame } from './last-events.ts';

const MAX_ABANDONED = 100;
/**
 * The most steps that one transaction can clear, together with their marks and the outcomes of their
 * children.
 */
const CLEARED_AT_ONCE = 2500;

/** Stores how an execution has ended, and settles the job. */
export async function conclude(
  context: WorkerContext,
  journal: Journal,
  ending: Ending,
  isRetry = false,
): Promise<void> {
  const { job, keys, store, id } = journal;
  const head = journal.head!;
  const tellParent = (): Promise<void> | undefined => head.parent && tellParentNow(store, id);
  switch (ending.kind) {
    case 'broken':
      throw ending.error;
    case 'held': {
      const runAt = await wakeTime(context, journal, Infinity);
      const hold = withRollbackAdvice(context.definition, head, ending);
      await journal.changeHead((edit) => {
        edit.replaceHead(head, withHold(context, head, hold));
        edit.park(job, head, runAt);
      });
      reportHold(context, id, head, hold);
      return;
    }
    case 'undone':
      await endUnlessEventCame(context, journal, [], (edit) => {
        edit.runs.ack(job, undefined);
        endRun(context, edit, head, { state: 'cancelled', endedMs: journal.nowMs }, journal.openChildren > 0);
      });
      return tellParent();
    case 'parked': {
      const runAt = await wakeTime(context, journal, ending.runAt);
      const abandoned = [...journal.records]
        .filter(([, { state, isWaived }]) => state === 'waiting' && isWaived === true)
        .slice(0, MAX_ABANDONED);
      return journal.commit((edit) => {
        for (const { place, record } of ending.unsaved) edit.putPart(head, keys.steps + place, record!);
        for (const [place, record] of abandoned)
          edit.putPart(head, keys.steps + place, { ...record, state: 'abandoned' });
        if (ending.frontier !== undefined && ending.frontier > journal.frontier)
          edit.map.put(keys.frontier, {
            nonce: head.nonce,
            round: head.round ?? 0,
            order: ending.frontier,
          } satisfies Frontier);
        edit.park(job, head, runAt);
      });
    }
    case 'failed': {
      const { error, retryFrom } = ending;
      if (isOutage(error)) throw error;
      const deadEnd = ending.deadEnd && { code: context.definition.hash, steps: ending.deadEnd };
      let failure = failureOf(error);
      if (isRetry && deadEnd !== undefined) {
        // The advice also covers the parent, because the parent's error repeats this message.
        const whom = head.parent
          ? `: first retry ${describeRun(store.workflow, id)} with that option, and then its parent without it`
          : '';
        failure = { ...failure, message: `${failure.message} (${adviceAtDeadEnd(deadEnd.steps)}${whom})` };
      }
      const failed = { error: failure, failedJob: job.id, retryFrom, deadEnd };
      await journal.changeHead((edit) =>
        failRun(context, edit, id, head, journal.input, { endedMs: journal.nowMs, ...failed }),
      );
      if (!(error instanceof StepError)) context.onError(error, { id });
      await bury(job, { ...head, ...failed });
      return tellParent();
    }
    case 'done': {
      const { result, timeouts = [] } = ending;
      await endUnlessEventCame(context, journal, timeouts, (edit) => {
        edit.runs.ack(job, undefined);
        endRun(
          context,
          edit,
          head,
          { state: 'done', endedMs: journal.nowMs, result },
          journal.openChildren > 0,
        );
      });
      return tellParent();
    }
    case 'continued': {
      const { input } = ending;
      if (journal.openChildren > 0) await journal.retryCall(() => cancelChildren(store, id, head));
      const { round = 0 } = head;
      const { version } = context.definition;
      return journal.changeHead((edit) => {
        edit.replaceHead(head, {
          ...head,
          round: round + 1,
          lowestVersion: version < (head.version ?? 0) ? version : undefined,
          isChecked: true,
          hasInput: edit.putInput(input),
        });
        for (const [i, event] of (ending.unread ?? []).entries())
          edit.putPart(head, `${keys.inbox}carried/${round}/${String(i).padStart(5, '0')}`, event);
        // The next execution removes a journal that is too long for this.
        if (journal.steps <= CLEARED_AT_ONCE) edit.clearParts(`${keys.steps}${round}/`);
        if (journal.openChildren > 0 && journal.steps <= CLEARED_AT_ONCE)
          edit.clearParts(`${keys.inbox}child/`);
        edit.beginRound(job, head);
      });
    }
  }
}

/**
 * Marks a run as failed, and plans its report in the same commit. Its children continue, because a retry
 * would wait for them again.
 */
export function failRun(
  context: WorkerContext,
  edit: RunEdit,
  id: string,
  head: Head,
  input: unknown,
  end: Partial<Head> & { readonly endedMs: number },
): void {
  const info = infoOf(id, endRun(context, edit, head, { ...end, state: 'failed' }), input);
  edit.planReport(info);
}

/** Returns the new head. */
function endRun(
  { definition }: WorkerContext,
  edit: RunEdit,
  head: Head,
  end: Partial<Head> & { readonly endedMs: number },
  hasChildren = false,
): Head {
  const ended = { ...head, ...end, endedMs: Math.max(end.endedMs, head.startedMs) };
  edit.replaceHead(head, ended);
  if (hasChildren || head.parent !== undefined) edit.plan('close');
  else edit.plan('expire', definition.keepMs);
  return ended;
}

/** Fails the job of a failed run, so that the alerts and tools of the queues see the failure. */
export async function bury(job: Job<RunJob>, { error }: Head): Promise<void> {
  await job.fail(describeFailure(error!), { final: true }).catch((cause: unknown) => {
    throw new RunLost(cause);
  });
}
