import { CommandError } from '../../../machine/faults/command-error.ts';
import { type JobDetails, List, MAX_JOB_KEY_BYTES, type QueueEvent } from './calls.ts';

/* Queues and jobs while a command works on them, and the rows in which they are stored. */

/** BullMQ's default for `streams.events.maxLen`. */
export const DEFAULT_MAX_EVENTS = 10_000;

/** Places in a list are counted from here, in both directions. */
export const MIDDLE: number = 2 ** 48;

export class QueueRecord {
  /** `<prefix>:<queue>`. */
  readonly name: string;
  /** The events of this command. */
  news: QueueEvent[] = [];
  isChanged = false;
  /** For `IdleWorkers`: this command's attempts to take a job, and what it has changed about who knows of delayed jobs. */
  takes = 0;
  knownDueMs: number | null = null;
  /** For `QueueReports`: the attempts that this command has ended, and whether jobs waited before it. */
  attempts: [outcome: 'done' | 'retried' | 'failed', scheduler: string | undefined][] | null = null;
  hadWaiting = false;

  /** The length of each of `LISTS`. */
  readonly counts: number[] = [0, 0, 0, 0, 0, 0, 0, 0];
  revision = 0;
  lastId = 0;
  /** How many places in its lists were given out. */
  places = 0;
  /** The id of the last event, and how many events before it were trimmed. */
  eventMs = 0;
  events = 0;
  trimmedEvents = 0;
  /** How many jobs were started in the window of the rate limit, and when it ends. */
  started = 0;
  windowEndMs = 0;
  nextStalledCheckMs = 0;
  /** Copies of the settings that the rules look at. A negative number: not set. */
  isPaused = false;
  concurrency = -1;
  limitMax = -1;
  limitMs = -1;
  maxEvents: number = DEFAULT_MAX_EVENTS;
  /** The size of its events since rules 2, see `sizeOfRun`. */
  eventSize = 0;

  constructor(name: string) {
    this.name = name;
  }

  count(list: List): number {
    return this.counts[list]!;
  }

  get isMaxed(): boolean {
    return this.concurrency >= 0 && this.count(List.active) >= this.concurrency;
  }

  get hasWaiting(): boolean {
    return this.count(List.wait) + this.count(List.prioritized) > 0;
  }

  /** Returns for how long the rate limit of `max` jobs keeps further ones from starting. */
  limitedMs(max: number, nowMs: number): number {
    return max >= 0 && this.started >= max ? Math.max(this.windowEndMs - nowMs, 0) : 0;
  }

  /** Returns a place after all that were given out so far, or before them. */
  nextPlace(isFirst = false): string {
    this.places++;
    return sortable(isFirst ? MIDDLE - this.places : MIDDLE + this.places);
  }

  emit(event: QueueEvent): void {
    this.news.push(event);
    this.isChanged = true;
  }
}

export type JobRow = readonly [
  queueLength: number,
  state: List,
  place: string,
  timestamp: number,
  delay: number,
  priority: number,
  attemptsStarted: number,
  attemptsMade: number,
  processedOn: number,
  finishedOn: number,
  returnValue: string | null,
  token: string | null,
  lockEndMs: number,
  lockMs: number,
  details: JobDetails | null,
];

/** The fields that seldom change and may be large. They are stored apart from the row. */
export type JobContent = readonly [name: string, data: string, options: string];

export class JobRecord {
  readonly queue: QueueRecord;
  readonly id: string;
  /** `<prefix>:<queue>:<id>`, as BullMQ names parents and children. */
  readonly key: string;
  /** What stands for `key` in the keys of collections, see `Store.slotOf`. */
  readonly slot: string;
  /** Whether its row and its content are under its `numberedKey` instead. */
  isNumbered = false;
  isChanged = false;

  /** Null until it is put into a list, and after it was removed. */
  state: List | null = null;
  /** Sorts it in its list. */
  place = '';
  timestamp = 0;
  delay = 0;
  priority = 0;
  attemptsStarted = 0;
  attemptsMade = 0;
  processedOn = 0;
  finishedOn = 0;
  returnValue: string | null = null;
  token: string | null = null;
  lockEndMs = 0;
  lockMs = 0;
  details: Readonly<JobDetails> | null = null;

