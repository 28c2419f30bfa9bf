import type { RUN_OUTCOMES } from '../schedule-operations.ts';
import { skippedAhead } from '../../../machine/sessions/restoration.ts';
import { QueueLevel } from '../levels.ts';
import { type Backoff, pauseMs, postponedMs } from '../pauses.ts';
import { isToBlame, nextAtOnce, smaller, SUSPICIOUS_CRASHES } from './attempts/blame.ts';
import { Note, NOTHING } from './attempts/job-record.ts';
import { JobRuns, QueueRuns } from './attempts/run-counts.ts';
import { Group, Rule } from './groups/group-cursor.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_AT, KEY_END, type Text, textOf, UNGROUPED } from './job-key.ts';
import type { JobStore } from './job-store.ts';
import { PushTimes } from './push-times.ts';
import { Head, type QueueHead, Stat, State } from './queue-head.ts';
import { HELD_MS } from './successors.ts';
import { Policy } from './queue-policies.ts';

/**
 * Minimum time that workers get after a new leader has taken over, because they could not renew their leases before.
 * Workers that renew after every third of their lease get at least that much.
 */
const GRACE_MS = 5000;
const RENEWALS = 3;
const LEASE_ENDED = Buffer.from('the lease ended: the worker died, or was too slow');
const TOO_LONG = Buffer.from('the job took longer than its time limit');
const GIVEN_BACK = Buffer.from('its worker gave it back');
const NO_RUNS_LEFT = Buffer.from('maxRuns allows no further run: ');
const LOWERED = Buffer.from('it was lowered while the job waited');
/** The longest pause after a batch has failed. It is short, because most of the batch's jobs are not at fault. */
const BATCH_PAUSE_MS = 1000;

/** What a worker says when it gives a job back. */
export interface GiveBack {
  readonly delayMs: number;
  /** Empty if it gives none. */
  readonly reason: Uint8Array;
  /** No handler has seen the job. Without this flag, every take counts as a run. */
  readonly isUnstarted: boolean;
  /** A transient error has stopped the handler, and the cluster chooses the pause. */
  readonly isPostponed: boolean;
  /** How many jobs were stopped as one batch, if that may be the fault of one. */
  readonly together: number;
}

/** Decides where a job goes when it is pushed, taken or fails, and when its lease ends. */
export class JobMoves {
  #lastId = 0;
  /** See `CountedIds`. */
  idFloor = 0;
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
  /** Whether the job of `readNext` is not the first that waits. */
  #overtakes = false;

  /** `queue` is that of the cursor which the methods will be given. */
  constructor(jobs: JobStore, queue: QueueHead) {
    this.#jobs = jobs;
    this.#partner = jobs.cursor(queue);
  }

  /** The last job id that was assigned, or may have been in a history that was lost. */
  get lastId(): number {
    return Math.max(this.#lastId, this.idFloor, this.#jobs.holders.context?.idFloor ?? 0);
  }

  set lastId(id: number) {
    this.#lastId = id;
  }

  /** See `CountedIds.skip`. */
  skipIds(count: number, nowMs: number): void {
    if (count < Infinity) this.lastId += count;
    else this.lastId = Math.max(this.lastId, skippedAhead(0, 0, nowMs).idFloor);
  }

  /** See `CountedIds.advance`. */
  advanceIds(id: number, nowMs: number): void {
    if (id <= this.lastId) return;
    // Imported jobs with these IDs would otherwise seem as old as the last job before them.
    this.pushTimes.note(this.lastId + 1, nowMs);
    this.lastId = id;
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
    this.assignId(job, this.lastId + 1, nowMs);
    this.#jobs.onPush?.(job, key, 'job');
    this.#jobs.add(
      job,
      delayMs > 0 ? State.delayed : State.waiting,
      nowMs + delayMs,
      key,
      source,
      start,
      end,
    );
  }

