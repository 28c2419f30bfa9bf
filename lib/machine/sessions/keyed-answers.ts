import type { LiveView, Tracked } from '../shared/live-views.ts';
import { LiveViews } from '../shared/live-views.ts';

/** The outcome of a command that carried an idempotency key. */
export interface KeyedAnswer extends Tracked {
  /** Position in the order of execution. */
  readonly id: number;
  mark: number;
  /** Cluster time of execution. */
  readonly timeMs: number;
  readonly status: number;
  /** SHA-256 of the command's body, as latin1. */
  readonly digest: string;
  /** The idempotency key, as latin1. */
  readonly key: string;
  readonly body: Uint8Array;
  /** The next answer in the order of execution. */
  newer: KeyedAnswer | null;
}

/** The cost of an answer in addition to its key and body, in the bytes that count against the limit. */
const ANSWER_OVERHEAD_BYTES = 128;

/**
 * Idempotency keys and the outcomes of their commands. The oldest are dropped first. The content depends only on the
 * log.
 */
export class KeyedAnswers {
  readonly #views = new LiveViews<KeyedAnswer, KeyedAnswer>((answer) => answer);
  /** Answers in order of execution. */
  readonly #byKey = new Map<string, KeyedAnswer>();
  nextId = 1;
  bytes = 0;
  /**
   * Ends of a linked list in addition to the map, because finding the first item of a Map becomes slow after removals
   * there.
   */
  #oldest: KeyedAnswer | null = null;
  #newest: KeyedAnswer | null = null;

  get count(): number {
    return this.#byKey.size;
  }

  get(key: string): KeyedAnswer | undefined {
    return this.#byKey.get(key);
  }

  /** Adds the newest answer. Its key must be new. */
  add(key: string, digest: string, status: number, body: Uint8Array, timeMs: number): void {
    const mark = this.#views.lastId;
    this.#insert({ id: this.nextId++, mark, key, digest, status, body, timeMs, newer: null });
  }

  /** Drops answers that are at least `ageMs` old. */
  expire(nowMs: number, ageMs: number): void {
    while (this.#oldest !== null && nowMs - this.#oldest.timeMs >= ageMs) this.#drop(this.#oldest);
  }

  /** Drops the oldest answers until one more with `bytes` of key and body fits (or nothing is left). */
  makeRoom(bytes: number, maxCount: number, maxBytes: number): void {
    const needed = bytes + ANSWER_OVERHEAD_BYTES;
    while (this.#oldest !== null && (this.count >= maxCount || this.bytes + needed > maxBytes))
      this.#drop(this.#oldest);
  }

  /** Opens a frozen view, in constant time. */
  view(): LiveView<KeyedAnswer, KeyedAnswer> {
    return this.#views.open(this.#byKey, this.nextId);
  }

  /** Replaces the content with answers read from a snapshot, in any order. */
  restore(answers: KeyedAnswer[], nextId: number): void {
    this.nextId = nextId;
    for (const answer of answers.sort((a, b) => a.id - b.id)) this.#insert(answer);
  }

  #insert(answer: KeyedAnswer): void {
    this.#byKey.set(answer.key, answer);
    this.bytes += cost(answer);
    if (this.#newest === null) this.#oldest = answer;
    else this.#newest.newer = answer;
    this.#newest = answer;
  }

  #drop(oldest: KeyedAnswer): void {
    if (oldest.mark !== this.#views.lastId) this.#views.beforeChange(oldest);
    this.#byKey.delete(oldest.key);
    this.bytes -= cost(oldest);
    this.#oldest = oldest.newer;
    if (this.#oldest === null) this.#newest = null;
  }
}

function cost(answer: KeyedAnswer): number {
  return answer.key.length + answer.body.length + ANSWER_OVERHEAD_BYTES;
}
