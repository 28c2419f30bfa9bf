import { createHash } from 'node:crypto';
import { PREFETCH_GROUP } from '../../../bytes/paging/prefetch.ts';
import type {
  ByteCollection,
  Collection,
  EntryRange,
  KeyBytes,
} from '../../../machine/defined/collection.ts';
import type { ApplyMeta } from '../../../machine/state-machine.ts';
import {
  BullLevel,
  type FlowPiece,
  List,
  type NewJob,
  PAGE_ENTRIES,
  PAGE_JOBS,
  type Scheduler,
  type StoredJob,
} from './calls.ts';
import type { SkippedContents } from './damage/skipped-contents.ts';
import {
  decodeQueue,
  encodeQueue,
  eventPrefix,
  jobKey,
  lastEventKey,
  listKey,
  listPrefix,
  numberedKey,
  numberIn,
  queueKey,
  storeRun,
} from './encoding.ts';
import {
  isKeyPart,
  JobRecord,
  type JobContent,
  type JobRow,
  keyPart,
  QueueRecord,
  sortable,
  SORTABLE_LENGTH,
  text,
} from './records.ts';

/** How many jobs have ended, when the last point was made, and how many had ended then. */
export type Metrics = readonly [count: number, pointMs: number, pointCount: number];

/** The collections, and their keys. `·` is a zero byte, and numbers are `sortable`. */
export interface Tables {
  /** queue: see `encodeQueue` */
  readonly queues: ByteCollection<readonly number[]>;
  /** queue */
  readonly settings: Collection<readonly (readonly [name: string, value: string])[]>;
  /** job, or its `numberedKey` */
  readonly jobs: ByteCollection<JobRow>;
  /** keyed like `jobs` */
  readonly contents: ByteCollection<JobContent>;
  /** list queue · place: the id of a job or scheduler */
  readonly lists: ByteCollection<string>;
  /** shelf standing child: the child's result, why it failed, or when */
  readonly children: Collection<string>;
  /** shelf number */
  readonly logs: Collection<string>;
  /** queue · ms number: the JSON of an `EventRun` */
  readonly events: ByteCollection<string>;
  /** queue · list */
  readonly metrics: Collection<Metrics>;
  /** queue · list: jobs that ended in each minute, newest first */
  readonly points: Collection<readonly number[]>;
  /** queue · id */
  readonly schedulers: Collection<Scheduler>;
  /**
   * What is to be added later. queue · deduplication id: the job that follows when the active one ends. · flow · number:
   * a piece of a large flow or call
   */
  readonly successors: Collection<NewJob | FlowPiece | Uint8Array>;
  /** kind queue · name: a text that may expire automatically, at `endMs` unless that is 0 */
  readonly leases: Collection<readonly [text: string, endMs: number]>;
  /** endMs lease */
  readonly leaseEnds: ByteCollection<true>;
  /**
   * `eventMs`: a time after that of all events of obliterated queues. `leaderMs`: when the leader began. `generation`: the
   * last that a job has got
   */
  readonly general: Collection<number>;
}

/** Kinds of leases. At the end of the last four, `tick` has work to do. */
export const Lease = {
  /** The job that has a deduplication id. */
  deduplication: 'd',
  /** The name of a worker or of a reader of events. */
  client: 'c',
  /** The shelf of a job that is gone, with a `Sweep`. */
  sweep: 's',
  /** A parent whose last child was purged, with its key. */
  purge: 'p',
  /** A queue whose events are too large. */
  events: 'e',
  /** A flow or a call that comes in pieces. */
  flow: 'f',
} as const;

/** Which children of a job that is gone are still to be removed. */
export type Sweep = 'none' | 'unprocessed' | 'all';

/** Events of a queue beyond this many characters are trimmed, however few they are: each may hold a job's result. */
export const MAX_EVENT_SIZE: number = 8 << 20;

/** Returns what an entry of events counts towards that size. Small ones are bounded by their number, and trimmed unread. */
export function sizeOfRun(characters: number): number {
  return characters > 256 ? characters : 0;
}

/** Events in one entry. Each entry is read and trimmed whole. */
const MAX_RUN = 128;
/** This many events beyond the maximum are kept, and trimmed together when there are twice as many. */
const SPARE_EVENTS = 100;
/** Each needs a page of two tables. */
const PREFETCHED_JOBS = PREFETCH_GROUP / 2;

/**
 * The state as one command or query sees it. Each queue and job is decoded once, so that all rules change the same
 * object, and encoded once by `save`.
 */