  /** Gives an ID to a job that is about to be added, and counts the push. Only a restored job has an earlier ID. */
  assignId(job: JobCursor, id: number, nowMs: number): void {
    job.key.id = id;
    if (id > this.lastId) {
      this.lastId = id;
      if (this.#jobs.level >= QueueLevel.groups) this.pushTimes.note(id, nowMs);
    }
    this.totals.queue_push_total++;
    job.queue.increment(Stat.pushed);
  }

  /**
   * Frees the key of the job that a debounced push has found. Returns that job's id if it keeps running; 0 if
   * it is removed, so that `replace` can add the new job in its place.
   */
  vacate(job: JobCursor): number {
    if (job.state === State.taken) this.#jobs.setKey(job, null);
    else {
      this.#jobs.onFate?.(job, 'replaced');
      this.#jobs.move(job, null);
    }
    return job.state === null ? 0 : job.key.id;
  }

  /** Called before `vacate` for a debounced push: the running job with its key cannot be retried, also if it is failing. */
  supersedeRunning(job: JobCursor): void {
    const jobs = this.#jobs;
    const running = this.#partner;
    running.key.queue = job.key.queue;
    running.key.id = job.state === State.taken ? job.key.id : jobs.successors.partnerOf(job.key);
    if (jobs.runCounts.isFailing(running.key) && jobs.read(running, State.taken))
      jobs.runCounts.set(running, JobRuns.isFailing, 0);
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
    if (jobs.runCounts.get(job, JobRuns.behindId) > 0) jobs.runCounts.set(job, JobRuns.behindId, this.lastId);
    if (jobs.successors.partnerOf(job.key) > 0) jobs.move(job, State.delayed, HELD_MS);
    else jobs.move(job, State.waiting, job.timeMs);
  }

  /** Ends the delay of a job now. Returns false if it waits for nothing but another job with its key. */
  promote(job: JobCursor, nowMs: number): boolean {
    const jobs = this.#jobs;
    if (job.timeMs === HELD_MS) return false;
    if (jobs.successors.partnerOf(job.key) > 0) jobs.move(job, State.delayed, HELD_MS);
    else jobs.move(job, State.waiting, nowMs);
    return true;
  }

  /** Reads the job of the cursor's queue that is to be taken next. Returns false if there is none. */
  readNext(job: JobCursor): boolean {
    const jobs = this.#jobs;
    const { key, queue } = job;
    if (queue.ready === 0) return false;
    const group = queue.hasRules ? jobs.groups.openNext(job) : null;
    if (queue.hasRules && group === null) return false;
    const rankedId = group === null ? 0 : jobs.groups.firstRanked(group, jobs.mapOf(State.waiting));
    key.id = rankedId || queue.get(Head.first);
    if (rankedId > 0) return jobs.read(job, State.waiting) && this.#readPastRanked(job);
    if (!jobs.readNext(job, State.waiting)) return false;
    this.#overtakes = job.extras.isStored && this.#readPastPostponed(job);
    return true;
  }

  /**
   * Waiting jobs are ordered by id, so a few old ones that keep coming back could occupy every worker. A postponed job
   * therefore lets those go first that were waiting when its pause ended. Returns whether it has read one of them instead.
   */
  #readPastPostponed(job: JobCursor): boolean {
    const jobs = this.#jobs;
    const { key } = job;
    const { id } = key;
    const behindId = jobs.runCounts.get(job, JobRuns.behindId);
    if (behindId === 0) return false;
    key.id = jobs.runCounts.ofQueue(key, QueueRuns.lastPostponedId) + 1;
    if (key.seekIn(jobs.mapOf(State.waiting)) && key.id <= behindId) return jobs.readNext(job, State.waiting);
    key.id = id;
    return false;
  }

