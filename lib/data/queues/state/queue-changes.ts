import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { QueueLevel } from '../levels.ts';
import { QueueOp } from '../operations.ts';
import { writeNil } from '../../../bytes/msgpack-in-place.ts';
import type { ChangeMeta, TickMeta } from '../../../machine/state-machine.ts';
import { QueueRuns } from './attempts/run-counts.ts';
import type { JobCursor } from './job-cursor.ts';
import { Group, Rule } from './groups/group-cursor.ts';
import { JobMoves } from './job-moves.ts';
import { JOB_BYTES, type JobStore } from './job-store.ts';
import { OperatorCommands } from './operator-commands.ts';
import { Policy, POLICY_SETTINGS } from './queue-policies.ts';
import { PushCommands } from './push-commands.ts';
import { FULL, refuse, writeUintOrNil } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { Head, Pause, readSettings, RULE_SETTINGS, Stat, State } from './queue-head.ts';
import { Timer } from './queue-timers.ts';
import { isExtended, readRule } from '../recurrence/schedule-rule.ts';
import { MAX_SCHEDULES, Schedules } from './schedules/schedules.ts';
import { WorkerCommands } from './worker-commands.ts';

/** How many timers are handled in one step, so that the node can do other work in between. */
const TIMERS_AT_ONCE = 500;
/** The same for the takes that are searched when leases end. */
const TAKES_AT_ONCE = 50_000;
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
  readonly #operators: OperatorCommands;
  readonly #jobs: JobStore;

  constructor(jobs: JobStore) {
    this.#jobs = jobs;
    this.cursor = jobs.cursor();
    this.moves = new JobMoves(jobs, this.cursor.queue);
    this.schedules = new Schedules(jobs, this.moves);
    this.#pushes = new PushCommands(jobs, this.moves);
    this.#workers = new WorkerCommands(jobs, this.moves);
    this.#operators = new OperatorCommands(jobs, this.moves);
  }

  /** Applies a command, writes its answer and returns the status. */
  apply(op: number, command: QueueCommand, bytes: Uint8Array, out: ByteWriter, meta: ChangeMeta): number {
    const job = this.cursor;
    const isThere = this.#jobs.openQueue(job, command.name);
    const answerAt = out.position;
    switch (op) {
      case QueueOp.push:
      case QueueOp.pushMany:
        return this.#pushes.apply(job, op, command, bytes, isThere, out, meta.timeMs);
      case QueueOp.take:
        if (isThere && this.#workers.leaseOne(job, command, out, meta))
          return this.#jobs.lostBodies.endAnswer(out, answerAt);
        writeNil(out);
        return Status.empty;
      case QueueOp.takeMany:
        if (isThere && this.#takeMany(job, command, out, meta))
          return this.#jobs.lostBodies.endAnswer(out, answerAt);
        writeNil(out);
        return Status.empty;
      case QueueOp.pause:
        if (!isThere) this.#jobs.createQueue(job, command.name);
        this.#setPaused(job, command, true);
        writeNil(out);
        return Status.ok;
      case QueueOp.set:
        if (command.skipsIds.number === 1) this.moves.skipIds(Infinity, meta.timeMs);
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
        return this.#operators.move(job, op, command, out, meta.timeMs);
      case QueueOp.cancel:
        return this.#operators.cancel(job, command, out, meta.timeMs);
      case QueueOp.unschedule:
        if (!this.schedules.remove(job, command.schedule))
          return refuse(out, Status.notFound, 'there is no such schedule');
        break;
      case QueueOp.advance:
        this.schedules.advance(job, command, bytes, meta.timeMs);
        break;
      case QueueOp.resume:
        this.#setPaused(job, command, false);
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
    jobs.takes.searched = 0;
    for (let i = 0; i < TIMERS_AT_ONCE && jobs.timers.isDue(timeMs); i++) {
      jobs.timers.prefetch(timeMs, jobs.prefetchTimer);
      const kind = this.#fireTimer(this.cursor, timeMs);
      // Each of these cases uses up the work budget of a whole tick.
      if (kind === Timer.review || kind === Timer.bounds || jobs.takes.searched > TAKES_AT_ONCE) break;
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
        groups.endRate(job, kind, dueMs);
        break;
      case Timer.review:
        timers.delete(job.key, dueMs);
        groups.review(job, job.queue.rules.get(Rule.reviewFrom));
        break;
      case Timer.notice:
        jobs.addNotice(job);
        break;
      case Timer.bounds:
        jobs.bounds.step(job, nowMs, () => {
          jobs.read(job, State.failed);
          jobs.move(job, null);
        });
        break;
      case Timer.dropped:
        timers.delete(job.key, dueMs);
    }
    return kind;
  }

  #takeMany(job: JobCursor, command: QueueCommand, out: ByteWriter, meta: ChangeMeta): boolean {
    return command.ofFailed.number === 1
      ? this.#workers.claimNotices(job, command, out, meta)
      : this.#workers.leaseMany(job, command, out, meta);
  }

  #setPaused(job: JobCursor, { group, ofRestore }: QueueCommand, isPaused: boolean): void {
    const { groups } = this.#jobs;
    if (!group.isGiven) {
      const [from, to] = isPaused ? [Pause.none, Pause.ofRestore] : [Pause.ofRestore, Pause.none];
      if (ofRestore.number !== 1) job.queue.setStat(Stat.pause, isPaused ? Pause.plain : Pause.none);
      else if (job.queue.stat(Stat.pause) === from) job.queue.setStat(Stat.pause, to);
    } else if (isPaused || groups.ids.idOf(job.key.queue, group) > 0)
      groups.setPaused(this.#jobs.withRules(job).openNamed(job, group), isPaused);
  }

  #set(job: JobCursor, command: QueueCommand, bytes: Uint8Array, isThere: boolean, out: ByteWriter): number {
    const settings = readSettings(
      bytes,
      command.settings.start,
      command.settings.end,
      this.#jobs.level,
      this.knowsMaxTaken,
    );
    if (typeof settings === 'string') return refuse(out, Status.badCommand, settings);
    if (!isThere) this.#jobs.createQueue(job, command.name);
    const jobs = this.#jobs;
    job.queue.change(settings);
    if (settings.maxRuns !== undefined)
      jobs.runCounts.setOfQueue(job.key, QueueRuns.maxRuns, settings.maxRuns);
    if (RULE_SETTINGS.some((name) => name in settings)) {
      const groups = jobs.withRules(job);
      const { rules } = job.queue;
      const differs = (name: (typeof RULE_SETTINGS)[number]): boolean =>
        settings[name] !== undefined && settings[name] !== rules.get(Rule[name]);
      // Review the groups only after a real change, because programs set their settings at each start.
      const concernsGroups = differs('groupMaxTaken') || differs('groupPerMinute');
      for (const name of RULE_SETTINGS.filter(differs)) rules.set(Rule[name], settings[name]!);
      if (concernsGroups) groups.review(job);
    }
    if (POLICY_SETTINGS.some((name) => name in settings)) {
      const policy = jobs.policies.open(job.key);
      for (const name of POLICY_SETTINGS)
        policy.set(Policy[name], settings[name] ?? policy.get(Policy[name]));
      jobs.bounds.plan(job);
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
    const row = groups.openNamed(job, group);
    row.set(Group.maxTaken, maxTaken.isGiven ? maxTaken.number + 1 : 0);
    row.set(Group.perMinute, perMinute.isGiven ? perMinute.number + 1 : 0);
    groups.refresh(row);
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
    if (isExtended(rule) && jobs.level < QueueLevel.debounce) return refuse(out, Status.badCommand, NOT_YET);
    if (!isThere) this.#jobs.createQueue(job, command.name);
    const isNew = jobs.scheduleIds.idOf(job.key.queue, command.schedule) === 0;
    if (isNew && job.queue.get(Head.schedules) >= MAX_SCHEDULES)
      return refuse(out, Status.limit, `a queue has at most ${MAX_SCHEDULES} schedules`);
    writeUintOrNil(out, this.schedules.set(job, rule, command, bytes, nowMs));
    return Status.ok;
  }
}
