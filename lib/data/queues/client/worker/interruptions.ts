import { QueueLevel } from '../../levels.ts';
import { leastPauseMs } from '../../limits.ts';
import { isOfWholeCluster } from '../failure.ts';

/**
 * A handler that is too slow for its lease, its lock or its transaction would be tried forever, so further lapses are its
 * fault.
 */
const FREE_LAPSES = 3;
/** If trouble of the whole cluster has stopped this many different jobs in a row, the next ones will not fare better. */
const JOBS_IN_VAIN = 100;
const LONGEST_REST_MS = 5000;
const MAX_REMEMBERED = 10_000;

/** What one worker remembers of the runs that were broken off, by the ids of their jobs. */
export class Interruptions {
  readonly #lapses = new Map<number, number>();
  readonly #postponed = new Map<number, number>();
  /** The jobs that trouble of the whole cluster has stopped since the last success. */
  readonly #inVain = new Set<number>();

  /** Notes a run that was stopped by an outage or by its own slowness. Returns whether it still costs no attempt. */
  excusesLapse(id: number): boolean {
    return countIn(this.#lapses, id) <= FREE_LAPSES;
  }

  noteSuccess(): void {
    if (this.#inVain.size > 0) this.#inVain.clear();
  }

  /**
   * Notes a postponed run. Returns the job's pause, for levels at which the cluster chooses none, and how long the slot
   * rests. As a rule it does not, because other jobs would wait. But it must not run a whole backlog in vain while the
   * cluster is full, and earlier levels may hand the job out again at once.
   */
  postpone(id: number, error: unknown, level: number): { readonly delayMs: number; readonly restMs: number } {
    const inVain = this.#inVain;
    const delayMs = leastPauseMs(countIn(this.#postponed, id));
    if (isOfWholeCluster(error) && inVain.size < MAX_REMEMBERED) inVain.add(id);
    const ofBacklog = inVain.size > JOBS_IN_VAIN ? leastPauseMs(inVain.size - JOBS_IN_VAIN) : 0;
    const ofJob = level < QueueLevel.runs ? delayMs / 2 : 0;
    return { delayMs, restMs: Math.min(Math.max(ofBacklog, ofJob), LONGEST_REST_MS) };
  }
}

function countIn(counts: Map<number, number>, id: number): number {
  const count = (counts.get(id) ?? 0) + 1;
  if (counts.set(id, count).size > MAX_REMEMBERED) counts.delete(counts.keys().next().value!);
  return count;
}
