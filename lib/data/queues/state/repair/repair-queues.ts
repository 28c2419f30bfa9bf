import { ByteWriter, getU64 } from '../../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { NOTHING } from '../attempts/job-record.ts';
import { NO_NOTES } from '../job-extras.ts';
import { JOB_AT, KEY_END, textOf } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { Head, Pause, QueueHead, Stat } from '../queue-head.ts';
import type { Schedules } from '../schedules/schedules.ts';
import type { JobMoves } from '../job-moves.ts';
import { keyOf, Loss, prefixOf } from './loss.ts';
import { evict, repairJobs } from './repair-jobs.ts';
import { repairGroups } from './repair-groups.ts';
import { repairTimers, timersOf } from './repair-timers.ts';

/**
 * Discards lost keys, and makes the remaining data consistent again. A job is removed only if its own entry
 * is among the keys: counts, timers and indexes are derived from the jobs, and are rebuilt. A queue that has
 * lost settings is paused, because it would otherwise run without its limits.
 */
export function discardAndRepair(
  jobs: JobStore,
  { moves, schedules }: { readonly moves: JobMoves; readonly schedules: Schedules },
  lost: readonly LostRange[],
): void {
  const { store, tables } = jobs;
  const ranges = lost.filter((range) => !emptyNotes(jobs, range));
  store.discard(ranges);
  const loss = new Loss(store.maps, ranges);
  repairList(jobs, loss);
  const isHit = (queue: number): boolean =>
    loss.maps.some((map) => map !== tables.takes && (!jobs.isByQueue(map) || loss.touches(map, queue)));
  const queues = [...numbersIn(tables.names)].filter(isHit);
  const timers = timersOf(jobs, queues);
  const job = jobs.cursor();
  for (const queue of queues) {
    job.key.queue = queue;
    evict(jobs, job);
    const found = repairJobs(jobs, job, loss);
    const rates = repairTimers(jobs, job, schedules, found, timers.get(queue)!);
    const isWhole = repairGroups(jobs, job, found, rates);
    const lacksMaxRuns = loss.touches(tables.queueRuns, queue) || loss.touches(tables.jobRuns, queue);
    if (!isWhole || lacksMaxRuns || (job.queue.hasRules && loss.touches(tables.pausedGroups, queue)))
      job.queue.setStat(Stat.pause, Pause.plain);
    // `moves.retry` updates counts, timers and groups, so it must run after they have been repaired.
    for (const id of found.stranded) {
      job.key.id = id;
      jobs.readAny(job);
      moves.retry(job, moves.leaderMs);
    }
  }
  recountTakes(jobs);
}

/**
 * If a range covers only the lost notes of one job, empties them and returns true. The entry stays, because
 * its head has the job's group.
 */
function emptyNotes({ extras, store }: JobStore, { owner, key, before }: LostRange): boolean {
  const isValue = before !== null && before.length === key.length + 1 && key.length === KEY_END - JOB_AT;
  if (store.maps[owner] !== extras || !isValue) return false;
  if (extras.find(key)) extras.set(key, 0, key.length, NO_NOTES, 0, NO_NOTES.length);
  return true;
}

/**
 * Repairs the list of queues. `queues` maps each name to a head with the queue's number, and `names` maps the
 * number back to the name, so each map can be rebuilt from the other. Jobs whose queue is lost from both are
 * kept in a queue named `lost-NUMBER`.
 */
function repairList(jobs: JobStore, loss: Loss): void {
  const { queues, names, dropped } = jobs;
  const head = new QueueHead();
  for (const cursor = queues.cursor(); cursor.next();) {
    const [name, number] = [keyOf(cursor.entry), prefixOf(head.open(cursor.entry).get(Head.number))];
    if (loss.hasKey(names, number)) names.set(number, 0, number.length, name, 0, name.length);
  }
  const lacksHeads = loss.maps.includes(queues);
  const used = jobs.store.maps.filter((map) => jobs.isByQueue(map) && map !== dropped);
  for (const queue of [...new Set(used.flatMap((map) => [...numbersIn(map)]))].sort((a, b) => a - b)) {
    const [number, stored] = [prefixOf(queue), new ByteWriter(64)];
    if (dropped.find(number)) continue;
    const isNamed = names.get(stored, number);
    let name = isNamed ? stored.take() : Buffer.from(`lost-${queue}`);
    if (isNamed && queues.find(name)) continue;
    if (!isNamed && !(lacksHeads && loss.hasKey(names, number))) {
      dropped.set(number, 0, number.length, NOTHING, 0, 0);
      continue;
    }
    while (queues.find(name)) name = Buffer.concat([name, Buffer.from('-')]);
    const job = jobs.cursor();
    jobs.createQueue(job, textOf(name), queue);
    job.queue.setStat(Stat.pause, Pause.plain);
  }
}

/** Yields the numbers of the queues that have entries in a map. */
function* numbersIn(map: KeyedMap): Generator<number> {
  for (let queue = 0; ; queue++) {
    const cursor = map.cursor({ from: prefixOf(queue) });
    if (!cursor.next()) return;
    yield (queue = cursor.entry.page.getUint32(cursor.entry.keyAt));
  }
}

function recountTakes(jobs: JobStore): void {
  const byToken = new Map<number, number>();
  for (const cursor = jobs.tables.taken.cursor(); cursor.next();) {
    const token = getU64(cursor.entry.page, cursor.entry.headAt + 10);
    byToken.set(token, (byToken.get(token) ?? 0) + 1);
  }
  jobs.takes.recount(byToken);
  jobs.holders.recount(byToken);
}
