import { setTimeout as sleep } from 'node:timers/promises';
import { CordwoodError } from '../../../../../protocol/errors.ts';
import { isRetryable } from '../../../../client/retry.ts';
import { QueueLevel } from '../../levels.ts';
import { QueueOp } from '../../operations.ts';
import { describeFailure, isUnrecoverable, reasonOf } from '../failure.ts';
import { PAUSE_MS } from './free-slots.ts';
import type { JobSource } from '../job-source.ts';
import type { Job } from '../job.ts';

export type OnError<Value> = (error: unknown, job: Job<Value>) => void;

const NO_FIELDS: readonly unknown[] = [];
/** An ack that says that there is a result. It is refused if somebody has begun to wait for that during the attempt. */
const WITHHELD = [null, null, true];
const MAX_FAULT_LENGTH = 200;
const ABOUT_RESULT = new Set([
  'TOO_LARGE',
  'LIMIT',
  'MEMORY_FULL',
  'DISK_FULL',
  'BAD_COMMAND',
  'BAD_OPTION',
  'UNSUPPORTED',
]);

/**
 * Sends the reports of one worker, in the forms that the cluster's level has. Afterwards the job is over: if it were still
 * renewed after a refusal, nobody would ever get it again. The methods reject only with what `onError` throws.
 */
export class Reporter<Value> {
  readonly #source: JobSource<Value>;
  readonly #onError: OnError<Value>;
  readonly #stopped: AbortSignal;

  constructor(source: JobSource<Value>, onError: OnError<Value>, stopped: AbortSignal) {
    this.#source = source;
    this.#onError = onError;
    this.#stopped = stopped;
  }

  /** `mayBeSettled`: an ack of the job has had an unknown outcome. */
  async ack(job: Job<Value>, result: unknown, mayBeSettled = false): Promise<void> {
    let fault: unknown;
    const send = async (): Promise<void> => {
      try {
        if (fault === undefined) {
          await this.#ackWith(job, result);
          return;
        }
      } catch (error) {
        if (result === undefined || !isAboutResult(error)) throw error;
        fault = error ?? String(error);
      }
      // The work is done, and must not run again because of what it has returned.
      const why = reasonOf(describeFailure(fault).slice(0, MAX_FAULT_LENGTH) || 'no reason');
      await job.settle(QueueOp.ack, this.#has(QueueLevel.debounce) ? [null, why] : NO_FIELDS);
    };
    const refusal = await this.insist(job, send, mayBeSettled);
    if (refusal !== null) {
      job.lose();
      // After an attempt with an unknown outcome, this shows that it was carried out.
      if (!refusal.mayBeSettled || !hasCode(refusal.error, 'NOT_FOUND')) this.#onError(refusal.error, job);
    } else if (fault !== undefined) {
      const message = `job ${job.id} is done, but its result could not be kept: ${describeFailure(fault)}`;
      const code = CordwoodError.is(fault) ? fault.code : 'BAD_OPTION';
      this.#onError(new CordwoodError(code, message, { cause: fault }), job);
    }
  }

  /** `together`: how many jobs of a batch this error has failed. */
  fail(job: Job<Value>, error: unknown, together: number): Promise<void> {
    const reason = reasonOf(error ?? String(error));
    const isFinal = isUnrecoverable(error) && this.#has(QueueLevel.debounce);
    if (this.sharesBlame(together)) return this.#end(job, QueueOp.fail, [reason, null, together]);
    return this.#end(job, QueueOp.fail, isFinal ? [reason, true] : [reason]);
  }

  /** Whether jobs that have failed together are tried again in smaller batches, at no cost. */
  sharesBlame(together: number): boolean {
    return together > 1 && this.#has(QueueLevel.attempts);
  }

  giveBack(job: Job<Value>): Promise<void> {
    return this.#end(job, QueueOp.giveBack, NO_FIELDS);
  }

  postpone(job: Job<Value>, error: unknown, delayMs: number): Promise<void> {
    // Earlier levels would let later jobs overtake a delayed one also in a queue that must keep its order.
    const fields = this.#has(QueueLevel.attempts) ? [delayMs, reasonOf(error)] : NO_FIELDS;
    return this.#end(job, QueueOp.giveBack, fields);
  }

  /**
   * Repeats a command about a job until the cluster has answered, also after the lease: until another worker takes the job,
   * a late report still counts. Only a worker that has stopped gives up then. Resolves to null, or to why it has failed.
   */
  async insist(
    job: Job<Value>,
    send: () => Promise<unknown>,
    mayBeSettled = false,
  ): Promise<{ readonly error: unknown; readonly mayBeSettled: boolean } | null> {
    for (;;) {
      try {
        await send();
        return null;
      } catch (error) {
        if (!isRetryable(error) || (this.#stopped.aborted && job.hasLapsed())) return { error, mayBeSettled };
        mayBeSettled ||= CordwoodError.is(error) && error.outcome === 'unknown';
        await sleep(PAUSE_MS);
      }
    }
  }

  async #ackWith(job: Job<Value>, result: unknown): Promise<void> {
    const mayAsk = result !== undefined && this.#has(QueueLevel.debounce);
    if (!job.keepsResult) await job.settle(QueueOp.ack, mayAsk ? WITHHELD : NO_FIELDS);
    if (job.end !== 'settled') await job.finish(result);
  }

  async #end(job: Job<Value>, op: QueueOp, fields: readonly unknown[]): Promise<void> {
    const refusal = await this.insist(job, () => job.settle(op, fields));
    if (refusal === null) return;
    job.lose();
    // These say that the attempt has ended already.
    if (!hasCode(refusal.error, 'CONFLICT', 'NOT_FOUND', 'CLOSED')) this.#onError(refusal.error, job);
  }

  #has(level: number): boolean {
    return this.#source.level >= level;
  }
}

/** Whether an ack without the result may succeed. Encoding it can throw anything, for example in a getter. */
function isAboutResult(error: unknown): boolean {
  return !CordwoodError.is(error) || ABOUT_RESULT.has(error.code);
}

function hasCode(error: unknown, ...codes: string[]): boolean {
  return CordwoodError.is(error) && codes.includes(error.code);
}
