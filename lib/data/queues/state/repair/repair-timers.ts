import { getU64 } from '../../../../../protocol/byte-writer.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { Policy } from '../queue-policies.ts';
import { kindOfRuleTimer, Timer } from '../queue-timers.ts';
import type { Schedules } from '../schedules/schedules.ts';
import { Ids, prune } from './loss.ts';
import type { Found } from './repair-jobs.ts';

/** The timers of one queue, as two lists of the same length. */
interface Timers {
  readonly ids: number[];
  readonly timesMs: number[];
}

/**
 * Returns the timers of these queues. The map is ordered by time and not by queue, so one pass collects them
 * all.
 */
export function timersOf(jobs: JobStore, queues: readonly number[]): Map<number, Timers> {
  const byQueue = new Map(queues.map((queue): [number, Timers] => [queue, { ids: [], timesMs: [] }]));
  jobs.timers.review();
  for (const cursor = jobs.tables.timers.cursor(); cursor.next();) {
    const { view } = cursor.key;
    const timers = byQueue.get(view.getUint32(JOB_AT));
    timers?.ids.push(get48(view, ID_AT));
    timers?.timesMs.push(get48(view, 0));
  }
  return byQueue;
}

/**
 * Gives each job of the cursor's queue the timer that it needs, and deletes the timers of lost jobs. Returns
 * how many attempts count towards each rate limit, by timer ID.
 */
export function repairTimers(
  jobs: JobStore,
  job: JobCursor,
  schedules: Schedules,
  found: Found,
  { ids, timesMs }: Timers,
): Map<number, number> {
  const { tables, timers } = jobs;
  const { key } = job;
  const timed = [
    [tables.delayed, found.delayed, 2],
    [tables.taken, found.taken, 2],
    [tables.results, found.results, 2],
    [tables.claimed, found.claimed, 8],
  ] as const;
  const rates = new Map<number, number>();
  for (const [i, id] of ids.entries()) {
    key.id = id;
    const kind = kindOfRuleTimer(id);
    if (kind === Timer.queueRate || kind === Timer.groupRate)
      rates.set(id, (rates.get(id) ?? 0) + timers.countOf(key, timesMs[i]!));
    else if (!found.schedules.has(id) && !timed.some(([, own]) => own.has(id)))
      timers.delete(key, timesMs[i]!);
  }
  const present = new Ids(ids);
  for (const [map, own, timeAt] of timed)
    for (const id of own.without(present)) {
      key.id = id;
      map.find(key.bytes, JOB_AT, KEY_END);
      timers.add(key, getU64(map.entry.page, map.entry.headAt + timeAt));
    }
  for (const id of found.schedules.without(present)) {
    key.id = id;
    schedules.replan(key);
  }

  // The order of the failed jobs is cleared here, and rebuilt later in steps.
  prune(tables.failedOrder, key.queue, () => false);
  if (jobs.policies.find(key) === null) return rates;
  const policy = jobs.policies.open(key);
  policy.set(Policy.orderedTo, 0);
  policy.set(Policy.timerMs, 0);
  jobs.bounds.plan(job);
  return rates;
}
