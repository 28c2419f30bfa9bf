import { randomUUID } from 'node:crypto';
import { typed } from '../../../../util/schema-types.ts';
import { isOutage } from '../../../../client/outage.ts';
import { afterReturnedWork } from '../../../../client/returned-work.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import { JobQueue } from '../../../../data/queues/client/job-queue.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import type { OnFailed } from '../../../../data/queues/client/worker/failed-jobs.ts';
import { cancelChildren, removeRun } from '../../client/run-changes.ts';
import { RunStore } from '../../client/run-store.ts';
import { cut } from '../../errors.ts';
import {
  CODE_KEY,
  type Deployed,
  type Head,
  isKnownFormat,
  type RunJob,
  RunKeys,
  type StepRecord,
  type UpkeepJob,
  upkeepKey,
  upkeepName,
} from '../../layout.ts';
import { derivedNonce } from '../../step-key.ts';
import type { RunInfo } from '../../types.ts';
import type { WorkerContext } from '../context.ts';
import { reportHold, withHold } from '../deployment/holding.ts';
import { RunLost } from '../execution/journal.ts';
import { repairRuns } from './lost-jobs.ts';
import { relist } from './lost-runs.ts';
import { postpone } from '../jobs/postpone.ts';
import type { HoldCause } from '../replay/hold.ts';
import { rejoinChildren } from './restored-parents.ts';
import { wakeRuns } from '../deployment/wake-runs.ts';

/* What the workers of a workflow do besides executing its code. */

const NEWER_FORMAT_MS = 5000;
const REPORT_AGAIN_MS = 30_000;
/** How often a run that is kept, as a child is for its parent, checks whether it is still needed. */
const KEPT_RUN_MS = 86_400_000;

/** Handles an upkeep job. No task ever fails permanently, because a parent could then wait forever. */
export async function handleUpkeep(context: WorkerContext, job: Job<UpkeepJob>): Promise<void> {
  if (typeof (job.value as Partial<UpkeepJob> | null)?.task !== 'string') return;
  try {
    await execute(context, job);
  } catch (error) {
    // The run has changed meanwhile, as by a retry. If the job is still wanted, it will see that.
    if (hasCode(error, 'CONFLICT', 'NOT_FOUND')) throw new RunLost(error);
    if (isOutage(error)) throw error;
    await postpone(context, job, error);
  }
}

/** Returns the `onFailed` of the upkeep's queue. Its jobs can still use up their attempts, in workers that crash. */
export function reviveUpkeep({ store }: WorkerContext): OnFailed<UpkeepJob> {
  const queue = new JobQueue(store.calls, upkeepName(store.workflow));
  return ({ id }) =>
    queue.retry(id).catch(async (error: unknown) => {
      // A later job has taken over its task.
      if (hasCode(error, 'CONFLICT')) await queue.cancel(id);
      else if (!hasCode(error, 'NOT_FOUND')) throw error;
    });
}

async function execute(context: WorkerContext, job: Job<UpkeepJob>): Promise<void> {
  const { value } = job;
  switch (value.task) {
    case 'start':
      return startScheduled(context, job, value);
    case 'wake':
      return wakeRuns(context, job, value.after);
    case 'mend':
      return repairRuns(context, job, value.after);
    case 'check':
      return relist(context, value.run);
    case 'report':
      return report(context, job, value.info);
    case 'rejoin': {
      const error = await rejoinChildren(context.store, value.run);
      return error && postpone(context, job, error, REPORT_AGAIN_MS);
    }
    case 'close':
    case 'expire': {
      const [entry] = (await context.store.page<Head>(new RunKeys(value.run).head, undefined, 1)).entries;
      if (entry === undefined) return;
      const { value: head, revision } = entry;
      if (!isKnownFormat(head.format)) return job.giveBack(NEWER_FORMAT_MS);
      if (head.state === 'running') return;
      const isClosing = value.task === 'close' && head.isRemoved !== true;
      return (isClosing ? close : expire)(context, job, { id: value.run, head, revision });
    }
    default:
      return job.giveBack(NEWER_FORMAT_MS);
  }
}

async function report(context: WorkerContext, job: Job<UpkeepJob>, run: RunInfo): Promise<void> {
  try {
    await afterReturnedWork(
      context.onFailed?.({ ...run, input: typed(context.definition.schema, run.input) }),
    );
  } catch (error) {
    await postpone(context, job, error, REPORT_AGAIN_MS);
  }
}

interface Found {
  readonly id: string;
  readonly head: Head;
  readonly revision: number;
}

