import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { QueueOp } from '../operations.ts';
import { writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { decodeOrKeep, machineError } from '../../../machine/shared/answer-value.ts';
import { refusalOf } from '../../../client/calls/check-call.ts';
import type { CommandOptions } from '../../../client/options.ts';
import { type PartCalls, withoutFields } from '../../../client/part-calls.ts';
import type { Cancellations } from './cancellations.ts';
import { isUnrecoverable, reasonOf } from './failure.ts';
import type { FailOptions } from './job-types.ts';
import { wholeMs } from './push-options.ts';
import type { SharedAcks } from './shared-acks.ts';

/** The signal aborts this long before the lease ends, as a share of the lease. */
const SAFETY = 0.1;
/** Number of renewals during a lease. With several, one of them may fail. */
const RENEWALS = 3;
const OF_FAIL = new Set(['final']);
const NO_FIELDS: readonly unknown[] = [];
const WITHHELD = [null, null, true];

/** The answer to a take. */
export type TakenJob = readonly [
  id: number,
  token: number,
  tries: number,
  leaseMs: number,
  value: unknown,
  group?: string | null,
  timeLimitMs?: number | null,
  keepResultMs?: number | null,
  maxTries?: number,
  dueMs?: number | null,
  traceparent?: string,
];

/** What the jobs of one queue have in common. */
interface SharedByJobs {
  readonly acks: SharedAcks;
  readonly cancellations: Cancellations;
}

/**
 * A job that a worker has taken. The worker has the job until its lease ends. Then its requests about the job are
 * refused with `CONFLICT`, except that it can still acknowledge the job until another worker takes it.
 *
 * @example
 * const job = await mails.take({ waitMs: 10_000 });
 * if (job !== undefined) {
 *   await send(job.value);
 *   await job.ack();
 * }
 */
export class Job<Value = unknown> implements AsyncDisposable {
  readonly value: Value;
  /** Stays the same in every attempt, so it can serve as an idempotency key in other systems. */
  readonly id: number;
  /**
   * Grows with each take in the cluster. Systems that the job changes can remember the highest token and refuse lower
   * ones. Then a worker that was wrongly thought dead does no harm.
   */
  readonly token: number;
  /** How often the job was taken, this time included. */
  readonly tries: number;
  /** How often it is tried at most. Unknown after a take with an idempotency key, and until an upgrade has ended. */
  readonly maxTries: number | undefined;
  /** For a job that a schedule has added: the time for which it did, in milliseconds since 1970. */
  readonly dueMs: number | undefined;
  /** The W3C trace context of its push. `work` continues that trace by itself. */
  readonly traceparent: string | undefined;
  /** The group that the job was pushed with. */
  readonly group: string | undefined;
  /** @internal Whether somebody has asked for the result. */
  readonly keepsResult: boolean;
  readonly #calls: PartCalls;
  readonly #queue: string;
  readonly #shared: SharedByJobs | undefined;
  #leaseMs: number;
  /** The length that the program has asked for last. The cluster remembers only that of the take. */
  #chosenMs: number | undefined;
  /** When this worker must stop unless it renews the lease, and when in any case, by this process's own clock. */
  #endMs: number;
  readonly #limitMs: number;
  #state: JobEnd | null = null;
  #wasAsked = false;
  #isInterrupted = false;
  #controller: AbortController | null = null;
  #timer: NodeJS.Timeout | undefined;
  #renewal: NodeJS.Timeout | undefined;
  #onOver: (() => void) | undefined;

  /** @internal Use `JobQueue.take`. `sentMs`: when the job was asked for. */
  constructor(calls: PartCalls, queue: string, taken: TakenJob, sentMs: number, shared?: SharedByJobs) {
    // An array pattern would go through an iterator.
    const {
      0: id,
      1: token,
      2: tries,
      3: leaseMs,
      4: value,
      5: group,
      6: timeLimitMs,
      7: keepResultMs,
      8: maxTries,
      9: dueMs,
      10: traceparent,
    } = taken;
    this.#calls = calls;
    this.#queue = queue;
    this.value = value as Value;
    this.id = id;
    this.token = token;
    this.tries = tries;
    this.maxTries = maxTries;
    this.dueMs = dueMs ?? undefined;
    this.traceparent = traceparent;
    this.#shared = shared;
    this.group = group ?? undefined;
    this.keepsResult = typeof keepResultMs === 'number';
    this.#leaseMs = leaseMs;
    this.#limitMs = sentMs + (timeLimitMs ?? Infinity);
    this.#endMs = leaseMs === timeLimitMs ? Infinity : sentMs + leaseMs * (1 - SAFETY);
  }

  /** Whether the job fails permanently if this attempt fails. */
  get isLastTry(): boolean {
    return this.tries >= (this.maxTries ?? Infinity);
  }

  /** How long the job was taken for, or extended last. */
  get leaseMs(): number {
    return this.#leaseMs;
  }

  /**
   * Aborts when the worker should stop: shortly before the lease ends or when another worker has the job (`CONFLICT`),
   * at the job's time limit (`TIMEOUT`), when the job is cancelled (`NOT_FOUND`), and when its worker closes (`CLOSED`).
   */
  get signal(): AbortSignal {
    this.#noteInterest();
    this.#controller ??= new AbortController();
    this.#watch();
    return this.#controller.signal;
  }

  /** Whether the job was acknowledged, given back or failed, or is lost. */
  get isOver(): boolean {
    this.#noteInterest();
    return this.#state !== null;
  }

  /** Keeps the job for `leaseMs` from now on, but not past its time limit. Default: as long as before. */
  async extend(leaseMs?: number, options?: CommandOptions): Promise<void> {
    const sentMs = performance.now();
    const askedMs = leaseMs ?? this.#chosenMs;
    const wantedMs = askedMs ?? this.#leaseMs;
    const extendedMs = (await this.#send(
      { ...options, isRenewal: true },
      QueueOp.extend,
      fieldsOf(askedMs),
    ))!;
    const reachesLimit = this.#limitMs < Infinity && extendedMs < wantedMs;
    if (!reachesLimit) {
      this.#leaseMs = extendedMs;
      this.#chosenMs = askedMs;
    }
    const earlierEndMs = this.#endMs;
    this.#endMs = reachesLimit ? Infinity : sentMs + extendedMs * (1 - SAFETY);
    if (this.#endMs >= earlierEndMs) return;
    // The timers of the longer lease would fire when another worker has the job already.
    if (this.#onOver !== undefined) this.#renewLater();
    if (this.#timer === undefined) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#watch();
  }

  /** Reports how far the job has got: any value of up to 4 KiB. Rejects with `NOT_FOUND` if it was cancelled. */
  async progress(progress: unknown, options?: CommandOptions): Promise<void> {
    await this.#send(options, QueueOp.progress, [progress ?? null]);
  }

  /** Acknowledges that the job is done: no worker gets it again. */
  async ack(options?: CommandOptions): Promise<void> {
    const group = options === undefined && this.needsOnlyAck ? this.#shared?.acks.join(this) : null;
    const place = (group?.jobs.length ?? 0) - 1;
    if (group && (await group.answer)(place)) this.#end('settled');
    else await this.#settle(options, QueueOp.ack, NO_FIELDS);
  }

  /** Like `ack`, with a result for those who wait for it. It is kept for the job's `keepResultMs`, or else an hour. */
  async finish(result: unknown, options?: CommandOptions): Promise<void> {
    await this.#settle(options, QueueOp.ack, fieldsOf(result));
  }

  /** Returns the job without counting an attempt. Another worker gets it after `delayMs`. */
  async giveBack(delayMs?: number, options?: CommandOptions): Promise<void> {
    const refusal = delayMs === undefined ? refusalOf(options, ['delayMs']) : null;
    if (refusal !== null) throw refusal;
    await this.#settle(options, QueueOp.giveBack, fieldsOf(wholeMs(delayMs)));
  }

  /**
   * Reports that the job has failed. It is retried after a pause; after the last attempt, with `final`, or for an
   * `UnrecoverableError`, it joins the failed jobs. Of an error, the message, the causes and a short stack are kept.
   * Resolves to the pause in milliseconds, or to null.
   */
  fail(reason: unknown = '', options?: FailOptions): Promise<number | null> {
    const isFinal = options?.final ?? isUnrecoverable(reason);
    const fields = isFinal ? [reasonOf(reason), isFinal] : [reasonOf(reason)];
    return this.#settle(withoutFields(options, OF_FAIL), QueueOp.fail, fields);
  }

  /** For `await using`: fails the job if its block is left before the job is settled, as by an exception. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#state !== null) return;
    // An error here would hide the one that left the block. Without renewals, the job fails when its lease ends.
    await this.fail('the worker left the job without settling it').catch(() => this.lose());
  }

  /** @internal */
  get queueName(): string {
    return this.#queue;
  }

  /** @internal Whether its ack can share a command with others. Clusters that tell `maxTries` have `ackMany`. */
  get needsOnlyAck(): boolean {
    return this.#state === null && !this.#isInterrupted && !this.keepsResult && this.maxTries !== undefined;
  }

  /** @internal A transaction, or a command for several jobs, has acknowledged the job. */
  markSettled(): void {
    this.#end('settled');
  }

  /**
   * @internal Like `finish`, but sends the result only if somebody waits for it. That may have begun during this
   * attempt, which only the cluster knows.
   */
  async finishIfWanted(result: unknown): Promise<void> {
    const mayAsk = result !== undefined && this.maxTries !== undefined;
    if (!this.keepsResult) await this.#settle(undefined, QueueOp.ack, mayAsk ? WITHHELD : NO_FIELDS);
    if (this.#state !== 'settled') await this.finish(result);
  }

  /** @internal Like `ack`, and tells those who wait for the result why there is none. */
  async finishWithout(why: string): Promise<void> {
    await this.#settle(undefined, QueueOp.ack, this.maxTries === undefined ? NO_FIELDS : [null, why]);
  }

  /** @internal Aborts the signal, but keeps the job, so that it can still be finished or given back. */
  interrupt(reason: CordwoodError): void {
    if (this.#state !== null) return;
    this.#isInterrupted = true;
    (this.#controller ??= new AbortController()).abort(reason);
  }

  /** @internal */
  get isInterrupted(): boolean {
    return this.#isInterrupted;
  }

  /** @internal When its time limit is over, by this process's clock. */
  get limitMs(): number {
    return this.#limitMs;
  }

  /** @internal How the job has ended for this worker; null: it has not. */
  get end(): JobEnd | null {
    return this.#state;
  }

  /** @internal Whether the program has looked whether it should stop. */
  get wasAsked(): boolean {
    return this.#wasAsked;
  }

  /** @internal How long until a third of the lease is over; negative if the answer to the take came later than that. */
  renewalInMs(nowMs: number): number {
    const leftMs = Math.min(this.#endMs, this.#limitMs) - nowMs;
    return Math.min(this.#leaseMs / RENEWALS, leftMs - this.#leaseMs * (1 - SAFETY - 1 / RENEWALS));
  }

  /**
   * @internal Calls `onOver` when the job is over. The caller must call `renew` after `renewalInMs`: most jobs are over before that, and need no timer of their own.
   */
  keep(onOver: () => void): void {
    this.#onOver = onOver;
  }

  /** @internal Renews the lease now, and from then on until the job is over, also if its lease ends anyway. */
  renew(): void {
    if (this.#state !== null) return;
    clearTimeout(this.#renewal);
    const again = (): void => this.#renewLater();
    // If this fails, the signal of the job aborts in time.
    this.extend().then(again, again);
    this.#watch();
  }

  /** @internal Ends the job for this worker, and aborts its signal. */
  lose(state: JobEnd = 'lost', reason?: CordwoodError): void {
    if (this.#state !== null) return;
    this.#end(state);
    this.#controller ??= new AbortController();
    this.#controller.abort(reason ?? new CordwoodError('CONFLICT', `the lease of job ${this.id} has ended`));
  }

  /** Only a program that looks whether it should stop gains from hearing of a cancellation at once. */
  #noteInterest(): void {
    if (!this.#wasAsked && this.#state === null) this.#shared?.cancellations.add(this);
    this.#wasAsked = true;
  }

  async #settle(
    options: CommandOptions | undefined,
    op: QueueOp,
    fields: readonly unknown[],
  ): Promise<number | null> {
    const answer = await this.#send(options, op, fields);
    if (answer !== RESULT_WANTED) this.#end('settled');
    return answer;
  }

  /** Writes its command by hand, because every job takes this path. */
  async #send(
    options: CommandOptions | undefined,
    op: QueueOp,
    fields: readonly unknown[],
  ): Promise<number | null> {
    try {
      return await this.#calls.write(options, decodeNumber, (out) => {
        out.u8(0x94 + fields.length).u8(op);
        writeValue(out, this.#queue);
        writeValue(out, this.id);
        writeValue(out, this.token);
        for (const field of fields) writeValue(out, field);
      });
    } catch (error) {
      if (CordwoodError.is(error) && error.code === 'NOT_FOUND') this.lose('cancelled', error);
      if (CordwoodError.is(error) && error.code === 'CONFLICT') this.#expire();
      throw error;
    }
  }

  #renewLater(): void {
    if (this.#state !== null) return;
    clearTimeout(this.#renewal);
    this.#renewal = setTimeout(() => this.renew(), this.#leaseMs / RENEWALS).unref();
  }

  #leftMs(): number {
    return Math.min(this.#endMs, this.#limitMs) - performance.now();
  }

  /** Waits for the end of the lease, which may be extended in the meantime. */
  #watch(): void {
    if (this.#timer !== undefined || this.#state !== null) return;
    const leftMs = this.#leftMs();
    if (leftMs > 0)
      this.#timer = setTimeout(
        () => {
          this.#timer = undefined;
          this.#watch();
        },
        Math.min(leftMs + 1, 2 ** 31 - 1),
      ).unref();
    else this.#expire();
  }

  /**
   * Ends the job because its lease or its time limit is over. The cluster may find that before this process's clock does,
   * and calls both a lease that has ended.
   */
  #expire(): void {
    if (this.#endMs < this.#limitMs) this.lose();
    else this.lose('timedOut', timeLimitError());
  }

  #end(state: JobEnd): void {
    this.#state = state;
    clearTimeout(this.#timer);
    clearTimeout(this.#renewal);
    if (this.#wasAsked) this.#shared?.cancellations.delete(this);
    this.#onOver?.();
    // A job that was lost may still be acknowledged.
    this.#onOver = undefined;
  }
}

/**
 * `settled`: the cluster has accepted the worker's report. `lost`: the lease has ended. `cancelled`: the cluster no longer
 * wants the job, or has dropped its queue.
 */
type JobEnd = 'settled' | 'lost' | 'cancelled' | 'timedOut';

export function timeLimitError(): CordwoodError {
  return new CordwoodError('TIMEOUT', 'the job took longer than its time limit');
}

function fieldsOf(last: unknown): readonly unknown[] {
  return last === undefined ? NO_FIELDS : [last];
}

/** Stands for the answer to an ack that has withheld a result which somebody waits for. */
const RESULT_WANTED = -1;

/** Decodes an answer that is a number or nil. */
function decodeNumber(status: number, bytes: Uint8Array, start: number, end: number): number | null {
  if (status === Status.empty) return RESULT_WANTED;
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  return decodeOrKeep(bytes, start, end) as number | null;
}
