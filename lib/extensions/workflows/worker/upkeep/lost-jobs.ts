import { call } from '../../../../client/part-calls.ts';
import { MapInTransaction } from '../../../../data/maps/client/map-in-transaction.ts';
import { JobQueue } from '../../../../data/queues/client/job-queue.ts';
import type { QueueStatus } from '../../../../data/queues/client/job-types.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import { QueueInTransaction } from '../../../../data/queues/client/queue-in-transaction.ts';
import { Queues } from '../../../../data/queues/operations.ts';
import { RunEdit } from '../../client/run-edit.ts';
import type { Entry, RunStore } from '../../client/run-store.ts';
import {
  CODE_KEY,
  type Deployed,
  idInList,
  type Listed,
  listPrefix,
  LISTS,
  REPAIR_KEY,
  REMOVING,
  RUN_STATES,
  TAKEN,
  takenId,
  type UpkeepJob,
  upkeepKey,
  upkeepName,
} from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { checkRun, patrol, relist, retake } from './lost-runs.ts';
import { repeatedly } from '../repeatedly.ts';

/*
 * Each running run has a job in the queue of the runs, and each ended run has a job in the upkeep queue.
 * Anybody can drop a queue or discard a job, so the workers compare the numbers of runs and jobs, and add the
 * missing jobs.
 */

/**
 * The pause between two counts, per run, because counting scans the keys. A million runs are counted every
 * four minutes.
 */
const MS_PER_RUN = 0.25;
const AT_ONCE = 500;
const CHECKED_AT_ONCE = 20;
/** These reads neither need a leader nor wake a cluster that is idle. */
const LOCAL = { level: 'local' } as const;

/** Looks for runs that have lost their job or data, until the returned function is called. */
export function watchJobs(context: WorkerContext): () => void {
  const { store } = context;
  const { runtime } = store.calls;
  let countAtMs = 0;
  const checkNext = patrol(context);
  const repairJob = { name: upkeepName(store.workflow), value: { task: 'mend' }, key: REPAIR_KEY };
  return repeatedly(context, async (isOver) => {
    await repairIfAsked(store);
    while (await planRemovals(store)) if (isOver()) return;
    // A lost page usually holds several runs, so one lost head starts a check of all runs.
    if (await checkNext(isOver)) await call(store.calls, Queues.push, repairJob, undefined);
    if (isOver() || runtime.now() < countAtMs) return;
    const { runs, lacksJobs } = await compare(store);
    if (lacksJobs) await call(store.calls, Queues.push, repairJob, undefined);
    countAtMs = runtime.now() + runs * MS_PER_RUN;
  });
}

/**
 * Starts a repair if `Deployed.lacksJobs` is set. While many runs start and end, the counts may not reveal a
 * single missing job.
 */
async function repairIfAsked(store: RunStore): Promise<void> {
  const { entries } = await store.page<Deployed>(CODE_KEY, undefined, 1, LOCAL);
  if (entries[0]?.value.lacksJobs !== true) return;
  await store.commit(async (attempt) => {
    const map = new MapInTransaction<Deployed>(attempt, store.name);
    const deployed = await map.get(CODE_KEY);
    if (deployed?.lacksJobs !== true) return;
    map.put(CODE_KEY, { ...deployed, lacksJobs: undefined });
    const upkeep = new QueueInTransaction<UpkeepJob>(attempt, upkeepName(store.workflow));
    upkeep.push({ task: 'mend' }, { key: REPAIR_KEY, debounce: true });
  });
}

/**
 * Adds the removal jobs for which there was no room when their runs were deleted. Resolves to whether more
 * are missing.
 */
async function planRemovals(store: RunStore): Promise<boolean> {
  const { entries, more } = await store.page(REMOVING, undefined, AT_ONCE, LOCAL);
  if (entries.length === 0) return false;
  await store.commit((attempt) => {
    for (const { key } of entries) {
      const edit = new RunEdit(attempt, store.workflow, key.slice(REMOVING.length));
      edit.plan('expire');
      edit.map.delete(key);
    }
  });
  return more;
}

/**
 * Compares the numbers of runs and jobs. Runs start and end meanwhile, so the jobs are counted before and
 * after the runs. A false alarm costs only a needless repair.
 */
async function compare(store: RunStore): Promise<{ runs: number; lacksJobs: boolean }> {
  const queues = [store.name, upkeepName(store.workflow)].map((name) => new JobQueue(store.calls, name));
  const statuses = (): Promise<(QueueStatus | undefined)[]> =>
    Promise.all(queues.map((queue) => queue.status(LOCAL)));
  const [before, counts, during] = await Promise.all([
    statuses(),
    Promise.all(RUN_STATES.map((state) => store.count(listPrefix(state), LOCAL))),
    statuses(),
  ]);
  const runs = counts.reduce((sum, count) => sum + count);
  const [running, failed] = [counts[RUN_STATES.indexOf('running')]!, counts[RUN_STATES.indexOf('failed')]!];
  // A job that has crashed its workers fails a moment before its run does.
  const lacksOwn = ([own]: (QueueStatus | undefined)[]): boolean =>
    openJobs(own) + Math.max(0, (own?.failed ?? 0) - failed) < running;
  const lacksUpkeep = ([, upkeep]: (QueueStatus | undefined)[]): boolean => openJobs(upkeep) < runs - running;
  const samples = [before, during, await statuses()];
  return { runs, lacksJobs: samples.every(lacksOwn) || samples.every(lacksUpkeep) };
}

function openJobs(status: QueueStatus | undefined): number {
  return status === undefined ? 0 : status.waiting + status.delayed + status.taken;
}

/**
 * Checks one page of the run lists or, once those are done, of the taken IDs, and pushes each listed run's
 * job. A push without `debounce` does nothing for a run that still has its job.
 */
export async function repairRuns(context: WorkerContext, job: Job, after: string | undefined): Promise<void> {
  const { store } = context;
  const isOfIds = after?.startsWith(TAKEN) === true;
  const { entries, more } = await store.page<Listed>(isOfIds ? TAKEN : LISTS, after, AT_ONCE);
  const check = async ({ key }: Entry): Promise<void> => {
    if (isOfIds) return relist(context, takenId(key));
    await checkRun(context, { key });
    return retake(context, idInList(key));
  };
  for (let at = 0; at < entries.length; at += CHECKED_AT_ONCE)
    await Promise.all(entries.slice(at, at + CHECKED_AT_ONCE).map(check));
  await store.commit((attempt) => {
    const upkeep = new QueueInTransaction<UpkeepJob>(attempt, job.queueName);
    const runs = new QueueInTransaction(attempt, store.name);
    upkeep.ack(job, undefined);
    for (const {
      key,
      value: { group, priority },
    } of isOfIds ? [] : entries) {
      const run = idInList(key);
      if (key.startsWith(listPrefix('running')))
        runs.push({ run, untaken: false }, { key: run, group, priority });
      else upkeep.push({ task: 'close', run }, { key: upkeepKey(run) });
    }
    if (more)
      upkeep.push(
        { task: 'mend', after: entries.at(-1)!.key },
        { key: isOfIds ? TAKEN : REPAIR_KEY, delayMs: 250 },
      );
    else if (!isOfIds) upkeep.push({ task: 'mend', after: TAKEN }, { key: TAKEN, debounce: true });
  });
}
