import { ByteWriter, getU64, setU64 } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { KeyedStore, type KeyedView } from '../../bytes/keyed/keyed-store.ts';
import { NameHash } from '../shared/name-hash.ts';
import { ownerIn } from './key-owners.ts';
import { FieldReader, type KeyedAnswer, readKeyedAnswer, writeKeyedAnswer } from './session-codec.ts';

export type { KeyedAnswer };

/** The cost of an answer in addition to its key and body, in the bytes that count against the limit. */
const ANSWER_OVERHEAD_BYTES = 128;
const ID_BYTES = 8;
/** What dropping an answer needs, so that a long one is not read for that: `| timeMs u64 | cost u32 | hash i32 | owner u64 |`. */
const Head = { timeMs: 0, cost: 8, hash: 12, owner: 16, bytes: 24 } as const;
/** A larger buffer is released after use. */
const KEPT_BYTES = 64 * 1024;

/** The answers of one namespace. */
interface Share {
  readonly owner: number;
  count: number;
  bytes: number;
  /** None of them has a lower id. */
  oldestId: number;
}

/**
 * Idempotency keys and the outcomes of their commands. The oldest are dropped first; for lack of room, those of the
 * namespace that has the most. The content depends only on the
 * log. It is kept in a keyed map, so that it is paged like data: as objects, 100,000 keys filled a node of 256 MiB.
 */
export class KeyedAnswers {
  readonly store: KeyedStore = new KeyedStore();
  nextId = 1;
  bytes = 0;
  /** Answers in the format of `writeKeyedAnswer`, by their ids, which sort in the order of execution. */
  readonly #answers = this.store.map(Head.bytes);
  /** Ids by the hashes of their keys. A new key is then known to be new without a page, and without a search. */
  readonly #ids = new Map<number, number | number[]>();
  readonly #hash = new NameHash(Limits.maxIdempotencyKeyBytes);
  /** No answer has a lower id, and none is older. So most entries need not look for expired ones. */
  #oldestId = Infinity;
  #oldestMs = Infinity;
  readonly #shares = new Map<number, Share>();
  readonly #id = new ByteWriter(ID_BYTES);
  #record = new ByteWriter(512);

  get count(): number {
    return this.#answers.count;
  }

  get(key: Uint8Array): KeyedAnswer | undefined {
    if (key.length > Limits.maxIdempotencyKeyBytes) return undefined;
    const ids = this.#ids.get(this.#hashOf(key));
    if (ids === undefined) return undefined;
    for (const id of [ids].flat()) {
      const record = this.#emptyRecord();
      this.#answers.get(record, this.#keyOf(id), 0, ID_BYTES);
      const answer = readKeyedAnswer(new FieldReader(record.buffer, 0, record.position));
      if (Buffer.compare(answer.key, key) === 0) return answer;
    }
    return undefined;
  }

  /** Adds the newest answer. Its key must be new. */
  add(key: Uint8Array, digest: Uint8Array, status: number, body: Uint8Array, timeMs: number): void {
    this.insert({ id: this.nextId++, key, digest, status, body, timeMs });
  }

