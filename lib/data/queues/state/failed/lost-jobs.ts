import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { unlessLost } from '../../../../bytes/paging/bad-pages.ts';
import { quoted } from '../../../../bytes/paging/pool-content.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import type { JobTables } from '../job-tables.ts';
import { STATES } from '../queue-head.ts';

/** What each map holds, in words for an operator. */
const CONTENTS: Readonly<Record<keyof JobTables, string>> = {
  queues: 'the list of queues',
  names: 'the names of queues',
  waiting: 'the waiting jobs',
  delayed: 'the delayed jobs',
  taken: 'the taken jobs',
  failed: 'the failed jobs',
  keys: 'the index of job keys and schedule names',
  timers: 'the timers of jobs and schedules',
  schedules: 'the schedules',
  dropped: 'the list of dropped queues',
  ranked: 'the waiting jobs with a group or a priority',
  results: 'the results of jobs',
  extras: 'the groups and options of jobs',
  rules: 'the limits of queues',
  groups: 'the counts and limits of job groups',
  groupIds: 'the names of job groups',
  turns: 'the order in which job groups take turns',
  ranks: 'the order of the jobs within their groups',
  successors: 'the index of debounced jobs',
  cancelled: 'the list of cancelled jobs',
  runs: 'the last runs of schedules',
  takes: 'the records of who has taken jobs',
  records: 'the histories of jobs',
  pausedGroups: 'the list of paused job groups',
  policies: 'the settings of queues',
  formerNames: 'the index of the keys of failed jobs',
  retryable: 'the index of failed jobs that can be retried',
  keyWaiters: 'the index of jobs that wait for their keys',
  unreported: 'the list of failed jobs that wait for onFailed',
  claimed: 'the list of failed jobs that onFailed is working on',
  failedOrder: 'the order of the failed jobs',
  jobRuns: 'the counts and limits of the runs of jobs',
  queueRuns: 'the limits of queues on runs',
  returning: 'the list of jobs that keep coming back',
};

/** See `LossHandling.nameKeys`. The names of the queues may be lost, too. */
export function nameOfPlace(jobs: JobStore, range: LostRange, isValue: boolean): string {
  const map = jobs.store.maps[range.owner]!;
  const [, content] = Object.entries(CONTENTS).find(
    ([name]) => jobs.tables[name as keyof JobTables] === map,
  )!;
  const name = unlessLost(() =>
    isValue ? nameOfJob(jobs, map, range.key) : nameOfJobs(jobs, range, content),
  );
  if (typeof name === 'string') return name;
  if (!isValue && range.key.length === 0 && range.before === null) return content;
  // The key is included so that the operator can tell two pages of the map apart.
  return `a part of ${content}, at ${range.key.length === 0 ? 'the start' : quoted(range.key)}`;
}

/** Names the job, result or schedule that has this key. Returns null for anything else, and if its queue has been dropped. */
function nameOfJob(jobs: JobStore, map: KeyedMap, stored: Uint8Array): string | null {
  const isJob = map === jobs.ranked || STATES.some((state) => jobs.mapOf(state) === map);
  const isNote = map === jobs.extras || map === jobs.tables.records;
  if (
    (!isJob && !isNote && map !== jobs.results && map !== jobs.schedules) ||
    stored.length !== KEY_END - JOB_AT
  )
    return null;
  const [key, name] = [new JobKey(), new ByteWriter(64)];
  key.bytes.set(stored, JOB_AT);
  if (!jobs.names.get(name, key.bytes, JOB_AT, ID_AT)) return null;
  const queue = JSON.stringify(name.buffer.subarray(0, name.position).toString());
  if (map === jobs.schedules) return `a schedule of the queue ${queue}`;
  return `${isJob ? '' : isNote ? 'the history of ' : 'the result of '}job ${key.id} in the queue ${queue}`;
}

/** Names the jobs at both ends of a page's key range. Returns null if the map's keys do not identify jobs. */
function nameOfJobs(jobs: JobStore, { owner, key, before }: LostRange, content: string): string | null {
  const { waiting, ranked, delayed, taken, failed, results, extras, records } = jobs.tables;
  if (![waiting, ranked, delayed, taken, failed, results, extras, records].includes(jobs.store.maps[owner]!))
    return null;
  const from = key.length === 0 ? 'the first one of all queues' : nameOfBound(jobs, key);
  return `${content} from ${from} up to ${before === null ? 'the last one of all queues' : nameOfBound(jobs, before)}`;
}

/** A page boundary may be a truncated key, so it is padded with zeros. */
function nameOfBound(jobs: JobStore, bound: Uint8Array): string {
  const [key, name] = [new JobKey(), new ByteWriter(64)];
  key.bytes.set(bound.subarray(0, KEY_END - JOB_AT), JOB_AT);
  const isNamed = jobs.names.get(name, key.bytes, JOB_AT, ID_AT);
  const queue = isNamed ? `the queue ${JSON.stringify(name.take().toString())}` : `queue number ${key.queue}`;
  return key.id === 0 ? `the start of ${queue}` : `job ${key.id} in ${queue}`;
}
