import { List, type Parent, Standing } from './calls.ts';
import { dropClaim } from './deduplication.ts';
import { delay, enqueue } from './moves.ts';
import { type JobRecord, sortable } from './records.ts';
import { Lease, type Store } from './store.ts';

/*
 * Parents and their children. Nothing here is recursive: a flow may be deeper than the stack, and a job can be made its
 * own ancestor.
 */

export function childPrefix(parent: JobRecord, standing: Standing): string {
  return parent.shelf + standing;
}

export function hasChild(store: Store, parent: JobRecord, standing: Standing): boolean {
  if (standing === Standing.unprocessed && parent.details?.lacksChildren) return true;
  if (parent.details?.isParent !== true) return false;
  return store.tables.children.first({ prefix: childPrefix(parent, standing) }) !== undefined;
}

export function isLinked(store: Store, parent: JobRecord, standing: Standing, childKey: string): boolean {
  const key = childPrefix(parent, standing) + store.slotOf(childKey);
  return store.tables.children.has(key) && parent.details?.isParent === true;
}

/** A child whose slot is a hash has its key in the value of the link. */
export function link(
  store: Store,
  parent: JobRecord,
  standing: Standing,
  childKey: string,
  value = '',
): void {
  const slot = store.slotOf(childKey);
  const key = store.openShelf(parent) + standing + slot;
  if (parent.details?.isParent !== true) parent.note({ isParent: true });
  store.tables.children.set(key, slot === childKey ? value : JSON.stringify([childKey, value]));
}

/** Returns what `link` was given for the child with this slot. */
export function readLink(slot: string, stored: string): [childKey: string, value: string] {
  return slot.startsWith('\0') ? (JSON.parse(stored) as [string, string]) : [slot, stored];
}

/** Returns whether the child had this standing. */
function unlink(store: Store, parent: JobRecord, standing: Standing, child: JobRecord): boolean {
  if (parent.details?.isParent !== true) return false;
  return store.tables.children.delete(childPrefix(parent, standing) + child.slot);
}

/** Makes `child` a child of `parent`, which gets its result at once if it has one. */
export function adopt(
  store: Store,
  parent: JobRecord,
  child: JobRecord,
  { fpof, cpof, idof, rdof }: Parent,
): void {
  const isSet = (flag: unknown): true | undefined => (flag === true ? true : undefined);
  const { id, queue } = parent;
  child.note({
    parent: {
      id,
      queueKey: queue.name,
      fpof: isSet(fpof),
      rdof: isSet(rdof),
      idof: isSet(idof),
      cpof: isSet(cpof),
    },
  });
  if (child.state === List.completed) link(store, parent, Standing.processed, child.key, child.returnValue!);
  else link(store, parent, Standing.unprocessed, child.key);
}

/** Lets a parent continue if it waits for its children and none is left. */
export function releaseIfDone(store: Store, parent: JobRecord, atMs: number): void {
  if (parent.state === List.waitingChildren && !hasChild(store, parent, Standing.unprocessed))
    release(store, parent, atMs);
}

function release(store: Store, parent: JobRecord, atMs: number): void {
  if (parent.delay > 0) {
    delay(store, parent, atMs, parent.delay);
    return;
  }
  enqueue(store, parent, true);
  parent.queue.emit(['waiting', parent.id, 'prev', 'waiting-children']);
}

/** Makes a parent fail as soon as a worker takes it, unless it has ended. */
export function abandon(store: Store, parent: JobRecord, reason: string): void {
  if (parent.state === List.completed || parent.state === List.failed) return;
  parent.note({ deferredFailure: reason });
  if (parent.state !== List.waitingChildren) return;
  parent.delay = 0;
  release(store, parent, 0);
}

export function reportCompletion(store: Store, child: JobRecord, result: string, atMs: number): void {
  const parent = store.jobAt(child.parentKey);
  if (parent === undefined || !unlink(store, parent, Standing.unprocessed, child)) return;
  link(store, parent, Standing.processed, child.key, result);
  releaseIfDone(store, parent, atMs);
}

