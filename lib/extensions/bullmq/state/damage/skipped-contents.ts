import { tryReading } from '../../../../bytes/paging/bad-pages.ts';
import type { ByteCollection, KeyBytes } from '../../../../machine/defined/collection.ts';
import type { StoredJob } from '../calls.ts';
import type { JobContent } from '../records.ts';

/** The most bytes of msgpack headers in a job's content. */
const MAX_HEADER_BYTES = 16;

/**
 * Lets one command take jobs whose contents cannot be read (`MachineContext.skipsLostValues`). The rules look only at a job's
 * row, and at the size of an answer. So a replica that has the content gets to the same state.
 */
export class SkippedContents {
  readonly #contents: ByteCollection<JobContent>;
  /** Whether a taken job has a long content. Replicas must answer alike, whether or not they can read it. */
  #isWithheld = false;
  readonly #unread: { readonly key: string; readonly bytes: number }[] = [];
  /** The characters of the contents that could be read only at the second attempt. */
  #lateSize = 0;

  constructor(contents: ByteCollection<JobContent>) {
    this.#contents = contents;
  }

  /** Returns the content of a job that is taken, or a blank one. */
  read(slot: string | KeyBytes): JobContent {
    const key = typeof slot === 'string' ? slot : slot.buffer.toString('utf8', 0, slot.position);
    const contents = this.#contents;
    const bytes = contents.longBytes(key);
    if (bytes === 0) return contents.get(key)!;
    this.#isWithheld = true;
    let content: JobContent = ['', '', ''];
    if (tryReading(contents.pager, () => (content = contents.get(key)!)) !== null)
      this.#unread.push({ key, bytes });
    return content;
  }

  /**
   * Whether the blank contents stand for more than `room` characters. A character has one to three bytes. If that does not
   * decide it, the command needs them after all.
   */
  exceed(room: number): boolean {
    const bytes = this.#unread.reduce((sum, unread) => sum + unread.bytes, 0);
    if (this.#lateSize + (bytes - MAX_HEADER_BYTES * this.#unread.length) / 3 > room) return true;
    if (this.#lateSize + bytes > room) this.#readSkipped();
    return this.#lateSize > room;
  }

  #readSkipped(): void {
    for (const { key } of this.#unread.splice(0)) this.#lateSize += this.#contents.get(key)!.join('').length;
  }

  /**
   * Returns the answer of a command as if it had found no job. The withheld jobs stall and return to the
   * queue. An error would hide the completions and the new jobs of the same command.
   */
  answer(command: string, result: unknown): unknown {
    if (!this.#isWithheld) return result;
    if (command === 'take') return [0, 0];
    // `add` returns a list, too, but of ids and refusals.
    const isJob = (one: unknown): boolean =>
      Array.isArray(one) && typeof (one as unknown as StoredJob)[12] === 'object';
    return command === 'batch' || command === 'runStaged'
      ? (result as unknown[]).map((one) => (isJob(one) ? 0 : one))
      : 0;
  }
}
