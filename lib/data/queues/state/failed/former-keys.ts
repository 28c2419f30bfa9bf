import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import { MAX_JOB_KEY_BYTES } from '../../limits.ts';
import { type History, Note, NOTHING } from '../attempts/job-record.ts';
import type { JobCursor } from '../job-cursor.ts';
import { type JobKey, NameIndex, type Text, textOf } from '../job-key.ts';
import type { JobTables } from '../job-tables.ts';

const NAME_AT = 6;
const ID_BYTES = 6;

/** Lists ids by name, in their order. The keys of its map: `| queue u32 | kind u8 | nameBytes u8 | name … | id u48 |`. */
class IdLists {
  readonly map: KeyedMap;
  readonly #bytes = Buffer.alloc(NAME_AT + MAX_JOB_KEY_BYTES + ID_BYTES);

  /** Lists that share a map differ in their `kind`. */
  constructor(map: KeyedMap, kind = 0) {
    this.map = map;
    this.#bytes[NAME_AT - 2] = kind;
  }

  add({ queue, id }: JobKey, name: Uint8Array): void {
    this.map.set(this.#bytes, 0, this.#write(queue, name, id), NOTHING, 0, 0);
  }

  delete({ queue, id }: JobKey, name: Uint8Array): void {
    this.map.delete(this.#bytes, 0, this.#write(queue, name, id));
  }

  /** Returns the first id with a name that is at least `from`; Infinity if there is none. */
  next(queue: number, name: Uint8Array, from: number): number {
    const end = this.#write(queue, name, from);
    const { entry } = this.map;
    if (!this.map.seek(this.#bytes, 0, end) || entry.keyBytes !== end) return Infinity;
    const idAt = end - ID_BYTES;
    for (let i = 0; i < idAt; i++)
      if (entry.page.getUint8(entry.keyAt + i) !== this.#bytes[i]) return Infinity;
    return get48(entry.page, entry.keyAt + idAt);
  }

  #write(queue: number, name: Uint8Array, id: number): number {
    this.#bytes.writeUInt32BE(queue, 0);
    this.#bytes[NAME_AT - 1] = name.length;
    this.#bytes.set(name, NAME_AT);
    return this.#bytes.writeUIntBE(id, NAME_AT + name.length, ID_BYTES);
  }
}

/**
 * The keys of jobs that no longer hold them, because they have failed permanently or are done. People still find such jobs
 * by key, and a job that is retried takes its key again. Its record has the key, and these indexes lead back to it.
 */
export class FormerKeys {
  readonly #byKey: IdLists;
  /** Only of jobs that are done. The others have their group in their extras. */
  readonly #byGroup: IdLists;
  /** By key: the failed job after which no other job with that key was added. Only this one may be retried. */
  readonly #lastFailed: NameIndex;
  /** By key: runs of a schedule that were retried while another job held their key. They stay delayed until it is free. */
  readonly #retriedRuns: IdLists;

  constructor(tables: JobTables) {
    this.#byKey = new IdLists(tables.formerNames, 0);
    this.#byGroup = new IdLists(tables.formerNames, 1);
    this.#lastFailed = new NameIndex(tables.lastFailed);
    this.#retriedRuns = new IdLists(tables.retriedRuns);
  }

  /** Whether any job waits for a key. */
  get hasWaiters(): boolean {
    return this.#retriedRuns.map.count > 0;
  }

  /** Stores a job's history, and lists the job under the key and the group in it. Either may be empty. */
  keep(job: JobCursor, history: History): void {
    const { key, group } = history;
    job.editRecord().write(history);
    if (key.length > 0) this.#byKey.add(job.key, key);
    if (group.length > 0) this.#byGroup.add(job.key, group);
  }

  /** Undoes `keep` and what followed it, for a job that is removed or takes its key again. Returns that key. */
  forget(job: JobCursor): Uint8Array {
    const history = job.record.read();
    const { key, group } = history;
    if (key.length + group.length === 0) return key;
    job.record.write({ ...history, key: NOTHING, group: NOTHING });
    this.#byGroup.delete(job.key, group);
    this.#byKey.delete(job.key, key);
    this.#retriedRuns.delete(job.key, key);
    if (this.#isLastFailed(job, key)) this.#lastFailed.delete(job.key.queue, textOf(key));
    return key;
  }

  noteLastFailed(job: JobCursor, key: Uint8Array): void {
    this.#lastFailed.set(textOf(key), job.key);
  }

  /** Called for each job that gets a key. */
  noteHolder(queue: number, key: Text): void {
    if (this.#lastFailed.map.count > 0) this.#lastFailed.delete(queue, key);
  }

  /** Whether a failed job would undo the work of a newer one. Runs of a schedule do not: each has its own time. */
  isSuperseded(job: JobCursor): boolean {
    const { key } = job.record.read();
    return key.length > 0 && job.record.get(Note.dueMs) === null && !this.#isLastFailed(job, key);
  }

  addWaiter(job: JobCursor, key: Uint8Array): void {
    this.#retriedRuns.add(job.key, key);
  }

  /** These return an id, or Infinity if there is none. */
  firstWaiter(queue: number, key: Uint8Array): number {
    return this.#retriedRuns.next(queue, key, 0);
  }

  nextWithKey(queue: number, key: Uint8Array, from: number): number {
    return this.#byKey.next(queue, key, from);
  }

  nextInGroup(queue: number, group: Uint8Array, from: number): number {
    return this.#byGroup.next(queue, group, from);
  }

  #isLastFailed({ key: { queue, id } }: JobCursor, key: Uint8Array): boolean {
    return this.#lastFailed.idOf(queue, textOf(key)) === id;
  }
}
