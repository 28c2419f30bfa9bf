import { ByteWriter, getU64, setU64 } from '../../../../../protocol/byte-writer.ts';
import { Limits } from '../../../../../protocol/constants.ts';
import { describeRule } from '../../schedule-operations.ts';
import { decodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import {
  msgpackEnd,
  patchWideArrayHeader,
  writeArrayHeader,
  writeStrBytes,
  writeText,
  writeUint,
  writeWideArrayHeader,
} from '../../../../bytes/msgpack-in-place.ts';
import { cleared, type JobCursor } from '../job-cursor.ts';
import { JOB_AT, type JobKey, KEY_END, type Text } from '../job-key.ts';
import type { JobMoves } from '../job-moves.ts';
import { JOB_BYTES, type JobStore } from '../job-store.ts';
import type { QueueCommand } from '../queue-command.ts';
import { Head, Stat, State } from '../queue-head.ts';
import {
  type CronRule,
  nextOf,
  plan,
  readRule,
  type ScheduleRule,
  UNPLANNED,
} from '../../recurrence/schedule-rule.ts';
import { Run } from './schedule-runs.ts';
import { QueueLevel } from '../../levels.ts';

/** Maximum number per queue, because a list contains all of them at once. */
export const MAX_SCHEDULES = 1000;
/** After an outage, workers get this long to return before a schedule counts as abandoned. */
const RETURN_MS = 60_000;

/** Returns where the rule begins and ends in a stored schedule. */
export function ruleRange({ buffer, position }: ByteWriter): [start: number, end: number] {
  const start = 1 + buffer[0]!;
  return [start, msgpackEnd(buffer, start, position, Limits.maxValueDepth)];
}

/**
 * The recurring jobs of a store. Schedules are numbered together with jobs. The format of a schedule:
 * ```
 * | nameBytes u8 | name … | rule | value |
 * ```
 * Rule and value are msgpack. The head is the time of the next job.
 *
 * Intervals go by the cluster's clock, and `tick` adds their jobs. So did cron expressions before level 2. Since
 * then they follow the wall clock: the leader computes their times (`CronCalendar`), and sends them with `advance`.
 *
 * Methods take a cursor that points to the queue.
 */
export class Schedules {
  /** No cron schedule is due before this time. It is not a part of the state: the leader's calendar raises it. */
  firstCronMs: number = UNPLANNED;
  /** The keys, as latin1, of the cron schedules that are due before `horizonMs`. The calendar sets both, like `firstCronMs`. */
  dueSoon: Set<string> = new Set();
  horizonMs = 0;
  readonly jobs: JobStore;
  readonly #moves: JobMoves;
  /** A copy of the schedule that was read last. */
  readonly #body = new ByteWriter(256);

  constructor(jobs: JobStore, moves: JobMoves) {
    this.jobs = jobs;
    this.#moves = moves;
  }

  /**
   * Sets a schedule. Returns when its next job is due; null if only the leader can tell. If the rule has not changed, this
   * time stays the same too, because programs set their schedules at each start.
   */
  set(
    { key, queue }: JobCursor,
    rule: ScheduleRule,
    command: QueueCommand,
    bytes: Uint8Array,
    nowMs: number,
  ): number | null {
    const { scheduleIds, schedules, timers } = this.jobs;
    const name = command.schedule;
    const isByLeader = this.#isByLeader(rule);
    const fromMs = command.fromMs.isGiven ? command.fromMs.number : nowMs;
    let nextMs = isByLeader ? UNPLANNED : nextOf(rule, fromMs, nowMs);
    let isUnchanged = false;
    if (this.#find(key, name)) {
      const beforeMs = this.#read(key);
      isUnchanged = this.#hasRule(command, bytes);
      if (isUnchanged) nextMs = beforeMs;
      timers.delete(key, beforeMs);
    } else {
      key.id = ++this.#moves.lastId;
      scheduleIds.set(name, key);
      queue.add(Head.schedules, 1);
    }
    const body = cleared(this.#body).u8(name.end - name.start);
    body.bytes(name.text).bytes(bytes, command.rule.start, command.value.end);
    schedules.set(key.bytes, JOB_AT, KEY_END, body.buffer, 0, body.position);
    this.#setNext(key, nextMs, isByLeader);
    if (this.jobs.level >= QueueLevel.debounce) {
      const run = this.jobs.runs.open(key);
      // The leader plans the first job from `setMs`, so a second program that sets the same schedule must not
      // move it past that job.
      if (!isUnchanged || nextMs !== UNPLANNED) run.set(Run.setMs, nowMs);
      run.set(Run.maxIdleMs, command.maxIdleMs.number);
    }
    if (nextMs !== UNPLANNED) return nextMs;
    return (rule as CronRule).zone === undefined ? nextOf(rule, nowMs, nowMs) : null;
  }

  /** Returns false if there is no schedule with this name. */
  remove({ key, queue }: JobCursor, name: Text): boolean {
    const { scheduleIds, schedules, timers } = this.jobs;
    if (!this.#find(key, name)) return false;
    timers.delete(key, this.#read(key));
    schedules.delete(key.bytes, JOB_AT, KEY_END);
    this.jobs.runs.map.delete(key.bytes, JOB_AT, KEY_END);
    scheduleIds.delete(key.queue, name);
    queue.add(Head.schedules, -1);
    return true;
  }

  /** Sets the timer of a schedule that has none, unless the leader's calendar stands in for that. */
  replan(key: JobKey): void {
    const nextMs = this.#read(key);
    const rule = readRule(this.#body.buffer, ...ruleRange(this.#body)) as ScheduleRule;
    if (!this.#isByLeader(rule)) this.jobs.timers.add(key, nextMs);
  }

  /** Called when the cluster's clock has reached the time of the schedule `job.key`. */
  fire(job: JobCursor, nowMs: number): void {
    const body = this.#body;
    const lastMs = this.#read(job.key);
    const rule = readRule(body.buffer, ...ruleRange(body)) as ScheduleRule;
    this.jobs.timers.delete(job.key, lastMs);
    if (this.#isByLeader(rule)) return;
    this.#setNext(job.key, nextOf(rule, lastMs, nowMs), false);
    this.#addJob(job, lastMs, nowMs);
  }

  /**
   * Replaces the time of a cron schedule, if it still has the rule and the time that the leader has seen. Adds its job,
   * unless the wall clock was set back.
   */
  advance(job: JobCursor, command: QueueCommand, bytes: Uint8Array, nowMs: number): void {
    const { key } = job;
    const { rule } = command;
    const lastMs = command.lastMs.number;
    const nextMs = command.nextMs.number;
    if (!this.#find(key, command.schedule)) return;
    if (this.#read(key) !== lastMs || !this.#hasRule(command, bytes)) return;
    if (!this.#isByLeader(readRule(bytes, rule.start, rule.end) as ScheduleRule)) return;
    this.jobs.timers.delete(key, lastMs);
    this.#setNext(key, nextMs, true);
    if (lastMs !== UNPLANNED && (nextMs > lastMs || nextMs === UNPLANNED)) this.#addJob(job, lastMs, nowMs);
  }

  /**
   * Writes `[[name, nextMs, rule, value], …]`, with each one's last run if `form` asks for it. A summary has no values,
   * which may be large, and its rules are texts.
   */
  list({ key }: JobCursor, form: 'plain' | 'details' | 'summary', out: ByteWriter, nowMs: number): void {
    const body = this.#body;
    const header = out.position;
    writeWideArrayHeader(out, 0);
    let count = 0;
    for (key.id = 0; key.seekIn(this.jobs.schedules); key.id++, count++) {
      const nextMs = this.#read(key);
      const [ruleAt, valueAt] = ruleRange(body);
      const planned = (): number => plan(readRule(body.buffer, ruleAt, valueAt) as CronRule, nowMs);
      writeArrayHeader(out, { plain: 4, details: 8, summary: 7 }[form]);
      writeStrBytes(out, body.buffer, 1, ruleAt);
      writeUint(out, nextMs === UNPLANNED ? planned() : nextMs);
      if (form === 'summary') writeText(out, describeRule(decodeValue(body.buffer, ruleAt, valueAt)));
      else out.bytes(body.buffer, ruleAt, body.position);
      if (form !== 'plain') this.jobs.runs.write(key, out);
    }
    patchWideArrayHeader(out, header, count);
  }

  /** Adds the job of the schedule that was read, unless the previous one is still in the queue or the queue is full. */
  #addJob(job: JobCursor, dueMs: number, nowMs: number): void {
    const { jobs } = this;
    const { buffer, position } = this.#body;
    const [ruleAt, valueAt] = ruleRange(this.#body);
    const name = { bytes: buffer, start: 1, end: ruleAt };
    const previousId = jobs.keys.idOf(job.key.queue, name);
    if (previousId > 0) this.#removeIfAbandoned(job, previousId, nowMs);
    if (previousId > 0 || !job.queue.hasRoomFor(1) || !jobs.hasRoomFor(position + JOB_BYTES)) return;
    if (jobs.level >= QueueLevel.debounce) {
      const run = jobs.runs.open(job.key);
      run.set(Run.jobId, this.#moves.lastId + 1);
      run.set(Run.dueMs, dueMs);
    }
    jobs.onPush?.(job, name, 'schedule');
    job.extras.clear();
    this.#moves.push(job, nowMs, 0, name, buffer, valueAt, position);
  }

  /** Removes the schedule `job.key` and its job `id` if no worker has come for `maxIdleMs`, and then an idle queue. */
  #removeIfAbandoned(job: JobCursor, id: number, nowMs: number): void {
    const { jobs } = this;
    const { key, queue } = job;
    const run = jobs.runs.find(key);
    const maxIdleMs = run?.get(Run.maxIdleMs) ?? 0;
    if (maxIdleMs === 0 || queue.isPaused || nowMs < this.#moves.leaderMs + RETURN_MS) return;
    const usedMs = Math.max(
      run!.get(Run.setMs),
      queue.stat(Stat.lastTakenMs),
      queue.stat(Stat.waitingSinceMs),
    );
    key.id = id;
    if (nowMs - usedMs < maxIdleMs || !jobs.read(job, State.waiting)) return;
    jobs.readBodyOrBlank(job);
    const name = job.prefix;
    this.#moves.cancel(job, nowMs);
    this.remove(job, name);
    const hasWork = [State.waiting, State.delayed, State.taken].some((state) => queue.count(state) > 0);
    if (!hasWork && queue.get(Head.schedules) === 0) jobs.dropQueue(job);
  }

  #isByLeader(rule: ScheduleRule): boolean {
    return this.jobs.level >= QueueLevel.groups && typeof rule !== 'number';
  }

  /** Whether the schedule that was read has the rule of the command. */
  #hasRule({ rule }: QueueCommand, bytes: Uint8Array): boolean {
    const body = this.#body;
    return body.buffer.subarray(...ruleRange(body)).equals(bytes.subarray(rule.start, rule.end));
  }

  /** Points `key` to the schedule with a name. Returns false if there is none. */
  #find(key: JobKey, name: Text): boolean {
    return (key.id = this.jobs.scheduleIds.idOf(key.queue, name)) > 0;
  }

  /** Copies a schedule to `#body`, and returns its next time. */
  #read(key: JobKey): number {
    const { schedules } = this.jobs;
    schedules.get(cleared(this.#body), key.bytes, JOB_AT, KEY_END);
    return getU64(schedules.entry.page, schedules.entry.headAt);
  }

  #setNext(key: JobKey, nextMs: number, isByLeader: boolean): void {
    const { schedules, timers } = this.jobs;
    schedules.touch(key.bytes, JOB_AT, KEY_END);
    setU64(schedules.entry.page, schedules.entry.headAt, nextMs);
    if (!isByLeader) {
      timers.add(key, nextMs);
      return;
    }
    this.firstCronMs = Math.min(this.firstCronMs, nextMs);
    const name = key.bytes.toString('latin1', JOB_AT, KEY_END);
    if (nextMs < this.horizonMs) this.dueSoon.add(name);
    else this.dueSoon.delete(name);
  }
}
