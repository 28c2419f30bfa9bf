import type { RUN_OUTCOMES } from '../schedule-operations.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_AT, KEY_END, type Text } from './job-key.ts';
import type { JobStore } from './job-store.ts';
import { PushTimes } from './push-times.ts';
import { Head, type QueueHead, Stat, State } from './queue-head.ts';
import { HELD_MS } from './successors.ts';

/**
 * Minimum time that workers get after a new leader has taken over, because they could not renew their leases before.
 * Workers that renew after every third of their lease get at least that much.
 */
const GRACE_MS = 5000;
const RENEWALS = 3;
const LEASE_ENDED = Buffer.from('the lease ended: the worker died, or was too slow');
const TOO_LONG = Buffer.from('the job took longer than its time limit');
const NO_REASON = new Uint8Array(0);

/** Decides where a job goes when it is pushed, taken or fails, and when its lease ends. */
export class JobMoves {
  /** The last job id that was assigned. */
  lastId = 0;
  /** When the last leader took over. */
  leaderMs = 0;
  readonly pushTimes: PushTimes = new PushTimes();
  readonly totals = {
    queue_push_total: 0,
    queue_ack_total: 0,
    queue_fail_total: 0,
    queue_lease_ended_total: 0,
  };
  readonly #jobs: JobStore;
  /** For the other job of a pair, see `Successors`. */
  readonly #partner: JobCursor;

  /** `queue` is that of the cursor which the methods will be given. */
  constructor(jobs: JobStore, queue: QueueHead) {
    this.#jobs = jobs;
    this.#partner = jobs.cursor(queue);
  }

  /** Adds a job to the cursor's queue, with the cursor's extras and the value `source[start, end)`. */
  push(
    job: JobCursor,
    nowMs: number,
    delayMs: number,
    key: Text | null,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    const jobs = this.#jobs;
    job.key.id = ++this.lastId;
    if (jobs.level >= 2) this.pushTimes.note(this.lastId, nowMs);
    this.totals.queue_push_total++;
    job.queue.increment(Stat.pushed);
    jobs.add(job, delayMs > 0 ? State.delayed : State.waiting, nowMs + delayMs, key, source, start, end);
  }

  /**
   * Makes way for a debounced push that has found a job with its key. Returns that job's id if it keeps running; 0 if it
   * is removed, so that `replace` can add the new job in its place.
   */
  vacate(job: JobCursor): number {
    if (job.state === State.taken) this.#jobs.setKey(job, null);
    else this.#jobs.move(job, null);
    return job.state === null ? 0 : job.key.id;
  }

  /** Adds the job of a debounced push, after `vacate` has returned `runningId`. */
  replace(
    job: JobCursor,
    runningId: number,
    nowMs: number,
    delayMs: number,
    key: Text,
    { bytes, start, end }: Text,
  ): void {
    const jobs = this.#jobs;
    const isSuccessor = runningId > 0 || jobs.successors.partnerOf(job.key) > 0;
    if (isSuccessor && delayMs === 0) delayMs = HELD_MS - nowMs;
    if (runningId === 0) {
      jobs.add(job, delayMs > 0 ? State.delayed : State.waiting, nowMs + delayMs, key, bytes, start, end);
      return;
    }
    this.push(job, nowMs, delayMs, key, bytes, start, end);
    jobs.successors.link(job.key, runningId);
  }

  /** Lets a job wait whose delay has ended, unless its predecessor is still running. */
  endDelay(job: JobCursor): void {
    const jobs = this.#jobs;
    if (jobs.successors.partnerOf(job.key) > 0) jobs.move(job, State.delayed, HELD_MS);
    else jobs.move(job, State.waiting, job.timeMs);
  }

