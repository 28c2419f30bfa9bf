import { ByteWriter, viewOf } from '../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import type { KeyedStore } from '../../../bytes/keyed/keyed-store.ts';
import { get48, set48 } from '../../../machine/shared/due-times.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END, NameIndex, type Text, UNGROUPED } from './job-key.ts';
import { NumberRows } from './number-rows.ts';
import { Head, type QueueHead, State } from './queue-head.ts';
import { type QueueTimers, Timer } from './queue-timers.ts';

/** The numbers in the second head of a queue. Settings that are 0 do not apply. */
export const Rule = {
  perMinute: 0,
  groupMaxTaken: 1,
  groupPerMinute: 2,
  timeLimitMs: 3,
  keepResultMs: 4,
  /** Attempts that began within the last minute, while there was a rate. */
  started: 5,
  /** The sum of `ready` of all groups. */
  ready: 6,
  lastTurn: 7,
  /** The first group that has not been adjusted to changed settings yet. */
  reviewFrom: 8,
} as const;

/** The numbers in the head of a group. */
export const Group = {
  /** The group's own limits plus 1; 0: those of the queue hold. */
  maxTaken: 0,
  perMinute: 1,
  started: 2,
  waiting: 3,
  taken: 4,
  /** Jobs in all states. */
  jobs: 5,
  /** How many jobs its limits allow to be taken now. */
  ready: 6,
  /** Its place among the groups that are ready; 0: it has none. */
  turn: 7,
} as const;

const MINUTE_MS = 60_000;
/**
 * What a minute is longer from level 3 on. The cluster's clock regains the time that it loses at a change of leader by
 * running a thousandth faster, so its minute may be 60 ms short. The rest is for a job's way from the time
 * stamp of its take to its worker. A leader that needs longer than an election timeout for that is replaced.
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
 * A group exists while it has jobs, limits of its own, or attempts that count towards its rate.
 */
export class JobGroups {
  /** The last group number that was assigned. */
  lastGroup: number = UNGROUPED;
  /** By the number of a queue: its second head. */
  readonly rules: NumberRows;
  /** By `JobKey`: the head and the name of each group. */
  readonly group: NumberRows;
  readonly ids: NameIndex;
  /** By queue and turn: the numbers of the groups that are ready. */
  readonly #turns: KeyedMap;
  /** The keys of waiting jobs that have a group or a priority, in the order in which each group gives them. */
  readonly #ranks: KeyedMap;
  readonly maps: readonly KeyedMap[];
  readonly #timers: QueueTimers;
  /** The open queue and the open group. */
  readonly #key = new JobKey();
  readonly #turnKey = new JobKey();
  readonly #nameText = new ByteWriter(256);
  readonly #rank = Buffer.alloc(RANKED_END);
  readonly #rankView = viewOf(this.#rank);

