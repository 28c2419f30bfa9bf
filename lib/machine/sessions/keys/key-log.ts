import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { copyWords } from '../../../bytes/short-copy.ts';
import type { SlabPool } from '../../../bytes/slab-pool.ts';
import { type Block, SlabQueue } from '../../../bytes/slab-queue.ts';
import type { KeyIndex } from './key-index.ts';
import {
  costAt,
  hasKey,
  isShort,
  type KeyedAnswer,
  longBytesAt,
  type NewAnswer,
  readRecord,
  recordBytesAt,
  recordBytesOf,
  timeAt,
  writeRecord,
} from './key-record.ts';

/** The place of a record: how many keys, bytes of records and bytes of long responses have come before it. */
interface Position {
  number: number;
  recordAt: number;
  responseAt: number;
}

/** The records of one block. It has the position and the time of the first, so that earlier groups can be dropped unread. */
export interface KeyGroup extends Readonly<Position> {
  readonly log: KeyLog;
  readonly block: Block;
  readonly timeMs: number;
  tag: number;
  next: KeyGroup | null;
}

interface Cursor extends Position {
  /** Null if the cursor is behind the last record. */
  group: KeyGroup | null;
}

/** A log as it was when a view was opened. No record is divided between two pieces. */
export interface FrozenLog {
  readonly owner: number;
  readonly count: number;
  readonly displaced: number;
  /** How many bytes are missing at the start of the keys' long responses, and how many remain. */
  readonly droppedBytes: number;
  readonly responseBytes: number;
  readonly records: Iterable<Uint8Array>;
  readonly responses: Iterable<Uint8Array>;
}

/**
 * The idempotency keys of one namespace, in the order of execution: first the displaced keys, and then the regular ones
 * (see `KeyedAnswers`). Long responses are in a queue of their own, so that they can be dropped before their keys.
 */
export class KeyLog {
  readonly owner: number;
  readonly responses: SlabQueue;
  /** The cost of the regular keys. */
  regularBytes = 0;
  /** When the oldest key was used; `Infinity` if there is none. */
  oldestMs: number = Infinity;
  readonly #pool: SlabPool;
  readonly #index: KeyIndex<KeyGroup>;
  readonly #records: SlabQueue;
  readonly #oldest: Cursor = { number: 0, recordAt: 0, responseAt: 0, group: null };
  readonly #firstRegular: Cursor = { number: 0, recordAt: 0, responseAt: 0, group: null };
  readonly #end: Position = { number: 0, recordAt: 0, responseAt: 0 };
  #lastGroup: KeyGroup | null = null;

  constructor(owner: number, pool: SlabPool, index: KeyIndex<KeyGroup>, droppedBytes: number = 0) {
    this.owner = owner;
    this.#pool = pool;
    this.#index = index;
    this.#records = new SlabQueue(pool);
    this.responses = new SlabQueue(pool, droppedBytes);
  }

  get count(): number {
    return this.#end.number - this.#oldest.number;
  }

  get regular(): number {
    return this.#end.number - this.#firstRegular.number;
  }

  get displaced(): number {
    return this.#firstRegular.number - this.#oldest.number;
  }

  /** Includes the forgotten keys of the first group. */
  get indexed(): number {
    return this.#end.number - (this.#oldest.group ?? this.#end).number;
  }

  /** Size of the long responses that the displaced keys still have. */
  get droppableBytes(): number {
    return this.#firstRegular.responseAt - this.responses.start;
  }

  /** Size of the displaced keys, with those responses. */
  get displacedBytes(): number {
    return this.#firstRegular.recordAt - this.#oldest.recordAt + this.droppableBytes;
  }

  /** Whether the responses are those that the records announce. Only a damaged snapshot makes this false. */
  get isConsistent(): boolean {
    return this.#end.responseAt === this.responses.end && this.droppableBytes >= 0;
  }

  add(hash: number, answer: NewAnswer): void {
    const { status, body, bodyAt, bodyBytes } = answer;
    const block = this.#records.extend(recordBytesOf(answer));
    const view = this.#pool.view(block.slab);
    const at = this.#records.placeOf(block, this.#end.recordAt);
    writeRecord(answer, view, at);
    this.#added(hash, block, view, at);
    if (!isShort(status, bodyBytes)) this.responses.append(body, bodyAt, bodyAt + bodyBytes);
  }

