import { ByteWriter, viewOf } from '../../../../../protocol/byte-writer.ts';
import type { KeyedEntry } from '../../../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { get48, set48 } from '../../../../machine/shared/due-times.ts';
import { QueueLevel } from '../../levels.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END, NameIndex, type Text, UNGROUPED } from '../job-key.ts';
import type { JobTables } from '../job-tables.ts';
import type { NumberRow } from '../number-row.ts';
import { Head, State } from '../queue-head.ts';
import { type QueueTimers, Timer } from '../queue-timers.ts';
import { Group, type GroupCursor, Rule } from './group-cursor.ts';

const MINUTE_MS = 60_000;
/**
 * The margin that is added to the rate window from level 3 on. After a change of leader, the cluster's clock
 * catches up by running 0.1 % faster, so its minute may be 60 ms short. The rest allows for the delay between
 * the time stamp of a take and the job's arrival at its worker. A leader that needs longer than an election
 * timeout for that is replaced.
 */
const MINUTE_MARGIN_MS = 1200;
/** Attempts that begin within this time share one timer, which ends with the last of them. */
const RATE_STEP_MS = 100;
/** How many groups are looked at in one step, so that the node can do other work in between. */
const REVIEWED_AT_ONCE = 1000;
/** Offsets in the key of a ranked job: | queue u32 | group u48 | 2^15 − priority u16 | id u48 |. */
const RANK_AT = 10;
const RANKED_ID_AT = 12;
const RANKED_END = 18;
const TOP_RANK = 0x8000;

/**
 * Decides which job is next in a queue that has groups, priorities or a rate. Groups that have a job waiting and are
 * within their limits stand in a line. The first one gives its job with the highest priority, and goes to the end. So a
 * take costs the same however many jobs and groups there are. Jobs without a group form the group `UNGROUPED`, to which
 * the limits for groups do not apply.
 *
 * A group exists while it has jobs, limits of its own, a pause, or attempts that count towards its rate.
 */
export class JobGroups {
  /** The last group number that was assigned. */
  lastGroup: number = UNGROUPED;
  readonly ids: NameIndex;
  /** By the number of a queue: its second head. */
  readonly #rules: KeyedMap;
  /** By `JobKey`: the head and the name of each group. */
  readonly #groups: KeyedMap;
  /** By queue and turn: the numbers of the groups that are ready. */
  readonly #turns: KeyedMap;
  /** The keys of waiting jobs that have a group or a priority, in the order in which each group gives them. */
  readonly #ranks: KeyedMap;
  /** By `JobKey`: the groups that are paused. */
  readonly #paused: KeyedMap;
  readonly #timers: QueueTimers;
  readonly #turnKey = new JobKey();
  readonly #nameText = new ByteWriter(256);
  readonly #rank = Buffer.alloc(RANKED_END);
  readonly #rankView = viewOf(this.#rank);

  constructor(tables: JobTables, timers: QueueTimers) {
    this.ids = new NameIndex(tables.groupIds);
    this.#rules = tables.rules;
    this.#groups = tables.groups;
    this.#turns = tables.turns;
    this.#ranks = tables.ranks;
    this.#paused = tables.pausedGroups;
    this.#timers = timers;
  }

  /** Whether no queue has a second head. */
  get isEmpty(): boolean {
    return this.#rules.count === 0;
  }

