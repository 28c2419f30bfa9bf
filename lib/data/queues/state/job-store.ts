import { ByteWriter, getU64, setU64 } from '../../../../protocol/byte-writer.ts';
import { QueueLevel } from '../levels.ts';
import { MAX_TRIES } from '../limits.ts';
import { QueueOp } from '../operations.ts';
import type { KeyedEntry } from '../../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { KeyedStore } from '../../../bytes/keyed/keyed-store.ts';
import { topicOfNumber, type Topics } from '../../../machine/topics.ts';
import { AttemptLog } from './attempts/attempt-log.ts';
import { type Holders, JobHolders } from './attempts/job-holders.ts';
import { Note, NOTHING } from './attempts/job-record.ts';
import { RunCounts } from './attempts/run-counts.ts';
import { Takes } from './attempts/takes.ts';
import { FailedBounds } from './failed/failed-bounds.ts';
import { FailureNotices } from './failed/failure-notices.ts';
import { FormerKeys } from './failed/former-keys.ts';
import { type GroupCursor, Rule } from './groups/group-cursor.ts';
import { JobGroups, readyOf } from './groups/job-groups.ts';
import { cleared, JobCursor } from './job-cursor.ts';
import { createTables, type JobTables, sectionsAt, timedMapsOf } from './job-tables.ts';
import { LostBodies } from './repair/lost-bodies.ts';
import { QueuePolicies } from './queue-policies.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END, NameIndex, type Text } from './job-key.ts';
import { DEFAULTS, Head, QueueHead, Stat, State, STATES, STATS_BYTES } from './queue-head.ts';
import { kindOfRuleTimer, QueueTimers, Timer } from './queue-timers.ts';
import { ScheduleRuns } from './schedules/schedule-runs.ts';
import { Successors } from './successors.ts';

/** A mark in the `tries` of a job's head (`job-tables.ts`): the job has a key. `JobCursor` describes the body. */
const KEYED = 0x8000;
/** The same mark in a result, see `JobCursor.isResultLost`. */
const LOST = 0x8000;
/** Below the level `debounce`, the limit for the size of all jobs and queues. It affects results, so it must never change. */
const MAX_BYTES: number = 4 * 1024 ** 3;
const NO_STATS = new Uint8Array(STATS_BYTES);
/** Size of a job in addition to its value. */
export const JOB_BYTES = 64;
const CLEANED_AT_ONCE = 2000;
/** The other maps from which a dropped queue is removed, in this order. Timers that are left find their queue gone. */
const WITHOUT_TIMERS = [
  'keys',
  'ranked',
  'extras',
  'rules',
  'groups',
  'groupIds',
  'turns',
  'ranks',
  'successors',
  'cancelled',
  'runs',
  'records',
  'pausedGroups',
  'policies',
  'formerNames',
  'retryable',
  'keyWaiters',
  'unreported',
  'claimed',
  'failedOrder',
  'jobRuns',
  'queueRuns',
  'returning',
] as const;
/**
 * The topic of all clients that wait for a failure notice. If they used their queue's topic, a push would
 * wake them instead of a worker.
 */
export const TOPIC_OF_NOTICES: number = topicOfNumber(0, QueueOp.failed);

/**
 * The jobs of all queues, by state. Callers point a `JobCursor` to a queue and read a job into it. `add` and `move` then
 * keep everything in step that depends on the job's state: counts, timer, key, group and rank.
 */
export class JobStore {
  /** The level of the queues that is in force. */
  level: number = QueueLevel.first;
  /** The last queue number that was assigned. */
  lastQueue = 0;
  /** Is told of each queue that is opened to be changed, and of each job; null without a node. */
  topics: Topics | null = null;
  /** Set only in the private state that a restore replays. The listener must not change the store. */
  onFate: ((job: JobCursor, fate: 'finished' | 'removed' | 'replaced' | 'restored') => void) | null = null;
  /** Like `onFate`, for a job that is pushed, and before that for the schedule that pushes it. */
  onPush: ((job: JobCursor, key: Text | null, what: 'job' | 'schedule') => void) | null = null;
  readonly holders: JobHolders = new JobHolders();