export class Store {
  readonly tables: Tables;
  /** The cluster's clock, which ends locks, rate limits and leases. Times of jobs come from their callers' clocks. */
  readonly nowMs: number;
  /** The version of the rules in force. See `bull-part.ts`. */
  readonly rules: number;
  /** See `MachineContext.idFloor`. */
  readonly idFloor: number;
  /** How many more entries this command may delete. What is left over is for later ticks. */
  budget: number;
  /** Set for a command that runs without lost values. */
  skipped: SkippedContents | null = null;
  /** Set only in the private state that a restore replays. */
  onFate: ((job: JobRecord, fate: 'added' | 'removed' | 'restored') => void) | null = null;
  readonly #revision: number;
  /** The queues that were looked at. */
  readonly queues: QueueRecord[] = [];
  /** The same by name, without the first. Most commands have no other. */
  #otherQueues: Map<string, QueueRecord> | null = null;
  /** The jobs whose keys begin with the name of the first queue, by the rest of the key; and the others, by key. */
  readonly #jobs = new Map<string, JobRecord>();
  #otherJobs: Map<string, JobRecord> | null = null;
  /**
   * The erased jobs. Their contents are deleted last, without being read, so that a lost content keeps no
   * other job from ending.
   */
  #erased: JobRecord[] | null = null;

  constructor(tables: Tables, { timeMs, revision = 0 }: ApplyMeta, rules: number, idFloor = 0) {
    this.idFloor = idFloor;
    this.tables = tables;
    this.nowMs = timeMs;
    this.rules = rules;
    this.budget = rules >= 2 ? PAGE_ENTRIES : Infinity;
    this.#revision = revision;
  }

  /** Returns what stands for an id or a job's key in the keys of collections: itself, or a hash if it does not fit there. */
  slotOf(name: string): string {
    if (this.rules < BullLevel.boundedSteps || isKeyPart(name)) return name;
    return `\0#${createHash('sha256').update(name).digest('base64')}`;
  }

  /** Returns an id or a job's key that a client has sent, if it can be stored. */
  checked(given: unknown): string {
    return this.rules < BullLevel.boundedSteps ? keyPart(given) : text(given);
  }

  /** Whether as many jobs were looked at as one command should. */
  get isPageFull(): boolean {
    return this.#jobs.size + (this.#otherJobs?.size ?? 0) >= PAGE_JOBS;
  }

  /** Returns a queue; an empty one if there is none. */
  queue(name: string): QueueRecord {
    const { queues } = this;
    const known = queues.length > 0 && queues[0]!.name === name ? queues[0] : this.#otherQueues?.get(name);
    if (known !== undefined) return known;
    const queue = this.#readQueue(name);
    if (queues.push(queue) > 1) (this.#otherQueues ??= new Map()).set(name, queue);
    return queue;
  }

  #readQueue(name: string): QueueRecord {
    const queue = new QueueRecord(name);
    const row = this.tables.queues.getEncoded(queueKey(name));
    if (row !== undefined) decodeQueue(row, queue);
    // Readers of an obliterated queue continue after the last id that they saw, also within the same millisecond.
    else queue.eventMs = this.tables.general.get('eventMs') ?? 0;
    if (queue.lastId < this.idFloor) queue.lastId = this.idFloor;
    return queue;
  }

  job(queue: QueueRecord, id: string): JobRecord | undefined {
    const key = `${queue.name}:${id}`;
    if (queue !== this.queues[0] || jobKey(queue, id) === null) return this.jobAt(key);
    const known = this.#jobs.get(id);
    if (known !== undefined) return known.state === null ? undefined : known;
    const numbered = this.#numberedRow(queue.name, id);
    const row = numbered ?? this.tables.jobs.get(jobKey(queue, id)!);
    // The job `b:c` of the queue `a` has the same key as the job `c` of the queue `a:b`.
    if (row?.[0] !== queue.name.length)
      return id.includes(':') || row !== undefined ? this.jobAt(key) : undefined;
    const job = JobRecord.fromRow(queue, id, key, key, row);
    job.isNumbered = numbered !== undefined;
    this.#jobs.set(id, job);
    return job;
  }

