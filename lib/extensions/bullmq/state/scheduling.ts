import { type Iteration, List, Refusal, type SchedulerSettings, type Scheduler } from './calls.ts';
import { purge } from './flows.ts';
import { admit, create } from './moves.ts';
import { type JobRecord, type QueueRecord, sortable, text, whole } from './records.ts';
import type { Store } from './store.ts';

/* A scheduler always has its next job in the queue. The worker that takes this job asks for the one after it. */

/** How many later slots a scheduler with `every` tries if other jobs already have the ids of the earlier ones. */
const MAX_SLOTS = 32;

export function schedulerOf(store: Store, queue: QueueRecord, id: string): Scheduler | undefined {
  return store.tables.schedulers.get(`${queue.name}\0${store.slotOf(store.checked(id))}`);
}

/** Whether the job is the one that its scheduler continues with. */
export function isNextOfScheduler(store: Store, job: JobRecord): boolean {
  const id = job.details?.scheduler;
  const scheduler = id === undefined ? undefined : schedulerOf(store, job.queue, id);
  return scheduler !== undefined && job.id === jobIdOf(id!, scheduler.next);
}

export function jobIdOf(id: string, dueMs: number): string {
  return `repeat:${id}:${dueMs}`;
}

/** Deletes a scheduler, but not its next job. */
export function deleteScheduler(store: Store, queue: QueueRecord, id: string): void {
  const scheduler = schedulerOf(store, queue, id);
  if (scheduler === undefined) return;
  store.unlist(queue, List.schedulers, sortable(scheduler.next) + store.slotOf(id));
  store.tables.schedulers.delete(`${queue.name}\0${store.slotOf(id)}`);
}

export function storeScheduler(store: Store, queue: QueueRecord, id: string, scheduler: Scheduler): void {
  deleteScheduler(store, queue, id);
  const slot = store.slotOf(id);
  store.tables.schedulers.set(`${queue.name}\0${slot}`, scheduler);
  store.list(queue, List.schedulers, sortable(scheduler.next) + slot, id);
}

/** Adds or changes a scheduler, and replaces its next job. Returns the id and the delay of that job. */
export function setScheduler(
  store: Store,
  queue: QueueRecord,
  id: string,
  atMs: number,
  schedule: SchedulerSettings,
  iteration: Iteration,
): readonly [jobId: string, delayMs: number] | Refusal {
  const nowMs = whole(atMs);
  const before = schedulerOf(store, queue, id);
  const pending = before && store.job(queue, jobIdOf(id, before.next));
  const isReplaced =
    pending?.state === List.delayed ||
    pending?.state === List.prioritized ||
    (pending?.state === List.wait && !queue.isPaused);
  const holderOf = (dueMs: number): JobRecord | undefined => {
    const job = store.job(queue, jobIdOf(id, dueMs));
    return isReplaced && job === pending ? undefined : job;
  };

  const { every, startDate } = schedule;
  let offset = whole(schedule.offset ?? iteration.offset);
  let dueMs: number;
  if (every === undefined) {
    dueMs = whole(iteration.dueMs);
    const holder = holderOf(dueMs);
    if (holder !== undefined && !isReplaced) return Refusal.idTaken;
    // A job that was promoted has the id of a time that is still to come. The new job takes it over.
    if (holder !== undefined) purge(store, holder);
  } else {
    const last = before?.every === every ? before.next : null;
    dueMs =
      last === null ? firstTime(every, offset, nowMs, startDate) : timeAfter(last, every, offset, nowMs);
    if (offset === 0) offset = whole(dueMs % every);
    if (isReplaced && last !== null) dueMs = last;
    for (let slots = 0; holderOf(dueMs) !== undefined; dueMs = whole(dueMs + every))
      if (++slots > MAX_SLOTS) return Refusal.slotsTaken;
  }

  if (isReplaced) purge(store, pending);
  const scheduler: Scheduler = {
    ...schedule,
    offset: isReplaced ? (schedule.offset ?? before!.offset) : offset,
    next: dueMs,
    iterations: before?.iterations ?? 1,
  };
  const { id: jobId, delay } = addNext(store, queue, id, scheduler, iteration, nowMs);
  return [jobId, delay];
}