  readonly store: KeyedStore = new KeyedStore();
  readonly tables: JobTables = createTables(this.store);
  /** By name: the head of each queue. */
  readonly queues: KeyedMap = this.tables.queues;
  /** By number: the names of the queues. */
  readonly names: KeyedMap = this.tables.names;
  readonly #waiting = this.tables.waiting;
  readonly #delayed = this.tables.delayed;
  readonly #taken = this.tables.taken;
  readonly #failed = this.tables.failed;
  /** The ids of jobs with keys. */
  readonly keys: NameIndex = new NameIndex(this.tables.keys);
  readonly scheduleIds: NameIndex = new NameIndex(this.tables.keys, 1);
  readonly timers: QueueTimers = new QueueTimers(this.tables.timers, timedMapsOf(this.tables));
  /** By `JobKey`: | name | rule | value |, as received. The head is the time of the next job. */
  readonly schedules: KeyedMap = this.tables.schedules;
  /** Numbers of dropped queues whose jobs have not all been removed yet. */
  readonly dropped: KeyedMap = this.tables.dropped;
  /** Waiting jobs that have a group or a priority. They are kept apart, so that the first plain job is found at once. */
  readonly ranked: KeyedMap = this.tables.ranked;
  /** By `JobKey`: the results of jobs that are done. The time in the head is when the result is removed. */
  readonly results: KeyedMap = this.tables.results;
  /** By `JobKey`: see `JobExtras`. */
  readonly extras: KeyedMap = this.tables.extras;
  readonly groups: JobGroups = new JobGroups(this.tables, this.timers);
  readonly successors: Successors = new Successors(this.tables.successors);
  /** By `JobKey`: the cancelled jobs that workers still have. */
  readonly cancelled: KeyedMap = this.tables.cancelled;
  readonly runs: ScheduleRuns = new ScheduleRuns(this.tables.runs, this.scheduleIds);
  readonly takes: Takes = new Takes(this.tables.takes);
  readonly attempts: AttemptLog = new AttemptLog(this.takes);
  readonly runCounts: RunCounts = new RunCounts(this.tables);
  readonly policies: QueuePolicies = new QueuePolicies(this.tables.policies);
  readonly formerKeys: FormerKeys = new FormerKeys(this.tables);
  readonly notices: FailureNotices = new FailureNotices(this.tables, this.timers);
  readonly bounds: FailedBounds = new FailedBounds(this.tables, this.policies, this.timers);
  readonly lostBodies: LostBodies = new LostBodies(this.keys);
  /** Buffer in which bodies are assembled. */
  readonly #scratch = new ByteWriter(4096);

  /** Number of maps that may have entries. */
  get usedMaps(): number {
    return sectionsAt(this.level);
  }

