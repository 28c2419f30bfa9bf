import {
  BullLevel,
  PAUSED_UNTIL_RESUME,
  type EventId,
  List,
  LISTS,
  PAGE_ENTRIES,
  PAGE_JOBS,
  type Progress,
  type QueueEvent,
} from './calls.ts';
import { listPrefix } from './encoding.ts';
import { purge, reopen } from './flows.ts';
import { enqueue } from './moves.ts';
import { isPurging } from './queries.ts';
import { DEFAULT_MAX_EVENTS, type JobRecord, keyPart, type QueueRecord, text, whole } from './records.ts';
import { deleteScheduler, isNextOfScheduler } from './scheduling.ts';
import { firstOf, Lease, type Store } from './store.ts';

/* Commands about a whole queue. Every export is a command. Those that visit jobs take a limit, and clients repeat them. */

export { advanceScheduler, removeScheduler, setScheduler } from './scheduling.ts';

/** A node does nothing else while a command runs. BullMQ cleans in pages of this size. */
const MAX_PAGE = 10_000;

type Drained = [removed: number, left: number];

function page(limit: number): number {
  return Math.min(whole(limit) || MAX_PAGE, MAX_PAGE);
}

/** Changes settings, and removes those whose value is null. Returns how many were added or removed. */
export function configure(
  store: Store,
  queue: QueueRecord,
  changes: readonly (readonly [name: string, value: string | null])[],
): number {
  const settings = new Map(store.tables.settings.get(queue.name));
  const before = settings.size;
  for (const [name, value] of changes) {
    if (value === null) settings.delete(name);
    else settings.set(text(name), text(value));
  }
  store.tables.settings.set(queue.name, [...settings]);
  const number = (name: string, otherwise: number): number => {
    const value = Number(settings.get(name));
    return Number.isNaN(value) ? otherwise : whole(value);
  };
  queue.isPaused = settings.has('paused');
  queue.concurrency = number('concurrency', -1);
  queue.limitMax = number('max', -1);
  queue.limitMs = number('duration', -1);
  queue.maxEvents = number('opts.maxLenEvents', DEFAULT_MAX_EVENTS);
  queue.isChanged = true;
  return Math.abs(settings.size - before);
}

/** With `ofRestore`, a pause changes only a running queue, and a resume ends only such a pause. */
export function pause(store: Store, queue: QueueRecord, isPaused: boolean, ofRestore?: true): void {
  if (store.rules >= BullLevel.conditions) {
    const isMarked = new Map(store.tables.settings.get(queue.name)).has(PAUSED_UNTIL_RESUME);
    if (ofRestore === true && (isPaused ? queue.isPaused : !isMarked)) return;
    configure(store, queue, [[PAUSED_UNTIL_RESUME, isPaused && ofRestore === true ? '1' : null]]);
  }
  configure(store, queue, [['paused', isPaused ? '1' : null]]);
  queue.emit([isPaused ? 'paused' : 'resumed', null]);
}

/** Lets workers with a rate limit start no job for `forMs`; 0 ends the window. Returns 1 if there was a window. */
export function limit(store: Store, queue: QueueRecord, forMs: number): 0 | 1 {
  const wasOpen = queue.windowEndMs > store.nowMs;
  queue.started = Number.MAX_SAFE_INTEGER;
  queue.windowEndMs = whole(store.nowMs + forMs);
  queue.isChanged = true;
  return wasOpen ? 1 : 0;
}

/**
 * Lets the jobs of a list wait: finished ones that ended by `untilMs`, or delayed ones.
 * Returns 1 if there may be more.
 */
export function requeue(store: Store, queue: QueueRecord, from: List, untilMs: number, limit: number): 0 | 1 {
  if (from !== List.completed && from !== List.failed && from !== List.delayed) return 0;
  const jobs = store.jobs(queue, from, page(limit), { untilMs: whole(untilMs) });
  for (const job of jobs) {
    if (from !== List.delayed) reopen(store, job);
    if (store.rules >= BullLevel.requeueByPriority) enqueue(store, job, false);
    else store.put(job, List.wait, queue.nextPlace());
    queue.emit(['waiting', job.id, 'prev', LISTS[from]]);
  }
  return jobs.length < page(limit) ? 0 : 1;
}

/**
 * Removes up to `limit` jobs of a list, but not the next jobs of schedulers. Returns how many, and how many are left. With
 * `after`, which is null at first, those that it spares count too, so that no page has to pass them all.
 */
