import {
  type EventId,
  type EventRun,
  List,
  LISTS,
  type Outlook,
  PAGE_ENTRIES,
  type Rest,
  type Scheduler,
  Standing,
  type StoredJob,
} from './calls.ts';
import { claimKey } from './deduplication.ts';
import { listPrefix } from './encoding.ts';
import { childPrefix } from './flows.ts';
import { type Page, readPage, readRange, spanOf } from './ranges.ts';
import { numberAt, type QueueRecord, sortable, SORTABLE_LENGTH, whole } from './records.ts';
import { schedulerOf } from './scheduling.ts';
import { Lease, type Metrics, type Store } from './store.ts';

/*
 * Every export is a query. Ranges include both ends, and negative positions count from the end, as in Redis. A client that
 * sends `isPaged` may get a `Rest` after a long range.
 */

/** An answer with events ends after about this many characters. */
const MAX_EVENT_CHARACTERS = 1 << 20;

export function job(store: Store, queue: QueueRecord, id: string): StoredJob | null {
  const found = store.job(queue, id);
  return found === undefined ? null : store.show(found);
}

export function state(store: Store, queue: QueueRecord, id: string): List | null {
  return store.job(queue, id)?.state ?? null;
}

/** Returns the state of a job with its result, or why it has failed. */
export function outcome(store: Store, queue: QueueRecord, id: string): [List, string | null] | null {
  const found = store.job(queue, id);
  if (found === undefined) return null;
  return [found.state!, found.state === List.failed ? found.details!.failedReason! : found.returnValue];
}

/** Returns the length of each of `LISTS`. With `dueBeforeMs`, later delayed jobs do not count. */
export function counts(store: Store, queue: QueueRecord, dueBeforeMs: number | null): number[] {
  if (dueBeforeMs === null) return queue.counts;
  const prefix = listPrefix(queue, List.delayed);
  const due = store.tables.lists.count({ prefix, before: prefix + sortable(whole(dueBeforeMs)) });
  return queue.counts.with(List.delayed, due);
}

export function countsByPriority(store: Store, queue: QueueRecord, priorities: readonly number[]): number[] {
  const prefix = listPrefix(queue, List.prioritized);
  return priorities.map((priority) =>
    priority === 0
      ? queue.count(List.wait)
      : store.tables.lists.count({ prefix: prefix + sortable(whole(priority)) }),
  );
}

/** Returns the ids in a range of each list, counted from its first job, or from its last. */
export function ids(
  store: Store,
  queue: QueueRecord,
  lists: readonly (List | null)[],
  start: number,
  end: number,
  reverse: boolean,
  isPaged?: true,
): (string | Rest)[][] {
  return lists.map((list) => {
    if (list === null || !(list in LISTS)) return [];
    const all = ['lists', listPrefix(queue, list), queue.count(list)] as const;
    const [entries, rest] = readRange(store, all, [start, end, reverse], isPaged === true);
    return [...entries.map(([, id]) => id), ...(rest === null ? [] : [rest])];
  });
}

/** Returns the next page of a range. */
export function more(store: Store, _queue: QueueRecord, rest: Rest): Page {
  return ['lists', 'children', 'logs'].includes(rest[0]) ? readPage(store, rest, true) : [[], null];
}

/** Returns a range of a job's log, and the number of its lines. */
export function logs(
  store: Store,
  queue: QueueRecord,
  id: string,
  start: number,
  end: number,
  reverse: boolean,
  isPaged?: true,
): [lines: string[], count: number, rest?: Rest | null] {
  const found = store.job(queue, id);
  const [first, next] = found?.details?.logs ?? [0, 0];
  const all = ['logs', found?.shelf ?? '', next - first] as const;
  const [entries, rest] = readRange(store, all, [start, end, reverse], isPaged === true);
  return [entries.map(([, line]) => line), next - first, rest];
}

export function childCounts(
  store: Store,
  queue: QueueRecord,
  id: string,
  standings: readonly Standing[],
): number[] {
  const parent = store.job(queue, id);
  return standings.map((standing) =>
    parent?.details?.isParent ? store.tables.children.count({ prefix: childPrefix(parent, standing) }) : 0,
  );
}

/**
 * Returns ranges of a job's children: for each, their keys with their results or reasons, and how many there are. Failed
 * ones come in the order of their failures, unless they are too many to sort.
 */
export function children(
  store: Store,
  queue: QueueRecord,
  id: string,
  ranges: readonly (readonly [standing: Standing, start: number, end: number])[],
  isPaged?: true,
): [children: [key: string, value: string][], count: number, rest?: Rest | null][] {
  return ranges.map(([standing, start, end]) => {
    const [count = 0] = childCounts(store, queue, id, [standing]);
    if (count === 0) return [[], 0];
    const all = ['children', childPrefix(store.job(queue, id)!, standing), count] as const;
    if (standing !== Standing.failed || count > PAGE_ENTRIES) {
      const [entries, rest] = readRange(store, all, [start, end, false], isPaged === true);
      return [entries, count, rest];
    }
    const [failed] = readRange(store, all, [0, -1, false], false);
    const [first, length] = spanOf(count, start, end);
    return [failed.sort((a, b) => numberAt(a[1], 0) - numberAt(b[1], 0)).slice(first, first + length), count];
  });
}

