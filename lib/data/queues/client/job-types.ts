import type { Recurrence } from '../recurrence/recurrence.ts';
import type { CallOptions, CommandOptions } from '../../../client/options.ts';

/* What programs give to a queue and get from it. */

/** Per-job options that can be set when a job is pushed. */
export interface JobOptions {
  /**
   * The W3C trace context that workers get with the job. Default: that of OpenTelemetry, if the app uses it.
   *
   * With an OpenTelemetry SDK and its context manager, the push has the span `send QUEUE`, and each attempt the span
   * `process QUEUE`. The span of a batch only links to the `send` spans of its jobs. A job that is pushed with an
   * `idempotencyKey` stores no trace context.
   */
  readonly traceparent?: string | undefined;
  /**
   * Delay before the job can be taken. Fractions are rounded up, and a negative value means no delay. Default: no
   * delay.
   */
  readonly delayMs?: number | undefined;
  /** Earliest time at which the job can be taken, as a date or in milliseconds since 1970. It may be in the past. */
  readonly runAt?: Date | number | undefined;
  /**
   * The job's group, such as a customer. Groups are served in turn, and each has its own limits. 1 to 255 bytes.
   *
   * A group with a million jobs delays the next job of another group by only one turn.
   */
  readonly group?: string | undefined;
  /**
   * From −1000 to 1000, default 0. Within a group, no job is taken while one with a higher priority waits.
   *
   * Low-priority jobs can therefore starve. Retried and delayed jobs keep their position, but a postponed job moves
   * behind the waiting jobs of its group and priority.
   */
  readonly priority?: number | undefined;
  /** Maximum number of times the job is tried. Default: the queue's setting. */
  readonly maxTries?: number | undefined;
  /**
   * Maximum number of times the handler is started, including runs that a crash, an outage or a deployment
   * interrupted, which do not count as attempts. With 1, the job runs at most once. A job that uses up its runs
   * without finishing fails. Default: the queue's setting.
   */
  readonly maxRuns?: number | undefined;
  /** Retry delay after the first failure. It doubles with each further failure. Default: the queue's setting. */
  readonly backoffMs?: number | undefined;
  /** Maximum retry delay. Default: the queue's setting, or `backoffMs` if that is longer. */
  readonly maxBackoffMs?: number | undefined;
  /**
   * Shortens each retry delay by a random percentage of up to this value, from 0 to 100. Default: the queue's
   * setting.
   */
  readonly jitterPercent?: number | undefined;
  /**
   * Time limit per attempt. An attempt that exceeds it fails, even if its worker renews the lease. Default: the
   * queue's setting.
   */
  readonly timeLimitMs?: number | undefined;
  /** How long the handler's result is kept, at most a week. Default: the queue's setting. */
  readonly keepResultMs?: number | undefined;
}

/** Options of `queue.push`. */
export interface PushOptions extends CommandOptions, JobOptions {
  /** As long as a job with this key is waiting, delayed or taken, no other one is added. 1 to 255 bytes. */
  readonly key?: string | undefined;
  /**
   * If a job with the `key` waits or is delayed, this push replaces its value, options and delay. If that job is
   * running, the new job runs after that attempt.
   */
  readonly debounce?: boolean | undefined;
  /** With `debounce`: the maximum delay, measured from the first push that this job replaces. Default: no limit. */
  readonly maxWaitMs?: number | undefined;
}

/** Options of `job.fail`. */
export interface FailOptions extends CommandOptions {
  /** Fails the job permanently, without a retry. Default: only for an `UnrecoverableError`. */
  readonly final?: boolean | undefined;
}

