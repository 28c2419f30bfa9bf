/*
 * What the store in `lib/extensions/bullmq/client` and the part say to each other. Commands stay in logs, so nothing here may change its
 * meaning. The messages that every job needs are arrays, because property names would cost more than the values.
 */

/** The number with which all commands and queries of the part begin. */
export const BULL_OP = 130;

/** The levels of the part, which are the versions of its rules (docs/internals/parts.md, "Levels"). */
export const BullLevel = {
  /** Work of any size is done in bounded steps: batches, staged calls, pages and long ids. It also corrects some rules. */
  boundedSteps: 2,
  /** `retryJobs` and `promoteJobs` respect priorities, as they do on Redis with BullMQ 6.9.14. */
  requeueByPriority: 4,
  /** `remove` can require a state, and a restore's pause differs from an operator's. */
  conditions: 5,
} as const;

/** A setting of a queue that is paused until `cordwood resume`. Any other pause or resume removes it. */
export const PAUSED_UNTIL_RESUME = 'pausedUntilResume';

/** The times for which a worker or a reader of events is listed, and the interval of its reports to the leader. */
export const Listing = { briefMs: 60_000, longMs: 86_400_000, reportMs: 10_000 } as const;

/**
 * Most bytes of `<prefix>:<queue>`, and of a `<prefix>:<queue>:<id>` that is stored as it is. A parent's key and its child's
 * must fit into one key of a collection.
 */
export const MAX_JOB_KEY_BYTES = 500;

/** The ordered lists of a queue, by BullMQ's names. Each job is in one; `repeat` has the schedulers. */
export const LISTS = [
  'wait',
  'prioritized',
  'delayed',
  'active',
  'completed',
  'failed',
  'waiting-children',
  'repeat',
] as const;

/** Positions in `LISTS`. */
export const List = {
  wait: 0,
  prioritized: 1,
  delayed: 2,
  active: 3,
  completed: 4,
  failed: 5,
  waitingChildren: 6,
  schedulers: 7,
} as const;
export type List = (typeof List)[keyof typeof List];

/** Why a command did nothing. The numbers are those of BullMQ's `ErrorCode`. */
export const Refusal = {
  noJob: -1,
  noLock: -2,
  wrongState: -3,
  pendingChildren: -4,
  noParent: -5,
  otherLock: -6,
  otherParent: -7,
  scheduled: -8,
  failedChildren: -9,
  idTaken: -10,
  slotsTaken: -11,
} as const;
export type Refusal = (typeof Refusal)[keyof typeof Refusal];

/** The state of a child as its parent sees it, by BullMQ's names. The letters are parts of keys. */
export const Standing = { unprocessed: 'u', processed: 'p', ignored: 'i', failed: 'f' } as const;
export type Standing = (typeof Standing)[keyof typeof Standing];

/** A job's parent, and what the job's failure does to it, by BullMQ's names. */
export interface Parent {
  readonly id: string;
  readonly queueKey: string;
  /** Fails the parent. */
  readonly fpof?: boolean | undefined;
  /** Continues the parent at once. */
  readonly cpof?: boolean | undefined;
  /** The parent ignores this child. */
  readonly idof?: boolean | undefined;
  /** The parent forgets this child. */
  readonly rdof?: boolean | undefined;
}

export interface Deduplication {
  readonly id: string;
  readonly ttl?: number | undefined;
  readonly extend?: boolean | undefined;
  readonly replace?: boolean | undefined;
  readonly reschedule?: boolean | undefined;
  readonly keepLastIfActive?: boolean | undefined;
}

/** Those options of a job that the rules look at. */
export interface Placement {
  readonly delay?: number | undefined;
  readonly priority?: number | undefined;
  readonly lifo?: boolean | undefined;
  readonly awaitsChildren?: boolean | undefined;
  readonly parent?: Parent | undefined;
  readonly scheduler?: string | undefined;
  readonly deduplication?: Deduplication | undefined;
}

/** `data` and `options` are JSON. Without an id, the queue's counter gives one. */
export type NewJob = readonly [
  id: string | null,
  name: string,
  data: string,
  options: string,
  timestamp: number,
  placement: Placement | null,
];

/** The optional fields of a job. */
export interface JobDetails {
  parent?: Parent | undefined;
  /** Whether a child was ever linked to it. */
  isParent?: true | undefined;
  scheduler?: string | undefined;
  deduplicationId?: string | undefined;
  /** JSON. */
  progress?: string | undefined;
  failedReason?: string | undefined;
  /** JSON. */
  stacktrace?: string | undefined;
  /** The reason with which the worker that takes this job must fail it. */
  deferredFailure?: string | undefined;
  stalls?: number | undefined;
  /** The last check for stalled jobs found it active, and its lock was not extended since. */
  isSuspect?: true | undefined;
  processedBy?: string | undefined;
  /** Children of its flow are still to be added. */
  lacksChildren?: true | undefined;
  /** Sets its links and logs apart from those of an earlier job with its id, which are still being deleted. */
  generation?: number | undefined;
  /** The number of its first line of log, and of the next one. */
  logs?: readonly [first: number, end: number] | undefined;
}

