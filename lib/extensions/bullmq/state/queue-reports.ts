import type { QueueReport, ScheduleReport } from '../../../../protocol/client/work-list.ts';
import { List } from './calls.ts';
import { listPrefix } from './encoding.ts';
import { clients } from './queries.ts';
import { numberAt, type QueueRecord, sortable } from './records.ts';
import { firstOf, type Store } from './store.ts';

/** If more queues than this have been used, or more schedulers in one, their numbers begin again. */
const MAX_TALLIES = 20_000;
const MAX_SCHEDULERS = 1000;

interface Tally {
  done: number;
  failedTries: number;
  failed: number;
  lastTakenMs: number | undefined;
  /** Since when jobs have waited without a break; 0 if none does. */
  waitingSinceMs: number;
  runs: Map<string, Pick<ScheduleReport, 'lastEndedMs' | 'failures'>> | null;
}

/**
 * Describes the queues for monitoring. BullMQ stores no totals, so this counts what this process applies. That is no
 * replicated state.
 */
export class QueueReports {
  readonly #tallies = new Map<string, Tally>();

  /** Call it after each command. */
  notice({ queues, nowMs }: Store): void {
    for (const queue of queues) {
      if (!queue.isChanged) continue;
      const tally = this.#tallyOf(queue.name);
      if (queue.takes > 0) tally.lastTakenMs = nowMs;
      tally.waitingSinceMs = queue.hasWaiting ? tally.waitingSinceMs || (queue.hadWaiting ? 1 : nowMs) : 0;
      if (queue.attempts === null) continue;
      for (const [outcome, scheduler] of queue.attempts) {
        if (outcome === 'done') tally.done++;
        else tally.failedTries++;
        if (outcome === 'failed') tally.failed++;
        if (scheduler === undefined) continue;
        if (tally.runs === null || tally.runs.size > MAX_SCHEDULERS) tally.runs = new Map();
        const failures = outcome === 'done' ? 0 : (tally.runs.get(scheduler)?.failures ?? 0) + 1;
        tally.runs.set(scheduler, { lastEndedMs: nowMs, failures });
      }
    }
  }

  report(store: Store, queue: QueueRecord): QueueReport {
    const { nowMs, tables } = store;
    const { done, failedTries, failed, lastTakenMs, waitingSinceMs, runs } = this.#tallyOf(queue.name);
    // Only workers move delayed jobs that are due, so without workers these are the ones that wait.
    const dueMs = Math.min(store.firstMs(queue, List.delayed) ?? Infinity, nowMs);
    const prefix = listPrefix(queue, List.delayed);
    const due = dueMs < nowMs ? tables.lists.count({ prefix, before: prefix + sortable(nowMs) }) : 0;
    const firsts = [List.wait, List.prioritized].flatMap((list) => store.first(queue, list) ?? []);
    const addedMs = Math.min(nowMs, ...firsts.map((job) => Math.max(job.timestamp, job.processedOn)));
    const ofFailed = listPrefix(queue, List.failed);
    const [lastFailed] = tables.lists.first({ prefix: ofFailed, reverse: true }) ?? [];
    const schedulers = tables.lists.entries({ prefix: listPrefix(queue, List.schedulers) });
    return {
      type: 'bullmq',
      name: queue.name,
      jobs: {
        waiting: queue.count(List.wait) + queue.count(List.prioritized) + due,
        delayed: queue.count(List.delayed) - due + queue.count(List.waitingChildren),
        taken: queue.count(List.active),
        failed: queue.count(List.failed),
      },
      paused: queue.isPaused,
      limited: queue.isMaxed || queue.windowEndMs > nowMs,
      oldestWaitingMs: nowMs - Math.min(dueMs, Math.max(addedMs, waitingSinceMs)),
      workers: clients(store, queue).filter(([, about]) => !/:qe(:[^"]*)?","addr"/.test(about)).length,
      lastTakenMs,
      lastFailedMs: lastFailed === undefined ? undefined : numberAt(lastFailed, ofFailed.length),
      totals: { pushed: queue.lastId - store.idFloor, done, failedTries, failed },
      schedules: firstOf(schedulers, MAX_SCHEDULERS).map(([, id]) => {
        const { pattern, tz, every, next } = tables.schedulers.get(`${queue.name}\0${store.slotOf(id)}`)!;
        const rule = pattern ? `${pattern} ${tz ?? ''}`.trim() : `${every} ms`;
        return { name: id, rule, nextMs: next, failures: 0, ...runs?.get(id) };
      }),
    };
  }

  #tallyOf(name: string): Tally {
    let tally = this.#tallies.get(name);
    if (tally !== undefined) return tally;
    if (this.#tallies.size >= MAX_TALLIES) this.#tallies.clear();
    tally = { done: 0, failedTries: 0, failed: 0, lastTakenMs: undefined, waitingSinceMs: 0, runs: null };
    this.#tallies.set(name, tally);
    return tally;
  }
}