/** Options of `queue.consume`. */
export interface JobsOptions {
  /** Maximum number of jobs that this worker holds at a time. Default 1. */
  readonly concurrency?: number | undefined;
  /** Lease duration: how long a job stays taken after its worker dies. Default: the queue's setting. */
  readonly leaseMs?: number | undefined;
  /** Stops taking jobs. Jobs that were already taken are finished. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long `close` of the client or its node waits for running jobs before it gives them back. Their signals
   * abort when a fifth of this period remains, and a handler that uses its signal then gets the full period again.
   * Default 3 s.
   *
   * The jobs that are given back do not lose an attempt. Earlier writes then have a grace period for their responses,
   * and other calls reject with `CLOSED`. To let all calls finish, await `client.drain()` before you close.
   */
  readonly closeGraceMs?: number | undefined;
}

/** Options of `queue.schedule`. */
export interface ScheduleOptions extends CommandOptions {
  /**
   * If no worker takes a job of the queue for this long while the schedule's job waits, the schedule is removed
   * when it is next due. The queue and its failed jobs are also removed if the queue has no other work. Default:
   * the schedule stays.
   */
  readonly maxIdleMs?: number | undefined;
}

/** Options of `queue.take` and `queue.takeMany`. */
export interface TakeJobOptions extends CallOptions {
  /**
   * How long to wait for a job, in milliseconds, at most a day. Waiting workers receive jobs in arrival order.
   * `timeoutMs` starts after this time. Default: do not wait.
   */
  readonly waitMs?: number | undefined;
  /** Lease duration. Default: the queue's setting, or 30 s if it has none. */
  readonly leaseMs?: number | undefined;
}

/** Options of `queue.result` and `queue.run`. */
export interface ResultOptions {
  /** Aborts the wait. The job is not affected. */
  readonly signal?: AbortSignal | undefined;
  /** Rejects with `TIMEOUT` after this time. The job is not affected. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Called with the latest progress. Reports that follow each other closely may be skipped. */
  readonly onProgress?: ((progress: unknown) => void) | undefined;
}

/** The limits of one group. An omitted limit defaults to the queue's per-group setting; 0 means no limit. */
export interface GroupLimits {
  readonly maxTaken?: number | undefined;
  readonly perMinute?: number | undefined;
}

/** A group and its effective limits. */
export interface GroupInfo {
  readonly name: string;
  readonly waiting: number;
  readonly taken: number;
  /** Number of the group's jobs, in all states. */
  readonly jobs: number;
  /** Attempts that count towards `perMinute` now. */
  readonly started: number;
  readonly maxTaken: number;
  readonly perMinute: number;
  /** Present only while the group is paused. */
  readonly paused?: true;
}

/** A job is `done` only as long as its result is kept. */
export type JobState = 'waiting' | 'delayed' | 'taken' | 'failed' | 'done';

/** A read-only description of a job. Times are on the cluster's clock, in milliseconds since 1970. */
export interface JobInfo<Value = unknown, Result = unknown> {
  readonly id: number;
  readonly state: JobState;
  /** How many attempts have begun. */
  readonly tries: number;
  /** Changes with the state, the attempts and the progress. */
  readonly version: number;
  /** When it was pushed, to within a second or a few percent of its age. Unknown for a job that was stored without that time. */
  readonly pushedMs?: number;
  /** When its delay or its lease ends, or its result is removed. */
  readonly untilMs?: number;
  /** When it failed permanently. */
  readonly failedMs?: number;
  readonly key?: string;
  readonly group?: string;
  readonly priority: number;
  /** Why its last attempt failed, and where. For a job that is done: why its result could not be kept. */
  readonly reason?: string;
  /** The first lines of the stack trace of its last failure. */
  readonly stack?: string;
  /** The most recently reported progress, or null. */
  readonly progress: unknown;
  /** Null once the job is done. */
  readonly value: Value | null;
  /** Null until the job is done. */
  readonly result: Result | null;
}