/** A job as clients get it. Times are 0 before they are reached. */
export type StoredJob = readonly [
  id: string,
  name: string,
  data: string,
  options: string,
  timestamp: number,
  delay: number,
  priority: number,
  attemptsStarted: number,
  attemptsMade: number,
  processedOn: number,
  finishedOn: number,
  returnValue: string | null,
  details: Readonly<JobDetails> | null,
];

/** Who takes a job. The token `'0'` means that it gets no lock. */
export type JobConsumer = readonly [
  token: string,
  lockMs: number,
  name: string | null,
  limitMax: number | null,
  limitMs: number | null,
];

/** Why there is no job to take: for how long the rate limit lasts, and when the next delayed job is due; 0 for neither. */
export type NoJob = readonly [limitedMs: number, delayedUntil: number];

/** What is kept of an attempt that failed. */
export type Failure = readonly [reason: string | null, stacktrace: string | null];

/** How many finished jobs are kept (negative: all), for how long, and how many of the older ones are removed at once. */
export type Retention = readonly [count: number, ageMs: number | null, atOnce: number];

/** What a scheduler does. `data` and `options` are JSON. */
export interface SchedulerSettings {
  readonly name: string;
  readonly pattern?: string | undefined;
  readonly tz?: string | undefined;
  readonly every?: number | undefined;
  readonly offset?: number | undefined;
  readonly limit?: number | undefined;
  readonly startDate?: number | undefined;
  readonly endDate?: number | undefined;
  readonly data: string;
  readonly options: string;
}

export interface Scheduler extends SchedulerSettings {
  /** When its next job is due. */
  readonly next: number;
  readonly iterations: number;
}

/** The next job of a scheduler. Its `options` lack `jobId` and `delay`, which the part decides. */
export interface Iteration {
  /** Null with `every`, where the part computes it. */
  readonly dueMs: number | null;
  readonly options: string;
  readonly offset: number;
  readonly priority: number;
  readonly lifo: boolean;
}

/** An event's name, its job, and then alternating names and values of further fields. */
export type QueueEvent = readonly [event: string, jobId: string | null, ...fields: (string | number)[]];

/** The id of an event, `<ms>-<number>`. */
export type EventId = readonly [ms: number, number: number];

/** Events of one command as a JSON list of `QueueEvent`, with the id of the last one. */
export type EventRun = readonly [...last: EventId, events: string];

/** What an idle worker needs to know about a queue. `revision` is that of the queue's last change. */
export type Outlook = readonly [revision: number, hasJob: boolean, delayedUntil: number];

/** Jobs of a flow with their queues, parents before their children. */
export type FlowJobs = readonly (readonly [queue: string, job: NewJob])[];

/** A piece of a flow, and the keys of those of its jobs and their parents that get more children in later pieces. */
export type FlowPiece = readonly [jobs: FlowJobs, unfinished: readonly string[]];

/** Most jobs that one command or tick adds, moves or removes. The node does nothing else meanwhile. */
export const PAGE_JOBS = 1000;

/** Most entries that one command deletes besides jobs, or that one query returns. */
export const PAGE_ENTRIES = 5000;

/** The answer of `remove` if the job is gone, and its descendants are still being removed. */
export const STILL_REMOVING = 2;

/** A page of a command that visits a list, with the key after which the next one begins; null after the last. */
export interface Progress<Result> {
  readonly result: Result;
  readonly after: string | null;
}

/** The part of a range that a query has left out. The query `more` continues with it. */
export type Rest = readonly [
  table: 'lists' | 'children' | 'logs',
  prefix: string,
  after: string,
  count: number,
  reverse: boolean,
];

/** A job of another store: its list, the time by which that is sorted, and for how long it has its deduplication id. */
export type ImportedJob = readonly [job: StoredJob, list: List, sortMs: number, claimMs: number | null];

/** The commands that can be in a `batch`. */
export const BATCHED_NAMES = ['add', 'complete', 'fail', 'log', 'postpone', 'retry', 'setProgress'] as const;
export type Batched = (typeof BATCHED_NAMES)[number];

/** The commands that can be larger than a request, and then come in pieces. */
// prettier-ignore
export const STAGED_NAMES = [
  'add', 'addFlow', 'complete', 'importChildren', 'importJobs', 'importLogs', 'importScheduler', 'publish', 'setData',
  'setProgress', 'setScheduler', 'stageFlow',
] as const;
export type Staged = (typeof STAGED_NAMES)[number];

export const CALL_PIECE_BYTES: number = 1 << 20;
/** A node does nothing else while it runs such a call, and a job with its errors must fit into a frame between nodes. */
export const MAX_CALL_BYTES: number = 12 << 20;
