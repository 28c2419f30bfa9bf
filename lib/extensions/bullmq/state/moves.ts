import { List, type NewJob, type NoJob, type StoredJob, type JobConsumer } from './calls.ts';
import { type JobRecord, type QueueRecord, sortable, text, whole } from './records.ts';
import { Lease, slotKey, type Store, sweepPrefix } from './store.ts';

/* How jobs get into the lists of a queue. */

/** Most delayed jobs that one command moves when they are due. */
const MAX_PROMOTED = 1000;
/**
 * How long a worker waits if its next job is about to be removed, and how many ancestors are checked to
 * detect that.
 */
const SWEEP_PAUSE_MS = 100;
const MAX_ANCESTORS = 100;

/** Makes a job that is in no list yet. */
export function create(
  store: Store,
  queue: QueueRecord,
  id: string,
  given: NewJob,
  timestamp: number,
): JobRecord {
  const [, name, data, options, , placement] = given;
  const job = store.create(queue, id, name, data, options);
  job.timestamp = timestamp;
  if (placement !== null) {
    const { delay = 0, priority = 0, scheduler, deduplication } = placement;
    job.delay = whole(delay);
    job.priority = whole(priority);
    if (scheduler !== undefined) job.note({ scheduler: store.checked(scheduler) });
    if (deduplication !== undefined) job.note({ deduplicationId: store.checked(deduplication.id) });
  }
  queue.emit(['added', id, 'name', name]);
  store.onFate?.(job, 'added');
  return job;
}

/** Puts a new job where its delay and priority say. */
export function admit(store: Store, job: JobRecord, lifo: boolean): void {
  if (job.delay > 0) {
    delay(store, job, job.timestamp, job.delay);
    return;
  }
  enqueue(store, job, lifo);
  job.queue.emit(['waiting', job.id]);
}

/** Lets a job wait for a worker. A job with a priority comes after all others of that priority, whatever `lifo` is. */
export function enqueue(store: Store, job: JobRecord, lifo: boolean): void {
  const { queue, priority } = job;
  if (priority === 0) store.put(job, List.wait, queue.nextPlace(lifo));
  else store.put(job, List.prioritized, sortable(priority) + queue.nextPlace());
}

/** Lets a job wait before all others of its priority. */
export function enqueueFirst(store: Store, job: JobRecord): void {
  if (job.priority === 0) enqueue(store, job, true);
  else store.put(job, List.prioritized, sortable(job.priority) + sortable(0) + store.slotOf(job.id));
}

export function delay(store: Store, job: JobRecord, fromMs: number, delayMs: number): void {
  const dueMs = whole(fromMs + delayMs);
  job.delay = delayMs;
  store.put(job, List.delayed, sortable(dueMs) + job.queue.nextPlace());
  job.queue.emit(['delayed', job.id, 'delay', dueMs]);
}

/** Puts a job into a list that is sorted by time, and then by id as a text. */
export function putByTime(store: Store, job: JobRecord, list: List, timeMs: number): void {
  store.put(job, list, sortable(timeMs) + store.slotOf(job.id));
}

/** Lets a delayed job wait for a worker. */
export function promote(store: Store, job: JobRecord): void {
  job.delay = 0;
  enqueue(store, job, false);
  job.queue.emit(['waiting', job.id, 'prev', 'delayed']);
}

export function promoteDue(store: Store, queue: QueueRecord, untilMs: number): void {
  if ((store.firstMs(queue, List.delayed) ?? Infinity) > untilMs) return;
  for (const job of store.jobs(queue, List.delayed, MAX_PROMOTED, { untilMs })) promote(store, job);
}

/** Starts the next job. Returns null if the queue would give one, but has none, not even a delayed one. */
export function take(
  store: Store,
  queue: QueueRecord,
  atMs: number,
  consumer: JobConsumer,
): StoredJob | NoJob | null {
  const [token, lockMs, name, limitMax, limitMs] = consumer;
  queue.takes++;
  promoteDue(store, queue, atMs);
  // The queue's own limit wins over the worker's.
  const max = queue.limitMax >= 0 || limitMax === null ? queue.limitMax : whole(limitMax);
  const limitedMs = queue.limitedMs(max, store.nowMs);
  if (limitedMs > 0) return [limitedMs, 0];
  if (queue.isPaused || queue.isMaxed) return [0, 0];

  const { reads } = store;
  const job = store.first(queue, List.wait) ?? store.first(queue, List.prioritized);
  if (job === undefined) {
    const dueMs = store.firstMs(queue, List.delayed);
    return dueMs === null ? null : [0, dueMs];
  }
  if (isBeingRemoved(store, job)) return [0, atMs + SWEEP_PAUSE_MS];
  // A job that is only taken to be failed does no work that needs a limit.
  if (max >= 0 && job.details?.deferredFailure === undefined) {
    if (queue.windowEndMs <= store.nowMs) {
      queue.started = 0;
      queue.windowEndMs = store.nowMs + (queue.limitMs >= 0 ? queue.limitMs : whole(limitMs ?? 0));
    }
    queue.started = whole(queue.started + 1);
  }
  store.put(job, List.active, queue.nextPlace());
  if (token !== '0') job.lock(text(token), whole(lockMs), store.nowMs);
  if (name !== null) job.note({ processedBy: text(name) });
  job.processedOn = atMs;
  job.attemptsStarted++;
  // This worker may be the one that was waiting for the first delayed job.
  queue.knownDueMs = 0;
  queue.emit(['active', job.id, 'prev', 'waiting']);
  const shown = store.show(job, store.skipped?.read(slotKey(job)));
  if (store.reads !== reads) store.prefetch(queue, queue.count(List.wait) > 0 ? List.wait : List.prioritized);
  return shown;
}

/** A command takes no further job when those in its answer have this many characters. */
const MAX_TAKEN_SIZE = 1 << 20;

/** `size` is the sum of `sizeOfTaken`. */
export function isAnswerFull({ skipped }: Store, size: number): boolean {
  return size > MAX_TAKEN_SIZE || (skipped !== null && skipped.exceed(MAX_TAKEN_SIZE - size));
}

export function sizeOfTaken(job: StoredJob): number {
  const { progress = '', stacktrace = '' } = job[12] ?? {};
  return job[1].length + job[2].length + job[3].length + progress.length + 2 * stacktrace.length;
}

/** Whether the job is a descendant of one that was removed with its children, and the sweep has not reached it yet. */
function isBeingRemoved(store: Store, job: JobRecord): boolean {
  const { leases } = store.tables;
  let key = job.parentKey;
  if (key === null || leases.first({ prefix: Lease.sweep }) === undefined) return false;
  for (let left = MAX_ANCESTORS; key !== null && left > 0; left--) {
    const parent = store.jobAt(key);
    if (parent === undefined)
      return (leases.first({ prefix: sweepPrefix(store.slotOf(key)) })?.[1][0] ?? 'none') !== 'none';
    key = parent.parentKey;
  }
  return false;
}
