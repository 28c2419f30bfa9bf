import { BullLevel, List, LISTS, PAGE_JOBS, Standing } from './calls.ts';
import { dropClaim } from './deduplication.ts';
import { childPrefix, disown, isLinked, readLink } from './flows.ts';
import type { JobRecord } from './records.ts';
import { firstOf, type Store, type Sweep } from './store.ts';

/*
 * The removal of jobs with their descendants. A small flow is removed in one command, in the order of Redis. Of a large
 * one, the command removes only the root. Ticks then sweep up the rest a page at a time, whether or not the client is
 * still there, and workers get none of those jobs meanwhile.
 */

type Which = Exclude<Sweep, 'none'>;

const STANDINGS: Readonly<Record<Which, readonly Standing[]>> = {
  all: [Standing.processed, Standing.ignored, Standing.failed, Standing.unprocessed],
  unprocessed: [Standing.unprocessed],
};
/** What the removal of a job takes of the budget. Every entry of the log waits for a tick, so these are kept short. */
const JOB_COST = 20;

/** Removes a job with an event. */
export function remove(store: Store, job: JobRecord, sweep: Sweep = 'none'): void {
  if (job.state === null) return;
  job.queue.emit(['removed', job.id, 'prev', LISTS[job.state]]);
  dropClaim(store, job);
  store.erase(job, sweep);
}

/** Visits the keys of a job's children. */
function* childKeys(store: Store, parent: JobRecord, which: Which): Generator<string, void, undefined> {
  if (parent.details?.isParent !== true) return;
  for (const standing of STANDINGS[which]) {
    const prefix = childPrefix(parent, standing);
    for (const [key, value] of store.tables.children.entries({ prefix }))
      yield readLink(key.slice(prefix.length), value)[0];
  }
}

function childrenOf(store: Store, parent: JobRecord, which: Which): JobRecord[] {
  return [...childKeys(store, parent, which)].flatMap((key) => store.jobAt(key) ?? []);
}

/** Whether a job has more descendants than one command removes. */
export function isLarge(store: Store, root: JobRecord, which: Which): boolean {
  if (store.rules < BullLevel.boundedSteps) return false;
  let left = PAGE_JOBS;
  const jobs = new Set([root]);
  for (const job of jobs)
    for (const key of childKeys(store, job, which)) {
      if (left-- === 0) return true;
      jobs.add(store.jobAt(key) ?? root);
    }
  return false;
}

/** Whether a worker holds the job, or one of its pending descendants. */
export function isTreeLocked(store: Store, root: JobRecord): boolean {
  if (isLarge(store, root, 'unprocessed')) return hasHeldDescendant(store, root);
  const jobs = new Set([root]);
  for (const job of jobs) {
    if (store.holder(job) !== null) return true;
    for (const child of childrenOf(store, job, 'unprocessed')) jobs.add(child);
  }
  return false;
}

/** Goes up from the active jobs, of which there are only as many as workers have slots. */
function hasHeldDescendant(store: Store, root: JobRecord): boolean {
  const jobs = new Set([...activeJobs(store)].filter((job) => store.holder(job) !== null));
  for (const job of jobs) {
    if (job === root) return true;
    const parent = store.jobAt(job.parentKey);
    if (parent !== undefined && isLinked(store, parent, Standing.unprocessed, job.key)) jobs.add(parent);
  }
  return false;
}

/** Visits the active jobs of all queues. */
export function* activeJobs(store: Store): Generator<JobRecord, void, undefined> {
  for (const [key, id] of store.tables.lists.entries({ prefix: String(List.active) }))
    yield store.jobAt(`${key.slice(1, key.indexOf('\0'))}:${id}`)!;
}

/** `removeUnprocessedChildren` spares the children that have begun or failed. */
function isSpared(store: Store, child: JobRecord, which: Which): boolean {
  return which === 'unprocessed' && (child.state === List.failed || store.holder(child) !== null);
}

/** Removes the descendants of a job that `isLarge` has found small, children before their parents. */
export function removeDescendants(store: Store, root: JobRecord, which: Which): void {
  const visit = (job: JobRecord): [JobRecord, JobRecord[]] => [job, childrenOf(store, job, which).reverse()];
  const seen = new Set([root]);
  const path = [visit(root)];
  while (path.length > 0) {
    const [parent, children] = path.at(-1)!;
    const child = children.pop();
    if (child === undefined) {
      path.pop();
      if (parent !== root) remove(store, parent);
    } else if (!seen.has(child)) {
      seen.add(child);
      if (isSpared(store, child, which)) continue;
      disown(store, parent, child);
      path.push(visit(child));
    }
  }
}

/** Removes a page of the unprocessed children of a job that stays. Returns where the next page begins; null at the end. */
export function removeChildPage(store: Store, root: JobRecord, after: string | null): string | null {
  if (root.details?.isParent !== true) return null;
  const prefix = childPrefix(root, Standing.unprocessed);
  const links = firstOf(store.tables.children.entries({ prefix, after: after ?? undefined }), PAGE_JOBS);
  for (const [key, value] of links) {
    const child = store.jobAt(readLink(key.slice(prefix.length), value)[0]);
    if (child === undefined || child === root || isSpared(store, child, 'unprocessed')) continue;
    disown(store, root, child);
    remove(store, child, 'unprocessed');
  }
  return links.length < PAGE_JOBS ? null : links.at(-1)![0];
}

/** Empties the shelf of a job that is gone, as far as the budget goes. Returns whether it is empty. */
export function sweepShelf(store: Store, shelf: string, sweep: Sweep): boolean {
  const { children, logs } = store.tables;
  const range = { prefix: shelf };
  if (sweep !== 'none')
    for (const [key, value] of firstOf(children.entries(range), Math.ceil(store.budget / JOB_COST))) {
      children.delete(key);
      store.budget -= JOB_COST;
      if (!STANDINGS[sweep].includes(key[shelf.length] as Standing)) continue;
      const child = store.jobAt(readLink(key.slice(shelf.length + 1), value)[0]);
      if (child !== undefined && !isSpared(store, child, sweep) && !isAdopted(store, child))
        remove(store, child, sweep);
    }
  const isEmpty = sweep === 'none' ? store.deleteRange(children, range) : children.first(range) === undefined;
  return isEmpty && store.deleteRange(logs, range);
}

/** Whether a job has become the child of another parent since its own was removed. */
function isAdopted(store: Store, child: JobRecord): boolean {
  const parent = store.jobAt(child.parentKey);
  return (
    parent !== undefined && STANDINGS.all.some((standing) => isLinked(store, parent, standing, child.key))
  );
}
