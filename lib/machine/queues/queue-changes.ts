import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../protocol/constants.ts';
import { QueueOp } from '../../../protocol/machines/queues.ts';
import {
  msgpackEnd,
  writeArrayHeader,
  writeNil,
  writeText,
  writeUint,
} from '../../bytes/msgpack-in-place.ts';
import type { ChangeMeta, TickMeta } from '../state-machine.ts';
import { removeDropped } from './dropped-jobs.ts';
import { JOB_AT } from './job-key.ts';
import { JobMoves } from './job-moves.ts';
import type { JobStore } from './job-store.ts';
import { NONE, type QueueCommand } from './queue-command.ts';
import { DEFAULTS, State } from './queue-head.ts';
import { readSettings } from './queue-settings.ts';
import { MAX_SCHEDULES, readRule, Schedules } from './schedules.ts';

/** Limit for the size of all jobs and queues. It affects results, so it must never change. */
const MAX_BYTES: number = 4 * 1024 ** 3;
/** Size of a job in addition to its value. */
const JOB_BYTES = 64;
/** How many due events are handled in one step, so that the node can do other work in between. */
const ENDED_AT_ONCE = 500;
const CLEANED_AT_ONCE = 2000;
const MOVED_AT_ONCE = 1000;

/** Changes the jobs of all queues, by commands and over time. */
export class QueueChanges {
  /** The last queue number that was assigned. */
  lastQueue = 0;
  /** Whether all nodes support the setting `maxTaken`. */
  knowsMaxTaken = false;
  readonly moves: JobMoves;
  readonly schedules: Schedules;
  readonly #jobs: JobStore;

  constructor(jobs: JobStore) {
    this.#jobs = jobs;
    this.moves = new JobMoves(jobs);
    this.schedules = new Schedules(jobs);
  }

  /** Carries out a command, writes its answer and returns the status; null: the op does not belong to a command. */
  apply(command: QueueCommand, bytes: Uint8Array, out: ByteWriter, meta: ChangeMeta): number | null {
    const { key, name, op } = command;
    if (op >= QueueOp.info) return null;
    const jobs = this.#jobs;
    const isThere = jobs.open(bytes, name.start, name.end);
    switch (op) {
      case QueueOp.push:
      case QueueOp.pushMany:
        return this.#push(command, bytes, isThere, out, meta.timeMs);
      case QueueOp.take:
        if (isThere && jobs.head.ready > 0) return this.#take(command, out, meta);
        writeNil(out);
        return Status.empty;
      case QueueOp.set:
        return this.#set(command, bytes, isThere, out);
      case QueueOp.schedule:
        return this.#schedule(command, bytes, isThere, out, meta.timeMs);
    }
    if (!isThere) return refuse(out, Status.notFound, 'there is no such queue');
    switch (op) {
      case QueueOp.retry:
      case QueueOp.discard:
        return this.#move(command, out);
      case QueueOp.unschedule:
        jobs.name.set(jobs.key.queue, true, bytes, key.start, key.end);
        if (!this.schedules.remove()) return refuse(out, Status.notFound, 'there is no such schedule');
        break;
      case QueueOp.advance:
        jobs.name.set(jobs.key.queue, true, bytes, key.start, key.end);
        if (this.schedules.advance(command, bytes)) this.#addScheduled();
        break;
      case QueueOp.drop:
        this.#drop(command, bytes);
        break;
      default:
        return this.#settle(command, bytes, out, meta.timeMs);
    }
    writeNil(out);
    return Status.ok;
  }

  /** Ends leases and delays, adds recurring jobs, and removes the remaining jobs of dropped queues. */
  tick({ timeMs, newLeader }: TickMeta): void {
    const { moves } = this;
    if (newLeader) moves.leaderMs = timeMs;
    const jobs = this.#jobs;
    for (let i = 0; i < ENDED_AT_ONCE && (jobs.firstMs() ?? Infinity) <= timeMs; i++) {
      const dueMs = jobs.takeFirst();
      if (!jobs.openNumber()) jobs.forgetTime(dueMs);
      else if (jobs.read(State.taken)) moves.endLease(timeMs);
      else if (jobs.read(State.delayed)) moves.wake();
      else if (this.schedules.fire(timeMs)) this.#addScheduled();
    }
    if (jobs.dropped.count > 0) removeDropped(jobs, CLEANED_AT_ONCE);
  }

