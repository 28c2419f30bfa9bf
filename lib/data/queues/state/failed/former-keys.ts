import type { Slot } from '../../../../bytes/command-reader.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import { MAX_JOB_KEY_BYTES } from '../../limits.ts';
import { type History, Note, NOTHING } from '../attempts/job-record.ts';
import type { JobCursor } from '../job-cursor.ts';
import type { JobKey } from '../job-key.ts';
import type { JobTables } from '../job-tables.ts';

const NAME_AT = 6;
const ID_BYTES = 6;

type IsLost = (map: KeyedMap, key: Uint8Array) => boolean;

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

  /** Like `add`, if `isLost` says so of its entry. */
  addIf({ queue, id }: JobKey, name: Uint8Array, isLost: IsLost): void {
    const key = this.#bytes.subarray(0, this.#write(queue, name, id));
    if (name.length > 0 && isLost(this.map, key)) this.map.set(key, 0, key.length, NOTHING, 0, 0);
  }

  delete({ queue, id }: Pick<JobKey, 'queue' | 'id'>, name: Uint8Array): void {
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
  /** The failed jobs that no debounced push has superseded. */
  readonly #retryable: IdLists;
  /** Jobs that were retried while another job held their key. They stay delayed until it is free. */
  readonly #waiters: IdLists;

  constructor(tables: JobTables) {
    this.#byKey = new IdLists(tables.formerNames, 0);
    this.#byGroup = new IdLists(tables.formerNames, 1);
    this.#retryable = new IdLists(tables.retryable);
    this.#waiters = new IdLists(tables.keyWaiters);
  }

  /** Whether any job waits for a key. */
  get hasWaiters(): boolean {
    return this.#waiters.map.count > 0;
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
    this.#waiters.delete(job.key, key);
    this.#retryable.delete(job.key, key);
    return key;
  }

  /**
   * Restores the lost index entries of a job. The job becomes retryable even if it was superseded, because a
   * retry would otherwise delete it silently.
   */
  relist(job: JobCursor, isLost: IsLost): void {
    const { key, group } = job.record.read();
    this.#byKey.addIf(job.key, key, isLost);
    this.#byGroup.addIf(job.key, group, isLost);
    if (job.state !== null) this.#retryable.addIf(job.key, key, isLost);
  }

  noteRetryable(job: JobCursor, key: Uint8Array): void {
    this.#retryable.add(job.key, key);
  }

  /**
   * Called for a debounced push, whose value replaces all earlier ones with its key. A plain push replaces nothing: the
   * mail of today does not make up for the one that failed yesterday.
   */
  supersede(queue: number, key: Slot): void {
    const retryable = this.#retryable;
    if (retryable.map.count === 0) return;
    for (let id; (id = retryable.next(queue, key.text, 0)) < Infinity;)
      retryable.delete({ queue, id }, key.text);
  }

  /** Whether a failed job would undo the work of a newer one. Runs of a schedule do not: each has its own time. */
  isSuperseded(job: JobCursor): boolean {
    const { key } = job.record.read();
    const { queue, id } = job.key;
    return (
      key.length > 0 && job.record.get(Note.dueMs) === null && this.#retryable.next(queue, key, id) !== id
    );
  }

  addWaiter(job: JobCursor, key: Uint8Array): void {
    this.#waiters.add(job.key, key);
  }

  /** These return an id, or Infinity if there is none. */
  firstWaiter(queue: number, key: Uint8Array): number {
    return this.#waiters.next(queue, key, 0);
  }

  nextWithKey(queue: number, key: Uint8Array, from: number): number {
    return this.#byKey.next(queue, key, from);
  }

  nextInGroup(queue: number, group: Uint8Array, from: number): number {
    return this.#byGroup.next(queue, group, from);
  }
}