  jobAt(key: string | null): JobRecord | undefined {
    if (key === null) return undefined;
    const [jobs, name] = this.#placeOf(key);
    const known = jobs.get(name);
    if (known !== undefined) return known.state === null ? undefined : known;
    const slot = this.slotOf(key);
    const colon = key.lastIndexOf(':');
    const numbered =
      slot === key && colon >= 0 ? this.#numberedRow(key.slice(0, colon), key.slice(colon + 1)) : undefined;
    const row = numbered ?? this.tables.jobs.get(slot);
    if (row === undefined) return undefined;
    const job = JobRecord.fromRow(this.queue(key.slice(0, row[0])), key.slice(row[0] + 1), key, slot, row);
    job.isNumbered = numbered !== undefined;
    this.#keep(job);
    return job;
  }

  /** Jobs that were made under the first rules keep their keys, whatever their ids are. */
  #numberedRow(name: string, id: string): JobRow | undefined {
    const key = this.rules >= BullLevel.boundedSteps ? numberedKey(name, id) : null;
    return key === null ? undefined : this.tables.jobs.get(key);
  }

  #placeOf(key: string): [jobs: Map<string, JobRecord>, name: string] {
    const first = this.queues[0]?.name;
    return first !== undefined && key[first.length] === ':' && key.startsWith(first)
      ? [this.#jobs, key.slice(first.length + 1)]
      : [(this.#otherJobs ??= new Map()), key];
  }

  #keep(job: JobRecord): void {
    const [jobs, name] = job.queue === this.queues[0] ? [this.#jobs, job.id] : this.#placeOf(job.key);
    jobs.set(name, job);
  }

  /** Makes a job, which the caller must `put` into a list. */
  create(queue: QueueRecord, id: string, name: unknown, data: unknown, options: unknown): JobRecord {
    const key = `${queue.name}:${id}`;
    const job = new JobRecord(
      queue,
      id,
      key,
      jobKey(queue, id) === null ? this.slotOf(this.checked(key)) : key,
    );
    job.isNumbered =
      this.rules >= BullLevel.boundedSteps && job.slot === key && numberedKey(queue.name, id) !== null;
    if (this.#erased !== null) {
      const [known, at] = this.#placeOf(key);
      if (known.has(at)) this.#deleteContents();
    }
    this.#keep(job);
    this.tables.contents.set(slotKey(job), [text(name), text(data), text(options)]);
    return job;
  }

  /** Moves a job to a place in a list. Only this and `erase` change lists of jobs, so each job is in exactly one. */
  put(job: JobRecord, list: List, place: string): void {
    this.#unlist(job);
    this.list(job.queue, list, place, job.id);
    job.state = list;
    job.place = place;
    job.isChanged = true;
  }

  /**
   * Deletes a job with its logs and its links to children. Later ticks delete those that exceed the budget, and remove the
   * children that `sweep` names.
   */
  erase(job: JobRecord, sweep: Sweep = 'none'): void {
    const { jobs, logs, children } = this.tables;
    this.onFate?.(job, 'removed');
    this.#unlist(job);
    jobs.delete(slotKey(job));
    (this.#erased ??= []).push(job);
    const { isParent, logs: lines } = job.details ?? {};
    if (!isParent && lines === undefined) return;
    const range = { prefix: job.shelf };
    const isDone = lines === undefined || this.deleteRange(logs, range);
    if (isDone && (!isParent || (sweep === 'none' && this.deleteRange(children, range)))) return;
    this.setLease(sweepPrefix(job.slot) + job.shelf, sweep, Math.max(this.nowMs, 1));
  }

  /** Call it before a job gets a link or a line of log. Returns its shelf, which no earlier job with its id still uses. */
  openShelf(job: JobRecord): string {
    const { leases, general } = this.tables;
    const { isParent, logs, generation } = job.details ?? {};
    if (
      (isParent ?? logs ?? generation) === undefined &&
      leases.first({ prefix: sweepPrefix(job.slot) }) !== undefined
    ) {
      const next = (general.get('generation') ?? 0) + 1;
      general.set('generation', next);
      job.note({ generation: next });
    }
    return job.shelf;
  }

  /** Deletes entries as far as the budget goes. Returns whether none is left. */
  deleteRange(table: Pick<Collection<unknown>, 'keys' | 'delete'>, range: EntryRange): boolean {
    const keys = firstOf(table.keys(range), Math.max(this.budget, 0) + 1);
    const isAll = keys.length <= Math.max(this.budget, 0);
    if (!isAll) keys.pop();
    for (const key of keys) table.delete(key);
    this.budget -= keys.length;
    return isAll;
  }

  /**
   * Returns the token of a job's lock; null if it has none, or the lock has ended. Workers cannot extend
   * their locks while there is no leader, so each lock's duration restarts when a new leader takes over.
   * Otherwise their jobs would run twice.
   */
  holder(job: JobRecord): string | null {
    if (job.token === null || this.nowMs < job.lockEndMs) return job.token;
    const leaderMs = this.tables.general.get('leaderMs') ?? -Infinity;
    return this.nowMs < leaderMs + job.lockMs ? job.token : null;
  }

  #unlist(job: JobRecord): void {
    if (job.state === null) return;
    if (job.state === List.active) job.lock(null, 0, 0);
    this.unlist(job.queue, job.state, job.place);
    job.state = null;
  }

  list(queue: QueueRecord, list: List, place: string, id: string): void {
    this.tables.lists.set(listKey(queue, list, place), id);
    queue.counts[list]!++;
    queue.isChanged = true;
  }

  unlist(queue: QueueRecord, list: List, place: string): void {
    this.tables.lists.delete(listKey(queue, list, place));
    queue.counts[list]!--;
    queue.isChanged = true;
  }

  /** Returns the first job of a list. */
  first(queue: QueueRecord, list: List): JobRecord | undefined {
    if (queue.count(list) === 0) return undefined;
    return this.job(queue, this.tables.lists.firstValue(listKey(queue, list, ''))!);
  }

  /** How often the node has read from its page files. No answer may depend on it. */
  get reads(): number {
    return this.tables.jobs.pager?.reads ?? 0;
  }

  /** Loads the first jobs of a list. With ids that a program has chosen, each has pages of its own. */
  prefetch(queue: QueueRecord, list: List): void {
    const { jobs, contents, lists } = this.tables;
    const next = firstOf(lists.entries({ prefix: listPrefix(queue, list) }), PREFETCHED_JOBS);
    jobs.pager?.prefetch(() => {
      for (const [, id] of next) {
        const numbered = this.rules >= BullLevel.boundedSteps ? numberedKey(queue.name, id) : null;
        if (numbered !== null) for (const table of [jobs, contents]) table.prefetch(numbered);
        const key = jobKey(queue, id) ?? this.slotOf(`${queue.name}:${id}`);
        for (const table of [jobs, contents]) table.prefetch(key);
      }
    });
  }

  /** Returns the time by which the first job of a list is sorted; null if there is none. */
  firstMs(queue: QueueRecord, list: List): number | null {
    if (queue.count(list) === 0) return null;
    const prefix = listKey(queue, list, '');
    return numberIn(this.tables.lists.firstKey(prefix)!, prefix);
  }

  /** Returns up to `limit` jobs of a list. `untilMs` leaves out those that are sorted by a later time. */
  jobs(
    queue: QueueRecord,
    list: List,
    limit: number,
    { untilMs, after, reverse }: JobRange = {},
  ): JobRecord[] {
    const jobs: JobRecord[] = [];
    if (queue.count(list) === 0) return jobs;
    const prefix = listPrefix(queue, list);
    const before = untilMs === undefined ? undefined : prefix + sortable(untilMs + 1);
    for (const [, id] of this.tables.lists.entries({
      prefix,
      after: after && prefix + after,
      before,
      reverse,
    })) {
      if (jobs.length >= limit) break;
      jobs.push(this.job(queue, id)!);
    }
    return jobs;
  }

  /** Returns a job as clients get it. */
  show(job: JobRecord, content?: JobContent): StoredJob {
    const [name, data, options] = content ?? this.tables.contents.get(slotKey(job))!;
    const { id, timestamp, delay, priority, attemptsStarted, attemptsMade, processedOn, finishedOn } = job;
    // prettier-ignore
    return [
      id, name, data, options, timestamp, delay, priority, attemptsStarted, attemptsMade, processedOn, finishedOn,
      job.returnValue, job.details,
    ];
  }

  /** Returns a lease that has not ended. */
  lease(key: string): readonly [text: string, endMs: number] | undefined {
    const lease = this.tables.leases.get(key);
    return lease === undefined || (lease[1] !== 0 && lease[1] <= this.nowMs) ? undefined : lease;
  }

  setLease(key: string, text: string, endMs: number): void {
    this.endLease(key);
    this.tables.leases.set(key, [text, endMs]);
    if (endMs !== 0) this.tables.leaseEnds.set(sortable(endMs) + key, true);
  }

  endLease(key: string): void {
    const lease = this.tables.leases.get(key);
    if (lease === undefined) return;
    this.tables.leases.delete(key);
    if (lease[1] !== 0) this.tables.leaseEnds.delete(sortable(lease[1]) + key);
  }

  /** Leaves the last `keep` of the stored events, but removes at most `most`. Returns how many it has removed. */
  trimEvents(queue: QueueRecord, keep: number, most: number): number {
    const { events } = this.tables;
    const trimmed = Math.min(Math.max(queue.events - keep - queue.trimmedEvents, 0), most);
    queue.trimmedEvents += trimmed;
    queue.isChanged = true;
    const prefix = eventPrefix(queue);
    for (let key; (key = events.firstKey(prefix)) !== undefined; events.delete(key)) {
      if (numberIn(key, prefix, SORTABLE_LENGTH) > queue.trimmedEvents) break;
      if (queue.eventSize > 0)
        queue.eventSize = Math.max(queue.eventSize - sizeOfRun(events.get(key)!.length), 0);
    }
    return trimmed;
  }

  /** Stores the events of this command, and trims old ones if there are many more than `keep`. */
  saveEvents(queue: QueueRecord, keep: number): void {
    const { news } = queue;
    if (news.length === 0) return;
    queue.eventMs = Math.max(queue.eventMs, this.nowMs);
    for (let at = 0; at < news.length; at += MAX_RUN) {
      const run = news.length > MAX_RUN ? news.slice(at, at + MAX_RUN) : news;
      queue.events += run.length;
      const characters = storeRun(this.tables.events, lastEventKey(queue), run);
      if (this.rules >= BullLevel.boundedSteps) queue.eventSize += sizeOfRun(characters);
    }
    const most = this.rules >= BullLevel.boundedSteps ? news.length + PAGE_ENTRIES : Infinity;
    queue.news = [];
    if (queue.events - queue.trimmedEvents >= keep + 2 * SPARE_EVENTS)
      this.trimEvents(queue, keep + SPARE_EVENTS, most);
    if (queue.eventSize > MAX_EVENT_SIZE && !this.tables.leases.has(Lease.events + queue.name))
      this.setLease(Lease.events + queue.name, '', this.nowMs + 1);
  }

  /** Deletes what is known of a queue besides its lists. */
  forget(queue: QueueRecord): void {
    const { queues, settings, events, metrics, points, successors, general } = this.tables;
    const prefix = `${queue.name}\0`;
    for (const table of [events, metrics, points, successors])
      for (const key of table.keys({ prefix })) table.delete(key);
    settings.delete(queue.name);
    queues.delete(queue.name);
    general.set('eventMs', Math.max(general.get('eventMs') ?? 0, queue.eventMs + 1));
    const rest = (this.queues[this.queues.indexOf(queue)] = this.#readQueue(queue.name));
    this.#otherQueues?.set(queue.name, rest);
    rest.counts.splice(0, Infinity, ...queue.counts);
    rest.isChanged = rest.counts.some((count) => count > 0);
  }

  /** Stores all that has changed. */
  save(): void {
    this.#saveJobs(this.#jobs);
    if (this.#otherJobs !== null) this.#saveJobs(this.#otherJobs);
    for (const queue of this.queues) {
      if (!queue.isChanged) continue;
      this.saveEvents(queue, queue.maxEvents);
      queue.revision = this.#revision;
      this.tables.queues.setEncoded(queueKey(queue.name), encodeQueue(queue), 0);
    }
    if (this.#erased !== null) this.tables.contents.atCommit(() => this.#deleteContents());
  }

  #deleteContents(): void {
    for (const job of this.#erased ?? []) this.tables.contents.delete(slotKey(job));
    this.#erased = null;
  }

  #saveJobs(jobs: Map<string, JobRecord>): void {
    for (const job of jobs.values())
      if (job.isChanged && job.state !== null) this.tables.jobs.set(slotKey(job), job.toRow(job.state));
  }
}

/** Returns the key of a job's row and content. */
export function slotKey({ queue, id, isNumbered, slot }: JobRecord): KeyBytes | string {
  return (isNumbered ? numberedKey(queue.name, id) : jobKey(queue, id)) ?? slot;
}

interface JobRange {
  readonly untilMs?: number | undefined;
  /** A place in the list. */
  readonly after?: string | undefined;
  readonly reverse?: boolean | undefined;
}

/** Returns what the leases for sweeping the shelves of a job begin with. */
export function sweepPrefix(slot: string): string {
  return `${Lease.sweep}${slot}\0`;
}

export function firstOf<T>(items: Iterable<T>, count: number): T[] {
  const found: T[] = [];
  if (count > 0) for (const item of items) if (found.push(item) >= count) break;
  return found;
}
