import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { TOO_MANY_FIELDS } from '../../../bytes/command-reader.ts';
import { arrayLength, opOf } from '../../../bytes/msgpack-in-place.ts';
import { refuseWith, verdict } from '../../../machine/shared/refusals.ts';
import type { DryRun } from '../../../machine/state-machine.ts';
import { QueueLevel } from '../levels.ts';
import { QueueOp } from '../operations.ts';
import type { JobCursor } from './job-cursor.ts';
import type { JobStore } from './job-store.ts';
import { faultOfCancel } from './operator-commands.ts';
import { faultOfPush } from './push-commands.ts';
import { FULL, refuse } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { Head, State } from './queue-head.ts';
import { refusalOfReport } from './worker-commands.ts';
import { MALFORMED_ORIGINAL, readOriginal } from './attempts/original-job.ts';

/** More than the queues store for one job besides its value: its key, its options, its group, and a new queue. */
const MOST_OVERHEAD_BYTES = 4096;
/** Whether the result is wanted may depend on the pushes of the same transaction. */
const NO_WITHHOLDING = 'In a transaction, an ack must bring its result along.';

/** What the changes so far do to one queue. */
interface Pending {
  addedJobs: number;
  hasKeyedPush: boolean;
  readonly acknowledged: Set<number>;
  readonly cancelled: Set<number>;
}

/** The queues' share of one transaction. */
export class QueueDryRun implements DryRun {
  readonly #jobs: JobStore;
  readonly #command: QueueCommand;
  readonly #job: JobCursor;
  /** By the numbers of the queues. One that does not exist yet has no limit and no jobs. */
  #pending: Map<number, Pending> | undefined;
  #addedBytes = 0;

  constructor(jobs: JobStore, command: QueueCommand, cursor: JobCursor) {
    this.#jobs = jobs;
    this.#command = command;
    this.#job = cursor;
  }