async function close(
  { store, definition }: WorkerContext,
  job: Job,
  { id, head, revision }: Found,
): Promise<void> {
  if (head.state !== 'failed') await cancelChildren(store, id, head);
  await store.edit(id, async (edit) => {
    await edit.tellParent(head);
    edit.requireHead(revision);
    edit.upkeep.ack(job, undefined);
    edit.upkeep.push({ task: 'expire', run: id }, { key: upkeepKey(id), delayMs: definition.keepMs });
  });
}

/**
 * Whether a retry of its parent would continue this child, or take the result that it has produced since its
 * failure. Without the child, the retry would start a new one, whose steps have other keys: a card would be
 * charged twice.
 */
async function isNeededForRetry({ calls }: RunStore, id: string, head: Head): Promise<boolean> {
  const { parent, state } = head;
  if (parent === undefined || state === 'cancelled' || head.isRemoved === true) return false;
  const store = new RunStore(calls, parent.workflow);
  const keys = new RunKeys(parent.id);
  const key = keys.steps + parent.place;
  const [entry] = (await store.page<StepRecord>(key, undefined, 1)).entries;
  if (entry?.key !== key || entry.value.child?.id !== id) return false;
  if (state === 'done' && entry.value.state !== 'failed') return false;
  const { head: above } = await store.head(parent.id, keys);
  return above?.nonce === parent.nonce && (above.state === 'running' || above.state === 'failed');
}

async function expire(
  { store, definition }: WorkerContext,
  job: Job,
  { id, head, revision }: Found,
): Promise<void> {
  // Whether a run that has lost data is given up or restored is for an operator to decide, whatever `keepMs` is.
  const isUndecided =
    (head.isLost === true || definition.keepsFailed) && head.state === 'failed' && head.isRemoved !== true;
  if (isUndecided || (await isNeededForRetry(store, id, head))) return job.giveBack(KEPT_RUN_MS);
  // Try one transaction first. `removeRun` handles a failed run, which may have children, and a run with more
  // keys than a transaction can clear.
  const isRemoved =
    head.state !== 'failed' &&
    head.isRemoved !== true &&
    (await store
      .edit(id, (edit) => {
        edit.requireHead(revision);
        edit.upkeep.ack(job, undefined);
        edit.map.clear(edit.keys.range);
        edit.map.clear(edit.keys.seen);
        edit.unlist(head);
        return true;
      })
      .catch((error: unknown) => {
        if (hasCode(error, 'LIMIT')) return false;
        throw error;
      }));
  if (!isRemoved) await removeRun(store, id, undefined, (edit) => edit.requireJob(job));
}

function startScheduled(
  { store, definition: { version } }: WorkerContext,
  job: Job,
  { schedule, input, isChecked }: UpkeepJob & { readonly task: 'start' },
): Promise<void> {
  const id = `${schedule}:${job.dueMs === undefined ? randomUUID() : new Date(job.dueMs).toISOString()}`;
  return store.edit(id, async (edit) => {
    const seed = ((await edit.map.get(CODE_KEY)) as Deployed | undefined)?.seed;
    const nonce = seed === undefined ? undefined : derivedNonce(seed, id);
    await edit.start(input, store.wallNow(), { version, nonce, isChecked });
    edit.upkeep.ack(job, undefined);
  });
}

/** Returns the `onFailed` of the runs' queue. A job that has failed without its run has used up its attempts in crashes. */
export function onFailedJob(context: WorkerContext): OnFailed<RunJob> {
  const { store } = context;
  return async ({ id: jobId, value, reason }) => {
    const id = (value as Partial<RunJob> | null)?.run;
    if (typeof id !== 'string') return;
    const message = cut(`no worker could execute the run: ${reason}`, 1300);
    const hold: HoldCause = {
      kind: 'held',
      reason: `${message}. The run is retried by a higher version, or after resume`,
      awaits: 'a higher version',
    };
    let held: Head | undefined;
    await store.edit(id, async (edit) => {
      held = undefined;
      const head = await edit.readHead();
      if (head?.state === 'failed' && head.failedJob === jobId) return;
      if ((await new JobQueue(store.calls, store.name).job(jobId))?.state !== 'failed') return;
      if (head?.state !== 'running') {
        edit.runs.cancel(jobId);
        return;
      }
      held = head;
      edit.runs.cancel(jobId);
      edit.replaceHead(head, withHold(context, head, hold));
      edit.wake(head);
    });
    if (held !== undefined) reportHold(context, id, held, hold);
  };
}
