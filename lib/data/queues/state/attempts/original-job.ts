import { countValues } from '../../../../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import type { Slot } from '../../../../bytes/command-reader.ts';
import { MAX_LOG_BYTES, MAX_REASON_BYTES, MAX_TRIES, MAX_WORKER_BYTES } from '../../limits.ts';
import { ATTEMPT_OUTCOMES } from '../../on-call-operations.ts';
import { JOB_IDS_END } from '../job-key.ts';
import { type Attempt, MAX_ATTEMPTS } from './job-record.ts';

/** The identity and history that a restored job keeps. A `push` carries them in its field `original`. */
export interface OriginalJob {
  /** 0 requests a new ID. */
  readonly id: number;
  readonly tries: number;
  /** See `JobRuns.free`. */
  readonly freeRuns: number;
  /** 0 unless the job has failed permanently. */
  readonly failedMs: number;
  /** True if the job has failed permanently, and `onFailed` must not be called for that failure. */
  readonly isReported: boolean;
  /** Why the last attempt failed. Empty for a permanent failure, whose reason is a field of the push. */
  readonly lastReason: Uint8Array;
  /** See `History`. No attempt is running. */
  readonly omitted: number;
  readonly attempts: Attempt[];
}

export const MALFORMED_ORIGINAL = 'The field "original" does not describe a job.';

type Check = (value: unknown) => boolean;
/** The elements of an array on the wire, in their order. */
type Layout<T> = { readonly [Name in keyof T]: Check };

const upTo =
  (max: number): Check =>
  (value) =>
    typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= max;
const binary =
  (max: number): Check =>
  (value) =>
    value instanceof Uint8Array && value.length <= max;
const time = upTo(Number.MAX_SAFE_INTEGER);

// These checks affect results, so they must never change within a level.
const ATTEMPT: Layout<Attempt> = {
  outcome: (value) => value !== 'running' && ATTEMPT_OUTCOMES.some((outcome) => outcome === value),
  startedMs: time,
  endedMs: time,
  worker: binary(MAX_WORKER_BYTES),
  reason: binary(MAX_REASON_BYTES),
  // The limit does not include the last line feed.
  log: binary(MAX_LOG_BYTES + 1),
};
const JOB: Layout<OriginalJob> = {
  id: upTo(JOB_IDS_END - 1),
  tries: upTo(MAX_TRIES),
  freeRuns: upTo(Number.MAX_SAFE_INTEGER),
  failedMs: time,
  isReported: (value) => typeof value === 'boolean',
  lastReason: binary(MAX_REASON_BYTES),
  omitted: upTo(Number.MAX_SAFE_INTEGER),
  // The record may be full, and the interrupted attempt follows it.
  attempts: (value) =>
    Array.isArray(value) && value.length <= MAX_ATTEMPTS + 1 && value.every((each) => fits(ATTEMPT, each)),
};

/** A valid field has no more values than this, so a larger one need not be decoded. */
const MAX_VALUES = 1 + Object.keys(JOB).length + (MAX_ATTEMPTS + 1) * (1 + Object.keys(ATTEMPT).length);

/** Returns the value of the field `original`. */
export function originalField(job: OriginalJob): unknown[] {
  return toArray(JOB, { ...job, attempts: job.attempts.map((attempt) => toArray(ATTEMPT, attempt)) });
}

/** Reads the field `original` of the command in `bytes`. Returns null if it is malformed. */
export function readOriginal(bytes: Uint8Array, { start, end }: Slot): OriginalJob | null {
  if (countValues(bytes, start, end, MAX_VALUES) > MAX_VALUES) return null;
  let field: unknown;
  try {
    field = decodeValue(bytes, start, end);
  } catch {
    return null;
  }
  if (!fits(JOB, field)) return null;
  const job = fromArray(JOB, field);
  return { ...job, attempts: job.attempts.map((attempt) => fromArray(ATTEMPT, attempt)) };
}

function fits<T>(layout: Layout<T>, array: unknown): boolean {
  const checks = Object.values<Check>(layout);
  return (
    Array.isArray(array) && array.length === checks.length && checks.every((check, i) => check(array[i]))
  );
}

function toArray<T>(layout: Layout<T>, fields: Record<keyof T, unknown>): unknown[] {
  return Object.keys(layout).map((name) => fields[name as keyof T]);
}

function fromArray<T>(layout: Layout<T>, array: unknown): T {
  // An import reads this twice for each job, and `Object.fromEntries` is several times slower.
  const fields: Record<string, unknown> = {};
  let i = 0;
  for (const name of Object.keys(layout)) fields[name] = (array as unknown[])[i++];
  return fields as T;
}