  condition(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    const command = this.#command;
    if (opOf(bytes, start, end) !== QueueOp.expect) return null;
    // The reader does not check the level of a query, but a condition is part of a command, and so needs that
    // check.
    if (this.#jobs.level < QueueLevel.attempts && arrayLength(bytes, start, end) > 3)
      return command.refuse(out, TOO_MANY_FIELDS);
    if (command.query(bytes, start, end) < 0) return command.refuse(out);
    if (command.id.isGiven) return this.holdsJob(out);
    const { queue } = this.#job;
    const size = this.#jobs.findQueue(this.#job, command.name)
      ? queue.count(State.waiting) + queue.count(State.delayed) + queue.count(State.taken)
      : 0;
    return verdict(out, size === command.slot('size').number);
  }

  /** Checks the `expectJob` that was read. Like an `ack`, it holds after the lease, until another worker takes the job. */
  holdsJob(out: ByteWriter): number {
    const [command, job] = [this.#command, this.#job];
    if (!this.#jobs.findQueue(job, command.name))
      return refuse(out, Status.notFound, 'there is no such queue');
    const refusal = refusalOfReport(this.#jobs, job, QueueOp.ack, command, out);
    if (refusal !== null) return refusal;
    return job.extras.isCancelled ? refuseWith(out, Status.notFound, 'jobCancelled', job.key.id) : Status.ok;
  }

  change(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    const command = this.#command;
    const op = opOf(bytes, start, end);
    if (op === QueueOp.cancel && this.#jobs.level >= QueueLevel.attempts)
      return this.#cancel(bytes, start, end, out);
    if (op !== QueueOp.push && op !== QueueOp.pushMany && op !== QueueOp.ack) return null;
    if (command.command(bytes, start, end) < 0) return command.refuse(out);
    const fault =
      op !== QueueOp.ack ? faultOfPush(op, command) : command.hasResult.isGiven ? NO_WITHHOLDING : null;
    if (fault !== null) return refuse(out, Status.badCommand, fault);
    if (op === QueueOp.push && command.original.isGiven && readOriginal(bytes, command.original) === null)
      return refuse(out, Status.badCommand, MALFORMED_ORIGINAL);
    const count = op === QueueOp.pushMany ? command.values.number : 1;
    this.#addedBytes += end - start + count * MOST_OVERHEAD_BYTES;
    const addsNothing = op === QueueOp.ack && !command.value.isGiven;
    if (!addsNothing && !this.#jobs.hasRoomFor(this.#addedBytes)) return refuse(out, Status.limit, FULL);
    if (!this.#jobs.findQueue(this.#job, command.name))
      return op === QueueOp.ack ? refuse(out, Status.notFound, 'there is no such queue') : Status.ok;
    // The usual push: no limit counts it, and it replaces no job.
    if (op !== QueueOp.ack && !command.key.isGiven && this.#job.queue.get(Head.maxJobs) === 0)
      return Status.ok;
    const pending = this.#pendingOfQueue();
    return op === QueueOp.ack ? this.#ack(pending, out) : this.#push(pending, op, count, out);
  }

  #pendingOfQueue(): Pending {
    const number = this.#job.key.queue;
    const pending = (this.#pending ??= new Map<number, Pending>()).get(number) ?? {
      addedJobs: 0,
      hasKeyedPush: false,
      acknowledged: new Set(),
      cancelled: new Set(),
    };
    this.#pending.set(number, pending);
    return pending;
  }

  /** A job that is not there is no failure. */
  #cancel(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number {
    const [command, jobs, job] = [this.#command, this.#jobs, this.#job];
    if (command.command(bytes, start, end) < 0) return command.refuse(out);
    const fault = faultOfCancel(command);
    if (fault !== null) return refuse(out, Status.badCommand, fault);
    if (!jobs.findQueue(job, command.name)) return Status.ok;
    const pending = this.#pendingOfQueue();
    const { acknowledged, cancelled } = pending;
    const id = (job.key.id = command.key.isGiven
      ? jobs.keys.idOf(job.key.queue, command.key)
      : command.id.number);
    if (!jobs.readAny(job)) return Status.ok;
    // A job that a worker has keeps its place.
    if (job.state !== State.taken && !acknowledged.has(id) && !cancelled.has(id)) pending.addedJobs--;
    cancelled.add(id);
    if (command.key.isGiven) cancelled.add(jobs.successors.partnerOf(job.key));
    return Status.ok;
  }

  #push(pending: Pending, op: number, count: number, out: ByteWriter): number {
    const { debounce, key, waitsForKey } = this.#command;
    const { queue, key: place } = this.#job;
    if (op === QueueOp.push && key.isGiven) {
      pending.hasKeyedPush = true;
      const id = this.#jobs.keys.idOf(place.queue, key);
      place.id = id;
      const isSuccessor =
        waitsForKey.number === 1 ||
        (debounce.number === 1 && this.#jobs.read(this.#job, State.taken)) ||
        this.#jobs.isEnding(place);
      // Cancelling a successor hands its key back to the running job.
      const mayBeFree = pending.acknowledged.has(id) || pending.cancelled.size > 0;
      if (id > 0 && !mayBeFree && !isSuccessor) return Status.ok;
    }
    if (queue.hasRoomFor((pending.addedJobs += count))) return Status.ok;
    return refuse(out, Status.limit, `the queue has reached its limit of ${queue.get(Head.maxJobs)} jobs`);
  }

  #ack(pending: Pending, out: ByteWriter): number {
    const job = this.#job;
    const id = this.#command.id.number;
    if (pending.acknowledged.has(id))
      return refuse(out, Status.badCommand, `job ${id} is acknowledged twice`);
    const refusal = refusalOfReport(this.#jobs, job, QueueOp.ack, this.#command, out);
    if (refusal !== null) return refusal;
    // The caller that cancelled the job was told that it succeeded, and relies on the job's effects not being
    // committed.
    if ((job.extras.isCancelled && this.#jobs.level >= QueueLevel.attempts) || pending.cancelled.has(id))
      return refuseWith(out, Status.notFound, 'jobCancelled', id);
    // An earlier push with a key in this transaction may replace a job whose lease has ended.
    if (pending.hasKeyedPush && job.state !== State.taken)
      return refuse(out, Status.conflict, `the lease of job ${id} has ended: the job is no longer yours`);
    pending.acknowledged.add(id);
    pending.addedJobs--;
    return Status.ok;
  }
}