  #push(command: QueueCommand, bytes: Uint8Array, isThere: boolean, out: ByteWriter, nowMs: number): number {
    const { key, value, count, delayMs } = command;
    const jobs = this.#jobs;
    const { moves } = this;
    const isKeyed = key.end > key.start;
    if (isKeyed && isThere) {
      jobs.name.set(jobs.key.queue, false, bytes, key.start, key.end);
      const id = jobs.idOfName();
      if (id > 0) {
        writeUint(out, id);
        return Status.ok;
      }
    }
    if (jobs.bytes + value.end - value.start + count * JOB_BYTES > MAX_BYTES)
      return refuse(out, Status.limit, 'the queues have reached their limit of 4 GiB');
    if (!isThere) this.#create(command, bytes);
    const { maxJobs } = jobs.head;
    if (maxJobs > 0 && jobs.head.jobs + count > maxJobs)
      return refuse(out, Status.limit, `the queue has reached its limit of ${maxJobs} jobs`);
    writeUint(out, moves.lastId + 1);
    const state = delayMs > 0 ? State.delayed : State.waiting;
    jobs.timeMs = nowMs + delayMs;
    if (isKeyed) {
      jobs.name.set(jobs.key.queue, false, bytes, key.start, key.end);
      moves.addKeyed(state, bytes, value.start, value.end);
      return Status.ok;
    }
    for (let at = value.start, i = 0; i < count; i++) {
      const next = count === 1 ? value.end : msgpackEnd(bytes, at, value.end, Limits.maxValueDepth);
      moves.add(state, bytes, at, next);
      at = next;
    }
    return Status.ok;
  }

  /** Takes the first waiting job, which must exist. */
  #take({ leaseMs }: QueueCommand, out: ByteWriter, { revision, timeMs }: ChangeMeta): number {
    const jobs = this.#jobs;
    const { head, key, body } = jobs;
    key.id = head.first;
    jobs.findFrom(State.waiting);
    jobs.read(State.waiting);
    jobs.take(State.waiting);
    head.first = key.id + 1;
    head.takes++;
    jobs.tries++;
    jobs.token = revision;
    jobs.leaseMs = leaseMs === NONE ? head.leaseMs : leaseMs;
    jobs.timeMs = timeMs + jobs.leaseMs;
    jobs.put(State.taken);
    writeArrayHeader(out, 5);
    writeUint(out, key.id);
    writeUint(out, revision);
    writeUint(out, jobs.tries);
    writeUint(out, jobs.leaseMs);
    out.bytes(body.buffer, jobs.valueAt, body.position);
    return Status.ok;
  }

  /** Carries out a worker's request about a job, if the worker still has the job. */
  #settle(command: QueueCommand, bytes: Uint8Array, out: ByteWriter, nowMs: number): number {
    const jobs = this.#jobs;
    const { moves } = this;
    const { id, token, op, reason } = command;
    jobs.key.id = id;
    if (!jobs.read(State.taken) || jobs.token !== token) return this.#refuseHolder(out, id);
    /** How long until the job's next event; null: there is none. */
    let nextMs: number | null = null;
    if (op === QueueOp.extend) {
      nextMs = command.leaseMs === NONE ? jobs.leaseMs : command.leaseMs;
      jobs.extend(nowMs + nextMs);
    } else {
      jobs.take(State.taken);
      if (op === QueueOp.fail) nextMs = moves.fail(nowMs, bytes, reason.start, reason.end);
      else if (op === QueueOp.giveBack) {
        // A job that is returned does not count as tried.
        jobs.tries--;
        moves.putBack(nowMs, command.delayMs);
      } else {
        jobs.freeKey();
        moves.totals.queue_ack_total++;
      }
    }
    if (nextMs === null) writeNil(out);
    else writeUint(out, nextMs);
    return Status.ok;
  }

  #refuseHolder(out: ByteWriter, id: number): number {
    const states = [State.taken, State.waiting, State.delayed, State.failed];
    if (states.some((state) => this.#jobs.read(state)))
      return refuse(out, Status.conflict, `the lease of job ${id} has ended: the job is no longer yours`);
    return refuse(out, Status.notFound, `there is no job ${id}: it was acknowledged or discarded`);
  }

  /** Retries or discards one job, or several failed ones. Writes how many. */
  #move({ id, limit, op }: QueueCommand, out: ByteWriter): number {
    const jobs = this.#jobs;
    const isRetry = op === QueueOp.retry;
    const moveFrom = (state: State): void => {
      if (isRetry) this.moves.retry();
      else this.moves.discard(state);
    };
    let moved = 0;
    jobs.key.id = id === NONE ? 0 : id;
    if (id === NONE) {
      const most = limit === NONE ? MOVED_AT_ONCE : limit;
      for (; moved < most && jobs.findFrom(State.failed); moved++) {
        jobs.read(State.failed);
        moveFrom(State.failed);
      }
    } else {
      const states = isRetry ? [State.failed] : [State.failed, State.waiting, State.delayed];
      const state = states.find((one) => jobs.read(one));
      if (state !== undefined) {
        moveFrom(state);
        moved = 1;
      } else if (jobs.read(State.taken))
        return refuse(out, Status.conflict, `job ${id} belongs to the worker that has taken it`);
      else return refuse(out, Status.notFound, `there is no ${isRetry ? 'failed ' : ''}job ${id}`);
    }
    writeUint(out, moved);
    return Status.ok;
  }

  #set(command: QueueCommand, bytes: Uint8Array, isThere: boolean, out: ByteWriter): number {
    const settings = readSettings(bytes, command.rule.start, command.rule.end, this.knowsMaxTaken);
    if (typeof settings === 'string') return refuse(out, Status.badCommand, settings);
    if (!isThere) this.#create(command, bytes);
    Object.assign(this.#jobs.head, settings);
    writeNil(out);
    return Status.ok;
  }

  #schedule(
    command: QueueCommand,
    bytes: Uint8Array,
    isThere: boolean,
    out: ByteWriter,
    nowMs: number,
  ): number {
    const { key, rule: place } = command;
    const jobs = this.#jobs;
    const rule = readRule(bytes, place.start, place.end);
    if (typeof rule === 'string') return refuse(out, Status.badCommand, rule);
    if (!isThere) this.#create(command, bytes);
    jobs.name.set(jobs.key.queue, true, bytes, key.start, key.end);
    const isNew = jobs.idOfName() === 0;
    if (isNew && jobs.head.schedules >= MAX_SCHEDULES)
      return refuse(out, Status.limit, `a queue has at most ${MAX_SCHEDULES} schedules`);
    if (isNew) this.moves.lastId++;
    const nextMs = this.schedules.set(rule, command, bytes, this.moves.lastId, nowMs);
    if (nextMs === null) writeNil(out);
    else writeUint(out, nextMs);
    return Status.ok;
  }

  /** Adds the next job of a schedule, unless the previous one is still in the queue or the queue is full. */
  #addScheduled(): void {
    const jobs = this.#jobs;
    const valueAt = this.schedules.dueJob();
    const { body, head } = jobs;
    if (jobs.idOfName() > 0 || (head.maxJobs > 0 && head.jobs >= head.maxJobs)) return;
    if (jobs.bytes + body.position + JOB_BYTES > MAX_BYTES) return;
    this.moves.addKeyed(State.waiting, body.buffer, valueAt, body.position);
  }

  #create({ name }: QueueCommand, bytes: Uint8Array): void {
    const { head, key, names, queues } = this.#jobs;
    key.queue = ++this.lastQueue;
    queues.set(bytes, name.start, name.end, bytes, 0, 0);
    head.open(queues.entry).number = key.queue;
    Object.assign(head, DEFAULTS);
    names.set(key.bytes, JOB_AT, JOB_AT + 4, bytes, name.start, name.end);
  }

  /** Removes the queue at once. Its jobs are removed in steps. */
  #drop({ name }: QueueCommand, bytes: Uint8Array): void {
    const { dropped, key, names, queues } = this.#jobs;
    queues.delete(bytes, name.start, name.end);
    names.delete(key.bytes, JOB_AT, JOB_AT + 4);
    dropped.set(key.bytes, JOB_AT, JOB_AT + 4, bytes, 0, 0);
  }
}

function refuse(out: ByteWriter, status: Status, message: string): number {
  writeText(out, message);
  return status;
}
