import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { writeArrayHeader, writeUint } from '../../../bytes/msgpack-in-place.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { decodeAnswerValue } from '../../../machine/shared/answer-value.ts';
import { soon } from '../../../util/runtime.ts';
import { QueueOp } from '../operations.ts';

/** A node applies a command in one go. */
export const MAX_SHARED_ACKS = 1000;
/** A single ack may still succeed after these, since it is short, or has a refusal that concerns its job. */
const TRY_ALONE = new Set(['DISK_FULL', 'MEMORY_FULL', 'NOT_FOUND', 'UNAUTHORIZED']);

interface Acked {
  readonly id: number;
  readonly token: number;
}

/** Returns whether the job at a place of a shared command is settled. If not, it needs an `ack` of its own. */
type IsSettled = (place: number) => boolean;

interface Group {
  readonly jobs: Acked[];
  readonly answer: Promise<IsSettled>;
}

/** Acknowledges jobs of one queue together. They must have no results, and be of a cluster that has `ackMany`. */
export class SharedAcks {
  readonly #calls: PartCalls;
  readonly #queue: string;
  /** Whether there has been an ack in this round of microtasks. */
  #isBusy = false;
  #group: Group | null = null;

  constructor(calls: PartCalls, queue: string) {
    this.#calls = calls;
    this.#queue = queue;
  }

  async send(jobs: readonly Acked[]): Promise<IsSettled> {
    try {
      const places = await this.#calls.write(undefined, decodeAnswerValue, (out) => this.#write(out, jobs));
      const left = new Set(places as number[]);
      return (place) => !left.has(place);
    } catch (error) {
      if (CordwoodError.is(error) && error.outcome === 'not_applied' && TRY_ALONE.has(error.code))
        return () => false;
      throw error;
    }
  }

  /**
   * Lets an ack share a command with those that were made right before it. The job is the last of the group that is
   * returned. Null: it is the first for a while, and should be sent at once.
   */
  join(job: Acked): Group | null {
    if (!this.#isBusy) {
      this.#isBusy = true;
      soon(() => (this.#isBusy = false));
      return null;
    }
    if (this.#group === null || this.#group.jobs.length === MAX_SHARED_ACKS) {
      const jobs: Acked[] = [];
      const answer = new Promise<IsSettled>((resolve) =>
        this.#calls.beforeNextCall(() => {
          this.#group = null;
          resolve(this.send(jobs));
        }),
      );
      this.#group = { jobs, answer };
    }
    this.#group.jobs.push(job);
    return this.#group;
  }

  #write(out: ByteWriter, jobs: readonly Acked[]): void {
    writeValue(out.u8(0x93).u8(QueueOp.ackMany), this.#queue);
    writeArrayHeader(out, 2 * jobs.length);
    for (const { id, token } of jobs) {
      writeUint(out, id);
      writeUint(out, token);
    }
  }
}