  /** Gives the next job of the cursor's queue to a worker, and leaves the cursor on it. Returns false if there is none. */
  leaseNext(job: JobCursor, nowMs: number, token: number, leaseMs: number): boolean {
    const jobs = this.#jobs;
    const { groups } = jobs;
    const { extras, key, queue } = job;
    if (queue.ready === 0 || (queue.hasRules && !groups.beginTurn(nowMs, jobs.level))) return false;
    const rankedId = queue.hasRules ? groups.firstRanked(jobs.mapOf(State.waiting)) : 0;
    key.id = rankedId || queue.get(Head.first);
    if (rankedId === 0) {
      jobs.readNext(job, State.waiting);
      queue.set(Head.first, key.id + 1);
    } else jobs.read(job, State.waiting);
    const timeLimitMs = jobs.timeLimitMsOf(job);
    if (timeLimitMs > 0 || extras.isStored) {
      extras.deadlineMs = timeLimitMs > 0 ? nowMs + timeLimitMs : 0;
      extras.lateToken = 0;
      extras.write();
    }
    queue.add(Head.takes, 1);
    queue.setStat(Stat.lastTakenMs, nowMs);
    job.tries++;
    job.token = token;
    job.leaseMs = leaseMs;
    jobs.move(job, State.taken, nowMs + withinLimit(job, nowMs, leaseMs));
    return true;
  }

  /**
   * Called when a new leader has taken over. A take of its predecessor may have been committed only now, however old its
   * time stamp is, and its worker has yet to find this leader. So the jobs that workers have count towards rates again.
   */
  noteLeader(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const { groups } = jobs;
    this.leaderMs = nowMs;
    if (jobs.level < 3 || groups.rules.map.count === 0) return;
    const { key } = job;
    const taken = jobs.mapOf(State.taken);
    for (key.queue = 0, key.id = 0; taken.seek(key.bytes, JOB_AT, KEY_END); key.queue++, key.id = 0) {
      key.copyFrom(taken.entry.page, taken.entry.keyAt);
      if (!jobs.openQueueOf(job) || !job.queue.hasRules) continue;
      for (; key.seekIn(taken); key.id++) {
        jobs.read(job, State.taken);
        groups.open(job.extras.group);
        groups.countAttempt(nowMs + GRACE_MS, jobs.level);
        groups.refresh();
      }
    }
  }

  /** Renews the lease of a taken job. Returns for how long. */
  extend(job: JobCursor, nowMs: number, leaseMs: number): number {
    const extendedMs = withinLimit(job, nowMs, leaseMs);
    this.#jobs.extend(job, nowMs + extendedMs);
    return extendedMs;
  }

  /** Removes a job that is done. */
  finish(job: JobCursor, nowMs: number): void {
    if (!job.extras.isCancelled) job.queue.increment(Stat.done);
    this.#recordEnd(job, 'done', nowMs);
    this.#remove(job, nowMs);
    this.totals.queue_ack_total++;
  }

  /** Returns a taken job to its queue. This does not count as an attempt. */
  giveBack(job: JobCursor, nowMs: number, delayMs: number): void {
    job.tries--;
    this.#requeue(job, nowMs, delayMs);
  }

  /**
   * Handles a failed attempt: the job is tried again after a pause, or moved to the failed jobs. Returns the length of
   * the pause, or null.
   */
  fail(job: JobCursor, nowMs: number, reason: Uint8Array, isFinal = false): number | null {
    const { extras, queue, tries } = job;
    if (extras.isCancelled) {
      this.#remove(job, nowMs);
      return null;
    }
    this.totals.queue_fail_total++;
    const backoffMs = extras.backoffMs < 0 ? queue.get(Head.backoffMs) : extras.backoffMs;
    // A job that asks for a pause of a day must not get the queue's longest pause of an hour.
    const maxMs = Math.max(queue.get(Head.maxBackoffMs), extras.backoffMs);
    const delayMs = Math.min(backoffMs * 2 ** Math.min(tries - 1, 32), maxMs);
    return this.#endTry(job, nowMs, reason, isFinal ? null : delayMs) ? delayMs : null;
  }

  /** Ends the lease of a job. If there was no leader to renew it with, prolongs it instead. */
  endLease(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const { extras } = job;
    const graceEndMs = this.leaderMs + Math.max(GRACE_MS, Math.ceil(job.leaseMs / RENEWALS));
    if (nowMs < graceEndMs) jobs.extend(job, graceEndMs);
    else if (extras.isCancelled) this.#remove(job, nowMs);
    else if (extras.deadlineMs > 0 && extras.deadlineMs <= job.timeMs) this.fail(job, nowMs, TOO_LONG);
    else {
      this.totals.queue_lease_ended_total++;
      if (jobs.level >= 2) extras.lateToken = job.token;
      this.#endTry(job, nowMs, LEASE_ENDED, 0);
    }
  }

  /** Moves a failed job back to the waiting ones, with its count of attempts reset. */
  retry(job: JobCursor, nowMs: number): void {
    job.tries = 0;
    this.#jobs.move(job, State.waiting, nowMs);
  }

