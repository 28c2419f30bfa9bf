import { randomUUID } from 'node:crypto';
import { call } from '../../../client/part-calls.ts';
import { hasCode } from '../../queues/client/insist.ts';
import type { JobInfo } from '../../queues/client/job-types.ts';
import type { Job } from '../../queues/client/job.ts';
import type { OnFailed } from '../../queues/client/worker/failed-jobs.ts';
import { Queues } from '../../queues/operations.ts';
import { cancelChildren, removeRun } from '../client/run-changes.ts';
import { getRun } from '../client/run-reads.ts';
import { cut } from '../errors.ts';
import { FORMAT, type Head, listKey, type RunJob, RunKeys, type UpkeepJob, upkeepKey } from '../layout.ts';
import type { RunInfo } from '../types.ts';
import type { WorkerContext } from './context.ts';
import { wakeRuns } from './deployments.ts';
import { RunLost } from './journal.ts';
import { endRun } from './run-job.ts';

/* What the workers of a workflow do besides carrying out its code. */

const NEWER_FORMAT_MS = 5000;

export async function handleUpkeep(context: WorkerContext, job: Job<UpkeepJob>): Promise<void> {
  const { value } = job;
  try {
    if (value.task === 'start') {
      await startScheduled(context, job, value.schedule, value.input);
      return;
    }
    if (value.task === 'wake') {
      await wakeRuns(context, job, value.after);
      return;
    }
    const isKnown = ['close', 'expire'].includes(value.task);
    const { entries } = await context.store.page<Head>(new RunKeys(value.run).head, undefined, 1);
    const head = entries[0]?.value;
    if (!isKnown || (head !== undefined && head.format !== FORMAT)) {
      await job.giveBack(NEWER_FORMAT_MS);
      return;
    }
    if (head === undefined || head.state === 'running') return;
    const found = { id: value.run, head, revision: entries[0]!.revision };
    await (value.task === 'close' ? close : expire)(context, job, found);
  } catch (error) {
    // The run has changed meanwhile, as by a retry. If the job is still wanted, it will see that.
    throw hasCode(error, 'CONFLICT', 'NOT_FOUND') ? new RunLost(error) : error;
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

async function expire({ store }: WorkerContext, job: Job, { id, head, revision }: Found): Promise<void> {
  // A failed run may have children, and the others may have more keys than a transaction can clear.
  const isRemoved =
    head.state !== 'failed' &&
    head.isRemoved !== true &&
    (await store
      .edit(id, (edit) => {
        edit.requireHead(revision);
        edit.upkeep.ack(job, undefined);
        edit.map.clear(edit.keys.range);
        edit.map.clear(edit.keys.seen);
        edit.map.delete(listKey(id, head));
        return true;
      })
      .catch((error: unknown) => {
        if (hasCode(error, 'LIMIT')) return false;
        throw error;
      }));
  if (!isRemoved) await removeRun(store, id, undefined, (edit) => edit.requireJob(job));
}

function startScheduled({ store }: WorkerContext, job: Job, schedule: string, input: unknown): Promise<void> {
  const id = `${schedule}:${job.dueMs === undefined ? randomUUID() : new Date(job.dueMs).toISOString()}`;
  return store.edit(id, async (edit) => {
    await edit.start(input, store.wallNow(), {});
    edit.upkeep.ack(job, undefined);
  });
}

/** Returns the `onFailed` of the runs' queue. A job that has failed without its run has used up its attempts in crashes. */
export function onFailedJob(
  context: WorkerContext,
  onFailed: ((run: RunInfo) => unknown) | undefined,
): OnFailed<RunJob> {
  const { store } = context;
  return async ({ id: jobId, value, reason }) => {
    const id = (value as Partial<RunJob> | null)?.run;
    if (typeof id !== 'string') return;
    const isItsJob = await store.edit(id, async (edit) => {
      const head = await edit.readHead();
      if (head?.state === 'failed' && head.failedJob === jobId) return true;
      const fields = { name: store.name, id: jobId };
      const job = await call<JobInfo>(store.calls, Queues.job, fields, undefined).catch((error: unknown) => {
        if (!hasCode(error, 'NOT_FOUND')) throw error;
      });
      if (job?.state !== 'failed') return false;
      if (head?.state !== 'running') {
        edit.runs.cancel(jobId);
        return false;
      }
      const error = { name: 'Error', message: cut(`no worker could carry out the run: ${reason}`, 1300) };
      edit.runs.cancel(id);
      endRun(context, edit, head, { state: 'failed', endedMs: store.wallNow(), error, failedJob: jobId });
      return true;
    });
    const run = isItsJob && onFailed !== undefined ? await getRun(store, id) : undefined;
    if (run?.state === 'failed') await onFailed!(run);
  };
}
