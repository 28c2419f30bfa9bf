import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';
import { QueueOp } from '../../../protocol/machines/queues.ts';
import { decodeNumber, type TakenJob, writeQueueOp } from '../../machine/queues/operations.ts';
import type { CommandOptions } from '../client-core.ts';
import type { PartCalls } from '../part-calls.ts';

/** The signal aborts this long before the lease ends, as a share of the lease. */
const SAFETY = 0.1;
/** Longest reason that is sent, in characters. Each takes up to three bytes. */
const MAX_REASON_LENGTH = 1300;

/**
 * A job that a worker has taken. The worker has the job until its lease ends. Then another worker gets the job, and
 * `ack`, `extend`, `giveBack` and `fail` are refused with `CONFLICT`.
 *
 * @example
 * const job = await mails.take({ waitMs: 10_000 });
 * if (job !== undefined) {
 *   await send(job.value);
 *   await job.ack();
 * }
 */
export class Job<Value = unknown> {
  readonly value: Value;
  readonly id: number;
  /**
   * Grows with each take in the cluster. Systems that the job changes can remember the highest token and refuse lower
   * ones. Then a worker that was wrongly thought dead does no harm.
   */
  readonly token: number;
  /** How often the job was taken, this time included. */
  readonly tries: number;
  readonly #calls: PartCalls;
  readonly #queue: string;
  #leaseMs: number;
  /** When the lease ends, by this process's own clock. */
  #endMs: number;
  #isOver = false;
  #isSettled = false;
  #controller: AbortController | null = null;
  #timer: NodeJS.Timeout | undefined;
  #onOver: (() => void) | null = null;

  /** @internal Use `JobQueue.take`. `sentMs`: when the job was asked for. */
  constructor(calls: PartCalls, queue: string, job: TakenJob, sentMs: number) {
    this.#calls = calls;
    this.#queue = queue;
    this.value = job.value as Value;
    this.id = job.id;
    this.token = job.token;
    this.tries = job.tries;
    this.#leaseMs = job.leaseMs;
    this.#endMs = sentMs + job.leaseMs;
  }

  /** How long the job was taken for, or extended last. */
  get leaseMs(): number {
    return this.#leaseMs;
  }

  /** Aborts shortly before the lease ends, or when another worker has the job: stop working on it then. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    this.#watch();
    return this.#controller.signal;
  }

  /** Whether the job was acknowledged, given back or failed, or is lost. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Keeps the job for `leaseMs` from now on. Default: as long as before. */
  async extend(leaseMs?: number, options?: CommandOptions): Promise<void> {
    const sentMs = performance.now();
    const extendedMs = await this.#send(options, QueueOp.extend, leaseMs);
    this.#leaseMs = extendedMs!;
    this.#endMs = sentMs + extendedMs!;
  }

  /** Acknowledges that the job is done: no worker gets it again. */
  async ack(options?: CommandOptions): Promise<void> {
    await this.#settle(options, QueueOp.ack);
  }

  /** Returns the job without counting a try. Another worker gets it after `delayMs`. */
  async giveBack(delayMs?: number, options?: CommandOptions): Promise<void> {
    await this.#settle(options, QueueOp.giveBack, delayMs);
  }

  /**
   * Reports that the job has failed. It is retried after a pause; after the last try, it joins the failed jobs with
   * this reason, a text or an error. Resolves to the pause in milliseconds, or to null.
   */
  fail(reason: unknown = '', options?: CommandOptions): Promise<number | null> {
    // This replaces half a surrogate pair, which cannot be sent.
    const text = Buffer.from(textOf(reason).slice(0, MAX_REASON_LENGTH)).toString();
    return this.#settle(options, QueueOp.fail, text);
  }

  /** @internal Whether the cluster has accepted this worker's report about the job. */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  /** @internal Resolves when the job is over, also if its lease ends. Cheaper than `signal`. */
  over(): Promise<void> {
    this.#watch();
    return new Promise((resolve) => {
      if (this.#isOver) resolve();
      else this.#onOver = resolve;
    });
  }

  /** @internal Another worker has the job now. */
  lose(): void {
    if (this.#isOver) return;
    this.#end();
    this.#controller ??= new AbortController();
    this.#controller.abort(new CordwoodError('CONFLICT', `the lease of job ${this.id} has ended`));
  }

  async #settle(
    options: CommandOptions | undefined,
    op: QueueOp,
    ...fields: unknown[]
  ): Promise<number | null> {
    const answer = await this.#send(options, op, ...fields);
    this.#isSettled = true;
    this.#end();
    return answer;
  }

  async #send(
    options: CommandOptions | undefined,
    op: QueueOp,
    ...fields: unknown[]
  ): Promise<number | null> {
    try {
      return await this.#calls.write(options, decodeNumber, (out) => {
        writeQueueOp(out, op, this.#queue, this.id, this.token, ...fields);
      });
    } catch (error) {
      if (CordwoodError.is(error) && (error.code === 'CONFLICT' || error.code === 'NOT_FOUND')) this.lose();
      throw error;
    }
  }

  /** Waits for the end of the lease, which may be extended in the meantime. */
  #watch(): void {
    if (this.#timer !== undefined || this.#isOver) return;
    const leftMs = this.#endMs - this.#leaseMs * SAFETY - performance.now();
    if (leftMs <= 0) {
      this.lose();
      return;
    }
    this.#timer = setTimeout(
      () => {
        this.#timer = undefined;
        this.#watch();
      },
      Math.min(leftMs + 1, 2 ** 31 - 1),
    ).unref();
  }

  #end(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#onOver?.();
  }
}

function textOf(reason: unknown): string {
  if (typeof reason === 'string') return reason;
  const message: unknown = (reason as { readonly message?: unknown } | null)?.message;
  return typeof message === 'string' ? message : String(reason);
}
