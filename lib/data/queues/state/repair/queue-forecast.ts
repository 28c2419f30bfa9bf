import { Limits } from '../../../../../protocol/constants.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { msgpackEnd, readUint } from '../../../../bytes/msgpack-in-place.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import type { RunTime } from '../../../../machine/shared/due-times.ts';
import { QueueOp } from '../../operations.ts';
import { JobRuns } from '../attempts/run-counts.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT, JOB_IDS_END, KEY_END, type Text, textOf, UNGROUPED } from '../job-key.ts';
import { maxTriesOf } from '../job-moves.ts';
import type { JobStore } from '../job-store.ts';
import { faultOfCancel } from '../operator-commands.ts';
import { faultOfPush } from '../push-commands.ts';
import type { QueueCommand } from '../queue-command.ts';
import { Head, State } from '../queue-head.ts';
import { readIfWaiting } from './waiting-damage.ts';
import { readOriginal } from '../attempts/original-job.ts';

/**
 * Stands for the ID of a queue's next job. Both sort after all existing jobs of the queue, so they fall on
 * the same page.
 */
const NEXT_ID = JOB_IDS_END - 1;

/**
 * Reads what a command would certainly read, and changes nothing (`LossHandling.reads`). For a take, it
 * covers only the first job. It omits the keys that a job frees by failing. Bodies are read last, because a
 * logged command can do without a body, but not without a page of keys.
 */
export class QueueForecast {
  readonly #jobs: JobStore;
  readonly #job: JobCursor;
  readonly #runTime: RunTime;

  constructor(jobs: JobStore, runTime: RunTime) {
    this.#jobs = jobs;
    this.#job = jobs.cursor();
    this.#runTime = runTime;
  }

  /** Selects the command's queue, and returns whether it exists. Except for `push`, the predictions need it selected. */
  findQueue({ name }: QueueCommand): boolean {
    return this.#jobs.findQueue(this.#job, name);
  }

