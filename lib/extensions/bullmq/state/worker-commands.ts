import {
  BullLevel,
  type Failure,
  List,
  LISTS,
  type NoJob,
  PAGE_JOBS,
  type Progress,
  Refusal,
  type Retention,
  Standing,
  type StoredJob,
  type JobConsumer,
} from './calls.ts';
import { endClaim } from './deduplication.ts';
import { listPrefix } from './encoding.ts';
import { hasChild, isLinked, reportCompletion, reportFailure, retire } from './flows.ts';
import * as moves from './moves.ts';
import { JobRecord, type QueueRecord, text, whole } from './records.ts';
import { schedulerOf } from './scheduling.ts';
import { firstOf, type Store } from './store.ts';

/*
 * Commands of workers. Every export is a command. `atMs` is the time on the worker's clock. With a `consumer`, a command that
 * ends a job also takes the next one, so that a job costs one command.
 */

/** Most finished jobs that one command removes under rules 1. If a queue has more than it is to keep, later commands continue. */
const MAX_RETIRED = 10_000;
const MINUTE_MS = 60_000;
/** A year of minutes. */
const MAX_POINTS = 527_040;

/** Since rules 2, it also takes a job for each of the `further` tokens, as far as that is harmless. */
export function take(
  store: Store,
  queue: QueueRecord,
  atMs: number,
  consumer: JobConsumer,
  further?: readonly string[],
): StoredJob | NoJob | { readonly jobs: readonly StoredJob[] } {
  const taken = moves.take(store, queue, whole(atMs), consumer) ?? [0, 0];
  if (taken.length !== 2)
    return further === undefined || store.rules < BullLevel.boundedSteps
      ? taken
      : { jobs: takeFurther(store, queue, whole(atMs), consumer, taken, further) };
  // Delayed jobs begin to wait when they are due, also while none can start. Some worker has to come back for that.
  const isStopped =
    store.rules >= BullLevel.boundedSteps && taken[0] === 0 && (queue.isPaused || queue.isMaxed);
  const none: NoJob = isStopped ? [0, store.firstMs(queue, List.delayed) ?? 0] : taken;
  queue.knownDueMs = none[1];
  return none;
}

function takeFurther(
  store: Store,
  queue: QueueRecord,
  atMs: number,
  [, lockMs, name, limitMax]: JobConsumer,
  first: StoredJob,
  tokens: readonly string[],
): StoredJob[] {
  const jobs = [first];
  // A job that is given back would have used up a part of the rate limit.
  if (limitMax !== null || queue.limitMax >= 0) return jobs;
  let size = 0;
  for (const token of tokens) {
    const last = jobs.at(-1)!;
    size += moves.sizeOfTaken(last);
    // After the job of a scheduler, the worker first adds the following one.
    if (
      !queue.hasWaiting ||
      moves.isAnswerFull(store, size) ||
      store.isPageFull ||
      last[12]?.scheduler !== undefined
    )
      break;
    const next = moves.take(store, queue, atMs, [token, lockMs, name, null, null]);
    if (next === null || next.length === 2) break;
    jobs.push(next);
  }
  return jobs;
}

/** `result` is JSON. `points`: how many minutes of metrics are kept; 0 for none. */
export function complete(
  store: Store,
  queue: QueueRecord,
  id: string,
  token: string,
  atMs: number,
  result: string,
  retention: Retention | null,
  points: number,
  consumer: JobConsumer | null,
): StoredJob | NoJob | 0 | Refusal {
  const found = store.job(queue, id);
  if (found !== undefined && hasChild(store, found, Standing.unprocessed)) return Refusal.pendingChildren;
  if (found !== undefined && hasChild(store, found, Standing.failed)) return Refusal.failedChildren;
  const job = heldJob(store, found, token);
  if (!(job instanceof JobRecord)) return job;
  const endMs = whole(atMs);
  job.returnValue = text(result);
  endClaim(store, job, endMs);
  reportCompletion(store, job, result, endMs);
  end(store, job, List.completed, endMs, retention, points);
  queue.emit(['completed', job.id, 'returnvalue', result, 'prev', 'active']);
  return takeNext(store, queue, endMs, consumer);
}

/** Fails a job permanently. `attempts` is the number that its options allow. */
export function fail(
  store: Store,
  queue: QueueRecord,
  id: string,
  token: string,
  atMs: number,
  failure: Failure,
  attempts: number,
  retention: Retention | null,
  points: number,
  consumer: JobConsumer | null,
): StoredJob | NoJob | 0 | Refusal {
  const job = heldJob(store, store.job(queue, id), token);
  if (!(job instanceof JobRecord)) return job;
  const endMs = whole(atMs);
  const reason = text(failure[0]);
  noteFailure(job, failure);
  job.note({ deferredFailure: undefined });
  endClaim(store, job, endMs);
  reportFailure(store, job, reason, endMs);
  end(store, job, List.failed, endMs, retention, points);
  queue.emit(['failed', job.id, 'failedReason', reason, 'prev', 'active']);
  if (job.attemptsMade >= attempts)
    queue.emit(['retries-exhausted', job.id, 'attemptsMade', job.attemptsMade]);
  return takeNext(store, queue, endMs, consumer);
}

