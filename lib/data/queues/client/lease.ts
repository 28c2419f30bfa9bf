import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { isRetryable } from '../../../client/retry.ts';
import { MAX_TIMER_MS } from '../../../util/check-options.ts';
import { MovableTimer } from '../../../util/movable-timer.ts';
import { timeLimitError } from './failure.ts';
import type { RenewedJob, Renewals } from './worker/renewals.ts';

/** The signal aborts this long before the lease ends, as a share of the lease. */
const SAFETY = 0.1;
/** Number of renewals during a lease. With several, one of them may fail. */
const RENEWALS = 3;
/** A new leader waits five seconds for renewals, so one that has failed in an outage is repeated sooner than that. */
const RENEW_AGAIN_MS = 1000;

/** What a lease needs of its job. */
export interface LeasedJob extends RenewedJob {
  readonly id: number;
  readonly isWatched: boolean;
  extend(): Promise<void>;
  interrupt(reason: CordwoodError): void;
  lose(end?: 'timedOut', reason?: CordwoodError): void;
}

/** Who renews a lease. */
export interface LeaseKeeper {
  /**
   * Whether the keeper is certain to settle the job eventually. The lease is then renewed until the cluster
   * refuses.
   */
  readonly alwaysSettles: boolean;
  /** Aborts when it takes no more jobs. */
  readonly stopped: AbortSignal;
  readonly renewals: Renewals;
  /** Called once for a job whose renewals the client's token does not permit. */
  readonly onForbidden: (error: CordwoodError, id: number) => void;
  readonly onOver: () => void;
}

/** For how long a worker can be sure that it has a job, by this process's clock, and the timers that renew and watch that. */
export class Lease {
  /** How long the job was taken for, or extended last. */
  lengthMs: number;
  /** The length that the program has asked for last. The cluster remembers only that of the take. */
  chosenMs: number | undefined;
  /**
   * The keeper must call `renew` after `renewalInMs`. Most jobs end before that, and so need no timer of
   * their own.
   */
  keeper: LeaseKeeper | undefined;
  /** The refusal of the last renewal, if that was for want of a permission. */
  forbidden: CordwoodError | undefined;
  readonly #job: LeasedJob;
  readonly #calls: Pick<PartCalls, 'clusterId'>;
  /** When the worker must stop unless it renews the lease, and when the cluster ends it anyway. */
  #endMs: number;
  #limitMs: number;
  #endTimer: NodeJS.Timeout | undefined;
  #limitTimer: MovableTimer | undefined;
  #renewal: NodeJS.Timeout | undefined;

  /** `sentMs`: when the job was asked for. `timeLimitMs`: Infinity unless the cluster keeps one. */
  constructor(
    job: LeasedJob,
    calls: Pick<PartCalls, 'clusterId'>,
    sentMs: number,
    lengthMs: number,
    timeLimitMs: number,
  ) {
    this.#job = job;
    this.#calls = calls;
    this.lengthMs = lengthMs;
    this.#limitMs = sentMs + timeLimitMs;
    this.#endMs = lengthMs === timeLimitMs ? Infinity : sentMs + lengthMs * (1 - SAFETY);
  }

