import type { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { RUN_OUTCOMES } from '../../schedule-operations.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { writeNil, writeText, writeUint } from '../../../../bytes/msgpack-in-place.ts';
import type { JobCursor } from '../job-cursor.ts';
import { JOB_AT, JobKey, KEY_END, type NameIndex } from '../job-key.ts';
import { NumberRow } from '../number-row.ts';
import { writeUintOrNil } from '../queue-answers.ts';
import { Head } from '../queue-head.ts';

export const Run = {
  /** When a program last set the schedule. */
  setMs: 0,
  /** 0: the schedule stays even if nobody takes its jobs. */
  maxIdleMs: 1,
  /** The last job that it added, and the time for which it did. */
  jobId: 2,
  dueMs: 3,
  /** When the last attempt of its jobs ended, and how: an index in `RUN_OUTCOMES` plus 1. */
  endedMs: 4,
  outcome: 5,
  /** Attempts that have failed since the last one that succeeded. */
  failures: 6,
} as const;

/** What is recorded about schedules from the level `debounce` on, by their `JobKey`. */
export class ScheduleRuns {
  readonly map: KeyedMap;
  readonly #row = new NumberRow();
  readonly #ids: NameIndex;
  readonly #key = new JobKey();

  constructor(map: KeyedMap, ids: NameIndex) {
    this.map = map;
    this.#ids = ids;
  }

  /** Opens the row of a schedule to change it. A schedule from an earlier level gets one now. */
  open({ bytes }: JobKey): NumberRow {
    if (!this.map.touch(bytes, JOB_AT, KEY_END)) this.map.set(bytes, JOB_AT, KEY_END, bytes, 0, 0);
    return this.#row.open(this.map);
  }

  /** Finds the row of a schedule, only to read it. */
  find({ bytes }: JobKey): NumberRow | null {
    return this.map.find(bytes, JOB_AT, KEY_END) ? this.#row.open(this.map) : null;
  }

  /** Whether a schedule may have added this job, so that its body must be read for the methods below. */
  mayHaveAdded(job: JobCursor): boolean {
    return job.isKeyed && this.map.count > 0 && job.queue.get(Head.schedules) > 0;
  }

  /** Returns the time for which a schedule has added this job; null if none has. */
  dueMsOf(job: JobCursor): number | null {
    return this.#findFor(job)?.get(Run.dueMs) ?? null;
  }

  /** Records the end of an attempt, if a schedule has added the job. */
  recordEnd(job: JobCursor, outcome: (typeof RUN_OUTCOMES)[number], nowMs: number): void {
    if (this.#findFor(job) === null) return;
    const run = this.open(this.#key);
    run.set(Run.endedMs, nowMs);
    run.set(Run.outcome, RUN_OUTCOMES.indexOf(outcome) + 1);
    if (outcome !== 'cancelled') run.set(Run.failures, outcome === 'done' ? 0 : run.get(Run.failures) + 1);
  }

  /** Writes the four elements `lastDueMs?, lastEndedMs?, lastOutcome?, failures`. */
  write(key: JobKey, out: ByteWriter): void {
    const run = this.find(key);
    const get = (field: number): number => run?.get(field) ?? 0;
    writeUintOrNil(out, get(Run.dueMs) || null);
    writeUintOrNil(out, get(Run.endedMs) || null);
    if (get(Run.outcome) === 0) writeNil(out);
    else writeText(out, RUN_OUTCOMES[get(Run.outcome) - 1]!);
    writeUint(out, get(Run.failures));
  }

  /** The key of a schedule's job is the name of the schedule, but a push may have used that key too. */
  #findFor(job: JobCursor): NumberRow | null {
    if (!this.mayHaveAdded(job)) return null;
    const key = this.#key;
    key.queue = job.key.queue;
    key.id = this.#ids.idOf(key.queue, job.prefix);
    const run = this.find(key);
    return run?.get(Run.jobId) === job.key.id ? run : null;
  }
}
