import { addOne, addPiece } from './adding.ts';
import {
  BullLevel,
  type FlowJobs,
  List,
  LISTS,
  type NewJob,
  PAGE_ENTRIES,
  Refusal,
  STILL_REMOVING,
} from './calls.ts';
import { claimKey } from './deduplication.ts';
import * as flows from './flows.ts';
import * as moves from './moves.ts';
import { type JobRecord, type QueueRecord, sortable, text, whole } from './records.ts';
import * as removal from './removal.ts';
import { isNextOfScheduler } from './scheduling.ts';
import { slotKey, type Store } from './store.ts';

/*
 * Commands that add, change and remove single jobs. Every export is a command. A client that sends `isPaged` or `after`
 * repeats the command for further pages. Under rules 1 these inputs mean nothing, and one command does all.
 */

/** Adds jobs independently of each other. Returns their IDs. */
export function add(store: Store, queue: QueueRecord, jobs: readonly NewJob[]): (string | Refusal)[] {
  return jobs.map((job) => addOne(store, queue, job, true));
}

/** Adds jobs to several queues, parents before their children. Returns their ids. */
export function addFlow(
  store: Store,
  _queue: QueueRecord,
  atMs: number,
  jobs: FlowJobs,
): (string | Refusal)[] {
  return addPiece(store, [jobs, []], atMs);
}

export function setData(store: Store, queue: QueueRecord, id: string, data: string): 0 | Refusal {
  const job = store.job(queue, id);
  if (job === undefined) return Refusal.noJob;
  const [name, , options] = store.tables.contents.get(slotKey(job))!;
  store.tables.contents.set(slotKey(job), [name, text(data), options]);
  return 0;
}

export function setProgress(store: Store, queue: QueueRecord, id: string, progress: string): 0 | Refusal {
  const job = store.job(queue, id);
  if (job === undefined) return Refusal.noJob;
  job.note({ progress: text(progress) });
  queue.emit(['progress', job.id, 'data', progress]);
  return 0;
}

/** Adds a line to a job's log, and leaves the last `keep` unless that is 0. Returns the number of lines. */
export function log(store: Store, queue: QueueRecord, id: string, line: string, keep: number): number {
  const job = store.job(queue, id);
  if (job === undefined) return Refusal.noJob;
  const [first, end] = job.details?.logs ?? [0, 0];
  store.tables.logs.set(store.openShelf(job) + sortable(end), text(line));
  job.note({ logs: [first, end + 1] });
  return keepLogs(store, job, whole(keep) || Infinity);
}

/** Returns the number of lines that are left. */
export function trimLog(
  store: Store,
  queue: QueueRecord,
  id: string,
  keep: number,
  isPaged?: true,
): number | undefined {
  const job = store.job(queue, id);
  if (isPaged !== true) store.budget = Infinity;
  const left = job?.details?.logs === undefined ? 0 : keepLogs(store, job, whole(keep));
  return store.rules >= BullLevel.boundedSteps ? left : undefined;
}

function keepLogs(store: Store, job: JobRecord, keep: number): number {
  const [first, end] = job.details!.logs!;
  if (end - first <= keep) return end - first;
  const newFirst = Math.min(end - keep, first + Math.max(store.budget, PAGE_ENTRIES));
  for (let line = first; line < newFirst; line++) store.tables.logs.delete(job.shelf + sortable(line));
  job.note({ logs: [newFirst, end] });
  return end - newFirst;
}

export function setDelay(
  store: Store,
  queue: QueueRecord,
  id: string,
  atMs: number,
  delayMs: number,
): 0 | Refusal {
  const job = store.job(queue, id);
  if (job?.state !== List.delayed) return job === undefined ? Refusal.noJob : Refusal.wrongState;
  moves.delay(store, job, whole(atMs), whole(delayMs));
  return 0;
}

