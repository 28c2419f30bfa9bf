import type { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { Status } from '../../../../../protocol/constants.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { isLongValue } from '../../../../bytes/keyed/page.ts';
import { writeNil } from '../../../../bytes/msgpack-in-place.ts';
import { type BadPage, isPermanentlyLost, tryReading } from '../../../../bytes/paging/bad-pages.ts';
import type { MachineContext } from '../../../../machine/state-machine.ts';
import { cleared, type JobCursor } from '../job-cursor.ts';
import { JOB_AT, KEY_END, type NameIndex } from '../job-key.ts';
import { State } from '../queue-head.ts';

/**
 * Lets an entry be applied without the job bodies that cannot be read (`MachineContext.skipsLostValues`).
 * What happens to a job depends only on its key and its size, so a replica that has the body reaches the same
 * state.
 */
export class LostBodies {
  context: Pick<MachineContext, 'skipsLostValues' | 'withholdAnswer'> | null = null;
  readonly #keys: NameIndex;
  /** The bad page on which the last `read` failed; null if it succeeded. */
  #page: BadPage | null = null;
  #isWithheld = false;

  constructor(keys: NameIndex) {
    this.#keys = keys;
  }

  get areSkipped(): boolean {
    return this.context?.skipsLostValues === true;
  }

  /** Reads the body of a job in `map`. If that fails, it writes a blank one with the same key and size, and returns false. */
  read(job: JobCursor, map: KeyedMap): boolean {
    map.find(job.key.bytes, JOB_AT, KEY_END);
    const { valueBytes } = map.entry;
    this.#page = tryReading(map.memory.pool.pager, () => map.entry.copyValue(cleared(job.body)));
    if (this.#page === null) return (job.hasBody = true);
    const body = cleared(job.body);
    // A failed job's body cannot be skipped while another replica may still read it: the length of its reason
    // decides how many notices fit into an answer, so the replicas would diverge.
    if (job.state === State.failed && !isPermanentlyLost(this.#page))
      return (job.hasBody = map.get(body, job.key.bytes, JOB_AT, KEY_END));
    if (job.isKeyed) {
      const key = this.#keys.nameOf(job.key);
      body.u8(key.length).bytes(key);
    }
    body.bytes(new Uint8Array(valueBytes - body.position));
    return false;
  }

  /**
   * Called for a body that goes into an answer. A long body is withheld even if it can be read here, because
   * all replicas must answer alike.
   */
  answer({ body }: JobCursor): void {
    if (this.areSkipped && isLongValue(KEY_END, 0, body.position)) this.#isWithheld = true;
  }

  /**
   * Returns the status of the take whose answer begins at `start`. A withheld answer is erased, so that a
   * wrapper of the machine never sees a blank body.
   */
  endAnswer(out: ByteWriter, start: number): number {
    if (!this.#isWithheld) return Status.ok;
    this.#isWithheld = false;
    this.context!.withholdAnswer!();
    out.position = start;
    writeNil(out);
    return Status.empty;
  }

  /** Whether the blank body of the last `read` may replace the stored one. */
  isGone(job: JobCursor): boolean {
    return isPermanentlyLost(this.#page!) && isLongValue(KEY_END, 0, job.body.position - job.valueAt);
  }

  /**
   * Marks the blank body that a job has received in `map` as unreadable, like the body that it has replaced.
   */
  lose({ key }: JobCursor, map: KeyedMap): void {
    const { longValues, pool } = map.memory;
    map.find(key.bytes, JOB_AT, KEY_END);
    longValues.lose(map.entry.valueSlab, map.entry.valueBytes);
    pool.pager!.bad.check(pool.pager!.files!.void);
  }
}