/** Returns the job if it is active and `token` may end that. */
function heldJob(store: Store, job: JobRecord | undefined, token: string): JobRecord | Refusal {
  if (job === undefined) return Refusal.noJob;
  const holder = settledHolder(store, job);
  if (token !== '0' && holder !== token) return holder === null ? Refusal.noLock : Refusal.otherLock;
  return job.state === List.active ? job : Refusal.wrongState;
}

/**
 * Returns who holds a job, for an answer to a worker. A lock that has ended is removed, so that no later leader renews it:
 * BullMQ follows a completion that was refused with a failure, which must be refused too.
 */
function settledHolder(store: Store, job: JobRecord): string | null {
  const holder = store.holder(job);
  if (holder === null && job.token !== null && store.rules >= BullLevel.boundedSteps) {
    job.token = null;
    job.isChanged = true;
  }
  return holder;
}

function noteFailure(job: JobRecord, failure: Failure | null): void {
  const [reason, stacktrace] = failure ?? [null, null];
  if (reason !== null) job.note({ failedReason: text(reason) });
  if (stacktrace !== null) job.note({ stacktrace: text(stacktrace) });
}

function endAttempt(job: JobRecord, outcome: 'done' | 'retried' | 'failed'): void {
  job.attemptsMade++;
  (job.queue.attempts ??= []).push([outcome, job.details?.scheduler]);
}

function end(
  store: Store,
  job: JobRecord,
  list: List,
  endMs: number,
  retention: Retention | null,
  points: number,
): void {
  const { queue } = job;
  endAttempt(job, list === List.completed ? 'done' : 'failed');
  job.finishedOn = endMs;
  if (points > 0) countEnd(store, queue, list, endMs, Math.min(whole(points), MAX_POINTS));
  if (retention?.[0] === 0) {
    retire(store, job);
    return;
  }
  moves.putByTime(store, job, list, endMs);
  if (retention === null) return;
  const [count, ageMs, atOnce] = retention;
  const most = store.rules >= BullLevel.boundedSteps ? PAGE_JOBS : MAX_RETIRED;
  if (ageMs !== null && store.firstMs(queue, list)! <= endMs - ageMs) {
    const range = { untilMs: whole(endMs - ageMs), reverse: true };
    for (const old of store.jobs(queue, list, Math.min(atOnce, most), range)) retire(store, old);
  }
  for (let left = most; count > 0 && queue.count(list) > count && left > 0; left--)
    retire(store, store.first(queue, list)!);
}

/** The first job that ends in a new minute makes the point of the last one, and zeros for those between. */
function countEnd(store: Store, queue: QueueRecord, list: List, endMs: number, maxPoints: number): void {
  const { metrics, points } = store.tables;
  const key = `${queue.name}\0${LISTS[list]}`;
  const [count, pointMs, pointCount] = metrics.get(key) ?? [0, endMs, 0];
  const minutes = Math.min(Math.floor(endMs / MINUTE_MS) - Math.floor(pointMs / MINUTE_MS), maxPoints);
  metrics.set(key, minutes > 0 ? [count + 1, endMs, count] : [count + 1, pointMs, pointCount]);
  if (minutes <= 0) return;
  const zeros = new Array<number>(minutes - 1).fill(0);
  points.set(key, zeros.concat(count - pointCount, points.get(key) ?? []).slice(0, maxPoints));
}

function takeNext(
  store: Store,
  queue: QueueRecord,
  atMs: number,
  consumer: JobConsumer | null,
): StoredJob | NoJob | 0 {
  const next = consumer === null ? null : moves.take(store, queue, atMs, consumer);
  if (next === null && !queue.hasWaiting && queue.count(List.active) === 0) queue.emit(['drained', null]);
  return next ?? 0;
}

/** Lets an active job run again after a delay. With a `failure`, this counts as an attempt. */
export function postpone(
  store: Store,
  queue: QueueRecord,
  id: string,
  token: string,
  atMs: number,
  delayMs: number,
  failure: Failure | null,
  consumer: JobConsumer | null,
): StoredJob | 0 | Refusal {
  const job = heldJob(store, store.job(queue, id), token);
  if (!(job instanceof JobRecord)) return job;
  noteFailure(job, failure);
  if (failure !== null) endAttempt(job, 'retried');
  moves.delay(store, job, whole(atMs), whole(delayMs));
  const next = consumer === null ? null : moves.take(store, queue, whole(atMs), consumer);
  return next === null || next.length === 2 ? 0 : next;
}

