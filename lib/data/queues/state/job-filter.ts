import { QueueLevel } from '../levels.ts';
import { hasPattern, isSummaryOf, withoutStack } from '../reason-pattern.ts';
import type { JobCursor } from './job-cursor.ts';
import type { JobStore } from './job-store.ts';
import type { QueueCommand } from './queue-command.ts';
import { State } from './queue-head.ts';

/** One step looks at no more jobs than this. It affects results, so it must never change. */
const MAX_JOBS = 2000;
/** A step also ends when the bodies that it has read add up to this size. */
const MAX_BYTES = 8 * 1024 * 1024;

/** Tells which jobs of a queue have the group and the reason that a request names, and when a step has done enough. */
export class JobFilter {
  /** The number of the group; 0 if it has no jobs, and null if any group will do. */
  readonly group: number | null;
  readonly hasStatuses: boolean;
  readonly #jobs: JobStore;
  readonly #reason: string | null;
  readonly #pattern: string | null;
  #seenJobs = 0;
  #seenBytes = 0;

  constructor(jobs: JobStore, queue: number, { group, reason, pattern }: Partial<QueueCommand>) {
    this.#jobs = jobs;
    this.hasStatuses = jobs.level >= QueueLevel.statuses;
    this.group = group?.isGiven === true ? jobs.groups.ids.idOf(queue, group) : null;
    this.#reason = reason?.isGiven === true ? reason.text.toString() : null;
    this.#pattern = pattern?.isGiven === true ? pattern.text.toString() : null;
  }

  get isSpent(): boolean {
    return this.#seenJobs >= MAX_JOBS || this.#seenBytes >= MAX_BYTES;
  }

  /** Charges the step for work that costs as much as examining this many jobs. */
  spend(jobs: number): void {
    this.#seenJobs += jobs;
  }

  /** Tests a job that was read. The caller tests the group of a job that is done. */
  matches(job: JobCursor): boolean {
    this.#seenJobs++;
    if (this.group !== null && job.state !== null && job.extras.group !== this.group) return false;
    if (this.#reason === null && this.#pattern === null) return true;
    const reason = this.reasonOf(job);
    const wanted = this.#reason ?? '';
    if (reason === null || !(reason.includes(wanted) || isSummaryOf(wanted, reason, this.hasStatuses)))
      return false;
    return this.#pattern === null || hasPattern(reason, this.#pattern, this.hasStatuses);
  }

  /** Returns why a job's last attempt has failed, without the stack; null if none has, or if the job is done. */
  reasonOf(job: JobCursor): string | null {
    if (job.state !== State.failed) {
      const reason = job.state !== null && job.extras.isStored ? job.extras.notes().reason : [];
      return reason.length === 0 ? null : withoutStack(Buffer.from(reason).toString());
    }
    this.readBody(job);
    return withoutStack(job.body.buffer.toString('utf8', job.prefix.start, job.valueAt));
  }

  /** Reads the body of a job, which may be large. */
  readBody(job: JobCursor, mayBeBlank = false): void {
    if (job.hasBody) return;
    if (mayBeBlank) this.#jobs.readBodyOrBlank(job);
    else this.#jobs.readBody(job);
    this.#seenBytes += job.body.position;
  }
}
