import { ByteWriter, getU64 } from '../../../../../protocol/byte-writer.ts';
import type { KeyedEntry } from '../../../../bytes/keyed/keyed-entry.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import { NOTHING } from '../attempts/job-record.ts';
import { readRank } from '../groups/job-groups.ts';
import type { JobCursor } from '../job-cursor.ts';
import { JOB_AT, KEY_END } from '../job-key.ts';
import { isKeyedEntry, type JobStore } from '../job-store.ts';
import { Head, State } from '../queue-head.ts';
import { HELD_MS } from '../successors.ts';
import { entriesOf, idIn, idOf, Ids, type Loss, prune, QUEUE_BYTES } from './loss.ts';

const OWN_MAPS = ['waiting', 'ranked', 'delayed', 'taken', 'failed', 'results', 'schedules'] as const;

/** The IDs that a queue still has in each map after a discard. */
export interface Found extends Record<(typeof OWN_MAPS)[number] | 'claimed', Ids> {
  /** Jobs with a group or a priority that are not in the order of their group. */
  readonly unranked: Iterable<number>;
  /** Jobs that wait for another job, or for that job's key, although that job is gone. */
  readonly stranded: Iterable<number>;
}

/**
 * Removes all references to lost jobs of the cursor's queue, and rebuilds the lost index entries of its
 * remaining jobs.
 */
export function repairJobs(jobs: JobStore, job: JobCursor, loss: Loss): Found {
  const { tables } = jobs;
  const { key } = job;
  const { queue } = key;
  const own = Object.fromEntries(OWN_MAPS.map((name) => [name, Ids.of(tables[name], queue)])) as Record<
    (typeof OWN_MAPS)[number],
    Ids
  >;
  const { ranked, delayed, taken, failed, results, schedules } = own;
  const isOpen = (id: number): boolean =>
    own.waiting.has(id) || ranked.has(id) || delayed.has(id) || taken.has(id);
  const isJob = (id: number): boolean => isOpen(id) || failed.has(id);
  const read = (id: number): boolean => {
    key.id = id;
    return jobs.readAny(job) || jobs.readResult(job);
  };

  const extras = prune(tables.extras, queue, isJob);
  const records = prune(tables.records, queue, (id) => isJob(id) || results.has(id));
  const cancelled = prune(tables.cancelled, queue, (id) => taken.has(id));
  const counted = prune(tables.jobRuns, queue, isJob);
  prune(tables.returning, queue, (id) => counted.has(id));
  const lackExtras = [records, cancelled, counted].flatMap((ids) => [...ids.without(extras).filter(isJob)]);
  for (const id of new Set(lackExtras)) {
    read(id);
    job.extras.isCancelled = cancelled.has(id);
    job.extras.write();
  }
  const ranks = prune(tables.ranks, queue, (id, entry) => {
    if (!ranked.has(id) || extras.has(id)) return ranked.has(id);
    // The job's extras are lost, but its rank also holds the group and the priority.
    const rank = readRank(entry);
    read(id);
    Object.assign(job.extras, rank).write();
    return true;
  });
  const unranked = ranked.without(ranks).filter((id) => {
    read(id);
    if (!job.extras.isRanked) makePlain(jobs, job);
    return job.extras.isRanked;
  });
  if (loss.touches(tables.cancelled, queue))
    for (const id of taken.all)
      if (read(id) && job.extras.isCancelled) tables.cancelled.set(key.bytes, JOB_AT, KEY_END, NOTHING, 0, 0);

  const isNamed = (id: number, { page, keyAt }: KeyedEntry): boolean =>
    page.getUint8(keyAt + QUEUE_BYTES) === 0 ? isOpen(id) : schedules.has(id);
  repairNames(jobs, job, prune(tables.keys, queue, isNamed, idIn), schedules);
  prune(tables.runs, queue, (id) => schedules.has(id));
  prune(tables.formerNames, queue, (id) => records.has(id));
  prune(tables.retryable, queue, (id) => records.has(id));
  const waiters = prune(tables.keyWaiters, queue, (id) => records.has(id));
  if (loss.touches(tables.formerNames, queue) || loss.touches(tables.retryable, queue))
    for (const id of records.all) {
      if (read(id)) jobs.formerKeys.relist(job, (map, lost) => loss.hasKey(map, lost));
      evict(jobs, job);
    }
  prune(tables.unreported, queue, (id) => failed.has(id));
  const claimed = prune(tables.claimed, queue, (id) => failed.has(id));
  const paired = repairPairs(jobs, job, own);

  const stranded: number[] = [];
  const lacksHolders = OWN_MAPS.some((name) => loss.touches(tables[name], queue));
  for (const entry of entriesOf(tables.delayed, queue)) {
    const id = idOf(entry);
    const isHeld = getU64(entry.page, entry.headAt + 2) === HELD_MS;
    if (isHeld && !paired.has(id) && (lacksHolders || !waiters.has(id))) stranded.push(id);
  }

  const counts = [
    [State.waiting, own.waiting.all.length + ranked.all.length],
    [State.delayed, delayed.all.length],
    [State.taken, taken.all.length],
    [State.failed, failed.all.length],
  ] as const;
  for (const [state, count] of counts) job.queue.addCount(state, count - job.queue.count(state));
  job.queue.set(Head.first, 0);
  job.queue.set(Head.schedules, schedules.all.length);
  return { ...own, claimed, unranked, stranded };
}

