import { createHash, randomUUID } from 'node:crypto';
import { clearInterval, setInterval } from 'node:timers';
import { call } from '../../../client/part-calls.ts';
import { isRetryable } from '../../../client/retry.ts';
import { MapInTransaction } from '../../maps/client/map-in-transaction.ts';
import { Maps } from '../../maps/operations.ts';
import { isOutage } from '../../queues/client/failure.ts';
import { hasCode } from '../../queues/client/insist.ts';
import type { JobInfo } from '../../queues/client/job-types.ts';
import type { Job } from '../../queues/client/job.ts';
import { QueueInTransaction } from '../../queues/client/queue-in-transaction.ts';
import type { OnFailed } from '../../queues/client/worker/failed-jobs.ts';
import { Queues } from '../../queues/operations.ts';
import { cancelChildren, removeRun } from '../client/run-changes.ts';
import { RunEdit } from '../client/run-edit.ts';
import { getRun } from '../client/run-reads.ts';
import { cut } from '../errors.ts';
import {
  CODE_KEY,
  FORMAT,
  type Head,
  idInList,
  type Listed,
  listKey,
  listPrefix,
  type RunJob,
  RunKeys,
  type UpkeepJob,
  upkeepKey,
  upkeepName,
  VERSIONS,
} from '../layout.ts';
import type { RunInfo } from '../types.ts';
import type { WorkerContext } from './context.ts';
import { RunLost } from './journal.ts';
import { endRun } from './run-job.ts';

/* What the workers of a workflow do besides carrying out its code. */

const NEWER_FORMAT_MS = 5000;
/** After a deployment, so many runs are woken in a second. */
const WOKEN_AT_ONCE = 500;
/** They are woken once more when the rollout is likely to be over, because an old worker may have got them at first. */
const ROLLOUT_MS = 15 * 60_000;
const ANNOUNCE_MS = 5000;
const VERSION_TTL_MS = 20_000;

export async function handleUpkeep(context: WorkerContext, job: Job<UpkeepJob>): Promise<void> {
  const { value } = job;
  try {
    if (value.task === 'start') {
      await startScheduled(context, job, value.schedule, value.input);
      return;
    }
    if (value.task === 'wake') {
      await wakeRuns(context, job, value.key, value.after);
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

async function wakeRuns(
  { store }: WorkerContext,
  job: Job,
  key: string,
  after: string | undefined,
): Promise<void> {
  const { entries, more } = await store.page<Listed>(listPrefix('running'), after, WOKEN_AT_ONCE);
  if (entries.length === 0) return;
  await store.commit((attempt) => {
    for (const entry of entries) new RunEdit(attempt, store.workflow, idInList(entry.key)).wake(entry.value);
    const upkeep = new QueueInTransaction<UpkeepJob>(attempt, job.queueName);
    upkeep.ack(job, undefined);
    if (more) upkeep.push({ task: 'wake', key, after: entries.at(-1)!.key }, { key, delayMs: 1000 });
  });
}

/**
 * Says which code this worker has, until the returned function is called. If the code has changed, all runs are woken: one
 * that is parked for an event which the new code no longer waits for would otherwise stay so forever.
 */
export function announceCode({ store, definition, onError }: WorkerContext): () => void {
  const { version, code } = definition;
  const hash = createHash('sha256')
    .update(`${version} ${String(code)}`)
    .digest('base64url');
  let hasCompared = false;
  const compare = (): Promise<void> =>
    store.commit(async (attempt) => {
      const map = new MapInTransaction<string>(attempt, store.name);
      const stored = await map.get(CODE_KEY);
      if (stored === hash) return;
      map.put(CODE_KEY, hash);
      if (stored === undefined) return;
      const upkeep = new QueueInTransaction<UpkeepJob>(attempt, upkeepName(store.workflow));
      for (const [key, delayMs] of Object.entries({ 'wake/first': 0, 'wake/second': ROLLOUT_MS }))
        upkeep.push({ task: 'wake', key }, { key, debounce: true, delayMs });
    });
  const announce = async (): Promise<void> => {
    const entry = { name: store.name, key: VERSIONS + version, value: true, ttlMs: VERSION_TTL_MS };
    if (version > 0) await call(store.calls, Maps.put, entry, undefined);
    if (!hasCompared) await compare();
    hasCompared = true;
    if (version === 0) clearInterval(timer);
  };
  const tryTo = (): void =>
    void announce().catch((error: unknown) => {
      if (isRetryable(error) || isOutage(error)) return;
      clearInterval(timer);
      onError(error, {});
    });
  const timer = setInterval(tryTo, ANNOUNCE_MS).unref();
  tryTo();
  return () => clearInterval(timer);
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