/** Adds the job that follows `producerId`, if that is the scheduler's next one. Returns the new job's id. */
export function advanceScheduler(
  store: Store,
  queue: QueueRecord,
  id: string,
  atMs: number,
  producerId: string | null,
  iteration: Iteration,
): string | null {
  const nowMs = whole(atMs);
  const before = schedulerOf(store, queue, id);
  if (before === undefined || producerId !== jobIdOf(id, before.next)) return null;
  const { every, offset = iteration.offset } = before;
  const next = every === undefined ? whole(iteration.dueMs) : timeAfter(before.next, every, offset, nowMs);
  if (store.job(queue, jobIdOf(id, next)) === undefined)
    return addNext(store, queue, id, { ...before, next, iterations: before.iterations + 1 }, iteration, nowMs)
      .id;
  queue.emit(['duplicated', jobIdOf(id, next)]);
  return null;
}

/** Removes a scheduler, and its next job if that is still delayed. Returns whether there was one. */
export function removeScheduler(store: Store, queue: QueueRecord, id: string): boolean {
  const scheduler = schedulerOf(store, queue, id);
  if (scheduler === undefined) return false;
  const job = store.job(queue, jobIdOf(id, scheduler.next));
  if (job?.state === List.delayed) {
    store.erase(job);
    queue.emit(['removed', job.id, 'prev', 'delayed']);
  }
  deleteScheduler(store, queue, id);
  return true;
}

/** Makes a scheduler's next job from its template, if that job is missing. One with an end may have reached it, unless the job `isLost`. */
export function replaceNextJob(
  store: Store,
  queue: QueueRecord,
  id: string,
  isLost: (key: string) => boolean,
): void {
  const scheduler = schedulerOf(store, queue, id)!;
  const { pattern, tz, every, offset = 0, limit, startDate, endDate, next, iterations: count } = scheduler;
  const jobId = jobIdOf(id, next);
  if (store.job(queue, jobId) !== undefined) return;
  if ((limit ?? endDate) !== undefined && !isLost(`${queue.name}:${jobId}`)) return;
  // As BullMQ writes them. Its worker computes the job after this one from `repeat`.
  const repeat = { pattern, tz, every, offset, limit, startDate, endDate, count };
  const own = JSON.stringify({ repeat, prevMillis: next, repeatJobKey: id });
  const options = scheduler.options === '{}' ? own : `${scheduler.options.slice(0, -1)},${own.slice(1)}`;
  addNext(
    store,
    queue,
    id,
    scheduler,
    { dueMs: next, options, offset, priority: 0, lifo: false },
    Math.max(next - 1, 0),
  );
}

function addNext(
  store: Store,
  queue: QueueRecord,
  id: string,
  scheduler: Scheduler,
  { options, priority, lifo }: Iteration,
  nowMs: number,
): JobRecord {
  storeScheduler(store, queue, id, scheduler);
  queue.lastId++;
  const jobId = jobIdOf(id, scheduler.next);
  const delay = Math.max(scheduler.next - nowMs, 0);
  // Joined as text, because JSON.stringify runs out of stack at a depth that differs between nodes.
  const rest = options === '{}' ? '}' : `,${text(options).slice(1)}`;
  const allOptions = `{"jobId":${JSON.stringify(jobId)},"delay":${delay}${rest}`;
  const placement = { delay, priority, scheduler: id };
  const job = create(
    store,
    queue,
    jobId,
    [jobId, scheduler.name, scheduler.data, allOptions, nowMs, placement],
    nowMs,
  );
  admit(store, job, lifo);
  return job;
}

function firstTime(every: number, offset: number, nowMs: number, startDate: number | undefined): number {
  if (startDate !== undefined) return Math.max(whole(startDate), nowMs);
  return offset > 0 ? slotAfter(nowMs, every, offset) : nowMs;
}

/** Times that have passed are skipped. */
function timeAfter(lastMs: number, every: number, offset: number, nowMs: number): number {
  return lastMs + every >= nowMs ? whole(lastMs + every) : slotAfter(nowMs, every, offset);
}

function slotAfter(nowMs: number, every: number, offset: number): number {
  const slot = Math.floor(nowMs / every) * every + offset;
  return whole(slot > nowMs ? slot : slot + every);
}
