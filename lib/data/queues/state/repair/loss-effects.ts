import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import type { JobStore } from '../job-store.ts';
import { QUEUE_BYTES } from './loss.ts';

const MAX_NAMED = 20;

/**
 * Describes what an operator must check after the discard of a range, besides lost jobs; null if there is
 * nothing.
 */
export function effectOfLoss(jobs: JobStore, range: LostRange): string | null {
  const { tables } = jobs;
  const map = jobs.store.maps[range.owner]!;
  if (map === tables.queues)
    return 'the queues with these names keep their jobs, lose their settings, and are paused';
  const paused = 'these queues may lose limits, and are then paused';
  const effect = new Map<KeyedMap, string>([
    [tables.rules, paused],
    [tables.groups, paused],
    [tables.queueRuns, 'these queues may lose their maxRuns, and are paused'],
    [tables.jobRuns, 'jobs of these queues may lose their maxRuns, so the queues are paused'],
    [
      tables.pausedGroups,
      'these queues are paused if they have groups, since it is not known which groups were paused',
    ],
    [
      tables.policies,
      'these queues may lose their jitter setting and their retention limits for failed jobs',
    ],
    [tables.schedules, 'set the schedules of these queues again'],
    [tables.results, 'these queues may lose results'],
  ]).get(map);
  if (effect === undefined) return null;
  const names = queuesIn(jobs, range);
  return `${effect}: ${names.slice(0, MAX_NAMED).join(', ')}${names.length > MAX_NAMED ? ', …' : ''}`;
}

function queuesIn(jobs: JobStore, { key, before }: LostRange): string[] {
  const cursor = jobs.names.cursor({ from: key.subarray(0, QUEUE_BYTES), before: before ?? undefined });
  const job = jobs.cursor();
  const names: string[] = [];
  while (names.length <= MAX_NAMED && cursor.next()) {
    const stored = new ByteWriter(64);
    cursor.entry.copyValue(stored);
    const name = Buffer.from(stored.take());
    // Not `findQueue`, which would read the lost limits.
    const isPaused = jobs.queues.find(name) && job.queue.open(jobs.queues.entry).isPaused;
    names.push(JSON.stringify(name.toString()) + (isPaused ? ' (paused already)' : ''));
  }
  return names;
}
