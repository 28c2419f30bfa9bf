import { getU64, setU64 } from '../../../protocol/byte-writer.ts';
import { FIRST_SETTINGS, QUEUE_SETTINGS } from '../../../protocol/machines/queues.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { KeyedEntry } from '../../bytes/keyed/keyed-entry.ts';
import { RELEASE_2 } from '../features.ts';

export const QUEUE_HEAD_BYTES = 56;

/** The settings of a queue. */
export interface QueueNumbers {
  leaseMs: number;
  maxTries: number;
  backoffMs: number;
  maxBackoffMs: number;
  maxJobs: number;
  maxTaken: number;
}

/** The settings of a new queue. They affect results, so they must never change. */
export const DEFAULTS: QueueNumbers = {
  leaseMs: 30_000,
  maxTries: 5,
  backoffMs: 1000,
  maxBackoffMs: 3_600_000,
  maxJobs: 0,
  maxTaken: 0,
};

/** The states of a job, each with the offset of its counter in the head. */
export const State = { waiting: 4, delayed: 8, taken: 12, failed: 16 } as const;
export type State = (typeof State)[keyof typeof State];
/** In the order of `JOB_STATES`. */
export const STATES: readonly State[] = Object.values(State);

/**
 * The head of a queue in the store:
 * ```
 * | number u32 | waiting u32 | delayed u32 | taken u32 | failed u32 | leaseMs u32 | first waiting u64 |
 * | maxTries u16 | maxTaken u16 | backoffMs u32 | maxBackoffMs u32 | maxJobs u32 | schedules u16 | hasRules u16 |
 * | takes u32 |
 * ```
 * Refers to the last opened queue. It is valid until a queue is added or removed.
 */
export class QueueHead implements QueueNumbers {
  #page: DataView = new DataView(new ArrayBuffer(QUEUE_HEAD_BYTES));
  #at = 0;

  /** Refers to the head of `entry` from now on. To change the head, call `touch` for the entry first. */
  open(entry: KeyedEntry): this {
    this.#page = entry.page;
    this.#at = entry.headAt;
    return this;
  }

  get jobs(): number {
    return (
      this.count(State.waiting) +
      this.count(State.delayed) +
      this.count(State.taken) +
      this.count(State.failed)
    );
  }

  count(state: State): number {
    return this.#get(state);
  }

  add(state: State, change: number): void {
    this.#set(state, this.#get(state) + change);
  }

  get number(): number {
    return this.#get(0);
  }

  set number(value: number) {
    this.#set(0, value);
  }

  get leaseMs(): number {
    return this.#get(20);
  }

  set leaseMs(value: number) {
    this.#set(20, value);
  }

  /** Lower bound for the numbers of waiting jobs. */
  get first(): number {
    return getU64(this.#page, this.#at + 24);
  }

  set first(value: number) {
    setU64(this.#page, this.#at + 24, value);
  }

  get maxTries(): number {
    return this.#page.getUint16(this.#at + 32, true);
  }

  set maxTries(value: number) {
    this.#page.setUint16(this.#at + 32, value, true);
  }

  /** Maximum number of jobs that workers have at a time; 0: no limit. */
  get maxTaken(): number {
    return this.#page.getUint16(this.#at + 34, true);
  }

  set maxTaken(value: number) {
    this.#page.setUint16(this.#at + 34, value, true);
  }

  /** Number of jobs that `maxTaken` allows workers to take now. */
  get ready(): number {
    const waiting = this.count(State.waiting);
    const { maxTaken } = this;
    return maxTaken === 0 ? waiting : Math.max(0, Math.min(waiting, maxTaken - this.count(State.taken)));
  }

  get backoffMs(): number {
    return this.#get(36);
  }

  set backoffMs(value: number) {
    this.#set(36, value);
  }

  get maxBackoffMs(): number {
    return this.#get(40);
  }

  set maxBackoffMs(value: number) {
    this.#set(40, value);
  }

  /** Maximum number of jobs in the queue; 0: no limit. */
  get maxJobs(): number {
    return this.#get(44);
  }

  set maxJobs(value: number) {
    this.#set(44, value);
  }

  get schedules(): number {
    return this.#page.getUint16(this.#at + 48, true);
  }

  set schedules(value: number) {
    this.#page.setUint16(this.#at + 48, value, true);
  }

  /** Whether the queue has a second head, in `JobGroups`. */
  get hasRules(): boolean {
    return this.#page.getUint8(this.#at + 50) === 1;
  }

  set hasRules(value: boolean) {
    this.#page.setUint8(this.#at + 50, value ? 1 : 0);
  }

  /** How often jobs were taken, modulo 2^32. */
  get takes(): number {
    return this.#get(52);
  }

  set takes(value: number) {
    this.#set(52, value);
  }

  #get(at: number): number {
    return this.#page.getUint32(this.#at + at, true);
  }

  #set(at: number, value: number): void {
    this.#page.setUint32(this.#at + at, value, true);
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
type Setting = keyof QueueNumbers | (typeof RULE_SETTINGS)[number];

/**
 * The feature for the setting `maxTaken`. It cannot be merged into the part's own feature: clusters exist in which the
 * queues are active and this is not, and their older nodes refuse the setting.
 */
export const MAX_TAKEN = 'maxTaken';

/** Returns the feature that an array of this many settings needs. */
export function featureOfSettings(count: number): string | null {
  if (count <= FIRST_SETTINGS) return null;
  return count === FIRST_SETTINGS + 1 ? MAX_TAKEN : RELEASE_2;
}

/**
 * Reads an array of settings, in which nil keeps the present value. Returns a string if something is wrong with it.
 * Until all nodes support `maxTaken`, all of them refuse it with the same message.
 */
export function readSettings(
  bytes: Uint8Array,
  start: number,
  end: number,
  knowsMaxTaken: boolean,
): Partial<Record<Setting, number>> | string {
  const known = knowsMaxTaken ? QUEUE_SETTINGS : QUEUE_SETTINGS.slice(0, FIRST_SETTINGS);
  let values: unknown;
  try {
    values = decodeValue(bytes, start, end);
  } catch (error) {
    return (error as Error).message;
  }
  if (!Array.isArray(values) || values.length > known.length)
    return `The settings are an array: ${known.map(({ name }) => name).join(', ')}.`;
  const settings: Partial<Record<Setting, number>> = {};
  for (const [i, value] of (values as unknown[]).entries()) {
    const { name, min: least, max: most } = known[i]!;
    if (value === null) continue;
    if (typeof value !== 'number' || !Number.isInteger(value) || value < least || value > most)
      return `The setting ${name} is a whole number from ${least} to ${most}.`;
    settings[name as Setting] = value;
  }
  return settings;
}
