import type { JobCursor } from '../job-cursor.ts';
import { State } from '../queue-head.ts';
import { type Attempt, type History, NOTHING, type Outcome, shortReason, withLines } from './job-record.ts';
import type { Takes } from './takes.ts';

/** Keeps the attempts in the records of jobs. A running attempt is stored only once it has logged something. */
export class AttemptLog {
  readonly #takes: Takes;

  constructor(takes: Takes) {
    this.#takes = takes;
  }

  /** Returns the history of a job that was read. If a worker has the job, the last attempt is the running one. */
  read(job: JobCursor): History {
    const history = job.record.read();
    if (job.state !== State.taken || job.holdsPlace || history.attempts.at(-1)?.outcome === 'running')
      return history;
    const { takenMs: startedMs = job.leaseBeganMs, worker = NOTHING } = this.#takes.find(job.token) ?? {};
    history.attempts.push({
      outcome: 'running',
      startedMs,
      endedMs: 0,
      worker,
      reason: NOTHING,
      log: NOTHING,
    });
    return history;
  }

  addLines(job: JobCursor, lines: Uint8Array): void {
    job.editRecord().write(this.#changed(job, ({ log }) => ({ log: withLines(log, lines) })));
  }

  /**
   * Ends the running attempt. If the job's lease has ended already, the worker's late report updates that
   * attempt.
   */
  end(job: JobCursor, outcome: Outcome, nowMs: number, reason: Uint8Array = NOTHING): void {
    job.editRecord().write(this.ended(job, outcome, nowMs, reason));
  }

  /** Returns the history that `end` would store. */
  ended(job: JobCursor, outcome: Outcome, nowMs: number, reason: Uint8Array = NOTHING): History {
    return this.#changed(job, () => ({ outcome, endedMs: nowMs, reason: shortReason(reason) }));
  }

  /** Returns the outcome of the last attempt that is stored. */
  lastOutcome(job: JobCursor): Outcome | undefined {
    return job.hasRecord ? job.record.read().attempts.at(-1)?.outcome : undefined;
  }

  #changed(job: JobCursor, change: (last: Attempt) => Partial<Attempt>): History {
    const history = this.read(job);
    const last = history.attempts.pop();
    // A lease that ended before attempts were recorded has none.
    if (last !== undefined) history.attempts.push({ ...last, ...change(last) });
    return history;
  }
}