  /**
   * Like `#readPastPostponed`, among the jobs of one group and priority. Postponed jobs are older than those
   * that have not run yet, so a binary search finds the first job that has not. Returns whether the cursor
   * has a job.
   */
  #readPastRanked(job: JobCursor): boolean {
    const jobs = this.#jobs;
    const { key } = job;
    let high = jobs.runCounts.get(job, JobRuns.behindId);
    if (high === 0) return true;
    let chosen = key.id;
    for (let low = chosen + 1; low <= high;) {
      const middle = Math.floor((low + high) / 2);
      const id = jobs.groups.nextOfRank(job, middle);
      if (id <= high) {
        key.id = id;
        if (jobs.runCounts.isPostponed(key)) {
          low = id + 1;
          continue;
        }
        chosen = id;
      }
      high = middle - 1;
    }
    key.id = chosen;
    return jobs.read(job, State.waiting);
  }

  /**
   * Gives the job of `readNext` to a worker. One that `keepsTime` knows when the handler starts, and reports the end of
   * the time limit itself.
   */
  lease(job: JobCursor, nowMs: number, token: number, leaseMs: number, keepsTime: boolean): void {
    const jobs = this.#jobs;
    const { extras, key, queue } = job;
    if (queue.hasRules) jobs.groups.useTurn(job.group, nowMs, jobs.level);
    if (!extras.isRanked && !this.#overtakes) queue.set(Head.first, key.id + 1);
    if (job.hasRecord) job.record.set(Note.firstPushMs, null);
    const timeLimitMs = keepsTime ? 0 : jobs.timeLimitMsOf(job);
    if (timeLimitMs > 0 || extras.isStored) {
      extras.deadlineMs = timeLimitMs > 0 ? nowMs + timeLimitMs : 0;
      extras.lateToken = 0;
      extras.write();
      jobs.runCounts.set(job, JobRuns.behindId, 0);
    }
    queue.add(Head.takes, 1);
    queue.setStat(Stat.lastTakenMs, nowMs);
    job.tries++;
    job.token = token;
    job.leaseMs = leaseMs;
    jobs.move(job, State.taken, nowMs + withinLimit(job, nowMs, leaseMs));
  }

  /**
   * Called when a new leader has taken over. A take of its predecessor may have been committed only now, however old its
   * time stamp is, and its worker has yet to find this leader. So the jobs that workers have count towards rates again.
   */
  noteLeader(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const { groups } = jobs;
    this.leaderMs = nowMs;
    if (jobs.level < QueueLevel.debounce || groups.isEmpty) return;
    const { key } = job;
    const taken = jobs.mapOf(State.taken);
    for (key.queue = 0, key.id = 0; taken.seek(key.bytes, JOB_AT, KEY_END); key.queue++, key.id = 0) {
      key.copyFrom(taken.entry.page, taken.entry.keyAt);
      if (!jobs.openQueueOf(job) || !job.queue.hasRules) continue;
      for (; key.seekIn(taken); key.id++) {
        jobs.read(job, State.taken);
        const group = groups.open(job, job.extras.group);
        groups.countAttempt(group, nowMs + GRACE_MS, jobs.level);
        groups.refresh(group);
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
    this.#jobs.onFate?.(job, 'finished');
    if (!job.extras.isCancelled) job.queue.increment(Stat.done);
    this.#recordEnd(job, 'done', nowMs);
    this.#remove(job, nowMs);
    this.totals.queue_ack_total++;
  }

  /** Returns a taken job to its queue. This costs no attempt. Returns its pause; null if it will not run again. */
  giveBack(job: JobCursor, nowMs: number, how: GiveBack): number | null {
    const { attempts, level, runCounts, takes } = this.#jobs;
    const isRun = level >= QueueLevel.runs && !how.isUnstarted;
    const isInterrupted = how.reason.length > 0 || how.isPostponed;
    const reason = this.#reasonOf(how);
    if (isRun && !job.extras.isCancelled && runCounts.areUsedUp(job)) {
      this.#endTry(job, nowMs, Buffer.concat([NO_RUNS_LEFT, reason]), null);
      return null;
    }
    if (!job.extras.isCancelled && this.#hasPassedKeyOn(job)) {
      this.#endTry(job, nowMs, TOO_LONG, null);
      return null;
    }
    if (how.together > 1)
      job.editRecord().set(Note.maxBatch, smaller(how.together, job.record.get(Note.maxBatch)));
    const isOfHandler = isRun && (takes.find(job.token)?.worker.length ?? 0) > 0;
    if (isInterrupted || isOfHandler || attempts.lastOutcome(job) === 'running')
      attempts.end(job, 'givenBack', nowMs, reason);
    if (how.isUnstarted) job.tries--;
    else this.#refund(job);
    if (isRun && isInterrupted) runCounts.noteInterruption(job);
    if (how.isPostponed) return this.#postpone(job, nowMs, how);
    // A queue without a backoff keeps its order: a pause would let the next job overtake.
    const delayMs = isInterrupted && this.#backoffOf(job).backoffMs === 0 ? 0 : how.delayMs;
    return this.#requeue(job, nowMs, delayMs) ? delayMs : null;
  }

  /**
   * Like `giveBack`, after the lease has ended. The worker is alive, so the job did not crash it, and the
   * attempt is refunded.
   */
  giveBackLate(job: JobCursor, nowMs: number, how: GiveBack): number | null {
    const { attempts, level, runCounts } = this.#jobs;
    job.extras.lateToken = 0;
    job.extras.write();
    if (job.state === State.failed && this.#staysFailed(job, how)) return null;
    if (attempts.lastOutcome(job) === 'lost' && job.tries > 0) {
      this.#refund(job);
      if (level >= QueueLevel.runs) runCounts.noteInterruption(job);
    }
    if (how.isUnstarted) runCounts.add(job, JobRuns.free, -1);
    attempts.end(job, 'givenBack', nowMs, this.#reasonOf(how));
    job.record.set(Note.atOnce, null);
    runCounts.set(job, JobRuns.crashes, 0);
    if (job.state === State.failed) {
      if (!this.#revive(job, nowMs)) return null;
      if (!how.isPostponed || job.timeMs === HELD_MS) return 0;
    }
    if (how.isPostponed) return this.#postpone(job, nowMs, how);
    return this.#requeue(job, nowMs, how.delayMs) ? how.delayMs : null;
  }

  /** A late `giveBack` returns a job's last run only if that never started, and no `onFailed` can have acted on the failure. */
  #staysFailed(job: JobCursor, { isUnstarted }: GiveBack): boolean {
    const { notices, runCounts } = this.#jobs;
    return runCounts.areUsedUp(job) && !(isUnstarted && notices.isUnseen(job.key));
  }

  /** Whether a plain push has taken the key of this failing job. It cannot wait again, and nothing has replaced it. */
  #hasPassedKeyOn(job: JobCursor): boolean {
    const { runCounts, successors } = this.#jobs;
    return runCounts.get(job, JobRuns.isFailing) === 1 && successors.partnerOf(job.key) > 0;
  }

  /** Whether a taken job fails permanently unless this run succeeds, whoever is to blame. */
  #mustCount(job: JobCursor): boolean {
    return this.#jobs.runCounts.areUsedUp(job) || this.#hasPassedKeyOn(job);
  }

  #reasonOf({ isUnstarted, reason }: GiveBack): Uint8Array {
    return reason.length > 0 || isUnstarted || this.#jobs.level < QueueLevel.runs ? reason : GIVEN_BACK;
  }

  /** Gives a job back the attempt of a run that was not its fault. */
  #refund(job: JobCursor): void {
    job.tries--;
    if (this.#jobs.level >= QueueLevel.runs) this.#jobs.runCounts.add(job, JobRuns.free, 1);
  }

  /** Lets an interrupted job pause. Returns for how long; null if it is removed instead. */
  #postpone(job: JobCursor, nowMs: number, how: GiveBack): number | null {
    const jobs = this.#jobs;
    const { runCounts } = jobs;
    const { key } = job;
    const backoff = this.#backoffOf(job);
    const times = Math.max(1, runCounts.get(job, JobRuns.interruptions));
    const delayMs = Math.max(how.delayMs, postponedMs(backoff, key.id, times));
    const keepsOrder = backoff.backoffMs === 0 && this.#runsOneAtATime(job);
    job.extras.note({ reason: how.reason });
    if (!this.#requeue(job, nowMs, delayMs)) return null;
    if (keepsOrder) {
      // See `holdsPlace`.
      job.token = job.leaseMs = 0;
      jobs.move(job, State.taken, nowMs + delayMs);
    } else {
      runCounts.set(job, JobRuns.behindId, key.id);
      if (!job.extras.isRanked && key.id > runCounts.ofQueue(key, QueueRuns.lastPostponedId))
        runCounts.setOfQueue(key, QueueRuns.lastPostponedId, key.id);
    }
    return delayMs;
  }

  #runsOneAtATime(job: JobCursor): boolean {
    const { group } = job.extras;
    if (job.queue.get(Head.maxTaken) === 1) return true;
    return (
      group !== UNGROUPED &&
      this.#jobs.groups.find(job, group).limit(Group.maxTaken, Rule.groupMaxTaken) === 1
    );
  }

  /**
   * Handles a failed attempt: the job is tried again after a pause, or moved to the failed jobs. Returns the length of
   * the pause, or null. `together`: how many jobs have failed as one batch.
   */
  fail(job: JobCursor, nowMs: number, reason: Uint8Array, isFinal = false, together = 1): number | null {
    if (job.extras.isCancelled) {
      this.#remove(job, nowMs);
      return null;
    }
    this.totals.queue_fail_total++;
    const delayMs = pauseMs(this.#backoffOf(job), job.key.id, job.tries);
    const maxBatch = together > 1 ? job.record.get(Note.maxBatch) : 1;
    // A job that was handed out alone loses an attempt even if its worker has batched it again, or it would
    // be retried forever.
    if (maxBatch === 1 || this.#mustCount(job))
      return this.#endTry(job, nowMs, reason, isFinal ? null : delayMs) ? delayMs : null;
    job.editRecord().set(Note.maxBatch, smaller(together, maxBatch));
    const shortMs = Math.min(delayMs, BATCH_PAUSE_MS);
    return this.#excuse(job, nowMs, reason, shortMs) ? shortMs : null;
  }

  /** Ends the lease of a job. If there was no leader to renew it with, prolongs it instead. */
  endLease(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const { extras, token } = job;
    const { leaderMs } = this;
    if (job.holdsPlace) {
      this.#requeue(job, nowMs, 0);
      return;
    }
    const graceEndMs = leaderMs + Math.max(GRACE_MS, Math.ceil(job.leaseMs / RENEWALS));
    if (nowMs < graceEndMs) {
      jobs.extend(job, graceEndMs);
      return;
    }
    // Record the worker's job count in any case, so that its other jobs do not later seem to have run alone.
    const take = jobs.takes.find(token);
    const lease = take && {
      take,
      company: jobs.takes.companyOf(token, take),
      atOnce: job.record.get(Note.atOnce),
      leaderMs,
    };
    if (extras.isCancelled) this.#remove(job, nowMs);
    else if (extras.deadlineMs > 0 && extras.deadlineMs <= job.timeMs) this.fail(job, nowMs, TOO_LONG);
    else {
      this.totals.queue_lease_ended_total++;
      if (jobs.level >= QueueLevel.groups) extras.lateToken = token;
      if (lease === null || isToBlame(lease) || this.#mustCount(job))
        this.#endTry(job, nowMs, LEASE_ENDED, 0, 'lost');
      else {
        if (this.#countCrash(job) || lease.atOnce !== null)
          job.editRecord().set(Note.atOnce, nextAtOnce(lease));
        this.#excuse(job, nowMs, LEASE_ENDED, 0);
      }
    }
  }

  /** Notes that a job was with a worker that died. Returns whether it is now suspected of being the cause. */
  #countCrash(job: JobCursor): boolean {
    const { level, runCounts } = this.#jobs;
    if (level < QueueLevel.runs) return true;
    runCounts.noteInterruption(job);
    return runCounts.add(job, JobRuns.crashes, 1) >= SUSPICIOUS_CRASHES;
  }

  /** Fails a waiting job that has had all its runs, because `maxRuns` was lowered after the last one. */
  failUsedUp(job: JobCursor, nowMs: number): void {
    job.queue.increment(Stat.failed);
    this.#recordEnd(job, 'failed', nowMs);
    if (job.extras.isStored) job.extras.note({ reason: NOTHING });
    this.#bury(job, nowMs, Buffer.concat([NO_RUNS_LEFT, LOWERED]));
  }

  /** Makes a job that was just pushed one that has failed permanently, as it was in a backup. */
  markFailed(
    job: JobCursor,
    failedMs: number,
    tries: number,
    reason: Uint8Array,
    isSuperseded: boolean,
  ): void {
    job.tries = tries;
    this.#bury(job, failedMs, reason, isSuperseded);
  }

  /** Makes a job that was just pushed without its key wait for that, as it did in a backup. */
  markRetried(job: JobCursor, nowMs: number, key: Uint8Array): void {
    const { formerKeys } = this.#jobs;
    formerKeys.keep(job, { ...job.editRecord().read(), key });
    formerKeys.noteRetryable(job, key);
    this.#revive(job, nowMs);
  }

  /** Moves a failed job back to the waiting ones, with its count of attempts reset. Returns false if it is superseded. */
  retry(job: JobCursor, nowMs: number): boolean {
    job.tries = 0;
    this.#jobs.runCounts.reset(job);
    // Clear the batch limit, or after an outage a whole backlog would be taken one job at a time.
    job.record.set(Note.maxBatch, null);
    return this.#revive(job, nowMs);
  }

  /**
   * Cancels a job. If a worker has it, it counts as taken until the worker has stopped: otherwise the next job of a group
   * that allows only one would overlap with it. For the same reason it keeps its key, from the level `attempts` on.
   */
  cancel(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const { extras, key, state } = job;
    const keepsKey = jobs.level >= QueueLevel.attempts;
    if (state !== State.failed && !extras.isCancelled) job.queue.increment(Stat.cancelled);
    this.#recordEnd(job, 'cancelled', nowMs);
    if (job.holdsPlace) {
      this.#remove(job, nowMs);
      return;
    }
    if (state === State.taken) {
      if (!keepsKey) jobs.setKey(job, null);
      extras.isCancelled = true;
      extras.write();
      if (jobs.level >= QueueLevel.debounce) jobs.cancelled.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
      return;
    }
    const predecessor = this.#unlink(job, State.taken);
    if (predecessor === null || (predecessor.extras.isCancelled && !keepsKey)) {
      this.#remove(job, nowMs);
      return;
    }
    // Without its key, the next debounced push would not find the running job, and would overlap with it.
    jobs.readBodyOrBlank(job);
    const { prefix } = job;
    jobs.move(job, null);
    jobs.setKey(predecessor, prefix);
  }

  /** Removes a job that no worker has any more. */
  #remove(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const wantedKey = job.isKeyed && jobs.formerKeys.hasWaiters ? jobs.keyOf(job) : null;
    if (job.extras.isCancelled) jobs.cancelled.delete(job.key.bytes, JOB_AT, KEY_END);
    jobs.move(job, null);
    this.#releaseSuccessor(job, nowMs);
    if (wantedKey !== null) this.#passKey(job, wantedKey, nowMs);
  }

  /** Returns a job to its queue, and true. One that was cancelled, or that a successor replaces, is removed instead. */
  #requeue(job: JobCursor, nowMs: number, delayMs: number): boolean {
    const jobs = this.#jobs;
    jobs.runCounts.set(job, JobRuns.isFailing, 0);
    const isOver = job.extras.isCancelled || jobs.successors.partnerOf(job.key) > 0;
    if (isOver) this.#remove(job, nowMs);
    else jobs.move(job, delayMs > 0 ? State.delayed : State.waiting, nowMs + delayMs);
    return !isOver;
  }

  /** Records why an attempt has failed. Returns whether another one follows after `delayMs`; null allows none. */
  #endTry(
    job: JobCursor,
    nowMs: number,
    reason: Uint8Array,
    delayMs: number | null,
    outcome: 'failed' | 'lost' = 'failed',
  ): boolean {
    const jobs = this.#jobs;
    const { extras, queue } = job;
    const hasAnother = delayMs !== null && job.tries < maxTriesOf(job) && !this.#mustCount(job);
    queue.increment(Stat.failedTries);
    this.#recordEnd(job, 'failed', nowMs);
    if (jobs.level >= QueueLevel.attempts) jobs.attempts.end(job, outcome, nowMs, reason);
    // A job that has failed permanently has its reason in its body.
    if (jobs.level >= QueueLevel.groups && (hasAnother || extras.isStored || extras.lateToken > 0))
      extras.note({ reason: hasAnother ? reason : NOTHING });
    if (hasAnother) return this.#requeue(job, nowMs, delayMs);
    queue.increment(Stat.failed);
    if (jobs.level >= QueueLevel.attempts) this.#bury(job, nowMs, reason);
    else jobs.move(job, State.failed, nowMs, reason);
    this.#releaseSuccessor(job, nowMs);
    return false;
  }

  /** Ends an attempt that does not count, because the fault may be another job's. Returns whether another one follows. */
  #excuse(job: JobCursor, nowMs: number, reason: Uint8Array, delayMs: number): boolean {
    this.#jobs.attempts.end(job, 'excused', nowMs, reason);
    job.extras.note({ reason });
    this.#refund(job);
    return this.#requeue(job, nowMs, delayMs);
  }

  /** Moves a job to the failed ones, with what it needs to be found and retried. */
  #bury(job: JobCursor, nowMs: number, reason: Uint8Array, isSuperseded = false): void {
    const jobs = this.#jobs;
    const { isKeyed } = job;
    const key = jobs.keyOf(job);
    const dueMs = jobs.dueMsOf(job);
    // A failing job may have passed its key to a plain push, which does not replace it.
    const isRetryable = isKeyed ? !isSuperseded : key.length > 0 && jobs.runCounts.isFailing(job.key);
    jobs.runCounts.set(job, JobRuns.isFailing, 0);
    jobs.runCounts.unlist(job.key);
    jobs.move(job, State.failed, nowMs, reason);
    jobs.formerKeys.keep(job, { ...job.record.read(), key });
    job.editRecord().set(Note.dueMs, dueMs);
    if (isRetryable) jobs.formerKeys.noteRetryable(job, key);
    jobs.addNotice(job);
    jobs.bounds.add(job);
    if (isKeyed) this.#passKey(job, key, nowMs);
  }

  /**
   * Lets a failed job wait again, as soon as its key is free. If a debounced push has superseded it, it removes the job
   * instead and returns false, so that the last value wins.
   */
  #revive(job: JobCursor, nowMs: number): boolean {
    const jobs = this.#jobs;
    const { formerKeys } = jobs;
    const { key } = job.record.read();
    if (key.length === 0) jobs.move(job, State.waiting, nowMs);
    else if (formerKeys.isSuperseded(job)) jobs.move(job, null);
    else if (jobs.keys.idOf(job.key.queue, textOf(key)) === 0)
      jobs.setKey(job, textOf(formerKeys.forget(job)), nowMs);
    else {
      // Clear the token, or a late `giveBack` would let the job start without its key.
      job.extras.lateToken = 0;
      job.extras.write();
      formerKeys.addWaiter(job, key);
      jobs.move(job, State.delayed, HELD_MS);
    }
    return job.state !== null;
  }

  /** Gives a key that has just become free to the first retried job that waits for it. */
  #passKey({ key: { queue } }: JobCursor, key: Uint8Array, nowMs: number): void {
    const jobs = this.#jobs;
    const waiter = this.#partner;
    waiter.key.queue = queue;
    for (let id; (id = jobs.formerKeys.firstWaiter(queue, key)) < Infinity;) {
      waiter.key.id = id;
      jobs.read(waiter, State.delayed);
      if (this.#revive(waiter, nowMs)) return;
    }
  }

  #backoffOf(job: JobCursor): Backoff {
    const { extras, key, queue, record } = job;
    return {
      backoffMs: extras.backoffMs < 0 ? queue.get(Head.backoffMs) : extras.backoffMs,
      // A job that asks for a pause of a day must not get the queue's longest pause of an hour.
      maxBackoffMs: record.get(Note.maxBackoffMs) ?? Math.max(queue.get(Head.maxBackoffMs), extras.backoffMs),
      jitterPercent:
        record.get(Note.jitterPercent) ?? this.#jobs.policies.find(key)?.get(Policy.jitterPercent) ?? 0,
    };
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
    jobs.readBodyOrBlank(job);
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