  /** For an `advance` that the calendar has just computed. */
  readAdvance(queue: Text, name: Text, lastMs: number, addsJob: boolean): void {
    const [jobs, job] = [this.#jobs, this.#job];
    if (!jobs.findQueue(job, queue)) return;
    this.schedule(name);
    jobs.timers.read(job.key, lastMs);
    if (!addsJob) return;
    jobs.runs.find(job.key);
    if (jobs.keys.idOf(job.key.queue, name) > 0 || !job.queue.hasRoomFor(1)) return;
    job.key.id = NEXT_ID;
    this.#enter(0, false);
  }

  push(op: number, command: QueueCommand, bytes: Uint8Array): void {
    const isThere = this.findQueue(command);
    const [jobs, job] = [this.#jobs, this.#job];
    const { delayMs, group, key, priority, runAtMs } = command;
    const original =
      op === QueueOp.push && command.original.isGiven ? readOriginal(bytes, command.original) : undefined;
    if (faultOfPush(op, command) !== null || original === null) return;
    if (!isThere) {
      job.key.queue = jobs.lastQueue + 1;
      jobs.names.find(job.key.bytes, JOB_AT, ID_AT);
    }
    job.key.id = op === QueueOp.push && key.isGiven ? jobs.keys.idOf(job.key.queue, key) : 0;
    if (job.key.id > 0) {
      if (command.debounce.number !== 1 || !jobs.readAny(job)) return;
      this.#readTimer();
      jobs.readBody(job);
      return;
    }
    if (isThere && !job.queue.hasRoomFor(op === QueueOp.push ? 1 : command.values.number)) return;
    job.key.id = original?.id || NEXT_ID;
    if (job.key.id !== NEXT_ID && (jobs.readAny(job) || jobs.readResult(job))) job.key.id = NEXT_ID;
    const isRanked = group.isGiven || priority.number !== 0;
    const options = [
      command.maxTries,
      command.backoffMs,
      command.timeLimitMs,
      command.keepResultMs,
      command.traceparent,
    ];
    if (isRanked || options.some(({ isGiven }) => isGiven)) this.#find(jobs.extras);
    const groupId = group.isGiven ? jobs.groups.ids.idOf(job.key.queue, group) : UNGROUPED;
    const hasRules = isThere && job.queue.hasRules;
    if (hasRules && groupId > 0) jobs.groups.find(job, groupId);
    if (op === QueueOp.push && command.maxWaitMs.isGiven) return;
    if (hasRules && !runAtMs.isGiven && delayMs.number === 0) {
      if (groupId > 0) jobs.groups.readArrival(job, groupId, priority.number);
      else jobs.groups.readFirstArrival(job);
    }
    if (!runAtMs.isGiven) this.#enter(delayMs.number, isRanked);
    else if (runAtMs.number <= this.#runTime[0]) this.#enter(0, isRanked);
    else if (runAtMs.number > this.#runTime[1]) {
      this.#find(jobs.tables.delayed);
      jobs.timers.read(job.key, runAtMs.number);
    }
  }

  take({ leaseMs }: QueueCommand, damage: readonly Place[]): void {
    const [jobs, job] = [this.#jobs, this.#job];
    for (const place of damage) readIfWaiting(jobs, job, place);
    if (job.queue.ready === 0) return;
    const group = job.queue.hasRules ? jobs.groups.findNext(job) : null;
    if (job.queue.hasRules && group === null) return;
    const rankedId = group === null ? 0 : jobs.groups.firstRanked(group, jobs.tables.waiting);
    job.key.id = rankedId || job.queue.get(Head.first);
    if (!(rankedId === 0 ? jobs.readNext(job, State.waiting) : jobs.read(job, State.waiting))) return;
    // A postponed job may let another go first, and one without a run left is not taken.
    if (jobs.runCounts.get(job, JobRuns.behindId) > 0 || jobs.runCounts.areUsedUp(job)) return;
    this.#find(jobs.tables.taken);
    if (jobs.timeLimitMsOf(job) === 0)
      jobs.timers.readNew(job.key, this.#runTime, leaseMs.number || job.queue.get(Head.leaseMs));
  }

  claimNotice(): void {
    const [jobs, job] = [this.#jobs, this.#job];
    if (jobs.notices.findFirst(job.key) && jobs.read(job, State.failed)) jobs.readBody(job);
  }

  report(op: number, command: QueueCommand): void {
    const [jobs, job] = [this.#jobs, this.#job];
    const { extras, key } = job;
    if (!this.#isTaken(command.id.number, command.token.number) || op === QueueOp.progress) return;
    if (op === QueueOp.extend && extras.isCancelled) return;
    this.#leave();
    // These commands record the attempt or its lease, and look up the take even if the table is empty.
    const isRecorded = op === QueueOp.ack ? command.value.isGiven : command.unstarted.number !== 1;
    if (isRecorded) jobs.takes.find(job.token);
    if (op === QueueOp.extend) {
      if (extras.deadlineMs === 0)
        jobs.timers.readNew(key, this.#runTime, command.leaseMs.number || job.leaseMs);
      return;
    }
    this.#readGroup();
    const stays = op !== QueueOp.ack && !extras.isCancelled && jobs.successors.partnerOf(key) === 0;
    if (op === QueueOp.ack && command.value.isGiven && !extras.isCancelled) this.#find(jobs.results);
    if (stays && op === QueueOp.fail) this.#fail(command);
    else if (
      stays &&
      !this.#mayGoElsewhere(command) &&
      (command.delayMs.number === 0 || !command.reason.isGiven)
    )
      this.#enter(command.delayMs.number, extras.isRanked);
    if (stays || job.isKeyed) jobs.readBody(job);
    if (!stays) this.#freeKey();
  }

  /** Whether the cluster, and not the `delayMs` of a `giveBack`, decides what becomes of the job. */
  #mayGoElsewhere({ postponed }: QueueCommand): boolean {
    return postponed.number === 1 || this.#jobs.runCounts.areUsedUp(this.#job);
  }

  #fail({ final, together }: QueueCommand): void {
    const [{ tables }, job] = [this.#jobs, this.#job];
    this.#find(tables.records);
    if (together.number > 1) return;
    if (final.number === 1 || job.tries >= maxTriesOf(job) || this.#jobs.runCounts.areUsedUp(job)) {
      for (const map of [tables.failed, tables.unreported]) this.#find(map);
      this.#jobs.bounds.readFirst(job);
    } else if (
      job.extras.backoffMs < 0 &&
      job.queue.get(Head.backoffMs) > 0 &&
      job.queue.get(Head.maxBackoffMs) > 0
    )
      this.#find(tables.delayed);
  }

  ackMany({ ofFailed, values }: QueueCommand, bytes: Uint8Array): void {
    if (ofFailed.number === 1 || values.number % 2 === 1) return;
    let at = values.start;
    const next = (): number =>
      readUint(bytes, at, (at = msgpackEnd(bytes, at, values.end, Limits.maxValueDepth)));
    for (let i = 0; i < values.number; i += 2) {
      if (!this.#isTaken(next(), next()) || this.#jobs.keepResultMsOf(this.#job) > 0) continue;
      this.#leave();
      this.#readGroup();
      this.#freeKey();
    }
  }

  cancel(command: QueueCommand): void {
    if (faultOfCancel(command) !== null) return;
    const { id, key } = command;
    const [jobs, job] = [this.#jobs, this.#job];
    job.key.id = key.isGiven ? jobs.keys.idOf(job.key.queue, key) : id.number;
    if (!jobs.readAny(job) || job.state === State.taken) return;
    this.#leave();
    this.#readGroup();
    this.#freeKey();
  }

  retry({ from, id, ofDelayed }: QueueCommand): void {
    const [jobs, job] = [this.#jobs, this.#job];
    if (from.isGiven || ofDelayed.number === 1 || id.number === 0 || id.number >= JOB_IDS_END) return;
    job.key.id = id.number;
    if (!jobs.readAny(job) || job.state !== State.failed) return;
    this.#readGroup();
    jobs.bounds.read(job);
    const { key } = job.record.read();
    if (
      key.length > 0 &&
      (jobs.formerKeys.isSuperseded(job) || jobs.keys.idOf(job.key.queue, textOf(key)) > 0)
    )
      return;
    this.#enter(0, job.extras.isRanked);
    if (job.queue.hasRules) jobs.groups.readArrival(job, job.extras.group, job.extras.priority);
  }

  schedule(name: Text, mayAdd = false): void {
    const [jobs, { body, key }] = [this.#jobs, this.#job];
    key.id = jobs.scheduleIds.idOf(key.queue, name);
    body.clear();
    if (key.id === 0 && mayAdd) key.id = NEXT_ID;
    if (key.id > 0) jobs.schedules.get(body, key.bytes, JOB_AT, KEY_END);
  }

  #isTaken(id: number, token: number): boolean {
    const [jobs, job] = [this.#jobs, this.#job];
    job.key.id = id > 0 && id < JOB_IDS_END ? id : 0;
    if (jobs.read(job, State.taken) && job.token === token) return true;
    jobs.readAny(job);
    return false;
  }

  #leave(): void {
    const { tables, takes } = this.#jobs;
    if (this.#job.state === State.taken && tables.takes.count > 0) takes.find(this.#job.token);
    this.#readTimer();
  }

  #readGroup(): void {
    if (this.#job.queue.hasRules) this.#jobs.groups.find(this.#job, this.#job.extras.group);
  }

  #readTimer(): void {
    const { key, state, timeMs } = this.#job;
    if (state === State.taken || state === State.delayed) this.#jobs.timers.read(key, timeMs);
  }

  #enter(delayMs: number, isRanked: boolean): void {
    const { tables, timers } = this.#jobs;
    this.#find(delayMs > 0 ? tables.delayed : isRanked ? tables.ranked : tables.waiting);
    if (delayMs > 0) timers.readNew(this.#job.key, this.#runTime, delayMs);
  }

  #freeKey(): void {
    const [jobs, job] = [this.#jobs, this.#job];
    if (!job.isKeyed) return;
    jobs.readBody(job);
    jobs.keys.idOf(job.key.queue, job.prefix);
  }

  #find(map: KeyedMap): void {
    map.find(this.#job.key.bytes, JOB_AT, KEY_END);
  }
}