/** One attempt of a job. Times are on the cluster's clock. */
export interface JobAttempt {
  /**
   * Two outcomes count towards `maxTries`: `failed`, and `lost` for a lease that has ended. An attempt is `excused` if it
   * failed together with other jobs, or may never have reached its worker. It is `givenBack` if the job was returned or
   * postponed.
   */
  readonly outcome: 'running' | 'done' | 'failed' | 'lost' | 'excused' | 'givenBack';
  /** When the job was taken, in milliseconds since 1970. */
  readonly startedMs?: number;
  /**
   * Time from `startedMs` until the cluster learned that the attempt had ended, or until now if it is still
   * running.
   */
  readonly durationMs?: number;
  /** The name of the worker process, if it reported one, as `work` does. */
  readonly worker?: string;
  /** The failure reason, without the stack trace. Up to 1 KiB. */
  readonly reason?: string;
  /** The last 4 KiB of the attempt's log lines. */
  readonly lines: readonly string[];
}

/** A job with its attempts. The key and group remain available after the job has failed or is done. */
export interface JobDetails<Value = unknown, Result = unknown> extends JobInfo<Value, Result> {
  /** The scheduled time, if a schedule added the job. */
  readonly dueMs?: number;
  /** The most recent attempts, oldest first: at most 32, and at most 16 KiB in total. */
  readonly attempts: readonly JobAttempt[];
  /** Number of attempts that are not included in `attempts`. */
  readonly omittedAttempts: number;
}

/** Selects jobs. A job must match every given field. */
export interface JobFilter {
  readonly group?: string | undefined;
  /** Matches jobs whose last failure reason contains this text. */
  readonly reason?: string | undefined;
  /** The `pattern` of one of `queue.reasons()`. */
  readonly pattern?: string | undefined;
}

/** What `queue.find` looks for. */
export interface JobQuery extends JobFilter {
  readonly key?: string | undefined;
  readonly state?: JobState | undefined;
}

/** The jobs that `queue.promote` runs. */
export interface DelayedJobFilter extends JobFilter {
  /** Only jobs that wait for another attempt, and not those that were pushed for later. */
  readonly onlyRetries?: boolean | undefined;
}

/** The failed jobs whose reasons differ at most in addresses, numbers and quoted texts. */
export interface FailureReason {
  /** The reason that the jobs have in common. `…` replaces the words that differ. */
  readonly reason: string;
  /** Selects exactly these jobs in a filter. */
  readonly pattern: string;
  readonly jobs: number;
  /** The ID of the most recently failed job with this reason, and its failure time. */
  readonly lastId: number;
  readonly lastFailedMs: number;
}

/** Why the jobs of a queue have failed. */
export interface FailureSummary {
  /** The 1,000 most common reasons, the most common first. */
  readonly reasons: readonly FailureReason[];
  /** Jobs with rarer reasons. */
  readonly otherJobs: number;
}

/** The number of jobs of a queue in each state. */
export interface QueueInfo {
  readonly name: string;
  /** Jobs that can be taken now. */
  readonly waiting: number;
  /** Jobs that are not due yet. */
  readonly delayed: number;
  /** Jobs that workers currently hold. */
  readonly taken: number;
  /** Jobs that have failed permanently. */
  readonly failed: number;
}

/** Monitoring statistics of a queue. Times are on the cluster's clock, in milliseconds since 1970. */
export interface QueueStats extends QueueInfo {
  readonly paused: boolean;
  /** How long the oldest waiting job has waited; 0 if there is none. */
  readonly oldestWaitingMs: number;
  /** When a worker last took a job. */
  readonly lastTakenMs?: number;
  /** Counted since the queue was created, and equal on all nodes. `failed` counts jobs that failed permanently. */
  readonly totals: Readonly<Record<'pushed' | 'done' | 'failedTries' | 'failed' | 'cancelled', number>>;
  readonly schedules: readonly ScheduleStats[];
}

/** The last and the next run of a schedule. */
export interface ScheduleStats {
  readonly name: string;
  /** The rule in human-readable form, such as `0 6 * * mon Europe/Berlin` or `5000 ms`. */
  readonly rule: string;
  readonly nextMs: number;
  /** The scheduled time of the most recently added job. */
  readonly lastDueMs?: number;
  /** When the last attempt of its jobs ended, and how. */
  readonly lastEndedMs?: number;
  readonly lastOutcome?: 'done' | 'failed' | 'cancelled';
  /** Attempts that have failed since the last one that succeeded. */
  readonly failures: number;
}

