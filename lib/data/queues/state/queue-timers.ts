import { DueTimes } from '../../../machine/shared/due-times.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { JOB_IDS_END, JobKey } from './job-key.ts';

/** What happens when a timer is due. */
export const Timer = {
  /** The lease of a taken job ends. */
  lease: 0,
  /** A delayed job begins to wait. */
  delay: 1,
  /** The result of a job is removed. */
  result: 2,
  /** A schedule adds its next job. */
  schedule: 3,
  /** Attempts no longer count towards the rate of their queue. */
  queueRate: 4,
  /** The same for a group. */
  groupRate: 5,
  /** The next groups are adjusted to changed settings. */
  review: 6,
  /** Nothing: its queue was dropped. */
  dropped: 7,
  /** A worker has not confirmed the notice of a failed job. */
  notice: 8,
  /** Failed jobs are beyond the bounds of their queue. */
  bounds: 9,
} as const;
export type Timer = (typeof Timer)[keyof typeof Timer];

/** The timers that belong to a whole queue have ids that no job or group has. */
const QUEUE_RATE_ID = JOB_IDS_END;
const REVIEW_ID = JOB_IDS_END + 1;
const BOUNDS_ID = 2 ** 48 - 1;

/**
 * The timers of all queues, by time and `JobKey`. Their kind is not stored: it follows from the range of the id, and for
 * a job from its state, in each of which it has at most one timer. `JobStore.openTimer` tells it.
 */
export class QueueTimers extends DueTimes {
  readonly #key = new JobKey();

  constructor(map: KeyedMap, keyedAlike: readonly KeyedMap[]) {
    super(map, 'u48', keyedAlike);
  }

  /** Returns the key of a queue's own timer. It is valid until the next call. */
  keyOf(kind: typeof Timer.queueRate | typeof Timer.review | typeof Timer.bounds, queue: number): JobKey {
    this.#key.queue = queue;
    this.#key.id = kind === Timer.review ? REVIEW_ID : kind === Timer.bounds ? BOUNDS_ID : QUEUE_RATE_ID;
    return this.#key;
  }
}

/** Returns the kind of a timer that belongs to a queue or a group; null for one of a job or a schedule. */
export function kindOfRuleTimer(id: number): Timer | null {
  if (id < JOB_IDS_END) return null;
  if (id === QUEUE_RATE_ID) return Timer.queueRate;
  if (id === BOUNDS_ID) return Timer.bounds;
  return id === REVIEW_ID ? Timer.review : Timer.groupRate;
}
