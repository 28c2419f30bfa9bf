/* What the routes for operators say of jobs. Times are in milliseconds since 1970. */

export interface JobRow {
  readonly id: string;
  readonly name: string;
  readonly attempts: number;
  readonly addedMs: number;
  readonly finishedMs?: number | undefined;
  /** The beginning of the reason of its last failure. */
  readonly reason?: string | undefined;
}

export interface JobPage {
  /** By state. */
  readonly counts: Readonly<Record<string, number>>;
  readonly jobs: readonly JobRow[];
}

/** All but `state` and `logs` are JSON texts, as BullMQ has stored them. */
export interface ShownJob extends JobRow {
  readonly state: string;
  readonly data: string;
  readonly options: string;
  readonly progress?: string | undefined;
  readonly result?: string | undefined;
  readonly stacktrace?: string | undefined;
  /** The last lines. */
  readonly logs: readonly string[];
}
