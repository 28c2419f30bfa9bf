/* The admin request `work`, and its answer. */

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
  /** Jobs whose runs keep being broken off at no cost, counted up to 1,000, and the oldest of them. Absent if there are none. */
  readonly returning?: { readonly jobs: number; readonly firstId: number } | undefined;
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

/** A reason why the work of a queue is not being done. */
export interface Trouble {
  /** The code of its finding. */
  readonly code:
    | 'QUEUE_NO_WORKER'
    | 'SCHEDULE_FAILING'
    | 'QUEUE_BACKLOG'
    | 'QUEUE_JOBS_RETURNING'
    | 'QUEUE_FAILED_JOBS'
    | 'QUEUE_PAUSED';
  /** For people. It continues a sentence that begins with the queue. The size of a backlog follows a colon. */
  readonly text: string;
}

/** A queue, and what is wrong with it. */
export interface QueueHealth extends QueueReport {
  /** The worst first. */
  readonly troubles: readonly Trouble[];
}

/** The queues of a cluster. */
export interface WorkSurvey {
  /** When it was made, by the cluster's clock. */
  readonly timeMs: number;
  /** The troubled ones first, then those that have jobs. */
  readonly queues: readonly QueueHealth[];
  /** Whether queues are left out, because a namespace has too many. Those without trouble or jobs go first. */
  readonly partial: boolean;
  /** @internal How many are left out, and how many of these have a backlog. */
  readonly omitted?: readonly {
    readonly namespace: string | undefined;
    readonly queues: number;
    readonly backlogs: number;
  }[];
}

export interface WorkFilter {
  /** Only queues whose name contains this. */
  readonly search?: string | undefined;
  /** Default 100, at most 500. */
  readonly limit?: number | undefined;
  /** Lists by name, not by trouble: `''` for the first page, then the `next` of the one before. */
  readonly after?: string | undefined;
}

/** The answer to `GET /v1/work`. */
export interface WorkList extends WorkSurvey {
  /** How many queues match, and how many of these are in trouble. */
  readonly total: number;
  readonly troubled: number;
  /** With `after`: where the next page begins; null after the last. */
  readonly next: string | null;
}
