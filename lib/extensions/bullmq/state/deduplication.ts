import { type Deduplication, List, type NewJob } from './calls.ts';
import { admit, create, delay } from './moves.ts';
import { type JobRecord, type QueueRecord, text, whole } from './records.ts';
import { Lease, type Store } from './store.ts';

/* A deduplication id belongs to one job: until that ends, or for a time. Meanwhile, other jobs with it are not added. */

export function claimKey(store: Store, queue: QueueRecord, deduplicationId: string): string {
  return Lease.deduplication + successorKey(store, queue, deduplicationId);
}

function successorKey(store: Store, queue: QueueRecord, deduplicationId: string): string {
  return `${queue.name}\0${store.slotOf(store.checked(deduplicationId))}`;
}

/**
 * Returns the job ID of the existing job that `given` duplicates. Returns null if the caller must add `given`, to which the
 * deduplication ID then belongs.
 */
export function deduplicate(store: Store, queue: QueueRecord, id: string, given: NewJob): string | null {
  const [, name, data, options, timestamp, placement] = given;
  const how = placement!.deduplication!;
  const key = claimKey(store, queue, how.id);
  const claim = store.lease(key);
  const holder = claim && store.job(queue, claim[0]);
  // A claim without an end would outlive its job forever.
  if (claim === undefined || (holder === undefined && claim[1] === 0)) {
    if (claim !== undefined) store.tables.successors.delete(successorKey(store, queue, how.id));
    store.setLease(key, id, endOf(store, how));
    return null;
  }

  const [holderId, endMs] = claim;
  const replaces = how.replace === true && placement!.awaitsChildren !== true;
  if (replaces && holder?.state === List.delayed) {
    store.erase(holder);
    store.tables.successors.delete(successorKey(store, queue, how.id));
    queue.emit(['removed', holderId, 'prev', 'delayed']);
    queue.emit(['deduplicated', id, 'deduplicationId', how.id, 'deduplicatedJobId', holderId]);
    const newEndMs = endOf(store, how);
    store.setLease(key, id, newEndMs === 0 || how.extend === true ? newEndMs : endMs);
    return null;
  }
  if (how.keepLastIfActive === true && holder?.state === List.active) {
    // Checked now, because an error later would keep the active job from ending.
    const { delay = 0, priority = 0, lifo } = placement!;
    const deduplication = { id: how.id, keepLastIfActive: true };
    const kept = { delay: whole(delay), priority: whole(priority), lifo: lifo === true, deduplication };
    store.checked(`${queue.name}:${id}`);
    store.tables.successors.set(successorKey(store, queue, how.id), [
      id,
      text(name),
      text(data),
      text(options),
      0,
      kept,
    ]);
    store.setLease(key, holderId, 0);
  } else if (replaces) return holderId;
  else if (how.extend === true && (how.ttl ?? 0) > 0) store.setLease(key, holderId, endOf(store, how));
  queue.emit(['deduplicated', holderId, 'deduplicationId', how.id, 'deduplicatedJobId', id]);
  if (how.reschedule === true && holder?.state === List.delayed && placement!.awaitsChildren !== true)
    delay(store, holder, whole(timestamp), whole(placement!.delay ?? 0));
  return holderId;
}

function endOf(store: Store, { ttl = 0, keepLastIfActive }: Deduplication): number {
  return keepLastIfActive === true || whole(ttl) === 0 ? 0 : whole(store.nowMs + ttl);
}

/** Frees the id of a job that has ended, unless it was claimed for a time, and adds the job that has waited for this. */
export function endClaim(store: Store, job: JobRecord, atMs: number): void {
  const { queue } = job;
  const deduplicationId = job.details?.deduplicationId;
  if (deduplicationId === undefined) return;
  const key = claimKey(store, queue, deduplicationId);
  const claim = store.lease(key);
  if (claim?.[0] === job.id && claim[1] === 0) store.endLease(key);

  const successor = store.tables.successors.get(successorKey(store, queue, deduplicationId)) as
    | NewJob
    | undefined;
  if (successor === undefined) return;
  store.tables.successors.delete(successorKey(store, queue, deduplicationId));
  const id = successor[0]!;
  queue.lastId++;
  if (store.job(queue, id) !== undefined) {
    queue.emit(['duplicated', id]);
    return;
  }
  store.setLease(key, id, 0);
  admit(store, create(store, queue, id, successor, atMs), successor[5]!.lifo!);
}

/** Frees the id of a job that is removed. */
export function dropClaim(store: Store, job: JobRecord): void {
  const deduplicationId = job.details?.deduplicationId;
  if (deduplicationId === undefined) return;
  const key = claimKey(store, job.queue, deduplicationId);
  if (store.lease(key)?.[0] !== job.id) return;
  store.endLease(key);
  store.tables.successors.delete(successorKey(store, job.queue, deduplicationId));
}
