import { importChildren } from './bulk-commands.ts';
import { List, PAGE_JOBS, Standing } from './calls.ts';
import { dropClaim } from './deduplication.ts';
import { hasChild, isLinked, reportCompletion, reportFailure } from './flows.ts';
import { putByTime } from './moves.ts';
import { type JobRecord, type QueueRecord, text } from './records.ts';
import type { Store } from './store.ts';

/* Every export is a command for the restore of one queue, whose flows may have jobs in others that have moved on. */

/**
 * Removes a page of jobs. Unlike `obliterate`, it spares no parent and releases none, because the children
 * are about to be restored. Returns those for which a job of another queue waits, and whether more may be
 * left. A paused queue still accepts jobs, so a caller that continued until it found none might never end.
 */
export function evictJobs(
  store: Store,
  queue: QueueRecord,
): [awaited: [id: string, parentKey: string][], hasMore: boolean] {
  const jobs: JobRecord[] = [];
  for (const list of Object.values(List))
    if (list !== List.schedulers && jobs.length < PAGE_JOBS)
      jobs.push(...store.jobs(queue, list, PAGE_JOBS - jobs.length));
  const awaited: [string, string][] = [];
  for (const job of jobs) {
    const parent = store.jobAt(job.parentKey);
    if (
      parent !== undefined &&
      parent.queue !== queue &&
      isLinked(store, parent, Standing.unprocessed, job.key)
    )
      awaited.push([job.id, parent.key]);
    dropClaim(store, job);
    store.erase(job);
  }
  return [awaited, jobs.length === PAGE_JOBS];
}

/** Like `importChildren`, but what the job has learnt of a child since the backup stays. */
export function restoreChildren(
  store: Store,
  queue: QueueRecord,
  id: string,
  children: Parameters<typeof importChildren>[3],
  wasWaiting: boolean,
): void {
  const job = store.job(queue, id);
  // Leave a parent alone that has started without its children, because it could no longer complete.
  if (job === undefined || (wasWaiting && job.state !== List.waitingChildren && job.state !== List.wait))
    return;
  const unknown = children.filter(
    ([, key]) => !Object.values(Standing).some((standing) => isLinked(store, job, standing, text(key))),
  );
  importChildren(store, queue, id, unknown);
  // The removal of its children had released the parent, so it must wait for them again.
  if (
    wasWaiting &&
    job.state === List.wait &&
    unknown.length > 0 &&
    hasChild(store, job, Standing.unprocessed)
  )
    putByTime(store, job, List.waitingChildren, store.nowMs);
}

/** Tells parents of children that have ended, and so will not report again. Returns the parents whose child is missing. */
export function settleChildren(
  store: Store,
  queue: QueueRecord,
  links: readonly (readonly [id: string, childKey: string])[],
): string[] {
  const stuck = new Set<string>();
  for (const [id, key] of links) {
    const parent = store.job(queue, id);
    if (parent === undefined || !isLinked(store, parent, Standing.unprocessed, text(key))) continue;
    const child = store.jobAt(key);
    if (child?.parentKey !== parent.key) stuck.add(id);
    else if (child.state === List.completed) reportCompletion(store, child, child.returnValue!, store.nowMs);
    else if (child.state === List.failed)
      reportFailure(store, child, child.details?.failedReason ?? '', store.nowMs);
  }
  return [...stuck];
}
