import { ByteWriter, getU64, viewOf } from '../../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { MAX_ATTEMPTS_BYTES, MAX_LOG_BYTES } from '../../limits.ts';
import { ATTEMPT_OUTCOMES } from '../../on-call-operations.ts';
import { JOB_AT, type JobKey, KEY_END } from '../job-key.ts';
import { NumberRow } from '../number-row.ts';

/** The numbers in the head of a record. Each is stored plus 1, so that 0 means none. */
export const Note = {
  /** Options of its push. */
  maxBackoffMs: 0,
  jitterPercent: 1,
  /** The time of the first debounced push that this job replaces. It is cleared when the job is taken. */
  firstPushMs: 2,
  /** For the job of a schedule that has failed permanently or was restored: the time that it is for. */
  dueMs: 3,
  /** The largest take that may include this job. It is set when the job's batch has failed. */
  maxBatch: 4,
  /** See `EndedLease.atOnce`. */
  atOnce: 5,
} as const;
export type Note = (typeof Note)[keyof typeof Note];

export type Outcome = (typeof ATTEMPT_OUTCOMES)[number];

export interface Attempt {
  readonly outcome: Outcome;
  /** 0: not known. */
  readonly startedMs: number;
  /** 0 while it is running. */
  readonly endedMs: number;
  readonly worker: Uint8Array;
  readonly reason: Uint8Array;
  /** Each line ends with a line feed. */
  readonly log: Uint8Array;
}

/** A copy of what a record has besides its numbers. */
export interface History {
  /** The key that a job has had, while it does not hold it; and the group of a job that is done. See `FormerKeys`. */
  key: Uint8Array;
  group: Uint8Array;
  /** How many attempts were dropped because the record was full. */
  omitted: number;
  /** The oldest first. */
  readonly attempts: Attempt[];
}

export const NOTHING: Uint8Array = new Uint8Array(0);
/** These limits affect results, so they must never change. */
export const MAX_ATTEMPTS = 32;
const MAX_REASON_BYTES = 1024;
const ATTEMPT_HEAD_BYTES = 23;
const NO_HISTORY = new Uint8Array(8);
const STACK = Buffer.from('\n    at ');
const LINE_FEED = 10;

/**
 * What the level `attempts` stores for a job. The record is created on demand, so a job that succeeds at once
 * has none. An unfinished job with a record also has extras, so jobs without extras need no lookup.
 * ```
 * value:   | key | group | omitted u32 | attempt … |
 * attempt: | outcome u8 | startedMs u64 | endedMs u64 | worker | reason | log |
 * ```
 * Each text is its length as a u16, and its bytes.
 */
export class JobRecord {
  readonly #map: KeyedMap;
  readonly #key: JobKey;
  readonly #row = new NumberRow();

  constructor(map: KeyedMap, key: JobKey) {
    this.#map = map;
    this.#key = key;
  }

  get exists(): boolean {
    return this.#map.count > 0 && this.#map.find(this.#key.bytes, JOB_AT, KEY_END);
  }

  get(note: Note): number | null {
    const stored = this.exists ? this.#row.open(this.#map).get(note) : 0;
    return stored === 0 ? null : stored - 1;
  }

  set(note: Note, value: number | null): void {
    const map = this.#map;
    const { bytes } = this.#key;
    if (value === null && this.get(note) === null) return;
    if (!map.touch(bytes, JOB_AT, KEY_END)) map.set(bytes, JOB_AT, KEY_END, NO_HISTORY, 0, NO_HISTORY.length);
    this.#row.open(map).set(note, value === null ? 0 : value + 1);
  }

  read(): History {
    const history: History = { key: NOTHING, group: NOTHING, omitted: 0, attempts: [] };
    if (!this.exists) return history;
    const copy = new ByteWriter(this.#map.entry.valueBytes + 8);
    this.#map.entry.copyValue(copy);
    const { buffer, position } = copy;
    const view = viewOf(buffer);
    let at = 0;
    const text = (): Uint8Array => buffer.subarray(at + 2, (at += 2 + buffer.readUInt16LE(at)));
    history.key = text();
    history.group = text();
    history.omitted = buffer.readUInt32LE(at);
    for (at += 4; at < position;) {
      const outcome = ATTEMPT_OUTCOMES[buffer[at]!]!;
      const [startedMs, endedMs] = [getU64(view, at + 1), getU64(view, at + 9)];
      at += 17;
      history.attempts.push({ outcome, startedMs, endedMs, worker: text(), reason: text(), log: text() });
    }
    return history;
  }

  /** Stores a history, without the attempts that do not fit. */
  write({ key, group, omitted, attempts }: History): void {
    const kept = [...attempts];
    let bytes = kept.reduce((sum, attempt) => sum + sizeOf(attempt), 0);
    while (kept.length > MAX_ATTEMPTS || bytes > MAX_ATTEMPTS_BYTES) {
      // A job that is given back again and again must not push out the failures that came before.
      const place = kept.findIndex(({ outcome }, i) => outcome === 'givenBack' && i < kept.length - 1);
      bytes -= sizeOf(kept.splice(Math.max(0, place), 1)[0]!);
    }
    const out = new ByteWriter(bytes + key.length + group.length + 16);
    const text = (one: Uint8Array): unknown => out.u16(one.length).bytes(one);
    text(key);
    text(group);
    out.u32(Math.min(omitted + attempts.length - kept.length, 0xffffffff));
    for (const { outcome, startedMs, endedMs, worker, reason, log } of kept) {
      out.u8(ATTEMPT_OUTCOMES.indexOf(outcome)).u64(startedMs).u64(endedMs);
      for (const one of [worker, reason, log]) text(one);
    }
    this.#map.set(this.#key.bytes, JOB_AT, KEY_END, out.buffer, 0, out.position);
  }

  remove(): void {
    this.#map.delete(this.#key.bytes, JOB_AT, KEY_END);
  }
}

/** Returns what an attempt keeps of a reason. The job itself has the last one whole, with its stack. */
export function shortReason(reason: Uint8Array): Uint8Array {
  const stackAt = Buffer.from(reason.buffer, reason.byteOffset, reason.length).indexOf(STACK);
  let end = Math.min(stackAt === -1 ? reason.length : stackAt, MAX_REASON_BYTES);
  while (end < reason.length && isWithinCharacter(reason[end]!)) end--;
  return reason.subarray(0, end);
}

/** Returns a log with further lines. The oldest lines make room for them, because the last ones say why a job has failed. */
export function withLines(log: Uint8Array, lines: Uint8Array): Uint8Array {
  const all = Buffer.concat([log, lines, Uint8Array.of(LINE_FEED)]);
  const excess = all.length - 1 - MAX_LOG_BYTES;
  return excess <= 0 ? all : all.subarray(all.indexOf(LINE_FEED, excess - 1) + 1);
}

function isWithinCharacter(byte: number): boolean {
  return (byte & 0xc0) === 0x80;
}

function sizeOf({ worker, reason, log }: Attempt): number {
  return ATTEMPT_HEAD_BYTES + worker.length + reason.length + log.length;
}
