import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import { JobQueue } from '../../../../data/queues/client/job-queue.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import { QueueInTransaction } from '../../../../data/queues/client/queue-in-transaction.ts';
import { MAX_PRIORITY } from '../../../../data/queues/limits.ts';
import {
  CODE_KEY,
  type Deployed,
  idInList,
  listPrefix,
  RunKeys,
  type UpkeepJob,
  WAKE_KEY,
} from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { hasNewerWorkers } from './deployments.ts';
import { reportHold, withHold } from './holding.ts';
import { isNewerRun } from './rollback.ts';
import { passOver } from '../upkeep/lost-runs.ts';
import { verdictOn } from './verdict.ts';

/** After a deployment, this many runs are tried between two pauses. */
const PAGE_LENGTH = 500;
const PAUSE_MS = 1000;
const AT_ONCE = 10;

/** Tries new code on a page of the runs. Dry runs need no job, so they use up neither the queue's rate nor its slots. */
export async function wakeRuns(context: WorkerContext, job: Job, from: string | undefined): Promise<void> {
  const { store, definition } = context;
  const deployed = (await store.page<Deployed>(CODE_KEY, undefined, 1)).entries[0]?.value;
  let [after, more] = [from, true];
  let delayMs = PAUSE_MS;
  // Postpone the task unless this worker has the new code. If no such worker is left, the roll call restarts
  // the task. Also postpone it while a higher version is alive, or this code would wake all of that version's
  // runs for nothing.
  if (deployed !== undefined && (deployed.hash !== definition.hash || (await hasNewerWorkers(context))))
    delayMs = Math.max(PAUSE_MS / 10, Math.ceil((store.wallNow() - deployed.sinceMs) / 10));
  else
    for (let tried = 0; more && tried < PAGE_LENGTH && !job.workerStopped!.aborted; tried += AT_ONCE) {
      const page = await store.page(listPrefix('running'), after, AT_ONCE, undefined, false);
      await Promise.all(page.entries.map(({ key }) => tryCode(context, idInList(key)).catch(passOver)));
      [after, more] = [page.entries.at(-1)?.key, page.more];
    }
  await store.commit((attempt) => {
    const upkeep = new QueueInTransaction<UpkeepJob>(attempt, job.queueName);
    upkeep.ack(job, undefined);
    if (more) upkeep.push({ task: 'wake', after }, { key: WAKE_KEY, delayMs });
  });
}

async function tryCode(context: WorkerContext, id: string): Promise<void> {
  const { store, definition } = context;
  // The head is read before the job, so a sleeping job proves that no resume or retry was pending in this head.
  const first = await store.head(id, new RunKeys(id));
  const states: string[] = [];
  for await (const { state } of new JobQueue(store.calls, store.name).find({ key: id })) states.push(state);
  // A run that is due keeps its place in the queue.
  if (states.includes('waiting')) return;
  // Wake the run instead of replaying it. A dry run would stop at the step that is running, and never release
  // a limiter around it.
  if (!states.includes('delayed') || states.includes('taken')) {
    const { head } = first;
    if (head?.state === 'running' && head.held === undefined) await store.edit(id, (edit) => edit.wake(head));
    return;
  }
  const verdict = await verdictOn(context, id);
  if (verdict === undefined) return;
  const { stored, hold, isAtRest = false } = verdict;
  const head = stored.head!;
  if (head.held !== undefined || (isAtRest && (head.canUndo === true || !definition.undoesOnCancel))) return;
  const isOurs = !isNewerRun(definition, head) || !(await hasNewerWorkers(context));
  // If the head has changed, an operator may have resumed or retried the run, which only the job's worker can honor.
  if (hold === undefined || !isOurs || stored.headRevision > first.revision)
    return store.edit(id, (edit) => edit.wake({ ...head, priority: -MAX_PRIORITY }));
  try {
    await store.edit(id, (edit) => {
      edit.requireHead(stored.headRevision);
      edit.replaceHead(head, withHold(context, head, hold, true));
    });
    reportHold(context, id, head, hold);
  } catch (error) {
    // A conflict means that a worker has changed the run meanwhile.
    if (!hasCode(error, 'CONFLICT')) throw error;
  }
}
