/** What a machine tells monitoring about one queue of jobs, whichever data type keeps it. Times are ms since 1970. */
export interface QueueReport {
  /**
   * The name of the data type. The dashboard expects these routes below `/v1/TYPE/NAME/`: `GET failed`, `POST failed/retry`,
   * `DELETE jobs/ID`, `POST pause` and `POST resume`.
   */
  readonly type: string;
  /** Absent for the namespace of the caller. */
  readonly namespace?: string | undefined;
  readonly name: string;
  readonly jobs: Readonly<Record<'waiting' | 'delayed' | 'taken' | 'failed', number>>;
  readonly paused: boolean;
  /** Whether a limit of the queue keeps its waiting jobs from being taken now. */
  readonly limited: boolean;
  /** How long the oldest waiting job has waited; 0 if there is none. */
  readonly oldestWaitingMs: number;
  /** Absent where only the leader knows it, and this node does not lead. */
  readonly workers?: number | undefined;
  /** @internal Whether one of them waits for a job. Absent if only their number is known. */
  readonly hasIdleWorker?: boolean | undefined;
  /** When a worker last took a job. */
  readonly lastTakenMs?: number | undefined;
  /** When a job last failed permanently. Only for data types in which failed jobs normally stay for ever. */
  readonly lastFailedMs?: number | undefined;
  /** They only grow, but may begin again at 0. */
  readonly totals: Readonly<Record<'pushed' | 'done' | 'failedTries' | 'failed', number>>;
  readonly schedules: readonly ScheduleReport[];
}

/** A schedule that adds jobs to a queue. */
export interface ScheduleReport {
  readonly name: string;
  /** For people, such as `0 6 * * mon Europe/Berlin`. */
  readonly rule: string;
  readonly nextMs: number;
  /** When the last attempt of its jobs ended. */
  readonly lastEndedMs?: number | undefined;
  /** Attempts that have failed since the last one that succeeded. */
  readonly failures: number;
}

/** Clients that wait at the leader until `command` has something to take. */
export interface CommandWaiters {
  readonly command: Uint8Array;
  readonly count: number;
  /** The sessions of those that have named theirs. */
  readonly sessionIds?: readonly number[] | undefined;
}

/** What only the node knows. */
export interface WorkContext {
  /** The cluster's clock. */
  readonly timeMs: number;
  /** Null unless the node leads. */
  readonly waiters: readonly CommandWaiters[] | null;
}