export function drain(
  store: Store,
  queue: QueueRecord,
  list: List,
  limit: number,
  after?: string | null,
): Drained | Progress<Drained> {
  let removed = 0;
  if (list !== List.wait && list !== List.prioritized && list !== List.delayed) return [0, 0];
  const prefix = listPrefix(queue, list);
  if (after !== undefined && store.rules >= BullLevel.boundedSteps) {
    const entries = firstOf(store.tables.lists.entries({ prefix, after: after ?? undefined }), page(limit));
    for (const job of entries.map(([, id]) => store.job(queue, id)!))
      if (!isNextOfScheduler(store, job)) purge(store, job);
    return { result: [entries.length, queue.count(list)], after: entries.at(-1)?.[0] ?? null };
  }
  for (const [, id] of store.tables.lists.entries({ prefix })) {
    const job = store.job(queue, id)!;
    if (isNextOfScheduler(store, job)) continue;
    purge(store, job);
    if (++removed >= page(limit)) break;
  }
  return [removed, queue.count(list)];
}

/**
 * Removes those among the first `limit` jobs of a list that are from `untilMs` or earlier. Returns their ids. With `resume`,
 * it looks at a page of them, and the last page emits the event for all.
 */
export function clean(
  store: Store,
  queue: QueueRecord,
  list: List | null,
  untilMs: number,
  limit: number,
  resume?: readonly [after: string | null, removed: number],
): string[] | Progress<string[]> {
  const isSorted = list === List.completed || list === List.failed || list === List.waitingChildren;
  const isOld = (job: JobRecord): boolean => {
    const sinceMs = list === List.prioritized ? job.timestamp : job.processedOn || job.timestamp;
    return sinceMs <= untilMs && store.holder(job) === null && !isNextOfScheduler(store, job);
  };
  const isPaged = resume !== undefined && store.rules >= BullLevel.boundedSteps;
  const most = isPaged ? Math.min(page(limit), PAGE_JOBS) : page(limit);
  const after = isPaged ? (resume[0] ?? undefined) : undefined;
  let seen: JobRecord[] = [];
  if (isSorted) seen = untilMs < 0 ? [] : store.jobs(queue, list, most, { untilMs: whole(untilMs) });
  else if (list !== null && list !== List.schedulers) seen = store.jobs(queue, list, most, { after });
  const next = seen.length === most && most < page(limit) ? seen.at(-1)!.place : null;
  const jobs = isSorted ? seen : seen.filter(isOld);
  if (list === List.wait || list === List.active) jobs.reverse();
  for (const job of jobs) purge(store, job);
  const ids = jobs.map(({ id }) => id);
  if (next !== null) return { result: ids, after: next };
  queue.emit(['cleaned', null, 'count', ids.length + (isPaged ? whole(resume[1]) : 0)]);
  return ids;
}

/**
 * Removes up to `limit` jobs and schedulers of a paused queue, and then the queue. As with Redis, parents stay that wait
 * for children in other queues.
 */
export function obliterate(
  store: Store,
  queue: QueueRecord,
  isForced: boolean,
  limit: number,
): 'notPaused' | 'active' | 'more' | 'done' {
  if (!queue.isPaused) return 'notPaused';
  if (queue.count(List.active) > 0 && !isForced) return 'active';
  let left = page(limit);
  for (const [, id] of store.tables.lists.entries({ prefix: listPrefix(queue, List.schedulers) })) {
    deleteScheduler(store, queue, id);
    if (--left === 0) return 'more';
  }
  for (const list of [List.active, List.delayed, List.completed, List.wait, List.prioritized, List.failed]) {
    const jobs = store.jobs(queue, list, left, { reverse: list === List.wait || list === List.active });
    for (const job of jobs) purge(store, job);
    left -= jobs.length;
    if (left === 0) return 'more';
  }
  if (isPurging(store, queue)) return 'more';
  if (store.rules >= BullLevel.boundedSteps && store.trimEvents(queue, 0, PAGE_ENTRIES) === PAGE_ENTRIES)
    return 'more';
  store.forget(queue);
  return 'done';
}

export function publish(store: Store, queue: QueueRecord, event: readonly string[], keep: number): EventId {
  const [name, ...fields] = event.map(text);
  queue.emit([text(name), null, ...fields] satisfies QueueEvent);
  store.saveEvents(queue, whole(keep));
  return [queue.eventMs, queue.events];
}

export function trimEvents(store: Store, queue: QueueRecord, keep: number, isPaged?: true): number {
  return store.trimEvents(queue, whole(keep), isPaged === true ? store.budget : Infinity);
}

/** Lists a worker or a reader of events for `forMs`; 0 removes it from the list. Returns the id of the last event. */
export function announce(
  store: Store,
  queue: QueueRecord,
  id: string,
  about: string,
  forMs: number,
): EventId {
  const key = `${Lease.client}${queue.name}\0${keyPart(id)}`;
  if (whole(forMs) === 0) {
    store.endLease(key);
    queue.knownDueMs = 0;
  } else store.setLease(key, text(about), whole(store.nowMs + forMs));
  return [queue.eventMs, queue.events];
}