  /** Adds the record at `start` of a snapshot. The caller appends its long response later. */
  addRecord(hash: number, source: DataView, start: number): void {
    const bytes = recordBytesAt(source, start);
    const block = this.#records.extend(bytes);
    const at = this.#records.placeOf(block, this.#end.recordAt);
    copyWords(source, start, start + bytes, this.#pool.view(block.slab), at);
    this.#added(hash, block, source, start);
  }

  /** Searches one group for the key `key[start, end)`. */
  find(group: KeyGroup, key: DataView, start: number, end: number): KeyedAnswer | undefined {
    const { block } = group;
    const first: Position = group === this.#oldest.group ? this.#oldest : group;
    const view = this.#pool.view(block.slab);
    const last = this.#records.placeOf(block, block.end);
    let at = this.#records.placeOf(block, first.recordAt);
    let { responseAt } = first;
    for (; at < last && !hasKey(view, at, key, start, end); at += recordBytesAt(view, at))
      responseAt += longBytesAt(view, at);
    return at < last ? readRecord(view, at, (bytes) => this.#responseAt(responseAt, bytes)) : undefined;
  }

  /** Turns the oldest regular key into a displaced one. */
  displace(): void {
    this.regularBytes -= this.#advance(this.#firstRegular);
  }

  /** Forgets the oldest key, of either kind. */
  dropOldest(): void {
    const { group } = this.#oldest;
    if (this.displaced === 0) this.displace();
    this.#advance(this.#oldest);
    this.#cutFrom(group);
  }

  /** Forgets the displaced keys that were used until `timeMs`. It reads only the last of their groups. */
  dropDisplacedUntil(timeMs: number): void {
    const first = this.#oldest.group;
    if (first === null) return;
    let group = first;
    while (
      group.next !== null &&
      group.next.timeMs <= timeMs &&
      group.next.number <= this.#firstRegular.number
    )
      group = group.next;
    if (group !== first) {
      moveTo(this.#oldest, group, group);
      this.#cutFrom(first);
    }
    while (this.displaced > 0 && this.oldestMs <= timeMs) this.dropOldest();
  }

  /** Forgets all keys, without reading any. */
  clear(): void {
    const { group } = this.#oldest;
    moveTo(this.#oldest, this.#end, null);
    moveTo(this.#firstRegular, this.#end, null);
    this.regularBytes = 0;
    this.#cutFrom(group);
  }

  /** See `SlabQueue.wipe`. */
  wipe(): void {
    this.#records.wipe();
    this.responses.wipe();
  }

  /** Call this when a view of the pool has just been opened. */
  freeze(): FrozenLog {
    const { owner, count, displaced, responses } = this;
    return {
      owner,
      count,
      displaced,
      droppedBytes: responses.start - this.#oldest.responseAt,
      responseBytes: responses.bytes,
      records: this.#records.pieces(),
      responses: responses.pieces(),
    };
  }

  #added(hash: number, block: Block, view: DataView, at: number): void {
    const end = this.#end;
    const group =
      this.#lastGroup?.block === block ? this.#lastGroup : this.#addGroup(block, timeAt(view, at));
    this.#firstRegular.group ??= group;
    this.#index.add(hash, group.tag);
    this.regularBytes += costAt(view, at);
    end.number++;
    end.recordAt = block.end;
    end.responseAt += longBytesAt(view, at);
  }

  #addGroup(block: Block, timeMs: number): KeyGroup {
    const { number, recordAt, responseAt } = this.#end;
    const group: KeyGroup = { log: this, block, timeMs, number, recordAt, responseAt, tag: 0, next: null };
    group.tag = this.#index.addGroup(group);
    if (this.#oldest.group === null) {
      this.#oldest.group = group;
      this.oldestMs = timeMs;
    } else this.#lastGroup!.next = group;
    return (this.#lastGroup = group);
  }

  /** Moves a cursor over one record, and returns the record's cost. */
  #advance(cursor: Cursor): number {
    const { block, next } = cursor.group!;
    const view = this.#pool.view(block.slab);
    const at = this.#records.placeOf(block, cursor.recordAt);
    cursor.number++;
    cursor.recordAt += recordBytesAt(view, at);
    cursor.responseAt += longBytesAt(view, at);
    if (cursor.recordAt === block.end) cursor.group = next;
    return costAt(view, at);
  }

  /** Frees what `#oldest` has passed since it was in the group `passed`. */
  #cutFrom(passed: KeyGroup | null): void {
    const { group, recordAt, responseAt } = this.#oldest;
    for (; passed !== null && passed !== group; passed = passed.next) this.#index.removeGroup(passed.tag);
    this.#records.cutTo(recordAt);
    this.responses.cutTo(responseAt);
    if (group === null) this.oldestMs = Infinity;
    else
      this.oldestMs = timeAt(this.#pool.view(group.block.slab), this.#records.placeOf(group.block, recordAt));
  }

  #responseAt(start: number, bytes: number): Uint8Array | null {
    if (start < this.responses.start) return null;
    const out = new ByteWriter(bytes);
    this.responses.copyTo(out, start, start + bytes);
    return out.buffer;
  }
}

function moveTo(cursor: Cursor, { number, recordAt, responseAt }: Position, group: KeyGroup | null): void {
  Object.assign(cursor, { number, recordAt, responseAt, group });
}
