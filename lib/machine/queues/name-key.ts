import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { MAX_JOB_KEY_BYTES } from '../../../protocol/machines/queues.ts';

const TEXT_AT = 5;

/** A text in `bytes[start, end)`. */
export interface Text {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/**
 * The store's key for a name, which is a job's key or the name of a group or schedule:
 * ```
 * | queue u32, big-endian | 1 for schedules | name … |
 * ```
 */
export class NameKey {
  readonly bytes: Buffer = Buffer.alloc(TEXT_AT + MAX_JOB_KEY_BYTES);
  end = 0;

  set(queue: number, isSchedule: boolean, { bytes, start, end }: Text): void {
    this.bytes.writeUInt32BE(queue, 0);
    this.bytes[4] = isSchedule ? 1 : 0;
    this.bytes.set(bytes.subarray(start, end), TEXT_AT);
    this.end = TEXT_AT + end - start;
  }

  /** Writes | nameBytes u8 | name |. */
  writeText(out: ByteWriter): void {
    out.u8(this.end - TEXT_AT).bytes(this.bytes, TEXT_AT, this.end);
  }
}