  /**
   * Cancels a job. If a worker has it, its key is free at once, but it counts as taken until the worker has stopped:
   * otherwise the next job of a group that allows only one would overlap with it.
   */
  cancel(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const { extras, key, state } = job;
    if (state !== State.failed && !extras.isCancelled) job.queue.increment(Stat.cancelled);
    this.#recordEnd(job, 'cancelled', nowMs);
    if (state === State.taken) {
      jobs.setKey(job, null);
      extras.isCancelled = true;
      extras.write();
      if (jobs.level >= 3) jobs.cancelled.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
      return;
    }
    const predecessor = this.#unlink(job, State.taken);
    if (predecessor === null || predecessor.extras.isCancelled) {
      jobs.move(job, null);
      return;
    }
    // Without its key, the next debounced push would not find the running job, and would overlap with it.
    jobs.readBody(job);
    const { prefix } = job;
    jobs.move(job, null);
    jobs.setKey(predecessor, prefix);
  }

  /** Removes a job whose try has ended. */
  #remove(job: JobCursor, nowMs: number): void {
    if (job.extras.isCancelled) this.#jobs.cancelled.delete(job.key.bytes, JOB_AT, KEY_END);
    this.#jobs.move(job, null);
    this.#releaseSuccessor(job, nowMs);
  }

  /** Returns a job to its queue, and true. One that was cancelled, or that a successor replaces, is removed instead. */
  #requeue(job: JobCursor, nowMs: number, delayMs: number): boolean {
    const jobs = this.#jobs;
    const isOver = job.extras.isCancelled || jobs.successors.partnerOf(job.key) > 0;
    if (isOver) this.#remove(job, nowMs);
    else jobs.move(job, delayMs > 0 ? State.delayed : State.waiting, nowMs + delayMs);
    return !isOver;
  }

  /** Records why an attempt has failed. Returns whether another one follows after `delayMs`; null allows none. */
  #endTry(job: JobCursor, nowMs: number, reason: Uint8Array, delayMs: number | null): boolean {
    const jobs = this.#jobs;
    const { extras, queue } = job;
    const hasAnother = delayMs !== null && job.tries < maxTriesOf(job);
    queue.increment(Stat.failedTries);
    this.#recordEnd(job, 'failed', nowMs);
    // A job that has failed permanently has its reason in its body.
    if (jobs.level >= 2 && (hasAnother || extras.isStored || extras.lateToken > 0))
      extras.note({ reason: hasAnother ? reason : NO_REASON });
    if (hasAnother) return this.#requeue(job, nowMs, delayMs);
    queue.increment(Stat.failed);
    jobs.move(job, State.failed, nowMs, reason);
    this.#releaseSuccessor(job, nowMs);
    return false;
  }

  #releaseSuccessor(job: JobCursor, nowMs: number): void {
    const successor = this.#unlink(job, State.delayed);
    if (successor?.timeMs === HELD_MS) this.#jobs.move(successor, State.waiting, nowMs);
  }

  /** Dissolves the job's pair, and reads the other job, which is in `state`. Returns null if there is none. */
  #unlink({ key }: JobCursor, state: State): JobCursor | null {
    const id = this.#jobs.successors.unlink(key);
    if (id === 0) return null;
    const partner = this.#partner;
    partner.key.queue = key.queue;
    partner.key.id = id;
    if (!this.#jobs.read(partner, state))
      throw new Error(`job ${key.id} is paired with the missing job ${id}`);
    return partner;
  }

  #recordEnd(job: JobCursor, outcome: (typeof RUN_OUTCOMES)[number], nowMs: number): void {
    const jobs = this.#jobs;
    if (!jobs.runs.mayHaveAdded(job)) return;
    jobs.readBody(job);
    jobs.runs.recordEnd(job, outcome, nowMs);
  }
}

export function maxTriesOf({ extras, queue }: JobCursor): number {
  return extras.maxTries || queue.get(Head.maxTries);
}

/** Shortens a lease that begins now, so that it ends with the time limit of the present try. */
function withinLimit({ extras: { deadlineMs } }: JobCursor, nowMs: number, leaseMs: number): number {
  return deadlineMs === 0 ? leaseMs : Math.max(0, Math.min(leaseMs, deadlineMs - nowMs));
}
