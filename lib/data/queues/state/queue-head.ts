import { DEFAULT_BACKOFF } from '../pauses.ts';
import { getU64, setU64 } from '../../../../protocol/byte-writer.ts';
import { EARLIER_SETTINGS, FIRST_SETTINGS, QUEUE_SETTINGS, SETTINGS_BEFORE_RUNS } from '../job-fields.ts';
import { QueueLevel } from '../levels.ts';
import { countValues } from '../../../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import type { KeyedEntry } from '../../../bytes/keyed/keyed-entry.ts';
import { NumberRow } from './number-row.ts';
import type { POLICY_SETTINGS } from './queue-policies.ts';

export const QUEUE_HEAD_BYTES = 56;

/** Where a number is in the head of a queue. */
interface HeadField {
  readonly at: number;
  readonly bytes: 2 | 4 | 8;
}

/** The numbers in the head of a queue, in little-endian. The counters of the states lie between the first two. */
export const Head = {
  number: { at: 0, bytes: 4 },
  leaseMs: { at: 20, bytes: 4 },
  /** Lower bound for the numbers of waiting jobs. */
  first: { at: 24, bytes: 8 },
  maxTries: { at: 32, bytes: 2 },
  /** Maximum number of jobs that workers have at a time; 0: no limit. */
  maxTaken: { at: 34, bytes: 2 },
  backoffMs: { at: 36, bytes: 4 },
  maxBackoffMs: { at: 40, bytes: 4 },
  /** Maximum number of jobs in the queue; 0: no limit. */
  maxJobs: { at: 44, bytes: 4 },
  schedules: { at: 48, bytes: 2 },
  /** 1 if the queue has a second head, in `JobGroups`. */
  hasRules: { at: 50, bytes: 2 },
  /** How often jobs were taken, modulo 2^32. */
  takes: { at: 52, bytes: 4 },
} as const;

/**
 * What is recorded about a queue from the level `debounce` on: the offsets of f64 numbers in the value of its entry, which is empty
 * until then. That value lies right after the head, so a push needs no second lookup for it.
 */
export const Stat = {
  pushed: 0,
  done: 8,
  failedTries: 16,
  /** Jobs that failed permanently. */
  failed: 24,
  cancelled: 32,
  /** When a job last began to wait while no other did. */
  waitingSinceMs: 40,
  lastTakenMs: 48,
  /** A `Pause`. */
  pause: 56,
} as const;
export type Stat = (typeof Stat)[keyof typeof Stat];
export const STATS_BYTES = 64;

/** Why a queue is paused. Any pause or resume by someone else ends `ofRestore`. */
export const Pause = { none: 0, plain: 1, ofRestore: 2 } as const;

/** The settings of a new queue, in the order in which they are sent. They affect results, so they must never change. */
export const DEFAULTS = {
  leaseMs: 30_000,
  maxTries: 5,
  backoffMs: DEFAULT_BACKOFF.backoffMs as number,
  maxBackoffMs: DEFAULT_BACKOFF.maxBackoffMs as number,
  maxJobs: 0,
  maxTaken: 0,
} as const;
/** The settings that are kept in the head. */
export const HEAD_SETTINGS = Object.keys(DEFAULTS) as readonly (keyof typeof DEFAULTS)[];

/** The states of a job, each with the offset of its counter in the head. */
export const State = { waiting: 4, delayed: 8, taken: 12, failed: 16 } as const;
export type State = (typeof State)[keyof typeof State];
/** In the order of `JOB_STATES`. */
export const STATES: readonly State[] = Object.values(State);

/** Refers to the head of a queue. It is valid until a queue is added or removed. */
export class QueueHead {
  /** The second head, if the queue `hasRules`. */
  readonly rules: NumberRow = new NumberRow();
  #page: DataView = new DataView(new ArrayBuffer(QUEUE_HEAD_BYTES));
  #at = 0;
  #hasStats = false;

  /** Refers to the head of `entry` from now on. To change the head, call `touch` for the entry first. */
  open(entry: KeyedEntry): this {
    this.#page = entry.page;
    this.#at = entry.headAt;
    this.#hasStats = entry.valueBytes > 0;
    return this;
  }

  get hasStats(): boolean {
    return this.#hasStats;
  }

  stat(stat: Stat): number {
    return this.#hasStats ? this.#page.getFloat64(this.#at + QUEUE_HEAD_BYTES + stat, true) : 0;
  }