/** The settings of a queue. An omitted setting keeps its value. */
export interface QueueSettings {
  /** Length of a worker's lease if it does not ask for another one. Default 30 s. */
  readonly leaseMs?: number | undefined;
  /** Maximum number of times a job is tried. Default 5. */
  readonly maxTries?: number | undefined;
  /** Retry delay after the first failure. It doubles with each further failure. Default 1 s. */
  readonly backoffMs?: number | undefined;
  /** Maximum retry delay. Default 1 h. */
  readonly maxBackoffMs?: number | undefined;
  /**
   * Maximum number of jobs in the queue, in all states together. Further ones are refused with `LIMIT`. Default 0: no
   * limit.
   */
  readonly maxJobs?: number | undefined;
  /**
   * Maximum number of jobs that all workers together have at a time. With 1 and `backoffMs: 0`, a job is taken only
   * when the one before it is done or has failed permanently. Default 0: no limit.
   */
  readonly maxTaken?: number | undefined;
  /**
   * Maximum number of attempts that begin in any minute. Default 0: no limit.
   *
   * The limit applies across all workers. It does not space jobs evenly, and can be exceeded briefly if a worker or a
   * disk stalls.
   */
  readonly perMinute?: number | undefined;
  /** Like `maxTaken`, for each group. */
  readonly groupMaxTaken?: number | undefined;
  /** Like `perMinute`, for each group. */
  readonly groupPerMinute?: number | undefined;
  /**
   * Time limit per attempt. An attempt that exceeds it fails, even if its worker renews the lease. Default 0: no
   * limit.
   */
  readonly timeLimitMs?: number | undefined;
  /** How long the result of each job is kept. Default 0: only for jobs that ask for it. */
  readonly keepResultMs?: number | undefined;
  /**
   * Shortens each retry delay by a random percentage of up to this value, from 0 to 100, to spread out retries.
   * Default 0.
   */
  readonly jitterPercent?: number | undefined;
  /**
   * Maximum number of failed jobs. Those that failed first are removed, even if `onFailed` has not reported them yet.
   * Default 0: no limit.
   */
  readonly maxFailed?: number | undefined;
  /** Failed jobs are removed after this time, even if `onFailed` has not reported them yet. Default 0: never. */
  readonly keepFailedMs?: number | undefined;
  /** Maximum number of times a job's handler is started, for any reason. Default 0: no limit. */
  readonly maxRuns?: number | undefined;
}

/** The settings from `perMinute` on are left out until the queue has used one of them, a group or a priority; the next three until it has used one of these; `maxRuns` while it is 0. */
export type QueueStatus = QueueInfo & {
  readonly settings: QueueSettings &
    Required<
      Omit<
        QueueSettings,
        | 'perMinute'
        | 'groupMaxTaken'
        | 'groupPerMinute'
        | 'timeLimitMs'
        | 'keepResultMs'
        | 'jitterPercent'
        | 'maxFailed'
        | 'keepFailedMs'
        | 'maxRuns'
      >
    >;
};

/** A job that has failed permanently. */
export interface FailedJob<Value = unknown> {
  readonly id: number;
  readonly value: Value;
  /** How many attempts it has had. */
  readonly tries: number;
  /** The error that the last worker reported, with its causes, or a note that its lease ended. */
  readonly reason: string;
  /** The first lines of that error's stack. */
  readonly stack?: string;
  /** When it failed, on the cluster's clock, in milliseconds since 1970. */
  readonly failedMs: number;
}

/** A schedule, as `queue.schedules` returns it. */
export type Schedule<Value = unknown> = Recurrence & {
  readonly name: string;
  readonly value: Value;
  /** When the next job is due, in milliseconds since 1970; 0 if the node does not know the time zone. */
  readonly nextMs: number;
};
