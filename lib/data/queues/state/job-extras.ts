import { ByteWriter, getU64, setU64 } from '../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { get48, set48 } from '../../../machine/shared/due-times.ts';
import { JOB_AT, type JobKey, KEY_END, UNGROUPED } from './job-key.ts';

export const EXTRAS_HEAD_BYTES = 39;
export const NO_NOTES: Buffer = Buffer.alloc(2);
const NOTHING = new Uint8Array(0);
/** The bit of `reasonBytes` that says that a trace context follows it. Reasons are much shorter. */
const HAS_TRACE = 0x8000;

type Notes = Readonly<Record<'trace' | 'reason' | 'progress', Uint8Array>>;

/**
 * What only some jobs have: options of their own, and notes about their attempts. It is kept beside the jobs, so that a
 * plain job costs no memory for it. The fields describe the job of a `JobCursor`, and `write` stores them:
 * ```
 * head:  | group u48 | deadlineMs u48 | priority i16 | maxTries u16 | backoffMs i32 | timeLimitMs u32 |
 *        | keepResultMs u32 | lateToken u64 | reports u16 | isCancelled u8 |
 * value: | reasonBytes u16 | (traceBytes u8 | traceparent …)? | reason of the last failure … | progress … |
 * ```
 */
export class JobExtras {
  /** Whether the job has an entry. If not, all fields have their defaults. */
  isStored = false;
  group: number = UNGROUPED;
  priority = 0;
  /** 0: the queue's setting holds. */
  maxTries = 0;
  timeLimitMs = 0;
  keepResultMs = 0;
  /** Negative: the queue's setting holds. */
  backoffMs = -1;
  /** When the time limit of the present try is over; 0: it has none. */
  deadlineMs = 0;
  /** The token whose lease has ended, until the job is taken again. Its worker can still acknowledge the job. */
  lateToken = 0;
  /** How often progress was reported, modulo 2^16. */
  reports = 0;
  /** The job was cancelled while a worker had it, and is removed when this attempt ends. */
  isCancelled = false;
  /** The notes with which `write` creates an entry. */
  #first: Uint8Array = NO_NOTES;
  readonly #map: KeyedMap;
  readonly #key: JobKey;
  readonly #before = new ByteWriter(256);
  readonly #after = new ByteWriter(256);

  constructor(map: KeyedMap, key: JobKey) {
    this.#map = map;
    this.#key = key;
  }

  /** Whether the job's place in the queue depends on more than its number. */
  get isRanked(): boolean {
    return this.group !== UNGROUPED || this.priority !== 0;
  }

  /** Sets the fields to those of a plain job. */
  clear(): void {
    if (!this.isStored) return;
    this.isStored = this.isCancelled = false;
    this.#first = NO_NOTES;
    this.group = UNGROUPED;
    this.backoffMs = -1;
    this.priority = this.maxTries = this.timeLimitMs = this.keepResultMs = 0;
    this.deadlineMs = this.lateToken = this.reports = 0;
  }

  /** Gives a trace context to the jobs that are added until the next `clear` or `read`. */
  beginWithTrace(trace: Uint8Array): void {
    this.isStored = true;
    this.#first = this.#encode({ trace, reason: NOTHING, progress: NOTHING });
  }

  read(): void {
    this.#first = NO_NOTES;
    const map = this.#map;
    if (map.count === 0 || !map.find(this.#key.bytes, JOB_AT, KEY_END)) {
      this.clear();
      return;
    }
    const { page, headAt } = map.entry;
    this.isStored = true;
    this.group = get48(page, headAt);
    this.deadlineMs = get48(page, headAt + 6);
    this.priority = page.getInt16(headAt + 12, true);
    this.maxTries = page.getUint16(headAt + 14, true);
    this.backoffMs = page.getInt32(headAt + 16, true);
    this.timeLimitMs = page.getUint32(headAt + 20, true);
    this.keepResultMs = page.getUint32(headAt + 24, true);
    this.lateToken = getU64(page, headAt + 28);
    this.reports = page.getUint16(headAt + 36, true);
    this.isCancelled = page.getUint8(headAt + 38) === 1;
  }

  write(): void {
    const map = this.#map;
    const { bytes } = this.#key;
    if (!map.touch(bytes, JOB_AT, KEY_END))
      map.set(bytes, JOB_AT, KEY_END, this.#first, 0, this.#first.length);
    const { page, headAt } = map.entry;
    this.isStored = true;
    set48(page, headAt, this.group);
    set48(page, headAt + 6, this.deadlineMs);
    page.setInt16(headAt + 12, this.priority, true);
    page.setUint16(headAt + 14, this.maxTries, true);
    page.setInt32(headAt + 16, this.backoffMs, true);
    page.setUint32(headAt + 20, this.timeLimitMs, true);
    page.setUint32(headAt + 24, this.keepResultMs, true);
    setU64(page, headAt + 28, this.lateToken);
    page.setUint16(headAt + 36, this.reports, true);
    page.setUint8(headAt + 38, this.isCancelled ? 1 : 0);
  }

  remove(): void {
    if (this.isStored) this.#map.delete(this.#key.bytes, JOB_AT, KEY_END);
  }

  /** Returns the notes, which are empty if there are none. They are valid until the next call. */
  notes(): Notes {
    const before = this.#before;
    before.clear();
    if (!this.#map.get(before, this.#key.bytes, JOB_AT, KEY_END)) before.u16(0);
    const { buffer, position } = before;
    const reasonBytes = buffer.readUInt16LE(0);
    const reasonAt = reasonBytes >= HAS_TRACE ? 3 + buffer[2]! : 2;
    const progressAt = reasonAt + (reasonBytes % HAS_TRACE);
    return {
      trace: buffer.subarray(3, reasonAt),
      reason: buffer.subarray(reasonAt, progressAt),
      progress: buffer.subarray(progressAt, position),
    };
  }

  /** Replaces one of the notes, and stores the fields. */
  note(change: { readonly reason: Uint8Array } | { readonly progress: Uint8Array }): void {
    const encoded = this.#encode({ ...this.notes(), ...change });
    this.#map.set(this.#key.bytes, JOB_AT, KEY_END, encoded, 0, encoded.length);
    this.write();
  }

  /** The result is valid until the next call. */
  #encode({ trace, reason, progress }: Notes): Uint8Array {
    const after = this.#after;
    after.clear();
    if (trace.length === 0) after.u16(reason.length);
    else
      after
        .u16(reason.length + HAS_TRACE)
        .u8(trace.length)
        .bytes(trace);
    return after.bytes(reason).bytes(progress).buffer.subarray(0, after.position);
  }
}