export function setPriority(
  store: Store,
  queue: QueueRecord,
  id: string,
  priority: number,
  lifo: boolean,
): 0 | Refusal {
  const job = store.job(queue, id);
  if (job === undefined) return Refusal.noJob;
  job.priority = whole(priority);
  job.isChanged = true;
  if (job.state !== List.wait && job.state !== List.prioritized) return 0;
  if (lifo) moves.enqueueFirst(store, job);
  else moves.enqueue(store, job, false);
  return 0;
}

export function promote(store: Store, queue: QueueRecord, id: string): 0 | Refusal {
  const job = store.job(queue, id);
  if (job?.state !== List.delayed) return Refusal.wrongState;
  moves.promote(store, job);
  return 0;
}

/** Lets a job that is in the list `from`, completed or failed, run again. */
export function rerun(
  store: Store,
  queue: QueueRecord,
  id: string,
  from: List,
  how: { readonly lifo: boolean; readonly resetsMade: boolean; readonly resetsStarted: boolean },
): 0 | Refusal {
  const job = store.job(queue, id);
  if (job === undefined) return Refusal.noJob;
  if (job.state !== from || (from !== List.completed && from !== List.failed)) return Refusal.wrongState;
  if (how.resetsMade) job.attemptsMade = 0;
  if (how.resetsStarted) job.attemptsStarted = 0;
  flows.reopen(store, job);
  moves.enqueue(store, job, how.lifo);
  queue.emit(['waiting', job.id, 'prev', LISTS[from]]);
  return 0;
}

/** Returns 1 if the job is gone, and 0 if a worker holds it or one of the children. With `onlyIn`, the job must be in that list. */
export function remove(
  store: Store,
  queue: QueueRecord,
  id: string,
  withChildren: boolean,
  isPaged?: boolean,
  onlyIn?: List,
): 0 | 1 | typeof STILL_REMOVING | Refusal {
  const job = store.job(queue, id);
  if (onlyIn !== undefined && store.rules >= BullLevel.conditions && job?.state !== onlyIn)
    return Refusal.wrongState;
  if (job === undefined) return 1;
  if (isNextOfScheduler(store, job)) return Refusal.scheduled;
  if (withChildren ? removal.isTreeLocked(store, job) : store.holder(job) !== null) return 0;
  flows.disown(store, store.jobAt(job.parentKey), job);
  const isLarge = withChildren && removal.isLarge(store, job, 'all');
  if (withChildren && !isLarge) removal.removeDescendants(store, job, 'all');
  removal.remove(store, job, isLarge ? 'all' : 'none');
  return isLarge && isPaged === true ? STILL_REMOVING : 1;
}

/** If it has removed only a page, it returns where the next one begins, or null after the last. */
export function removeUnprocessedChildren(
  store: Store,
  queue: QueueRecord,
  id: string,
  after?: string | null,
): { readonly after: string | null } | undefined {
  const job = store.job(queue, id);
  if (job === undefined) return undefined;
  if (after !== undefined && removal.isLarge(store, job, 'unprocessed'))
    return { after: removal.removeChildPage(store, job, after) };
  removal.removeDescendants(store, job, 'unprocessed');
  return undefined;
}

/** Returns 1 if the parent had waited for the job, and 0 if not. */
export function leaveParent(
  store: Store,
  queue: QueueRecord,
  id: string,
  parentKey: string | null,
): 0 | 1 | Refusal {
  const job = store.job(queue, id);
  if (job === undefined) return Refusal.noJob;
  const parent = store.jobAt(parentKey);
  if (parent === undefined) return Refusal.noParent;
  if (!flows.disown(store, parent, job)) return 0;
  job.note({ parent: undefined });
  return 1;
}

/** Frees a deduplication id, if `holderId` has it or is null. Returns 1 if it did. */
export function freeDeduplicationId(
  store: Store,
  queue: QueueRecord,
  id: string,
  holderId: string | null,
): 0 | 1 {
  const key = claimKey(store, queue, id);
  const claim = store.lease(key);
  if (claim === undefined || (holderId !== null && claim[0] !== holderId)) return 0;
  store.endLease(key);
  return 1;
}
