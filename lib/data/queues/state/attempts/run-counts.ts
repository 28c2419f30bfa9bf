import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT, type JobKey, KEY_END } from '../job-key.ts';
import { NumberRow } from '../number-row.ts';
import { RETURNING_INTERRUPTIONS } from '../../limits.ts';

/** The numbers that the level `runs` keeps for a job. */
export const JobRuns = {
  /** The option of its push; 0: the queue's setting holds. */
  maxRuns: 0,
  /** Runs that have cost no attempt. With the job's `tries`, these are all its runs. */
  free: 1,
  /** The free runs that a transient error, a deployment or a crash interrupted. */
  interruptions: 2,
  /** The interruptions in which the job's worker died. */
  crashes: 3,
  /** For a postponed job: the last id that was assigned when its pause ended. Jobs up to that one go first. */
  behindId: 4,
  /** 1 while it is taken only because the handler of its last, failed attempt is still running. */
  isFailing: 5,
} as const;
type JobField = (typeof JobRuns)[keyof typeof JobRuns];

/** The same for a queue. */
export const QueueRuns = {
  /** The setting; 0: no limit. */
  maxRuns: 0,
  /** The highest id of a postponed job without a group or priority. */
  lastPostponedId: 1,
} as const;
type QueueField = (typeof QueueRuns)[keyof typeof QueueRuns];

/** Monitoring counts no further. */
const MAX_COUNTED = 1000;

type Tables = Readonly<Record<'jobRuns' | 'queueRuns' | 'returning', KeyedMap>>;

/**
 * Counts how often jobs were started. Rows exist only once they have a number other than 0, and a job with a row also has
 * extras, so a plain job costs no lookup.
 */
export class RunCounts {
  readonly #ofJobs: KeyedMap;
  readonly #ofQueues: KeyedMap;
  readonly #returning: KeyedMap;
  readonly #row = new NumberRow();

  constructor({ jobRuns, queueRuns, returning }: Tables) {
    this.#ofJobs = jobRuns;
    this.#ofQueues = queueRuns;
    this.#returning = returning;
  }

  get({ extras, key }: JobCursor, field: JobField): number {
    return extras.isStored ? this.#read(this.#ofJobs, key, KEY_END, field) : 0;
  }

  set(job: JobCursor, field: JobField, value: number): void {
    if (value === this.get(job, field)) return;
    if (!job.extras.isStored) job.extras.write();
    this.#open(this.#ofJobs, job.key, KEY_END).set(field, value);
  }

  /** Returns the new count. */
  add(job: JobCursor, field: JobField, change: number): number {
    const count = Math.max(0, this.get(job, field) + change);
    this.set(job, field, count);
    return count;
  }

  ofQueue(key: JobKey, field: QueueField): number {
    return this.#read(this.#ofQueues, key, ID_AT, field);
  }

  setOfQueue(key: JobKey, field: QueueField, value: number): void {
    if (value !== this.ofQueue(key, field)) this.#open(this.#ofQueues, key, ID_AT).set(field, value);
  }

  /** Whether the job must not be started again after `more` runs. For a taken job, the present run counts. */
  areUsedUp(job: JobCursor, more = 0): boolean {
    const maxRuns = this.get(job, JobRuns.maxRuns) || this.ofQueue(job.key, QueueRuns.maxRuns);
    return maxRuns > 0 && job.tries + this.get(job, JobRuns.free) + more >= maxRuns;
  }

  /** See `JobRuns.isFailing`. The job need not have been read. */
  isFailing(key: JobKey): boolean {
    return this.#read(this.#ofJobs, key, KEY_END, JobRuns.isFailing) === 1;
  }

  /** Whether a waiting job lets others go first. It need not have been read. */
  isPostponed(key: JobKey): boolean {
    return this.#read(this.#ofJobs, key, KEY_END, JobRuns.behindId) > 0;
  }

  noteInterruption(job: JobCursor): void {
    const { bytes } = job.key;
    if (this.add(job, JobRuns.interruptions, 1) >= RETURNING_INTERRUPTIONS)
      this.#returning.set(bytes, JOB_AT, KEY_END, bytes, 0, 0);
  }

  /** Removes a job from the `returning` list, when it will no longer be retried automatically. */
  unlist({ bytes }: JobKey): void {
    if (this.#returning.count > 0) this.#returning.delete(bytes, JOB_AT, KEY_END);
  }

  /** Counts the jobs of the queue in `key` that keep coming back. It moves the key. */
  returningIn(key: JobKey): { readonly jobs: number; readonly firstId: number } | undefined {
    key.id = 0;
    if (!key.seekIn(this.#returning)) return undefined;
    const firstId = key.id;
    let jobs = 0;
    for (; jobs < MAX_COUNTED && key.seekIn(this.#returning); key.id++) jobs++;
    return { jobs, firstId };
  }

  /** Forgets the runs of a job that an operator retries. It keeps its limit. */
  reset(job: JobCursor): void {
    const maxRuns = this.get(job, JobRuns.maxRuns);
    this.remove(job);
    this.set(job, JobRuns.maxRuns, maxRuns);
  }

  remove({ extras, key }: JobCursor): void {
    if (!extras.isStored || this.#ofJobs.count === 0) return;
    this.#ofJobs.delete(key.bytes, JOB_AT, KEY_END);
    this.unlist(key);
  }

  #read(map: KeyedMap, { bytes }: JobKey, end: number, field: number): number {
    return map.count > 0 && map.find(bytes, JOB_AT, end) ? this.#row.open(map).get(field) : 0;
  }

  #open(map: KeyedMap, { bytes }: JobKey, end: number): NumberRow {
    if (!map.touch(bytes, JOB_AT, end)) map.set(bytes, JOB_AT, end, bytes, 0, 0);
    return this.#row.open(map);
  }
}