  /** Adds an answer that has its id, in any order. Its key must be new. Returns false if its id is not. */
  insert(answer: KeyedAnswer): boolean {
    const { id, key, body, timeMs } = answer;
    const hash = this.#hashOf(key);
    const record = this.#emptyRecord();
    writeKeyedAnswer(answer, record);
    if (!this.#answers.set(this.#keyOf(id), 0, ID_BYTES, record.buffer, 0, record.position)) return false;
    const { page, headAt } = this.#answers.entry;
    const cost = key.length + body.length + ANSWER_OVERHEAD_BYTES;
    setU64(page, headAt + Head.timeMs, timeMs);
    page.setUint32(headAt + Head.cost, cost, true);
    page.setInt32(headAt + Head.hash, hash, true);
    const others = this.#ids.get(hash);
    this.#ids.set(hash, others === undefined ? id : [others, id].flat());
    const owner = ownerIn(answer.digest);
    setU64(page, headAt + Head.owner, owner);
    const share = this.#shares.get(owner) ?? { owner, count: 0, bytes: 0, oldestId: id };
    this.#shares.set(owner, share);
    share.count++;
    share.bytes += cost;
    share.oldestId = Math.min(share.oldestId, id);
    this.bytes += cost;
    this.#oldestId = Math.min(this.#oldestId, id);
    this.#oldestMs = Math.min(this.#oldestMs, timeMs);
    return true;
  }

  /** Drops answers that are at least `ageMs` old. */
  expire(nowMs: number, ageMs: number): void {
    const { entry } = this.#answers;
    while (nowMs - this.#oldestMs >= ageMs) {
      this.#oldestMs = this.#findOldest() ? getU64(entry.page, entry.headAt + Head.timeMs) : Infinity;
      if (nowMs - this.#oldestMs >= ageMs) this.#oldestId = this.#dropFound() + 1;
    }
  }

  /** Drops the oldest answers until one more with `bytes` of key and body fits (or nothing is left). */
  makeRoom(bytes: number, maxCount: number, maxBytes: number): void {
    const needed = bytes + ANSWER_OVERHEAD_BYTES;
    while (this.count > 0 && (this.count >= maxCount || this.bytes + needed > maxBytes))
      this.#dropOldestOf(this.#largestBy(this.count >= maxCount ? 'count' : 'bytes'));
  }

  /** Drops the answers of one namespace: see `key-owners.ts`. */
  dropAllOf(owner: number): void {
    const share = this.#shares.get(owner);
    while (share !== undefined && share.count > 0) this.#dropOldestOf(share);
  }

  /** The order of the shares differs between replicas, and must not decide. */
  #largestBy(measure: 'count' | 'bytes'): Share {
    let largest: Share | undefined;
    for (const share of this.#shares.values())
      if (largest === undefined || (share[measure] - largest[measure] || share.owner - largest.owner) > 0)
        largest = share;
    return largest!;
  }

  #dropOldestOf(share: Share): void {
    const { entry } = this.#answers;
    for (;;) {
      if (!this.#answers.seek(this.#keyOf(share.oldestId), 0, ID_BYTES))
        throw new Error('the stored response for an idempotency key is missing');
      share.oldestId = this.#foundId + 1;
      if (getU64(entry.page, entry.headAt + Head.owner) === share.owner) break;
    }
    this.#dropFound();
  }

  /** Opens a frozen view, in constant time. Its map has the answers, in the format of `writeKeyedAnswer`. */
  view(): KeyedView {
    return this.store.view();
  }

  #findOldest(): boolean {
    return this.count > 0 && this.#answers.seek(this.#keyOf(this.#oldestId), 0, ID_BYTES);
  }

  get #foundId(): number {
    const { page, keyAt } = this.#answers.entry;
    return page.getUint32(keyAt) * 2 ** 32 + page.getUint32(keyAt + 4);
  }

  /** Returns the id of the answer. */
  #dropFound(): number {
    const { page, headAt } = this.#answers.entry;
    const id = this.#foundId;
    const hash = page.getInt32(headAt + Head.hash, true);
    const ids = this.#ids.get(hash)!;
    if (typeof ids === 'number' || ids.length === 1) this.#ids.delete(hash);
    else ids.splice(ids.indexOf(id), 1);
    const cost = page.getUint32(headAt + Head.cost, true);
    const share = this.#shares.get(getU64(page, headAt + Head.owner))!;
    this.bytes -= cost;
    share.bytes -= cost;
    if (--share.count === 0) this.#shares.delete(share.owner);
    this.#answers.delete(this.#keyOf(id), 0, ID_BYTES);
    return id;
  }

  #hashOf(key: Uint8Array): number {
    return this.#hash.of(this.#emptyRecord().bytes(key).view, 0, key.length);
  }

  #keyOf(id: number): Uint8Array {
    const { buffer, view } = this.#id;
    view.setUint32(0, Math.floor(id / 2 ** 32));
    view.setUint32(4, id >>> 0);
    return buffer;
  }

  #emptyRecord(): ByteWriter {
    if (this.#record.buffer.length > KEPT_BYTES) this.#record = new ByteWriter(512);
    this.#record.clear();
    return this.#record;
  }
}