/**
 * Lets the pager evict the pages that have been looked up, which would otherwise stay in memory until the
 * discard ends. Then reopens the cursor's queue.
 */
export function evict(jobs: JobStore, job: JobCursor): void {
  jobs.store.pool.pager?.maintain();
  jobs.openQueueOf(job);
}

/** Moves a waiting job whose group and priority are lost to those that have neither. */
function makePlain({ tables: { ranked, waiting } }: JobStore, { key: { bytes } }: JobCursor): void {
  const body = new ByteWriter(256);
  ranked.get(body, bytes, JOB_AT, KEY_END);
  const tries = ranked.entry.page.getUint16(ranked.entry.headAt);
  ranked.delete(bytes, JOB_AT, KEY_END);
  waiting.set(bytes, JOB_AT, KEY_END, body.buffer, 0, body.position);
  waiting.entry.page.setUint16(waiting.entry.headAt, tries);
}

/**
 * Restores the index entries of keyed jobs and schedules that are not among the `named`. Their bodies begin
 * with the key or name.
 */
function repairNames(jobs: JobStore, { key }: JobCursor, named: Ids, schedules: Ids): void {
  const { tables } = jobs;
  for (const map of [tables.waiting, tables.ranked, tables.delayed, tables.taken, tables.schedules])
    for (const entry of entriesOf(map, key.queue)) {
      key.id = idOf(entry);
      const isSchedule = schedules.has(key.id);
      if (named.has(key.id) || !(isSchedule || isKeyedEntry(entry))) continue;
      const body = new ByteWriter(256);
      entry.copyValue(body);
      const name = { bytes: body.buffer, start: 1, end: 1 + body.buffer[0]! };
      (isSchedule ? jobs.scheduleIds : jobs.keys).set(name, key);
    }
}

/**
 * Dissolves each pair of a taken job and its successor that has lost a job, and restores the lost links of
 * the others. Returns the jobs of the remaining pairs.
 */
function repairPairs(
  { successors }: JobStore,
  { key }: JobCursor,
  { delayed, taken }: Record<'delayed' | 'taken', Ids>,
): Ids {
  const pairs: [number, number][] = [];
  prune(successors.map, key.queue, (id, { page, headAt }) => {
    const other = get48(page, headAt);
    const isWhole = taken.has(id) ? delayed.has(other) : delayed.has(id) && taken.has(other);
    if (isWhole) pairs.push([id, other]);
    return isWhole;
  });
  for (const [id, other] of pairs) {
    key.id = id;
    successors.link(key, other);
  }
  return new Ids(pairs.flat());
}
