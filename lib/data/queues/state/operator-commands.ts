import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { writeArrayHeader, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import { JOB_STATES } from '../job-fields.ts';
import { MOVED_AT_ONCE } from '../limits.ts';
import { QueueOp } from '../operations.ts';
import type { JobCursor } from './job-cursor.ts';
import { JobFilter } from './job-filter.ts';
import { JOB_IDS_END } from './job-key.ts';
import type { JobMoves } from './job-moves.ts';
import type { JobStore } from './job-store.ts';
import { refuse, writeUintOrNil } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { State, STATES } from './queue-head.ts';
import { ASIDE_MS } from './successors.ts';

/** A plain `retry` removes no more superseded jobs than this. It affects results, so it must never change. */
const MAX_SUPERSEDED = 20_000;

/** Applies `cancel`, `retry` and `discard`. Each method takes a cursor that points to the queue. */
export class OperatorCommands {
  readonly #jobs: JobStore;
  readonly #moves: JobMoves;

  constructor(jobs: JobStore, moves: JobMoves) {
    this.#jobs = jobs;
    this.#moves = moves;
  }

  /** Cancels the job with a key or an id, and writes its id. */
  cancel(job: JobCursor, command: QueueCommand, out: ByteWriter, nowMs: number): number {
    const jobs = this.#jobs;
    const isKeyed = command.key.isGiven;
    const fault = faultOfCancel(command);
    if (fault !== null) return refuse(out, Status.badCommand, fault);
    // Cancel the jobs that wait for the key first. Otherwise the freed key would pass to one of them, and
    // start it.
    const waiterId = isKeyed ? this.#cancelWaiters(job, command.key.text, nowMs) : 0;
    job.key.id = isKeyed ? jobs.keys.idOf(job.key.queue, command.key) : command.id.number;
    if (!jobs.readAny(job) || (isKeyed && job.extras.isCancelled)) {
      if (!isKeyed) return refuseWith(out, Status.notFound, 'noJob', command.id.number);
      if (waiterId === 0) return refuseWith(out, Status.notFound, 'noJobWithKey');
      writeUint(out, waiterId);
      return Status.ok;
    }
    writeUint(out, job.key.id);
    // A key stands for a debounced job and for the running one that it follows.
    const runningId = isKeyed ? jobs.successors.partnerOf(job.key) : 0;
    this.#moves.cancel(job, nowMs);
    job.key.id = runningId;
    if (runningId > 0 && jobs.read(job, State.taken)) this.#moves.cancel(job, nowMs);
    return Status.ok;
  }

  /** Cancels the retried jobs that wait for a key. Returns the id of the last one; 0 if there is none. */
  #cancelWaiters(job: JobCursor, key: Uint8Array, nowMs: number): number {
    const jobs = this.#jobs;
    let lastId = 0;
    for (
      let id;
      jobs.formerKeys.hasWaiters && (id = jobs.formerKeys.firstWaiter(job.key.queue, key)) < Infinity;
    ) {
      job.key.id = lastId = id;
      jobs.read(job, State.delayed);
      this.#moves.cancel(job, nowMs);
    }
    return lastId;
  }

  /** Retries, promotes or discards one job or several, and writes how many. A step also writes where the next one begins. */
  move(job: JobCursor, op: number, command: QueueCommand, out: ByteWriter, nowMs: number): number {
    const { failedUntilMs, from, group, id, ifState, limit, ofDelayed, onlyRetries, pattern, reason } =
      command;
    const isRetry = op === QueueOp.retry;
    const isPromotion = isRetry && ofDelayed.number === 1;
    const needsDelayed = isRetry && onlyRetries.number === 1;
    const isFiltered =
      group.isGiven || reason.isGiven || pattern.isGiven || needsDelayed || failedUntilMs.isGiven;
    if (
      ((isFiltered || isPromotion) && !from.isGiven) ||
      (isFiltered && id.isGiven) ||
      (!isRetry && ifState.isGiven && !id.isGiven) ||
      (needsDelayed && !isPromotion)
    )
      return command.refuse(out, 'A filter needs "from" and no id, and "onlyRetries" needs "ofDelayed".');
    const moves = this.#moves;
    const state = isPromotion ? State.delayed : State.failed;
    const move = (): boolean => {
      if (isPromotion) return (!needsDelayed || hasBeenTried(job)) && moves.promote(job, nowMs);
      if (isRetry) return moves.retry(job, nowMs);
      moves.cancel(job, nowMs);
      return true;
    };
    const most = limit.number || MOVED_AT_ONCE;
    let [moved, next]: [number, number | null] = [1, null];
    if (id.isGiven) {
      job.key.id = id.number;
      const refusal = this.#refusalOfOne(job, isRetry ? state : null, out);
      if (refusal !== null) return refusal;
      if (!isRetry && ifState.isGiven && ifState.text.toString() !== JOB_STATES[STATES.indexOf(job.state!)])
        return refuseWith(out, Status.conflict, 'stateChanged', id.number);
      if (!move()) return refuseWith(out, Status.conflict, 'waitsForKey', id.number);
    } else if (from.isGiven) [moved, next] = this.#step(job, state, command, most, move);
    else moved = this.#moveFirst(job, most, move);
    if (from.isGiven) writeArrayHeader(out, 2);
    writeUint(out, moved);
    if (from.isGiven) writeUintOrNil(out, next);
    return Status.ok;
  }

  /** Reads the job `job.key`. Unless it can be moved, writes the refusal. `needed`: the state that it must have. */
  #refusalOfOne(job: JobCursor, needed: State | null, out: ByteWriter): number | null {
    const jobs = this.#jobs;
    const { id } = job.key;
    const state = jobs.readAny(job) ? job.state : null;
    if (needed === State.delayed)
      return state === needed ? null : refuseWith(out, Status.notFound, 'notDelayed', id);
    if (state === State.taken)
      return refuse(out, Status.conflict, `job ${id} belongs to the worker that has taken it`);
    if (state === null || state !== (needed ?? state))
      return refuse(out, Status.notFound, `there is no ${needed === null ? '' : 'failed '}job ${id}`);
    if (needed === null || !jobs.formerKeys.isSuperseded(job)) return null;
    return refuseWith(out, Status.conflict, 'superseded', id);
  }

  /** Moves the first failed jobs. Its caller repeats the command as long as the answer is `most`. */
  #moveFirst(job: JobCursor, most: number, move: () => boolean): number {
    let moved = 0;
    job.key.id = 0;
    for (let superseded = 0; moved < most && this.#jobs.readNext(job, State.failed);) {
      if (move()) moved++;
      // Report `most`, because the true count would end the caller's loop, and silently leave the remaining
      // jobs failed.
      else if (++superseded === MAX_SUPERSEDED) return most;
    }
    return moved;
  }

  #step(
    job: JobCursor,
    state: State,
    command: QueueCommand,
    most: number,
    move: () => boolean,
  ): [moved: number, next: number | null] {
    const jobs = this.#jobs;
    const { key } = job;
    const filter = new JobFilter(jobs, key.queue, command);
    const untilMs = command.failedUntilMs.isGiven ? command.failedUntilMs.number : Infinity;
    let moved = 0;
    for (key.id = Math.min(command.from.number, JOB_IDS_END); key.seekIn(jobs.mapOf(state)); key.id++) {
      if (moved === most || filter.isSpent) return [moved, key.id];
      jobs.read(job, state);
      // A job that cannot be read must not fail the step for the others.
      if (job.timeMs === ASIDE_MS || !filter.matches(job) || job.timeMs > untilMs) continue;
      filter.readBody(job, true);
      if (move()) moved++;
    }
    return [moved, null];
  }
}

/** Says what is wrong with a `cancel`; null if nothing is. */
export function faultOfCancel({ id, key }: QueueCommand): string | null {
  return key.isGiven === id.isGiven ? 'Give either the key or the number of the job.' : null;
}

/** An attempt that did not count leaves only its reason. */
function hasBeenTried({ extras, tries }: JobCursor): boolean {
  return tries > 0 || (extras.isStored && extras.notes().reason.length > 0);
}