/** Does to the parent what the child's options say. Without such an option, the parent keeps waiting. */
export function reportFailure(store: Store, child: JobRecord, reason: string, atMs: number): void {
  const parent = store.jobAt(child.parentKey);
  if (parent === undefined) return;
  const { fpof, cpof, idof, rdof } = child.details!.parent!;
  if (!(fpof ?? cpof ?? idof ?? rdof) || !unlink(store, parent, Standing.unprocessed, child)) return;
  if (fpof) {
    link(store, parent, Standing.failed, child.key, sortable(atMs));
    if (parent.state !== List.failed) parent.note({ deferredFailure: `child ${child.key} failed` });
    if (parent.state === List.delayed) parent.delay = 0;
    if (parent.state === List.delayed || parent.state === List.waitingChildren) release(store, parent, atMs);
    return;
  }
  if (cpof ?? idof) link(store, parent, Standing.ignored, child.key, reason);
  if (!cpof) releaseIfDone(store, parent, atMs);
  else if (parent.state === List.waitingChildren) release(store, parent, atMs);
}

/** Forgets how a job has ended, and makes its parent wait for it again. The caller then moves it. */
export function reopen(store: Store, child: JobRecord): void {
  child.processedOn = child.finishedOn = 0;
  if (child.state === List.failed) child.note({ failedReason: undefined });
  else child.returnValue = null;
  const parent = store.jobAt(child.parentKey);
  if (parent === undefined) return;
  const standings = child.state === List.failed ? [Standing.failed, Standing.ignored] : [Standing.processed];
  if (standings.some((standing) => unlink(store, parent, standing, child)))
    link(store, parent, Standing.unprocessed, child.key);
}

/** Ends a parent's wait for a child, and lets it continue if that was the last. Returns whether it had waited for it. */
export function disown(store: Store, parent: JobRecord | undefined, child: JobRecord): boolean {
  if (parent === undefined || !unlink(store, parent, Standing.unprocessed, child)) return false;
  if (isOrphaned(store, parent)) {
    store.put(parent, List.wait, parent.queue.nextPlace(true));
    parent.queue.emit(['waiting', parent.id, 'prev', 'waiting-children']);
  }
  return true;
}

function isOrphaned(store: Store, parent: JobRecord): boolean {
  return parent.state === List.waitingChildren && !hasChild(store, parent, Standing.unprocessed);
}

/** Removes a finished job that is not to be kept. Its deduplication id lasts for its time. */
export function retire(store: Store, job: JobRecord): void {
  store.erase(job);
  disown(store, store.jobAt(job.parentKey), job);
}

/**
 * Removes a job without an event, and with it a parent in the same queue that waited only for it. Ticks continue with the
 * ancestors that exceed the budget.
 */
export function purge(store: Store, first: JobRecord): void {
  for (let job: JobRecord | undefined = first; job !== undefined && job.state !== null;) {
    dropClaim(store, job);
    store.erase(job);
    const parent = store.jobAt(job.parentKey);
    if (
      parent === undefined ||
      !unlink(store, parent, Standing.unprocessed, job) ||
      !isOrphaned(store, parent)
    )
      return;
    job = parent.queue === first.queue ? parent : undefined;
    if (job === undefined) store.put(parent, List.wait, parent.queue.nextPlace(true));
    else if (store.budget-- <= 0) {
      store.setLease(Lease.purge + job.slot, job.key, Math.max(store.nowMs, 1));
      return;
    }
  }
}

/** Continues `purge` with a parent, unless that has got another child meanwhile. */
export function purgeOrphan(store: Store, key: string): void {
  const parent = store.jobAt(key);
  if (parent !== undefined && isOrphaned(store, parent)) purge(store, parent);
}
