import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { MOVED_AT_ONCE } from '../limits.ts';
import { QueueOp } from '../operations.ts';
import { writeNil, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import type { ChangeMeta, TickMeta } from '../../../machine/state-machine.ts';
import type { JobCursor } from './job-cursor.ts';
import { Group, Rule } from './job-groups.ts';
import { JobMoves } from './job-moves.ts';
import { JOB_BYTES, type JobStore } from './job-store.ts';
import { PushCommands } from './push-commands.ts';
import { FULL, refuse, writeUintOrNil } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { Head, readSettings, RULE_SETTINGS, Stat, State } from './queue-head.ts';
import { Timer } from './queue-timers.ts';
import { isExtended, readRule } from '../recurrence/schedule-rule.ts';
import { MAX_SCHEDULES, Schedules } from './schedules/schedules.ts';
import { WorkerCommands } from './worker-commands.ts';

/** How many timers are handled in one step, so that the node can do other work in between. */
const TIMERS_AT_ONCE = 500;
const NOT_YET = 'This cron expression can be used once all nodes have been upgraded.';

/** Changes the jobs of all queues, by commands and over time. */
export class QueueChanges {
  /** Whether all nodes support the setting `maxTaken`. */
  knowsMaxTaken = false;
  readonly cursor: JobCursor;
  readonly moves: JobMoves;
  readonly schedules: Schedules;
  readonly #pushes: PushCommands;
  readonly #workers: WorkerCommands;
  readonly #jobs: JobStore;

  constructor(jobs: JobStore) {
    this.#jobs = jobs;
    this.cursor = jobs.cursor();
    this.moves = new JobMoves(jobs, this.cursor.queue);
    this.schedules = new Schedules(jobs, this.moves);
    this.#pushes = new PushCommands(jobs, this.moves);
    this.#workers = new WorkerCommands(jobs, this.moves);
  }

  /** Carries out a command, writes its answer and returns the status. */
  apply(op: number, command: QueueCommand, bytes: Uint8Array, out: ByteWriter, meta: ChangeMeta): number {
    const job = this.cursor;
    const isThere = this.#jobs.openQueue(job, command.name);
    switch (op) {
      case QueueOp.push:
      case QueueOp.pushMany:
        return this.#pushes.apply(job, op, command, bytes, isThere, out, meta.timeMs);
      case QueueOp.take:
        if (isThere && this.#workers.leaseOne(job, command, out, meta)) return Status.ok;
        writeNil(out);
        return Status.empty;
      case QueueOp.takeMany:
        if (isThere && this.#workers.leaseMany(job, command, out, meta)) return Status.ok;
        writeNil(out);
        return Status.empty;
      case QueueOp.pause:
        if (!isThere) this.#jobs.createQueue(job, command.name);
        job.queue.setStat(Stat.isPaused, 1);
        writeNil(out);
        return Status.ok;
      case QueueOp.set:
        return this.#set(job, command, bytes, isThere, out);
      case QueueOp.setGroup:
        return this.#setGroup(job, command, isThere, out);
      case QueueOp.schedule:
        return this.#schedule(job, command, bytes, isThere, out, meta.timeMs);
    }
    if (!isThere) return refuse(out, Status.notFound, 'there is no such queue');
    switch (op) {
      case QueueOp.retry:
      case QueueOp.discard:
        return this.#retryOrDiscard(job, op, command, out, meta.timeMs);
      case QueueOp.cancel:
        return this.#cancel(job, command, out, meta.timeMs);
      case QueueOp.unschedule:
        if (!this.schedules.remove(job, command.schedule))
          return refuse(out, Status.notFound, 'there is no such schedule');
        break;
      case QueueOp.advance:
        this.schedules.advance(job, command, bytes, meta.timeMs);
        break;
      case QueueOp.resume:
        job.queue.setStat(Stat.isPaused, 0);
        break;
      case QueueOp.drop:
        this.#jobs.dropQueue(job);
        break;
      case QueueOp.ackMany:
        if (command.values.number % 2 === 1) return command.refuse(out, 'Each job needs an id and a token.');
        return this.#workers.ackMany(job, command, bytes, out, meta.timeMs);
      case QueueOp.ack:
      case QueueOp.extend:
      case QueueOp.progress:
      case QueueOp.giveBack:
      case QueueOp.fail:
        return this.#workers.report(job, op, command, bytes, out, meta.timeMs);
      default:
        return command.refuse(out);
    }
    writeNil(out);
    return Status.ok;
  }

  /** Handles the timers that are due, and removes the remaining jobs of dropped queues. */
  tick({ timeMs, newLeader }: TickMeta): void {
    const jobs = this.#jobs;
    if (newLeader) this.moves.noteLeader(this.cursor, timeMs);
    // A review is a whole step's work by itself.
    for (let i = 0; i < TIMERS_AT_ONCE && jobs.timers.isDue(timeMs); i++) {
      jobs.timers.prefetch(timeMs, jobs.prefetchTimer);
      if (this.#fireTimer(this.cursor, timeMs) === Timer.review) break;
    }
    if (jobs.dropped.count > 0) jobs.removeDropped();
  }

  /** Handles the first timer, and returns its kind. */
  #fireTimer(job: JobCursor, nowMs: number): Timer {
    const jobs = this.#jobs;
    const { groups, timers } = jobs;
    const dueMs = timers.firstMs!;
    const kind = jobs.openTimer(job);
    switch (kind) {
      case Timer.lease:
        this.moves.endLease(job, nowMs);
        break;
      case Timer.delay:
        this.moves.endDelay(job);
        break;
      case Timer.result:
        jobs.removeResult(job);
        break;
      case Timer.schedule:
        this.schedules.fire(job, nowMs);
        break;
      case Timer.queueRate:
      case Timer.groupRate:
        groups.endRate(kind, job.key, dueMs);
        break;
      case Timer.review:
        timers.delete(job.key, dueMs);
        groups.review(groups.rules.get(Rule.reviewFrom));
        break;
      case Timer.dropped:
        timers.delete(job.key, dueMs);
    }
    return kind;
  }

  /** Cancels the job with a key or an id, and writes its id. */
  #cancel(job: JobCursor, { id: { number: id }, key }: QueueCommand, out: ByteWriter, nowMs: number): number {
    const jobs = this.#jobs;
    const isKeyed = key.isGiven;
    if (isKeyed === id > 0)
      return refuse(out, Status.badCommand, 'Give either the key or the number of the job.');
    job.key.id = isKeyed ? jobs.keys.idOf(job.key.queue, key) : id;
    if (!jobs.readAny(job))
      return isKeyed
        ? refuseWith(out, Status.notFound, 'noJobWithKey')
        : refuseWith(out, Status.notFound, 'noJob', id);
    writeUint(out, job.key.id);
    // A key stands for a debounced job and for the running one that it follows.
    const runningId = isKeyed ? jobs.successors.partnerOf(job.key) : 0;
    this.moves.cancel(job, nowMs);
    job.key.id = runningId;
    if (runningId > 0 && jobs.read(job, State.taken)) this.moves.cancel(job, nowMs);
    return Status.ok;
  }

  /** Retries or discards one job, or several failed ones. Writes how many. */
  #retryOrDiscard(job: JobCursor, op: number, command: QueueCommand, out: ByteWriter, nowMs: number): number {
    const jobs = this.#jobs;
    const id = command.id.number;
    const isRetry = op === QueueOp.retry;
    const move = (): void => (isRetry ? this.moves.retry(job, nowMs) : this.moves.cancel(job, nowMs));
    let moved = 0;
    job.key.id = id;
    if (id === 0) {
      const most = command.limit.number || MOVED_AT_ONCE;
      for (; moved < most && jobs.readNext(job, State.failed); moved++) move();
    } else {
      const state = jobs.readAny(job) ? job.state : null;
      if (state === State.taken)
        return refuse(out, Status.conflict, `job ${id} belongs to the worker that has taken it`);
      if (state === null || (isRetry && state !== State.failed))
        return refuse(out, Status.notFound, `there is no ${isRetry ? 'failed ' : ''}job ${id}`);
      move();
      moved = 1;
    }
    writeUint(out, moved);
    return Status.ok;
  }

  #set(job: JobCursor, command: QueueCommand, bytes: Uint8Array, isThere: boolean, out: ByteWriter): number {
    const settings = readSettings(
      bytes,
      command.settings.start,
      command.settings.end,
      this.knowsMaxTaken || this.#jobs.level >= 2,
    );
    if (typeof settings === 'string') return refuse(out, Status.badCommand, settings);
    if (!isThere) this.#jobs.createQueue(job, command.name);
    const jobs = this.#jobs;
    job.queue.change(settings);
    if (RULE_SETTINGS.some((name) => name in settings)) {
      const groups = jobs.withRules(job);
      const differs = (name: (typeof RULE_SETTINGS)[number]): boolean =>
        settings[name] !== undefined && settings[name] !== groups.rules.get(Rule[name]);
      // Programs set their settings at each start.
      const concernsGroups = differs('groupMaxTaken') || differs('groupPerMinute');
      for (const name of RULE_SETTINGS.filter(differs)) groups.rules.set(Rule[name], settings[name]!);
      if (concernsGroups) groups.review();
    }
    writeNil(out);
    return Status.ok;
  }

  /** Replaces the limits of one group. For a limit that is left out, the queue's holds again. */
  #setGroup(job: JobCursor, command: QueueCommand, isThere: boolean, out: ByteWriter): number {
    const { group, maxTaken, perMinute } = command;
    if (!this.#jobs.hasRoomFor(JOB_BYTES)) return refuse(out, Status.limit, FULL);
    if (!isThere) this.#jobs.createQueue(job, command.name);
    const groups = this.#jobs.withRules(job);
    groups.openNamed(group);
    groups.group.set(Group.maxTaken, maxTaken.isGiven ? maxTaken.number + 1 : 0);
    groups.group.set(Group.perMinute, perMinute.isGiven ? perMinute.number + 1 : 0);
    groups.refresh();
    writeNil(out);
    return Status.ok;
  }

  #schedule(
    job: JobCursor,
    command: QueueCommand,
    bytes: Uint8Array,
    isThere: boolean,
    out: ByteWriter,
    nowMs: number,
  ): number {
    const { rule: place } = command;
    const jobs = this.#jobs;
    const rule = readRule(bytes, place.start, place.end);
    if (typeof rule === 'string') return refuse(out, Status.badCommand, rule);
    if (isExtended(rule) && jobs.level < 3) return refuse(out, Status.badCommand, NOT_YET);
    if (!isThere) this.#jobs.createQueue(job, command.name);
    const isNew = jobs.scheduleIds.idOf(job.key.queue, command.schedule) === 0;
    if (isNew && job.queue.get(Head.schedules) >= MAX_SCHEDULES)
      return refuse(out, Status.limit, `a queue has at most ${MAX_SCHEDULES} schedules`);
    writeUintOrNil(out, this.schedules.set(job, rule, command, bytes, nowMs));
    return Status.ok;
  }
}