  hasLapsed(nowMs: number): boolean {
    return Math.min(this.#endMs, this.#limitMs) <= nowMs;
  }

  /** How long until a third of the lease is over; negative if the answer to the take came later than that. */
  renewalInMs(nowMs: number): number {
    const leftMs = Math.min(this.#endMs, this.#limitMs) - nowMs;
    return Math.min(this.lengthMs / RENEWALS, leftMs - this.lengthMs * (1 - SAFETY - 1 / RENEWALS));
  }

  /** Extends the lease with a command, which resolves to the time that the cluster has granted. */
  async extend(askedMs: number | undefined, send: () => Promise<number | null>): Promise<void> {
    const sentMs = performance.now();
    const wantedMs = askedMs ?? this.lengthMs;
    const grantedMs = (await send())!;
    const reachesLimit = this.#limitMs < Infinity && grantedMs < wantedMs;
    if (!reachesLimit) {
      this.lengthMs = grantedMs;
      this.chosenMs = askedMs;
    }
    this.forbidden = undefined;
    const earlierEndMs = this.#endMs;
    this.#endMs = reachesLimit ? Infinity : sentMs + grantedMs * (1 - SAFETY);
    if (this.#endMs >= earlierEndMs) return;
    // The timers of the longer lease would fire when another worker has the job already.
    if (this.keeper !== undefined) this.#renewIn(this.lengthMs / RENEWALS);
    if (this.#endTimer !== undefined) this.#restartWatch();
  }

  /** Lets a time limit count from now. The renewals end with it. */
  limitTo(timeLimitMs: number): void {
    this.#limitMs = performance.now() + timeLimitMs;
    this.#restartWatch();
  }

  /** Renews the lease now, and from then on until the job is over. */
  renew(): void {
    const job = this.#job;
    const { keeper } = this;
    if (job.end !== null) return;
    clearTimeout(this.#renewal);
    keeper?.renewals.sent(job);
    const afterRenewal = (error?: unknown): void => {
      const isAnswered = !isRetryable(error);
      if (isAnswered) keeper?.renewals.answered(job);
      this.#renewIn(Math.min(this.lengthMs / RENEWALS, isAnswered ? Infinity : RENEW_AGAIN_MS));
      this.noteRefusal(error);
    };
    job.extend().then(afterRenewal, afterRenewal);
    // A program that never reads the signal continues its job during an outage, so the renewals must continue
    // too.
    if (keeper?.alwaysSettles !== true && (job.isWatched || this.#limitMs < Infinity)) this.watch();
  }

  /** Tells the keeper if an extension has failed for want of a permission. */
  noteRefusal(error: unknown): void {
    if (!CordwoodError.is(error) || error.code !== 'UNAUTHORIZED' || this.forbidden !== undefined) return;
    const message = `the lease of job ${this.#job.id} cannot be renewed: ${error.message}`;
    this.forbidden = new CordwoodError(error.code, message, { cause: error });
    this.keeper?.renewals.forbid(this.#job);
    this.keeper?.onForbidden(this.forbidden, this.#job.id);
  }

  /** Waits for the cluster's time limit, and for the end of the lease, which may be extended in the meantime. */
  watch(): void {
    if (this.#endTimer !== undefined || this.#job.end !== null) return;
    const nowMs = performance.now();
    if (this.hasLapsed(nowMs)) {
      this.lapse();
      return;
    }
    if (this.#limitMs < Infinity)
      this.#limitTimer ??= new MovableTimer(this.#calls.clusterId?.(), this.#limitMs - nowMs, () =>
        this.#job.lose('timedOut', timeLimitError()),
      );
    this.#endTimer = setTimeout(
      () => this.#restartWatch(),
      Math.min(this.#endMs - nowMs + 1, MAX_TIMER_MS),
    ).unref();
  }

  /**
   * Called when the lease has expired by this process's clock. After an outage, the cluster still accepts a
   * renewal, so a job that its keeper is certain to settle is only interrupted, not given up.
   */
  lapse(): void {
    if (this.keeper?.alwaysSettles === true && this.#endMs < this.#limitMs) this.#job.interrupt(this.error());
    else this.expire();
  }

  /** Ends the job because its lease or its time limit is over. The cluster calls both a lease that has ended. */
  expire(): void {
    if (this.#endMs < this.#limitMs) this.#job.lose();
    else this.#job.lose('timedOut', timeLimitError());
  }

  /** Returns what the program is told when the lease has ended. */
  error(): CordwoodError {
    const { forbidden: cause } = this;
    return new CordwoodError('CONFLICT', `the lease of job ${this.#job.id} has ended`, cause && { cause });
  }

  /** Called when the job is over, and again if a lost job is still acknowledged. */
  release(): void {
    clearTimeout(this.#endTimer);
    clearTimeout(this.#renewal);
    this.#limitTimer?.cancel();
    this.keeper?.onOver();
    this.keeper = undefined;
  }

  #restartWatch(): void {
    clearTimeout(this.#endTimer);
    this.#endTimer = undefined;
    this.watch();
  }

  #renewIn(delayMs: number): void {
    if (this.#job.end !== null) return;
    clearTimeout(this.#renewal);
    this.#renewal = setTimeout(() => this.renew(), delayMs).unref();
  }
}
