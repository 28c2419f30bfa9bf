import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { JobRecord } from './attempts/job-record.ts';
import { GroupCursor } from './groups/group-cursor.ts';
import { JobExtras } from './job-extras.ts';
import { JobKey, type Text } from './job-key.ts';
import { type QueueHead, State } from './queue-head.ts';

/** A larger buffer is released after the job. */
const KEPT_BYTES = 1 << 20;

/**
 * Points to a queue and to one of its jobs, and holds a copy of that job. `JobStore` fills it, and stores it again when
 * the job moves. Its owner reuses it for all commands, because an object for each job would double the cost of a push.
 *
 * The body of a job is its value, after a prefix for two kinds of jobs:
 * ```
 * with a key: | keyBytes u8 | key … | value … |
 * failed:     | reasonBytes u16 | reason … | value … |
 * ```
 */
export class JobCursor {
  readonly queue: QueueHead;
  readonly key: JobKey = new JobKey();
  readonly extras: JobExtras;
  /** To change it, use `editRecord`. */
  readonly record: JobRecord;
  /** Points to a group only once `JobGroups` has opened one. */
  readonly group: GroupCursor;
  /** Filled by `JobStore.readBody`, and by each move from one state to another. */
  readonly body: ByteWriter = new ByteWriter(4096);
  /** Whether `body` is known to be what is stored. */
  hasBody = false;
  /** Where the job is stored; null: nowhere. Only `JobStore` changes this, `isKeyed` and `timeMs`. */
  state: State | null = null;
  isKeyed = false;
  /** When its delay or lease ends, or when it failed. */
  timeMs = 0;
  tries = 0;
  token = 0;
  leaseMs = 0;
  /** For a job that is done: what is kept is not its result, but why that could not be stored. */
  isResultLost = false;

  /** @internal Use `JobStore.cursor`. */
  constructor(tables: Readonly<Record<'extras' | 'records', KeyedMap>>, queue: QueueHead) {
    this.queue = queue;
    this.extras = new JobExtras(tables.extras, this.key);
    this.record = new JobRecord(tables.records, this.key);
    this.group = new GroupCursor(queue.rules);
  }

  /** When a taken job was taken, unless its lease was renewed or cut short by a time limit. */
  get leaseBeganMs(): number {
    return Math.max(0, this.timeMs - this.leaseMs);
  }

  /** Whether a postponed job counts as taken during its pause, so that none overtakes it. No worker has it then. */
  get holdsPlace(): boolean {
    return this.state === State.taken && this.leaseMs === 0;
  }

  /** Whether the job that was read has a record. For a plain job, that needs no lookup. */
  get hasRecord(): boolean {
    return (this.extras.isStored || this.state === null) && this.record.exists;
  }

  editRecord(): JobRecord {
    if (this.state !== null && !this.extras.isStored) this.extras.write();
    return this.record;
  }

  /** Offset of the value in `body`. */
  get valueAt(): number {
    const { buffer } = this.body;
    if (this.state === State.failed) return 2 + buffer.readUInt16LE(0);
    return this.isKeyed ? 1 + buffer[0]! : 0;
  }

  /** The key in `body`, or the reason if the job has failed; empty if there is neither. */
  get prefix(): Text {
    const end = this.valueAt;
    return { bytes: this.body.buffer, start: Math.min(end, this.state === State.failed ? 2 : 1), end };
  }
}

/** Empties a buffer for the next job. */
export function cleared(buffer: ByteWriter): ByteWriter {
  if (buffer.buffer.length > KEPT_BYTES) buffer.leave(4096);
  buffer.clear();
  return buffer;
}
