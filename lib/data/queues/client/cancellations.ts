import { clearTimeout, setTimeout } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { Queues } from '../operations.ts';
import { call, type PartCalls, whileWaiting } from '../../../client/part-calls.ts';
import { isRetryable } from '../../../client/retry.ts';
import { warnOnce } from '../../../util/warn-once.ts';

/** Most jobs are over before this time, and need no query. */
const BEGIN_MS = 20;
/**
 * How long the query stays open after the last job, for the next job to reuse. A node would keep an aborted
 * query until its wait is over.
 */
const LINGER_MS = 1000;
const WAIT_MS = 10_000;
const PAUSE_MS = 200;

interface Cancellable {
  readonly id: number;
  lose(end: 'cancelled', reason: CordwoodError): void;
}

/**
 * Tells the running jobs of one queue that they were cancelled. One query waits for all of them, because a node checks
 * each such query after each change of the queue. Where it is refused, jobs find out at their next renewal.
 */
export class Cancellations {
  readonly #calls: PartCalls;
  readonly #queue: string;
  readonly #jobs = new Set<Cancellable>();
  /**
   * The cancelled IDs in the last answer. They are kept because a job may read its signal only after that
   * answer has arrived.
   */
  #ids: ReadonlySet<number> = new Set();
  #following: AbortController | null = null;
  #timer: NodeJS.Timeout | undefined;

  constructor(calls: PartCalls, queue: string) {
    this.#calls = calls;
    this.#queue = queue;
  }

  add(job: Cancellable): void {
    this.#jobs.add(job);
    if (this.#ids.has(job.id)) this.#tell(job);
    else if (this.#following === null && this.#timer === undefined) this.#reviewIn(BEGIN_MS);
  }

  delete(job: Cancellable): void {
    if (this.#jobs.delete(job) && this.#jobs.size === 0 && this.#following !== null)
      this.#reviewIn(LINGER_MS);
  }

  /** After this time, begins or ends the query, depending on whether there are jobs. */
  #reviewIn(delayMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      if (this.#jobs.size === 0) {
        this.#following?.abort();
        this.#following = null;
      } else if (this.#following === null)
        void this.#follow((this.#following = new AbortController()).signal);
    }, delayMs).unref();
  }

  async #follow(signal: AbortSignal): Promise<void> {
    for (let seen: number | undefined; !signal.aborted;) {
      try {
        const { version, ids } = await call<{ version: number; ids: number[] }>(
          this.#calls,
          Queues.cancelled,
          { name: this.#queue, waitMs: WAIT_MS, seen },
          whileWaiting(WAIT_MS, signal),
        );
        seen = version;
        this.#ids = new Set(ids);
        for (const job of this.#jobs) if (this.#ids.has(job.id)) this.#tell(job);
      } catch (error) {
        // A node that is behind may not have the queue yet.
        if (!isRetryable(error) && !(CordwoodError.is(error) && error.code === 'NOT_FOUND')) {
          if (CordwoodError.is(error) && error.code === 'UNAUTHORIZED')
            warnOnce(
              'CORDWOOD_CANCELLATIONS',
              'cannot watch for cancellations, so running jobs detect a ' +
                `cancellation only at their next lease renewal: ${error.message}`,
            );
          return;
        }
        await sleep(PAUSE_MS, undefined, { ref: false });
      }
    }
  }

  #tell(job: Cancellable): void {
    job.lose('cancelled', new CordwoodError('NOT_FOUND', `job ${job.id} was cancelled`));
  }
}