  setStat(stat: Stat, value: number): void {
    if (this.#hasStats) this.#page.setFloat64(this.#at + QUEUE_HEAD_BYTES + stat, value, true);
  }

  increment(stat: Stat): void {
    this.setStat(stat, this.stat(stat) + 1);
  }

  /** Number of jobs that `maxTaken` and a pause allow workers to take now. */
  get ready(): number {
    return Math.min(this.count(State.waiting), this.freeSlots);
  }

  /** The same if there were enough jobs. */
  get freeSlots(): number {
    if (this.isPaused) return 0;
    const maxTaken = this.get(Head.maxTaken);
    return maxTaken === 0 ? Infinity : Math.max(0, maxTaken - this.count(State.taken));
  }

  get isPaused(): boolean {
    return this.stat(Stat.pause) !== Pause.none;
  }

  get hasRules(): boolean {
    return this.#page.getUint16(this.#at + Head.hasRules.at, true) === 1;
  }

  /** Whether `maxJobs` allows this many more jobs. */
  hasRoomFor(jobs: number): boolean {
    const maxJobs = this.get(Head.maxJobs);
    return maxJobs === 0 || STATES.reduce((sum, state) => sum + this.count(state), jobs) <= maxJobs;
  }

  count(state: State): number {
    return this.#page.getUint32(this.#at + state, true);
  }

  addCount(state: State, change: number): void {
    this.#page.setUint32(this.#at + state, this.count(state) + change, true);
  }

  get({ at, bytes }: HeadField): number {
    if (bytes === 8) return getU64(this.#page, this.#at + at);
    return bytes === 4
      ? this.#page.getUint32(this.#at + at, true)
      : this.#page.getUint16(this.#at + at, true);
  }

  set({ at, bytes }: HeadField, value: number): void {
    if (bytes === 8) setU64(this.#page, this.#at + at, value);
    else if (bytes === 4) this.#page.setUint32(this.#at + at, value, true);
    else this.#page.setUint16(this.#at + at, value, true);
  }

  add(field: HeadField, change: number): void {
    this.set(field, this.get(field) + change);
  }

  /** Changes those of the head's settings that are given. */
  change(settings: Settings): void {
    for (const name of HEAD_SETTINGS) this.set(Head[name], settings[name] ?? this.get(Head[name]));
  }
}

/** The settings that are kept in the second head of a queue. */
export const RULE_SETTINGS = [
  'perMinute',
  'groupMaxTaken',
  'groupPerMinute',
  'timeLimitMs',
  'keepResultMs',
] as const;
type Setting = keyof typeof DEFAULTS | (typeof RULE_SETTINGS | typeof POLICY_SETTINGS)[number] | 'maxRuns';
type Settings = Partial<Record<Setting, number>>;

/**
 * The feature for the setting `maxTaken`. It cannot be merged into the part's own feature: stored configurations
 * have the queues without it, and their logs must replay with the setting refused.
 */
export const MAX_TAKEN = 'maxTaken';

/** Whether an array of this many settings has `maxTaken`. */
export function needsMaxTaken(count: number): boolean {
  return count > FIRST_SETTINGS;
}

/** Returns the level that an array of this many settings needs. */
export function levelOfSettings(count: number): number {
  if (count > SETTINGS_BEFORE_RUNS) return QueueLevel.runs;
  if (count > EARLIER_SETTINGS) return QueueLevel.attempts;
  return count > FIRST_SETTINGS + 1 ? QueueLevel.groups : QueueLevel.first;
}

/** Far more than there are settings. */
const MAX_DECODED_VALUES = 1024;

/**
 * Reads an array of settings, in which nil keeps the present value. Returns a string if something is wrong with it.
 * Until all nodes support `maxTaken`, all of them refuse it with the same message.
 */
export function readSettings(
  bytes: Uint8Array,
  start: number,
  end: number,
  level: number,
  knowsMaxTaken: boolean,
): Settings | string {
  const earlier = knowsMaxTaken || level >= QueueLevel.groups ? EARLIER_SETTINGS : FIRST_SETTINGS;
  const beforeRuns = level >= QueueLevel.attempts ? SETTINGS_BEFORE_RUNS : earlier;
  const known = level >= QueueLevel.runs ? QUEUE_SETTINGS : QUEUE_SETTINGS.slice(0, beforeRuns);
  let values: unknown;
  try {
    // Too many values are refused below. Decoding them could exhaust the heap of every replica.
    if (countValues(bytes, start, end, MAX_DECODED_VALUES) <= MAX_DECODED_VALUES)
      values = decodeValue(bytes, start, end);
  } catch (error) {
    return (error as Error).message;
  }
  if (!Array.isArray(values) || values.length > known.length)
    return `The settings are an array: ${known.map(({ name }) => name).join(', ')}.`;
  const settings: Settings = {};
  for (const [i, value] of (values as unknown[]).entries()) {
    const { name, min: least, max: most } = known[i]!;
    if (value === null) continue;
    if (typeof value !== 'number' || !Number.isInteger(value) || value < least || value > most)
      return `The setting ${name} is a whole number from ${least} to ${most}.`;
    settings[name as Setting] = value;
  }
  return settings;
}
