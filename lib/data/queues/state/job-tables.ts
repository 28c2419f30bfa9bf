import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import type { KeyedStore } from '../../../bytes/keyed/keyed-store.ts';
import { QueueLevel } from '../levels.ts';
import { Note } from './attempts/job-record.ts';
import { JobRuns, QueueRuns } from './attempts/run-counts.ts';
import { TAKE_HEAD_BYTES } from './attempts/takes.ts';
import { CLAIM_BYTES, NOTICE_BYTES } from './failed/failure-notices.ts';
import { Group, Rule } from './groups/group-cursor.ts';
import { EXTRAS_HEAD_BYTES } from './job-extras.ts';
import { rowBytes } from './number-row.ts';
import { QUEUE_HEAD_BYTES } from './queue-head.ts';
import { Policy } from './queue-policies.ts';
import { Run } from './schedules/schedule-runs.ts';

/**
 * The head of a job. Each state stores only as much of its beginning as it needs:
 * ```
 * | tries u16 | time u64 | token u64 | leaseMs u32 |
 * ```
 */
const TRIES_BYTES = 2;
const TIME_BYTES = 10;
const LEASE_BYTES = 22;

type Section =
  | 'queues'
  | 'names'
  | 'waiting'
  | 'delayed'
  | 'taken'
  | 'failed'
  | 'keys'
  | 'timers'
  | 'schedules'
  | 'dropped'
  | 'ranked'
  | 'results'
  | 'extras'
  | 'rules'
  | 'groups'
  | 'groupIds'
  | 'turns'
  | 'ranks'
  | 'successors'
  | 'cancelled'
  | 'runs'
  | 'takes'
  | 'records'
  | 'pausedGroups'
  | 'policies'
  | 'formerNames'
  | 'retryable'
  | 'keyWaiters'
  | 'unreported'
  | 'claimed'
  | 'failedOrder'
  | 'jobRuns'
  | 'queueRuns'
  | 'returning';

/**
 * The sections of a snapshot, in their order, each with the size of its heads and the level that added it. This list is the
 * format: add to its end, and change nothing else. Unless a section says otherwise, its keys are `JobKey`s.
 */
const SECTIONS: readonly (readonly [name: Section, headBytes: number, since: number])[] = [
  /** By name: the head of each queue. */
  ['queues', QUEUE_HEAD_BYTES, QueueLevel.first],
  /** By number: the names of the queues. */
  ['names', 0, QueueLevel.first],
  ['waiting', TRIES_BYTES, QueueLevel.first],
  ['delayed', TIME_BYTES, QueueLevel.first],
  ['taken', LEASE_BYTES, QueueLevel.first],
  ['failed', TIME_BYTES, QueueLevel.first],
  /** Two `NameIndex`es: of jobs by key, and of schedules. */
  ['keys', 0, QueueLevel.first],
  ['timers', 0, QueueLevel.first],
  ['schedules', 8, QueueLevel.first],
  ['dropped', 0, QueueLevel.first],

  ['ranked', TRIES_BYTES, QueueLevel.groups],
  ['results', TIME_BYTES, QueueLevel.groups],
  ['extras', EXTRAS_HEAD_BYTES, QueueLevel.groups],
  /** These five belong to `JobGroups`. */
  ['rules', rowBytes(Rule), QueueLevel.groups],
  ['groups', rowBytes(Group), QueueLevel.groups],
  ['groupIds', 0, QueueLevel.groups],
  ['turns', 0, QueueLevel.groups],
  ['ranks', 0, QueueLevel.groups],

  ['successors', 0, QueueLevel.debounce],
  ['cancelled', 0, QueueLevel.debounce],
  ['runs', rowBytes(Run), QueueLevel.debounce],

  /** By token. */
  ['takes', TAKE_HEAD_BYTES, QueueLevel.attempts],
  ['records', rowBytes(Note), QueueLevel.attempts],
  ['pausedGroups', 0, QueueLevel.attempts],
  ['policies', rowBytes(Policy), QueueLevel.attempts],
  /** These three belong to `FormerKeys`. */
  ['formerNames', 0, QueueLevel.attempts],
  ['retryable', 0, QueueLevel.attempts],
  ['keyWaiters', 0, QueueLevel.attempts],
  /** These two belong to `FailureNotices`. */
  ['unreported', NOTICE_BYTES, QueueLevel.attempts],
  ['claimed', CLAIM_BYTES, QueueLevel.attempts],
  /** See `FailedBounds`. */
  ['failedOrder', 0, QueueLevel.attempts],

  /** These three belong to `RunCounts`. The second is by the number of a queue. */
  ['jobRuns', rowBytes(JobRuns), QueueLevel.runs],
  ['queueRuns', rowBytes(QueueRuns), QueueLevel.runs],
  ['returning', 0, QueueLevel.runs],
];

export type JobTables = Readonly<Record<Section, KeyedMap>>;

/** Creates all maps in an empty store. */
export function createTables(store: KeyedStore): JobTables {
  return Object.fromEntries(SECTIONS.map(([name, headBytes]) => [name, store.map(headBytes)])) as JobTables;
}

/** Returns the maps in which a timer looks up its own `JobKey`. */
export function timedMapsOf(tables: JobTables): KeyedMap[] {
  const { waiting, ranked, delayed, taken, failed, results, extras, records, schedules, runs } = tables;
  return [waiting, ranked, delayed, taken, failed, results, extras, records, schedules, runs, tables.jobRuns];
}

/** Returns how many sections the snapshots of a level have. The later ones are empty until then. */
export function sectionsAt(level: number): number {
  return SECTIONS.filter(([, , since]) => since <= level).length;
}