/** Lets an active job whose attempt has failed run again without a delay. */
export function retry(
  store: Store,
  queue: QueueRecord,
  id: string,
  token: string,
  atMs: number,
  lifo: boolean,
  failure: Failure,
): 0 | Refusal {
  moves.promoteDue(store, queue, whole(atMs));
  const job = heldJob(store, store.job(queue, id), token);
  if (!(job instanceof JobRecord)) return job;
  noteFailure(job, failure);
  endAttempt(job, 'retried');
  moves.enqueue(store, job, lifo);
  queue.emit(['waiting', job.id, 'prev', 'active']);
  return 0;
}

/**
 * Puts an active job back at the front. One that `isUnseen` was taken ahead, and does not count as started. Returns for how
 * long the window of the rate limit lasts.
 */
export function giveBack(
  store: Store,
  queue: QueueRecord,
  id: string,
  token: string,
  isUnseen?: true,
): number {
  const job = heldJob(store, store.job(queue, id), token);
  if (job instanceof JobRecord) {
    if (isUnseen === true && store.rules >= BullLevel.boundedSteps) {
      job.attemptsStarted = Math.max(job.attemptsStarted - 1, 0);
      if (job.attemptsStarted === 0) job.processedOn = 0;
    }
    moves.enqueueFirst(store, job);
    queue.emit(['waiting', job.id, 'prev', 'active']);
  } else if (job !== Refusal.wrongState) return job;
  return Math.max(queue.windowEndMs - store.nowMs, 0);
}

/** Lets an active job wait for its children, if one is pending, or the one with `childKey`. Returns 1 if it waits. */
export function awaitChildren(
  store: Store,
  queue: QueueRecord,
  id: string,
  token: string,
  atMs: number,
  childKey: string | null,
): 0 | 1 | Refusal {
  const found = store.job(queue, id);
  if (found === undefined) return Refusal.noJob;
  if (hasChild(store, found, Standing.failed)) return Refusal.failedChildren;
  const isPending =
    childKey === null
      ? hasChild(store, found, Standing.unprocessed)
      : isLinked(store, found, Standing.unprocessed, childKey);
  if (!isPending) return 0;
  const job = heldJob(store, found, token);
  if (!(job instanceof JobRecord)) return job;
  moves.putByTime(store, job, List.waitingChildren, whole(atMs));
  queue.emit(['waiting-children', job.id, 'prev', 'active']);
  return 1;
}

/** Returns the ids of the jobs whose locks have ended or belong to others. */
export function extendLocks(
  store: Store,
  queue: QueueRecord,
  ids: readonly string[],
  tokens: readonly (string | null)[],
  lockMs: number,
): string[] {
  return ids.filter((id, at) => {
    const job = store.job(queue, id);
    const holder = job === undefined ? null : settledHolder(store, job);
    if (holder === null || holder !== tokens[at]) return true;
    job!.lock(holder, whole(lockMs), store.nowMs);
    return false;
  });
}

/**
 * Puts back the jobs that were active at the last check already, and have no lock now. All workers together check at most
 * once in `intervalMs`. Returns the ids of these jobs. With `after`, which is null at first, it checks a page.
 */
export function rescueStalled(
  store: Store,
  queue: QueueRecord,
  intervalMs: number,
  maxStalls: number,
  after?: string | null,
): string[] | Progress<string[]> {
  const isPaged = after !== undefined && store.rules >= BullLevel.boundedSteps;
  if (!isPaged || after === null) {
    if (store.nowMs < queue.nextStalledCheckMs) return [];
    queue.nextStalledCheckMs = store.nowMs + whole(intervalMs);
    queue.isChanged = true;
  }
  const range = { prefix: listPrefix(queue, List.active), after: isPaged ? (after ?? undefined) : undefined };
  const page = firstOf(store.tables.lists.entries(range), isPaged ? PAGE_JOBS : Infinity);
  const stalled: string[] = [];
  for (const job of page.map(([, id]) => store.job(queue, id)!)) {
    if (job.details?.isSuspect !== true) job.note({ isSuspect: true });
    else if (store.holder(job) === null) {
      const { stalls = 0, scheduler } = job.details;
      job.note({ stalls: stalls + 1 });
      if (
        stalls >= maxStalls &&
        (scheduler === undefined || schedulerOf(store, queue, scheduler) === undefined)
      )
        job.note({ deferredFailure: 'job stalled more than allowable limit' });
      store.put(job, List.wait, queue.nextPlace(true));
      queue.emit(['waiting', job.id, 'prev', 'active']);
      queue.emit(['stalled', job.id]);
      stalled.push(job.id);
    }
  }
  return isPaged && page.length === PAGE_JOBS ? { result: stalled, after: page.at(-1)![0] } : stalled;
}