  /** Size of everything in the store. */
  get bytes(): number {
    return this.store.maps.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  hasRoomFor(bytes: number): boolean {
    if (this.level >= QueueLevel.debounce) return true;
    // The allocated size is an upper bound, and is much cheaper to read than the sum over all maps.
    return this.store.allocatedBytes + bytes <= MAX_BYTES || this.bytes + bytes <= MAX_BYTES;
  }

  /** Cursors that share a `queue` point to jobs of the same queue. */
  cursor(queue: QueueHead = new QueueHead()): JobCursor {
    return new JobCursor(this.tables, queue);
  }

  /** Returns the map of a state. For waiting jobs there is also `ranked`. */
  mapOf(state: State): KeyedMap {
    if (state === State.waiting) return this.#waiting;
    if (state === State.taken) return this.#taken;
    return state === State.delayed ? this.#delayed : this.#failed;
  }

  /** Whether the keys of a map begin with the number of a queue. */
  isByQueue(map: KeyedMap): boolean {
    return map !== this.queues && map !== this.tables.timers && map !== this.tables.takes;
  }

  /** Points the cursor to the queue with a name, to change it. Returns false if there is none. */
  openQueue(job: JobCursor, { bytes, start, end }: Text): boolean {
    const { key, queue } = job;
    this.topics?.touch(bytes, start, end);
    if (!this.queues.touch(bytes, start, end)) return false;
    key.queue = queue.open(this.queues.entry).get(Head.number);
    if (!queue.hasStats && this.level >= QueueLevel.debounce) {
      this.queues.set(bytes, start, end, NO_STATS, 0, STATS_BYTES);
      queue.open(this.queues.entry);
    }
    if (queue.hasRules) this.groups.openRules(job);
    return true;
  }

  /** Same as `openQueue`, for the queue whose number is in `job.key`. Returns false if it was dropped. */
  openQueueOf(job: JobCursor): boolean {
    const name = cleared(this.#scratch);
    if (!this.names.get(name, job.key.bytes, JOB_AT, ID_AT)) return false;
    return this.openQueue(job, { bytes: name.buffer, start: 0, end: name.position });
  }

  /** Wakes those who wait for the result or the progress of a job. */
  touchJob({ id }: JobKey): void {
    this.topics?.touchTopic(topicOfJob(id));
  }

  /** Adds the notice that a job has failed permanently, and wakes those who wait for one. */
  addNotice({ key }: JobCursor): void {
    this.notices.add(key);
    this.topics?.touchTopic(TOPIC_OF_NOTICES);
  }

  /** Same as `openQueue`, only to read. */
  findQueue(job: JobCursor, { bytes, start, end }: Text): boolean {
    const { key, queue } = job;
    if (!this.queues.find(bytes, start, end)) return false;
    key.queue = queue.open(this.queues.entry).get(Head.number);
    if (queue.hasRules) this.groups.findRules(job);
    return true;
  }

  /** Creates a queue, and points the cursor to it. */
  createQueue(
    { key, queue }: JobCursor,
    { bytes, start, end }: Text,
    number: number = ++this.lastQueue,
  ): void {
    key.queue = number;
    this.queues.set(bytes, start, end, NO_STATS, 0, this.level >= QueueLevel.debounce ? STATS_BYTES : 0);
    queue.open(this.queues.entry).set(Head.number, key.queue);
    queue.change(DEFAULTS);
    this.names.set(key.bytes, JOB_AT, ID_AT, bytes, start, end);
  }

  /** Removes the cursor's queue at once. `removeDropped` removes its jobs in steps. */
  dropQueue({ key }: JobCursor): void {
    const name = cleared(this.#scratch);
    this.names.get(name, key.bytes, JOB_AT, ID_AT);
    this.queues.delete(name.buffer, 0, name.position);
    this.names.delete(key.bytes, JOB_AT, ID_AT);
    this.dropped.set(key.bytes, JOB_AT, ID_AT, key.bytes, 0, 0);
  }

  /** Removes some of the jobs, results, schedules, keys and groups that belong to the first of the dropped queues. */
  removeDropped(): void {
    const { dropped } = this;
    const key = new JobKey();
    if (!dropped.seek(key.bytes, 0, 0)) return;
    const queue = (key.queue = dropped.entry.page.getUint32(dropped.entry.keyAt));
    let most = CLEANED_AT_ONCE;
    /** Empties a map. `timeAt`: where the heads contain the time of a timer. */
    const empty = (map: KeyedMap, timeAt?: number): void => {
      const hasJobs = map === this.ranked || STATES.some((state) => map === this.mapOf(state));
      for (; most > 0 && map.seek(key.bytes, JOB_AT, ID_AT); most--) {
        const { page, keyAt, headAt } = map.entry;
        if (page.getUint32(keyAt) !== queue) return;
        const found = cleared(this.#scratch);
        map.entry.copyKey(found);
        if (timeAt !== undefined || hasJobs) key.copyFrom(page, keyAt);
        if (timeAt !== undefined) this.timers.delete(key, getU64(page, headAt + timeAt));
        if (hasJobs) this.touchJob(key);
        if (map === this.#taken) this.#release(getU64(page, headAt + 10));
        map.delete(found.buffer, 0, found.position);
      }
    };
    for (const state of STATES)
      empty(this.mapOf(state), state === State.delayed || state === State.taken ? 2 : undefined);
    empty(this.schedules, 0);
    empty(this.results, 2);
    for (const section of WITHOUT_TIMERS) empty(this.tables[section]);
    if (most > 0) dropped.delete(key.bytes, JOB_AT, ID_AT);
  }

  /** Asks for the job that a timer belongs to. Taken jobs have been read shortly before. */
  readonly prefetchTimer = (key: Uint8Array): void => {
    this.#delayed.prefetch(key, JOB_AT, KEY_END, true);
    this.results.prefetch(key, JOB_AT, KEY_END, true);
  };

  /** Points the cursor to what the first timer belongs to, and reads it if it is a job. Returns the timer's kind. */
  openTimer(job: JobCursor): Timer {
    this.timers.copyFirst(job.key);
    if (!this.openQueueOf(job)) return Timer.dropped;
    const kind = kindOfRuleTimer(job.key.id);
    if (kind !== null) return kind;
    if (this.read(job, State.taken)) return Timer.lease;
    if (this.read(job, State.delayed)) return Timer.delay;
    if (this.notices.isClaimed(job.key)) return Timer.notice;
    return this.readResult(job) ? Timer.result : Timer.schedule;
  }

  /** Returns who holds taken jobs, by the name of their queue. */
  holdersByName(): Map<string, Holders> {
    const key = new JobKey();
    const byName = new Map<string, Holders>();
    for (const [queue, holders] of this.holders.byQueue()) {
      const name = cleared(this.#scratch);
      key.queue = queue;
      if (this.names.get(name, key.bytes, JOB_AT, ID_AT))
        byName.set(name.buffer.toString('utf8', 0, name.position), holders);
    }
    return byName;
  }

  /** Returns the groups, after giving the queue its second head if it has none. */
  withRules(job: JobCursor): JobGroups {
    if (!job.queue.hasRules) this.groups.addQueue(job);
    return this.groups;
  }

  /** Returns how many jobs of the queue workers can take now. */
  available({ queue }: JobCursor): number {
    return queue.hasRules ? Math.min(queue.ready, readyOf(queue.rules)) : queue.ready;
  }

  /** Returns the time limit of each attempt of a job; 0: none. */
  timeLimitMsOf({ extras, queue }: JobCursor): number {
    return extras.timeLimitMs || (queue.hasRules ? queue.rules.get(Rule.timeLimitMs) : 0);
  }

  /** Returns how long the result of a job is to be kept; 0: nobody has asked for it. */
  keepResultMsOf({ extras, queue }: JobCursor): number {
    return extras.keepResultMs || (queue.hasRules ? queue.rules.get(Rule.keepResultMs) : 0);
  }

  /**
   * Whether a job is taken only until its handler has ended, because it was cancelled or has failed. It will not run again,
   * so it cannot stand for a new push with its key.
   */
  isEnding(key: JobKey): boolean {
    const { cancelled, runCounts } = this;
    return (cancelled.count > 0 && cancelled.find(key.bytes, JOB_AT, KEY_END)) || runCounts.isFailing(key);
  }

  /** Returns the time for which a schedule has added a job whose body was read; null if none has. */
  dueMsOf(job: JobCursor): number | null {
    return (job.hasRecord ? job.record.get(Note.dueMs) : null) ?? this.runs.dueMsOf(job);
  }

  /** Returns a copy of the key that a job was pushed with, also if it has passed the key on; empty if there is none. */
  keyOf(job: JobCursor): Uint8Array {
    if (job.isKeyed) {
      this.readBodyOrBlank(job);
      return Buffer.from(job.body.buffer.subarray(job.prefix.start, job.valueAt));
    }
    const successorId = job.state === State.taken ? this.successors.partnerOf(job.key) : 0;
    if (successorId === 0) return job.hasRecord ? job.record.read().key : NOTHING;
    const successor = this.cursor(job.queue);
    successor.key.queue = job.key.queue;
    successor.key.id = successorId;
    this.read(successor, State.delayed);
    return this.keyOf(successor);
  }

  /** Reads the head and the extras of the job `job.key`. Returns false if it is not in that state. */
  read(job: JobCursor, state: State): boolean {
    const { bytes } = job.key;
    let map = this.mapOf(state);
    if (!map.find(bytes, JOB_AT, KEY_END)) {
      map = this.ranked;
      if (state !== State.waiting || !map.find(bytes, JOB_AT, KEY_END)) return false;
    }
    readEntry(job, map, state);
    return true;
  }

  /** Like `read`, in whichever state the job is. Returns false if it is done or does not exist. */
  readAny(job: JobCursor): boolean {
    return STATES.some((state) => this.read(job, state));
  }

  /** Like `read` and `readBody`, for the first job in a state whose id is at least that of `job.key`. It skips `ranked`. */
  readNext(job: JobCursor, state: State): boolean {
    const map = this.mapOf(state);
    if (!job.key.seekIn(map)) return false;
    const withBody = !this.lostBodies.areSkipped;
    if (withBody) map.entry.copyValue(cleared(job.body));
    readEntry(job, map, state);
    job.hasBody = withBody;
    return true;
  }

  /** Copies the body of a job that was read to `job.body`. */
  readBody(job: JobCursor): void {
    job.hasBody ||= this.#mapOfJob(job, job.state!).get(cleared(job.body), job.key.bytes, JOB_AT, KEY_END);
  }

  /** Like `readBody`, for those who can do without the value. Returns false if that is blank: see `LostBodies`. */
  readBodyOrBlank(job: JobCursor): boolean {
    const { lostBodies } = this;
    if (!job.hasBody && lostBodies.areSkipped) return lostBodies.read(job, this.#mapOfJob(job, job.state!));
    this.readBody(job);
    return true;
  }

  /** Adds the job `job.key`, with `job.extras` and the value `source[start, end)`. Its key, if it has one, must be free. */
  add(
    job: JobCursor,
    state: State,
    timeMs: number,
    key: Text | null,
    source: Uint8Array,
    start: number,
    end: number,
    tries = 0,
  ): void {
    this.touchJob(job.key);
    job.tries = tries;
    job.isKeyed = false;
    if (job.extras.isStored) job.extras.write();
    this.#enterWithKey(job, state, timeMs, key, source, start, end);
  }

  /**
   * Moves a job that was read to another state, with the cursor's tries and lease; null removes it.
   *
   * @param timeMs when its delay or lease ends, or when it failed or began to wait
   * @param reason why it failed
   */
  move(job: JobCursor, to: State | null, timeMs = 0, reason: Uint8Array = NOTHING): void {
    const { body } = job;
    if (to === null) this.onFate?.(job, 'removed');
    this.touchJob(job.key);
    if (job.state === State.taken) this.#release(job.token);
    if ((to !== null || job.isKeyed) && !this.readBodyOrBlank(job) && to !== null) {
      if (to !== job.state && to !== State.failed && job.state !== State.failed) {
        this.moveUnread(job, to, timeMs);
        return;
      }
      this.#giveUpBody(job);
    }
    const isBlank = to !== null && !job.hasBody;
    const group = this.#leave(job);
    if (to === null) this.#forget(job, group);
    else if (to === State.failed) {
      const failed = cleared(this.#scratch).u16(reason.length).bytes(reason);
      failed.bytes(body.buffer, job.valueAt, body.position);
      // The key must not block the next job with the same key.
      this.#freeKey(job);
      this.#enter(job, to, timeMs, failed.buffer, 0, failed.position);
    } else
      this.#enter(job, to, timeMs, body.buffer, job.state === State.failed ? job.valueAt : 0, body.position);
    if (isBlank) this.lostBodies.lose(job, this.#mapOfJob(job, to));
  }

  /** Like `move`, for a job that has not failed and does not now. It does not read the body, which may be lost. */
  moveUnread(job: JobCursor, to: State, timeMs: number): void {
    const map = this.#mapOfJob(job, to);
    this.touchJob(job.key);
    this.#mapOfJob(job, job.state!).moveTo(map, job.key.bytes, JOB_AT, KEY_END);
    this.#leave(job);
    map.touch(job.key.bytes, JOB_AT, KEY_END);
    this.#arrive(job, map, to, timeMs);
  }

  /** Gives a job that was read another key, which must be free, or none. It stays taken, or was not and begins to wait. */
  setKey(job: JobCursor, key: Text | null, timeMs: number = job.timeMs): void {
    const to = job.state === State.taken ? State.taken : State.waiting;
    if (to !== job.state) this.touchJob(job.key);
    if (!this.readBodyOrBlank(job)) this.#giveUpBody(job);
    const { body, hasBody, valueAt } = job;
    this.#leave(job);
    this.#freeKey(job);
    this.#enterWithKey(job, to, timeMs, key, body.buffer, valueAt, body.position);
    if (!hasBody) this.lostBodies.lose(job, this.#mapOfJob(job, to));
  }

  /** Changes when the lease of a taken job ends. Unlike `move`, it does not copy the value. */
  extend(job: JobCursor, endMs: number): void {
    const { key } = job;
    if (this.level >= QueueLevel.attempts) this.takes.keep(job.token, job.leaseBeganMs);
    this.timers.delete(key, job.timeMs);
    this.#taken.touch(key.bytes, JOB_AT, KEY_END);
    const { page, headAt } = this.#taken.entry;
    setU64(page, headAt + 2, (job.timeMs = endMs));
    this.timers.add(key, endMs);
  }

  /** Keeps `source[start, end)` until `untilMs`, as the result of a job that was removed. */
  keepResult(job: JobCursor, untilMs: number, source: Uint8Array, start: number, end: number): void {
    const { key, tries } = job;
    this.results.set(key.bytes, JOB_AT, KEY_END, source, start, end);
    const { page, headAt } = this.results.entry;
    page.setUint16(headAt, job.isResultLost ? tries | LOST : tries, true);
    setU64(page, headAt + 2, untilMs);
    this.timers.add(key, untilMs);
  }

  /** Like `read`, for a job that is done. Returns false if no result of it is kept. */
  readResult(job: JobCursor): boolean {
    if (!this.results.find(job.key.bytes, JOB_AT, KEY_END)) return false;
    const { page, headAt } = this.results.entry;
    job.state = null;
    job.isKeyed = false;
    job.isResultLost = page.getUint16(headAt, true) >= LOST;
    job.tries = page.getUint16(headAt, true) & MAX_TRIES;
    job.timeMs = getU64(page, headAt + 2);
    job.extras.clear();
    return true;
  }

  /** Removes a result that was read. */
  removeResult(job: JobCursor): void {
    const { key, timeMs } = job;
    this.#removeRecord(job);
    this.timers.delete(key, timeMs);
    this.results.delete(key.bytes, JOB_AT, KEY_END);
  }

  #mapOfJob({ extras }: JobCursor, state: State): KeyedMap {
    return state === State.waiting && extras.isRanked ? this.ranked : this.mapOf(state);
  }

  /** The size of a failed job's value is lost with the length of its reason. */
  #giveUpBody(job: JobCursor): void {
    if (job.state === State.failed || !this.lostBodies.isGone(job)) this.readBody(job);
  }

  #release(token: number): void {
    this.holders.release(token);
    this.takes.release(token);
  }

  /** Returns the job's group, which must be refreshed; null in a queue without rules. */
  #leave(job: JobCursor): GroupCursor | null {
    const { key, queue } = job;
    const state = job.state!;
    this.#mapOfJob(job, state).delete(key.bytes, JOB_AT, KEY_END);
    if (state === State.taken || state === State.delayed) this.timers.delete(key, job.timeMs);
    queue.addCount(state, -1);
    if (state === State.failed) {
      this.notices.remove(key);
      this.bounds.remove(job);
    }
    return queue.hasRules ? this.groups.count(job, state, -1) : null;
  }

  #enterWithKey(
    job: JobCursor,
    state: State,
    timeMs: number,
    key: Text | null,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    if (key === null) {
      this.#enter(job, state, timeMs, source, start, end);
      return;
    }
    const body = cleared(this.#scratch).u8(key.end - key.start);
    body.bytes(key.bytes, key.start, key.end).bytes(source, start, end);
    this.keys.set(key, job.key);
    job.isKeyed = true;
    this.#enter(job, state, timeMs, body.buffer, 0, body.position);
  }

  #enter(job: JobCursor, state: State, timeMs: number, source: Uint8Array, start: number, end: number): void {
    const map = this.#mapOfJob(job, state);
    map.set(job.key.bytes, JOB_AT, KEY_END, source, start, end);
    this.#arrive(job, map, state, timeMs);
  }

  /** Completes the job to which the entry of `map` points. */
  #arrive(job: JobCursor, map: KeyedMap, state: State, timeMs: number): void {
    const { key, queue } = job;
    const { page, headAt } = map.entry;
    const tries = job.isKeyed ? job.tries | KEYED : job.tries;
    page.setUint16(headAt, tries, true);
    job.state = state;
    job.hasBody = false;
    queue.addCount(state, 1);
    if (queue.hasRules) this.groups.refresh(this.groups.count(job, state, 1));
    if (state === State.waiting) {
      const { id } = key;
      if (id < queue.get(Head.first)) queue.set(Head.first, id);
      if (queue.count(State.waiting) === 1) queue.setStat(Stat.waitingSinceMs, timeMs);
      return;
    }
    setU64(page, headAt + 2, (job.timeMs = timeMs));
    if (state === State.failed) return;
    if (state === State.taken) {
      setU64(page, headAt + 10, job.token);
      page.setUint32(headAt + 18, job.leaseMs, true);
    }
    this.timers.add(key, timeMs);
  }

  /** Removes what remains of a job that has left its state. */
  #forget(job: JobCursor, group: GroupCursor | null): void {
    this.#freeKey(job);
    this.#removeRecord(job);
    this.runCounts.remove(job);
    job.state = null;
    job.extras.remove();
    if (group === null) return;
    group.countJobs(-1);
    this.groups.refresh(group);
  }

  #removeRecord(job: JobCursor): void {
    if (!job.hasRecord) return;
    this.formerKeys.forget(job);
    job.record.remove();
  }

  #freeKey(job: JobCursor): void {
    if (job.isKeyed) this.keys.delete(job.key.queue, job.prefix);
    job.isKeyed = false;
  }
}

export function topicOfJob(id: number): number {
  return topicOfNumber(id, QueueOp.job);
}

export function isKeyedEntry({ page, headAt }: KeyedEntry): boolean {
  return page.getUint16(headAt, true) >= KEYED;
}

/** Reads the job that was just found in `map`. */
function readEntry(job: JobCursor, map: KeyedMap, state: State): void {
  const { page, headAt } = map.entry;
  const tries = page.getUint16(headAt, true);
  job.state = state;
  job.hasBody = false;
  job.isKeyed = tries >= KEYED;
  job.tries = tries & MAX_TRIES;
  if (state !== State.waiting) job.timeMs = getU64(page, headAt + 2);
  if (state === State.taken) {
    job.token = getU64(page, headAt + 10);
    job.leaseMs = page.getUint32(headAt + 18, true);
  }
  job.extras.read();
}