  /** Gives the cursor's queue its second head. All jobs that it has are without a group. */
  addQueue({ group, queue }: JobCursor): void {
    const { key } = group;
    queue.set(Head.hasRules, 1);
    key.queue = queue.get(Head.number);
    key.id = UNGROUPED;
    this.#rules.set(key.bytes, JOB_AT, ID_AT, key.bytes, 0, 0);
    queue.rules.open(this.#rules);
    this.#groups.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
    group.open(this.#groups).set(Group.waiting, queue.count(State.waiting));
    group.set(Group.taken, queue.count(State.taken));
    this.refresh(group);
  }

  /** Opens the second head of the cursor's queue, to change it. */
  openRules({ key, queue }: JobCursor): void {
    this.#rules.touch(key.bytes, JOB_AT, ID_AT);
    queue.rules.open(this.#rules);
  }

  /** Like `openRules`, only to read. */
  findRules({ key, queue }: JobCursor): void {
    this.#rules.find(key.bytes, JOB_AT, ID_AT);
    queue.rules.open(this.#rules);
  }

  /** Returns the cursor's `group`, pointed to a group of its queue, to change it. */
  open(job: JobCursor, id: number): GroupCursor {
    this.#groups.touch(pointTo(job, id), JOB_AT, KEY_END);
    return job.group.open(this.#groups);
  }

  /** Like `open`, for the group with a name. Creates it if there is none. */
  openNamed(job: JobCursor, name: Text): GroupCursor {
    const id = this.ids.idOf(job.key.queue, name);
    if (id > 0) return this.open(job, id);
    this.#groups.set(pointTo(job, ++this.lastGroup), JOB_AT, KEY_END, name.bytes, name.start, name.end);
    this.ids.set(name, job.group.key);
    return job.group.open(this.#groups);
  }

  /** Like `open`, only to read. */
  find(job: JobCursor, id: number): GroupCursor {
    this.#groups.find(pointTo(job, id), JOB_AT, KEY_END);
    return job.group.open(this.#groups);
  }

  /** Returns the name of a group, which is valid until the next call. That of `UNGROUPED` is empty. */
  nameOf({ key }: GroupCursor): Uint8Array {
    const text = this.#nameText;
    text.clear();
    this.#groups.get(text, key.bytes, JOB_AT, KEY_END);
    return text.buffer.subarray(0, text.position);
  }

  /** Like `nameOf`, for the group of a job that was read. */
  nameOfJob(job: JobCursor): Uint8Array {
    pointTo(job, job.extras.group);
    return this.nameOf(job.group);
  }

  isPaused({ key }: GroupCursor): boolean {
    return this.#paused.count > 0 && this.#paused.find(key.bytes, JOB_AT, KEY_END);
  }

  setPaused(group: GroupCursor, isPaused: boolean): void {
    const { bytes } = group.key;
    if (isPaused) this.#paused.set(bytes, JOB_AT, KEY_END, bytes, 0, 0);
    else this.#paused.delete(bytes, JOB_AT, KEY_END);
    this.refresh(group);
  }

  /** Counts a job that enters (1) or leaves (−1) a state. Returns its group, to `refresh` when the job has arrived. */
  count(job: JobCursor, state: State, change: 1 | -1): GroupCursor {
    const { extras, key } = job;
    const group = this.open(job, extras.group);
    if (state === State.taken) group.add(Group.taken, change);
    if (state !== State.waiting) return group;
    group.add(Group.waiting, change);
    if (!extras.isRanked) return group;
    const rank = this.#rankKey(group, TOP_RANK - extras.priority, key.id);
    if (change === 1) this.#ranks.set(rank, 0, RANKED_END, rank, 0, 0);
    else this.#ranks.delete(rank, 0, RANKED_END);
    return group;
  }

  /** Brings a group into the line or out of it after its numbers have changed, or removes it. */
  refresh(group: GroupCursor): void {
    const { key, rules } = group;
    const ready = this.#room(group);
    rules.add(Rule.ready, ready - group.get(Group.ready));
    group.set(Group.ready, ready);
    if (ready > 0) {
      if (group.get(Group.turn) === 0) this.#enterLine(group);
      return;
    }
    this.#leaveLine(group);
    const isUsed =
      group.get(Group.jobs) +
      group.get(Group.started) +
      group.get(Group.maxTaken) +
      group.get(Group.perMinute);
    if (isUsed > 0 || key.id === UNGROUPED || this.isPaused(group)) return;
    const name = this.nameOf(group);
    this.ids.delete(key.queue, { bytes: name, start: 0, end: name.length });
    this.#groups.delete(key.bytes, JOB_AT, KEY_END);
  }

  /** Opens the group whose turn it is. Returns null if no group is ready. */
  openNext(job: JobCursor): GroupCursor | null {
    const turns = this.#turns;
    for (let i = 0; i < REVIEWED_AT_ONCE && readyOf(job.queue.rules) > 0; i++) {
      turns.seek(job.key.bytes, JOB_AT, ID_AT);
      const group = this.open(job, get48(turns.entry.page, turns.entry.headAt));
      if (this.#room(group) > 0) return group;
      // The queue's limits have been lowered, and `review` has not reached this group yet.
      this.refresh(group);
    }
    return null;
  }

  /** Like `openNext`, only to read. It also returns null if the first group in the line has yet to leave it. */
  findNext(job: JobCursor): GroupCursor | null {
    const turns = this.#turns;
    if (readyOf(job.queue.rules) === 0 || !turns.seek(job.key.bytes, JOB_AT, ID_AT)) return null;
    const group = this.find(job, get48(turns.entry.page, turns.entry.headAt));
    return this.#room(group) > 0 ? group : null;
  }

  /** Reads what `count` and `refresh` need when the job `job.key` begins to wait in a group that exists. */
  readArrival(job: JobCursor, id: number, priority: number): void {
    const group = this.find(job, id);
    if (id !== UNGROUPED || priority !== 0)
      this.#ranks.find(this.#rankKey(group, TOP_RANK - priority, job.key.id), 0, RANKED_END);
    if (this.#room(group, 1) > 0 && group.get(Group.turn) === 0)
      this.#turns.find(this.#keyOf(group, group.rules.get(Rule.lastTurn) + 1), JOB_AT, KEY_END);
  }

  /** Like `readArrival`, for the first job of a new group. */
  readFirstArrival(job: JobCursor): void {
    const { group } = job;
    this.#groups.find(pointTo(job, this.lastGroup + 1), JOB_AT, KEY_END);
    this.#ranks.find(this.#rankKey(group, TOP_RANK, job.key.id), 0, RANKED_END);
    this.#turns.find(this.#keyOf(group, job.queue.rules.get(Rule.lastTurn) + 1), JOB_AT, KEY_END);
  }

  /** Ends the turn of a group, and counts an attempt that begins now. Call `refresh` afterwards. */
  useTurn(group: GroupCursor, nowMs: number, level: number): void {
    this.#leaveLine(group);
    this.countAttempt(group, nowMs, level);
  }

  /** Counts an attempt towards the rates of a group and its queue. Call `refresh` afterwards. */
  countAttempt(group: GroupCursor, beginMs: number, level: number): void {
    const { key, rules } = group;
    const windowMs = level >= QueueLevel.debounce ? MINUTE_MS + MINUTE_MARGIN_MS : MINUTE_MS;
    const freeMs = Math.ceil((beginMs + windowMs) / RATE_STEP_MS) * RATE_STEP_MS;
    if (group.limit(Group.perMinute, Rule.groupPerMinute) > 0) {
      group.add(Group.started, 1);
      this.#timers.addOnceMore(key, freeMs);
    }
    if (rules.get(Rule.perMinute) > 0) {
      rules.add(Rule.started, 1);
      this.#timers.addOnceMore(this.#timers.keyOf(Timer.queueRate, key.queue), freeMs);
    }
  }

  /** Returns the next ranked job of a group; 0 if a plain job, of which there are `plain`, comes before it. */
  firstRanked(group: GroupCursor, plain: KeyedMap): number {
    const ranks = this.#ranks;
    const { key } = group;
    if (!ranks.seek(this.#rankKey(group, 0, 0), 0, RANKED_END)) return 0;
    const { page, keyAt } = ranks.entry;
    if (page.getUint32(keyAt) !== key.queue || get48(page, keyAt + 4) !== key.id) return 0;
    const isAfterPlain =
      key.id === UNGROUPED &&
      page.getUint16(keyAt + RANK_AT) > TOP_RANK &&
      plain.seek(key.bytes, JOB_AT, ID_AT) &&
      plain.entry.page.getUint32(plain.entry.keyAt) === key.queue;
    return isAfterPlain ? 0 : get48(page, keyAt + RANKED_ID_AT);
  }

  /** Returns the first waiting job from `fromId` on that has the group and priority of a ranked job; Infinity: none. */
  nextOfRank({ extras, group }: JobCursor, fromId: number): number {
    const ranks = this.#ranks;
    if (!ranks.seek(this.#rankKey(group, TOP_RANK - extras.priority, fromId), 0, RANKED_END)) return Infinity;
    const { page, keyAt } = ranks.entry;
    const found = readRank(ranks.entry);
    const isSame =
      page.getUint32(keyAt) === group.key.queue &&
      found.group === extras.group &&
      found.priority === extras.priority;
    return isSame ? get48(page, keyAt + RANKED_ID_AT) : Infinity;
  }

  /** Handles the timer `job.key`: the attempts that it stands for no longer count towards a rate. */
  endRate(job: JobCursor, kind: Timer, dueMs: number): void {
    const count = this.#timers.countOf(job.key, dueMs);
    this.#timers.delete(job.key, dueMs);
    if (kind === Timer.queueRate) job.queue.rules.add(Rule.started, -count);
    else {
      const group = this.open(job, job.key.id);
      group.add(Group.started, -count);
      this.refresh(group);
    }
  }

  /** Adjusts the groups of the cursor's queue to its settings. If there are many, it continues in the next ticks. */
  review(job: JobCursor, from: number = UNGROUPED): void {
    const { key } = job.group;
    for (let i = 0; i < REVIEWED_AT_ONCE; i++) {
      pointTo(job, from);
      if (!key.seekIn(this.#groups)) return;
      this.refresh(this.open(job, key.id));
      from = key.id + 1;
    }
    job.queue.rules.set(Rule.reviewFrom, from);
    this.#timers.add(this.#timers.keyOf(Timer.review, key.queue), 0);
  }

  #room(group: GroupCursor, arriving = 0): number {
    if (this.isPaused(group)) return 0;
    return Math.min(
      group.get(Group.waiting) + arriving,
      leftOf(group.limit(Group.maxTaken, Rule.groupMaxTaken), group.get(Group.taken)),
      leftOf(group.limit(Group.perMinute, Rule.groupPerMinute), group.get(Group.started)),
    );
  }

  #enterLine(group: GroupCursor): void {
    const turn = group.rules.get(Rule.lastTurn) + 1;
    group.rules.set(Rule.lastTurn, turn);
    group.set(Group.turn, turn);
    this.#turns.set(this.#keyOf(group, turn), JOB_AT, KEY_END, group.key.bytes, ID_AT, KEY_END);
  }

  #leaveLine(group: GroupCursor): void {
    const turn = group.get(Group.turn);
    if (turn === 0) return;
    this.#turns.delete(this.#keyOf(group, turn), JOB_AT, KEY_END);
    group.set(Group.turn, 0);
  }

  /** Returns the key of a place in the line of a group's queue. */
  #keyOf({ key }: GroupCursor, turn: number): Uint8Array {
    this.#turnKey.queue = key.queue;
    this.#turnKey.id = turn;
    return this.#turnKey.bytes;
  }

  #rankKey({ key }: GroupCursor, rank: number, id: number): Uint8Array {
    const view = this.#rankView;
    view.setUint32(0, key.queue);
    set48(view, 4, key.id);
    view.setUint16(RANK_AT, rank);
    set48(view, RANKED_ID_AT, id);
    return this.#rank;
  }
}

/** Returns what the key of a ranked job says about it. */
export function readRank({ page, keyAt }: KeyedEntry): { group: number; priority: number } {
  return { group: get48(page, keyAt + 4), priority: TOP_RANK - page.getUint16(keyAt + RANK_AT) };
}

/** Returns how many jobs of a queue its rate and the limits of its groups allow to be taken now. */
export function readyOf(rules: NumberRow): number {
  return Math.min(rules.get(Rule.ready), leftOf(rules.get(Rule.perMinute), rules.get(Rule.started)));
}

/** Gives the cursor's `group` the key of a group of its queue, and returns that. */
function pointTo({ group: { key }, key: ofJob }: JobCursor, id: number): Uint8Array {
  key.queue = ofJob.queue;
  key.id = id;
  return key.bytes;
}

function leftOf(limit: number, used: number): number {
  return limit === 0 ? Infinity : Math.max(0, limit - used);
}
