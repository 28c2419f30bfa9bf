import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { ID_AT, JOB_AT, type JobKey } from './job-key.ts';
import { NumberRow } from './number-row.ts';

/** The numbers in the third head of a queue. Settings that are 0 do not apply. */
export const Policy = {
  jitterPercent: 0,
  maxFailed: 1,
  keepFailedMs: 2,
  /** See `FailedBounds`: the first id that it has not put in order yet, and the time of its timer plus 1. */
  orderedTo: 3,
  timerMs: 4,
} as const;

/** The settings that are kept in the third head, in the order in which they are sent. */
export const POLICY_SETTINGS = ['jitterPercent', 'maxFailed', 'keepFailedMs'] as const;

/** The third heads, by the numbers of their queues. A queue has one once it was given one of these settings. */
export class QueuePolicies {
  readonly #map: KeyedMap;

  constructor(map: KeyedMap) {
    this.#map = map;
  }

  /** Returns the head of the queue in `key`, only to read it; null if it has none. */
  find({ bytes }: JobKey): NumberRow | null {
    const map = this.#map;
    return map.count > 0 && map.find(bytes, JOB_AT, ID_AT) ? new NumberRow().open(map) : null;
  }

  /** Returns it to change it, and creates it if there is none. */
  open({ bytes }: JobKey): NumberRow {
    const map = this.#map;
    if (!map.touch(bytes, JOB_AT, ID_AT)) map.set(bytes, JOB_AT, ID_AT, bytes, 0, 0);
    return new NumberRow().open(map);
  }
}
