import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { isInRange } from '../../../../bytes/keyed/discard.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { Head } from '../queue-head.ts';

/**
 * Reads a damaged place, and therefore throws, if it holds waiting jobs of the cursor's queue. Which take
 * reaches those jobs depends on groups, priorities and the takes in flight, so all takes are rejected.
 */
export function readIfWaiting({ store, tables }: JobStore, { key, queue }: JobCursor, place: Place): void {
  const map = store.maps[place.owner];
  if (map !== tables.waiting && (map !== tables.ranked || !queue.hasRules)) return;
  key.id = map === tables.waiting ? queue.get(Head.first) : 0;
  const first = key.bytes.subarray(JOB_AT, KEY_END);
  const isOfQueue = key.bytes.subarray(JOB_AT, ID_AT).equals(place.key.subarray(0, ID_AT - JOB_AT));
  if (place.span !== null) {
    if (isOfQueue) map.get(new ByteWriter(), place.key, 0, place.key.length);
  } else if (queue.ready > 0 && (isInRange(place, first) || (isOfQueue && first.compare(place.key) < 0)))
    map.find(place.key, 0, place.key.length);
}