  constructor(store: KeyedStore, timers: QueueTimers) {
    this.rules = new NumberRows(store, Rule);
    this.group = new NumberRows(store, Group);
    this.ids = new NameIndex(store.map());
    this.#turns = store.map();
    this.#ranks = store.map();
    this.maps = [this.rules.map, this.group.map, this.ids.map, this.#turns, this.#ranks];
    this.#timers = timers;
  }

  /** Gives a queue its second head. All jobs that it has are without a group. */
  addQueue(head: QueueHead): void {
    const key = this.#key;
    head.set(Head.hasRules, 1);
    key.queue = head.get(Head.number);
    key.id = UNGROUPED;
    this.rules.map.set(key.bytes, JOB_AT, ID_AT, key.bytes, 0, 0);
    this.group.map.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
    this.group.set(Group.waiting, head.count(State.waiting));
    this.group.set(Group.taken, head.count(State.taken));
    this.refresh();
  }

  /** Opens a queue that has a second head, to change it. */
  openQueue(queue: number): void {
    this.#key.queue = queue;
    this.rules.map.touch(this.#key.bytes, JOB_AT, ID_AT);
  }

  /** Like `openQueue`, only to read. */
  findQueue(queue: number): void {
    this.#key.queue = queue;
    this.rules.map.find(this.#key.bytes, JOB_AT, ID_AT);
  }

  open(group: number): void {
    this.#key.id = group;
    this.group.map.touch(this.#key.bytes, JOB_AT, KEY_END);
  }

  /** Opens the group with a name, and creates it if there is none. Returns its number. */
  openNamed(text: Text): number {
    const key = this.#key;
    const id = this.ids.idOf(key.queue, text);
    if (id > 0) this.open(id);
    else {
      key.id = ++this.lastGroup;
      this.ids.set(text, key);
      this.group.map.set(key.bytes, JOB_AT, KEY_END, text.bytes, text.start, text.end);
    }
    return key.id;
  }

  /** Finds a group, only to read it. Returns its name, which is valid until the next call. */
  find(group: number): Uint8Array {
    const text = this.#nameText;
    this.#key.id = group;
    text.clear();
    this.group.map.get(text, this.#key.bytes, JOB_AT, KEY_END);
    return text.buffer.subarray(0, text.position);
  }

  /** How many jobs of the open queue its rate and the limits of its groups allow to be taken now. */
  get ready(): number {
    const { rules } = this;
    return Math.min(rules.get(Rule.ready), leftOf(rules.get(Rule.perMinute), rules.get(Rule.started)));
  }

  /** Counts a job of the open group that enters (1) or leaves (−1) a state. Call `refresh` when it has arrived. */
  count(state: State, change: number): void {
    if (state === State.waiting) this.group.add(Group.waiting, change);
    else if (state === State.taken) this.group.add(Group.taken, change);
  }

  /** Counts jobs that the open group gains or loses permanently. */
  countJobs(change: number): void {
    if (this.#key.id !== UNGROUPED) this.group.add(Group.jobs, change);
  }

  addRanked(priority: number, id: number): void {
    this.#ranks.set(this.#rankKey(TOP_RANK - priority, id), 0, RANKED_END, this.#rank, 0, 0);
  }

  removeRanked(priority: number, id: number): void {
    this.#ranks.delete(this.#rankKey(TOP_RANK - priority, id), 0, RANKED_END);
  }

  /** Brings the open group into the line or out of it after its numbers have changed, or removes it. */
  refresh(): void {
    const { group, rules } = this;
    const ready = this.#room();
    rules.add(Rule.ready, ready - group.get(Group.ready));
    group.set(Group.ready, ready);
    if (ready > 0) {
      if (group.get(Group.turn) === 0) this.#enterLine();
      return;
    }
    this.#leaveLine();
    const isUsed =
      group.get(Group.jobs) +
      group.get(Group.started) +
      group.get(Group.maxTaken) +
      group.get(Group.perMinute);
    const key = this.#key;
    if (isUsed > 0 || key.id === UNGROUPED) return;
    const text = this.find(key.id);
    this.ids.delete(key.queue, { bytes: text, start: 0, end: text.length });
    group.map.delete(key.bytes, JOB_AT, KEY_END);
  }

  /** Opens the group whose turn it is, and counts an attempt that begins now. Returns false if no group is ready. */
  beginTurn(nowMs: number, level: number): boolean {
    const turns = this.#turns;
    const key = this.#key;
    for (let i = 0; i < REVIEWED_AT_ONCE && this.ready > 0; i++) {
      turns.seek(key.bytes, JOB_AT, ID_AT);
      this.open(get48(turns.entry.page, turns.entry.headAt));
      // The queue's limits may have been lowered, and `review` has not reached this group yet.
      if (this.#room() === 0) {
        this.refresh();
        continue;
      }
      this.#leaveLine();
      this.countAttempt(nowMs, level);
      return true;
    }
    return false;
  }

  /** Counts an attempt towards the rates of the open group and its queue. Call `refresh` afterwards. */
  countAttempt(beginMs: number, level: number): void {
    const key = this.#key;
    const windowMs = level >= 3 ? MINUTE_MS + MINUTE_MARGIN_MS : MINUTE_MS;
    const freeMs = Math.ceil((beginMs + windowMs) / RATE_STEP_MS) * RATE_STEP_MS;
    if (this.limit(Group.perMinute, Rule.groupPerMinute) > 0) {
      this.group.add(Group.started, 1);
      this.#timers.addOnceMore(key, freeMs);
    }
    if (this.rules.get(Rule.perMinute) > 0) {
      this.rules.add(Rule.started, 1);
      this.#timers.addOnceMore(this.#timers.keyOf(Timer.queueRate, key.queue), freeMs);
    }
  }

  /** Returns the next ranked job of the open group; 0 if a plain job, of which there are `plain`, comes before it. */
  firstRanked(plain: KeyedMap): number {
    const ranks = this.#ranks;
    const key = this.#key;
    if (!ranks.seek(this.#rankKey(0, 0), 0, RANKED_END)) return 0;
    const { page, keyAt } = ranks.entry;
    if (page.getUint32(keyAt) !== key.queue || get48(page, keyAt + 4) !== key.id) return 0;
    const isAfterPlain =
      key.id === UNGROUPED &&
      page.getUint16(keyAt + RANK_AT) > TOP_RANK &&
      plain.seek(key.bytes, JOB_AT, ID_AT) &&
      plain.entry.page.getUint32(plain.entry.keyAt) === key.queue;
    return isAfterPlain ? 0 : get48(page, keyAt + RANKED_ID_AT);
  }

  /** Handles the timer `key` of the open queue: the attempts that it stands for no longer count towards a rate. */
  endRate(kind: Timer, key: JobKey, dueMs: number): void {
    const count = this.#timers.countOf(key, dueMs);
    this.#timers.delete(key, dueMs);
    if (kind === Timer.queueRate) this.rules.add(Rule.started, -count);
    else {
      this.open(key.id);
      this.group.add(Group.started, -count);
      this.refresh();
    }
  }

  /** Adjusts the groups of the open queue to its settings. If there are many, it continues in the next ticks. */
  review(from: number = UNGROUPED): void {
    const { map } = this.group;
    const key = this.#key;
    for (let i = 0; i < REVIEWED_AT_ONCE; i++) {
      key.id = from;
      if (!key.seekIn(map)) return;
      this.open(key.id);
      this.refresh();
      from = key.id + 1;
    }
    this.rules.set(Rule.reviewFrom, from);
    this.#timers.add(this.#timers.keyOf(Timer.review, key.queue), 0);
  }

  /** Returns a limit of the open group: its own, or else the queue's for all groups; 0: none. */
  limit(own: number, common: number): number {
    if (this.#key.id === UNGROUPED) return 0;
    const limit = this.group.get(own);
    return limit > 0 ? limit - 1 : this.rules.get(common);
  }

  #room(): number {
    const { group } = this;
    return Math.min(
      group.get(Group.waiting),
      leftOf(this.limit(Group.maxTaken, Rule.groupMaxTaken), group.get(Group.taken)),
      leftOf(this.limit(Group.perMinute, Rule.groupPerMinute), group.get(Group.started)),
    );
  }

  #enterLine(): void {
    const turn = this.rules.get(Rule.lastTurn) + 1;
    this.rules.set(Rule.lastTurn, turn);
    this.group.set(Group.turn, turn);
    this.#turns.set(this.#keyOf(turn).bytes, JOB_AT, KEY_END, this.#key.bytes, ID_AT, KEY_END);
  }

  #leaveLine(): void {
    const turn = this.group.get(Group.turn);
    if (turn === 0) return;
    this.#turns.delete(this.#keyOf(turn).bytes, JOB_AT, KEY_END);
    this.group.set(Group.turn, 0);
  }

  /** Returns the key of a place in the open queue's line. */
  #keyOf(turn: number): JobKey {
    this.#turnKey.queue = this.#key.queue;
    this.#turnKey.id = turn;
    return this.#turnKey;
  }

  #rankKey(rank: number, id: number): Uint8Array {
    const view = this.#rankView;
    view.setUint32(0, this.#key.queue);
    set48(view, 4, this.#key.id);
    view.setUint16(RANK_AT, rank);
    set48(view, RANKED_ID_AT, id);
    return this.#rank;
  }
}

function leftOf(limit: number, used: number): number {
  return limit === 0 ? Infinity : Math.max(0, limit - used);
}