/** Whether jobs whose parents were removed are still being removed, in any queue. */
export function isSweeping(store: Store, _queue: QueueRecord): boolean {
  return store.tables.leases.first({ prefix: Lease.sweep }) !== undefined;
}

/** Whether the ancestors of purged jobs are still being removed, in any queue. */
export function isPurging(store: Store, _queue: QueueRecord): boolean {
  return store.tables.leases.first({ prefix: Lease.purge }) !== undefined;
}

/** Returns a job of any queue. */
export function jobAt(store: Store, _queue: QueueRecord, key: string): StoredJob | null {
  const found = store.jobAt(key);
  return found === undefined ? null : store.show(found);
}

export function deduplicatedBy(store: Store, queue: QueueRecord, id: string): string | null {
  return store.lease(claimKey(store, queue, id))?.[0] ?? null;
}

export function scheduler(store: Store, queue: QueueRecord, id: string): Scheduler | null {
  return schedulerOf(store, queue, id) ?? null;
}

export function schedulers(
  store: Store,
  queue: QueueRecord,
  start: number,
  end: number,
  reverse: boolean,
  isPaged?: true,
): ([id: string, nextMs: number] | Rest)[] {
  const all = ['lists', listPrefix(queue, List.schedulers), queue.count(List.schedulers)] as const;
  const [entries, rest] = readRange(store, all, [start, end, reverse], isPaged === true);
  return [
    ...entries.map(([place, id]): [string, number] => [id, numberAt(place, 0)]),
    ...(rest === null ? [] : [rest]),
  ];
}

export function settings(
  store: Store,
  queue: QueueRecord,
): readonly (readonly [name: string, value: string])[] {
  return store.tables.settings.get(queue.name) ?? [];
}

export function isMaxed(_store: Store, queue: QueueRecord): boolean {
  return queue.isMaxed;
}

/** Returns for how long a limit of `max` jobs, or the queue's, lasts. Without either: the window, or −2 if there is none. */
export function limitedMs(store: Store, queue: QueueRecord, max: number | null): number {
  if (max !== null || queue.limitMax >= 0) return queue.limitedMs(max ?? queue.limitMax, store.nowMs);
  return queue.windowEndMs > store.nowMs ? queue.windowEndMs - store.nowMs : -2;
}

export function metrics(
  store: Store,
  queue: QueueRecord,
  list: 'completed' | 'failed',
  start: number,
  end: number,
): [totals: Metrics, points: number[], count: number] {
  const key = `${queue.name}\0${list}`;
  const points = store.tables.points.get(key) ?? [];
  const [first, count] = spanOf(points.length, start, end);
  return [store.tables.metrics.get(key) ?? [0, 0, 0], points.slice(first, first + count), points.length];
}

/** Returns the workers and readers of events. */
export function clients(store: Store, queue: QueueRecord): [id: string, about: string][] {
  const prefix = `${Lease.client}${queue.name}\0`;
  const leases = [...store.tables.leases.entries({ prefix })].filter(([, [, endMs]]) => endMs > store.nowMs);
  return leases.map(([key, [about]]) => [key.slice(prefix.length), about]);
}

/** Waits until there are events after an id. Returns them, and up to which number those of the first run are trimmed. */
export function events(
  store: Store,
  queue: QueueRecord,
  [ms, number]: EventId,
  _waitMs: number,
): [runs: EventRun[], trimmed: number] {
  const prefix = `${queue.name}\0`;
  const after = prefix + sortable(whole(ms)) + sortable(whole(number));
  const runs: EventRun[] = [];
  let characters = 0;
  for (const [key, run] of store.tables.events.entries({ prefix, after })) {
    runs.push([numberAt(key, prefix.length), numberAt(key, prefix.length + SORTABLE_LENGTH), run]);
    if ((characters += run.length) > MAX_EVENT_CHARACTERS) break;
  }
  return [runs, queue.trimmedEvents];
}

export function lastEvent(_store: Store, queue: QueueRecord): EventId {
  return [queue.eventMs, queue.events];
}

/** Waits until the queue has changed since `_seen` and has a job to take, or until its next delayed job is another. */
export function outlook(store: Store, queue: QueueRecord, _seen: Outlook, _waitMs: number): Outlook {
  const hasJob = queue.hasWaiting && !queue.isPaused && !queue.isMaxed;
  return [queue.revision, hasJob, store.firstMs(queue, List.delayed) ?? 0];
}

/** Returns the newest failed jobs, with the beginnings of their reasons. */
export function failures(store: Store, queue: QueueRecord, limit: number): { id: string; reason: string }[] {
  return store
    .jobs(queue, List.failed, Math.min(whole(limit), 1000), { reverse: true })
    .map(({ id, details }) => ({ id, reason: details?.failedReason?.slice(0, 300) ?? '' }));
}