  constructor(queue: QueueRecord, id: string, key: string, slot: string) {
    this.queue = queue;
    this.id = id;
    this.key = key;
    this.slot = slot;
  }

  static fromRow(queue: QueueRecord, id: string, key: string, slot: string, row: JobRow): JobRecord {
    const job = new JobRecord(queue, id, key, slot);
    job.state = row[1];
    job.place = row[2];
    job.timestamp = row[3];
    job.delay = row[4];
    job.priority = row[5];
    job.attemptsStarted = row[6];
    job.attemptsMade = row[7];
    job.processedOn = row[8];
    job.finishedOn = row[9];
    job.returnValue = row[10];
    job.token = row[11];
    job.lockEndMs = row[12];
    job.lockMs = row[13];
    job.details = row[14];
    return job;
  }

  toRow(state: List): JobRow {
    return [
      this.queue.name.length,
      state,
      this.place,
      this.timestamp,
      this.delay,
      this.priority,
      this.attemptsStarted,
      this.attemptsMade,
      this.processedOn,
      this.finishedOn,
      this.returnValue,
      this.token,
      this.lockEndMs,
      this.lockMs,
      this.details,
    ];
  }

  get parentKey(): string | null {
    const parent = this.details?.parent;
    return parent === undefined ? null : `${parent.queueKey}:${parent.id}`;
  }

  /** What the keys of its links to children and of its lines of log begin with. */
  get shelf(): string {
    const generation = this.details?.generation;
    return generation === undefined ? `${this.slot}\0` : `\0${generation}\0`;
  }

  /** Sets details; those that are `undefined` are removed. */
  note(details: JobDetails): void {
    this.details = { ...this.details, ...details };
    this.isChanged = true;
  }

  lock(token: string | null, lockMs: number, nowMs: number): void {
    this.token = token;
    this.lockMs = lockMs;
    this.lockEndMs = token === null ? 0 : nowMs + lockMs;
    this.isChanged = true;
    if (this.details?.isSuspect) this.note({ isSuspect: undefined });
  }
}

/** Length of what `sortable` returns. */
export const SORTABLE_LENGTH = 8;
const HALF = 2 ** 28;

/** Returns a text that sorts like `number`, which is whole and from 0 to 2^56: seven bits in each ASCII character. */
export function sortable(number: number): string {
  const high = Math.floor(number / HALF);
  const low = number - high * HALF;
  // prettier-ignore
  return String.fromCharCode(
    high >> 21, (high >> 14) & 127, (high >> 7) & 127, high & 127,
    low >> 21, (low >> 14) & 127, (low >> 7) & 127, low & 127,
  );
}

/** Reads the number that `sortable` has encoded at `at`. */
export function numberAt(text: string, at: number): number {
  let number = 0;
  for (let i = at; i < at + SORTABLE_LENGTH; i++) number = number * 128 + text.charCodeAt(i);
  return number;
}

/* A client may send anything. What is stored passes these checks, because later commands and `tick` rely on it. */

/** Rounds a number down, and limits it to the safe integers from 0 up. */
export function whole(given: unknown): number {
  if (typeof given !== 'number' || Number.isNaN(given)) throw new CommandError('A number is expected.');
  return given <= 0 ? 0 : Math.min(Math.floor(given), Number.MAX_SAFE_INTEGER);
}

export function text(given: unknown): string {
  if (typeof given !== 'string') throw new CommandError('A text is expected.');
  return given;
}

/** Whether a name can be a part of keys, in which a zero byte ends it. */
export function isKeyPart(name: string): boolean {
  const isLong = name.length * 3 > MAX_JOB_KEY_BYTES && Buffer.byteLength(name) > MAX_JOB_KEY_BYTES;
  return !isLong && !name.includes('\0');
}

export function keyPart(given: unknown): string {
  const name = text(given);
  if (!isKeyPart(name))
    throw new CommandError(
      `A prefix, a queue's name and an id may have ${MAX_JOB_KEY_BYTES} bytes together, and no zero byte.`,
    );
  return name;
}
