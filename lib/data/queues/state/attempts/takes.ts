import { ByteWriter, viewOf } from '../../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { get48, set48 } from '../../../../machine/shared/due-times.ts';
import { type Text, textOf } from '../job-key.ts';

/** `| jobs u16 | company u16 | flags u8 | takenMs u48 |`. The value is the name of the worker. */
export const TAKE_HEAD_BYTES = 11;
const [COMPANY_AT, FLAGS_AT, TIME_AT] = [2, 4, 5];
const MAX_COMPANY = 0xffff;
/**
 * With more takes than this, a worker's other takes are not searched for. It affects results, so it must
 * never change.
 */
const MAX_SEARCHED = 20_000;
const KEY_BYTES = 8;
const NO_NAME = textOf(new Uint8Array(0));

/** What is known of the jobs of a take, as bits. */
export const Sign = {
  /** A lease was renewed, so the answer has arrived. */
  renewed: 1,
  /** The worker has said that the handler begins, with no other job beside it. */
  begun: 2,
} as const;

/** A copy of one take. */
export interface Take {
  readonly takenMs: number;
  /** Empty if the taker gave no name. */
  readonly worker: Uint8Array;
  readonly signs: number;
}

/**
 * The commands that took jobs which are still taken, by their token. They tell when and where each attempt began, and which
 * jobs one worker had. There is one entry for each command, so that a job in a batch costs nothing for it.
 * A single job that is taken without a name needs none until its lease changes, because the lease shows when it began.
 */
export class Takes {
  /** How many entries `companyOf` has looked at. The caller resets it. */
  searched = 0;
  readonly #map: KeyedMap;
  readonly #key = Buffer.alloc(KEY_BYTES);
  readonly #keyView = viewOf(this.#key);
  readonly #name = new ByteWriter(128);
  /** During `gather`: `#ended` counts the ended jobs of the take `#token` that are not subtracted yet. */
  #isGathering = false;
  #token = 0;
  #ended = 0;

  constructor(map: KeyedMap) {
    this.#map = map;
  }

  add(token: number, jobs: number, nowMs: number, worker: Text): void {
    const map = this.#map;
    map.set(this.#keyOf(token), 0, KEY_BYTES, worker.bytes, worker.start, worker.end);
    const { page, headAt } = map.entry;
    page.setUint16(headAt, jobs);
    set48(page, headAt + TIME_AT, nowMs);
  }

  /** Gives a take its entry if it has none. */
  keep(token: number, takenMs: number): void {
    if (!this.#map.find(this.#keyOf(token), 0, KEY_BYTES)) this.add(token, 1, takenMs, NO_NAME);
  }

  /** Notes that a job is no longer taken. */
  release(token: number): void {
    if (token !== this.#token) this.#subtract();
    this.#token = token;
    this.#ended++;
    if (!this.#isGathering) this.#subtract();
  }

  /** From `gather(true)` to `gather(false)`, jobs of one take that end in a row share one lookup. Only `release` may be called. */
  gather(isGathering: boolean): void {
    this.#isGathering = isGathering;
    this.#subtract();
  }

  /** Sets how many jobs each take has, after some were lost. */
  recount(byToken: ReadonlyMap<number, number>): void {
    const map = this.#map;
    for (const cursor = map.cursor(); cursor.next();) {
      const token = cursor.key.view.getFloat64(0);
      if (!byToken.has(token)) map.delete(this.#keyOf(token), 0, KEY_BYTES);
      else if (map.touch(this.#keyOf(token), 0, KEY_BYTES))
        map.entry.page.setUint16(map.entry.headAt, byToken.get(token)!);
    }
  }

  /** Returns null for a take that has no entry. */
  find(token: number): Take | null {
    const name = this.#name;
    name.clear();
    if (!this.#map.get(name, this.#keyOf(token), 0, KEY_BYTES)) return null;
    const { page, headAt } = this.#map.entry;
    const signs = page.getUint8(headAt + FLAGS_AT);
    return {
      takenMs: get48(page, headAt + TIME_AT),
      worker: Buffer.from(name.buffer.subarray(0, name.position)),
      signs,
    };
  }

  note(token: number, signs: number): void {
    if (!this.#map.touch(this.#keyOf(token), 0, KEY_BYTES)) return;
    const { page, headAt } = this.#map.entry;
    page.setUint8(headAt + FLAGS_AT, page.getUint8(headAt + FLAGS_AT) | signs);
  }

  /**
   * Returns how many jobs, of all queues, the worker of a take held when the first of their leases ended. The
   * number is stored in all takes of that worker: otherwise the job whose lease ends last would seem to have
   * been alone.
   */
  companyOf(token: number, { worker }: Take): number {
    const map = this.#map;
    map.find(this.#keyOf(token), 0, KEY_BYTES);
    const { page, headAt } = map.entry;
    const known = page.getUint16(headAt + COMPANY_AT);
    if (known > 0) return known;
    let company = page.getUint16(headAt);
    const tokens = [token];
    if (worker.length > 0 && map.count > MAX_SEARCHED) company++;
    else if (worker.length > 0) company += this.#findOthers(worker, tokens);
    for (const one of tokens) {
      map.touch(this.#keyOf(one), 0, KEY_BYTES);
      map.entry.page.setUint16(map.entry.headAt + COMPANY_AT, Math.min(company, MAX_COMPANY));
    }
    return Math.min(company, MAX_COMPANY);
  }

  /** Adds the worker's other takes to `tokens`, and returns how many jobs they have. */
  #findOthers(worker: Uint8Array, tokens: number[]): number {
    const name = this.#name;
    const cursor = this.#map.cursor();
    const { entry } = cursor;
    let jobs = 0;
    for (; cursor.next(); this.searched++) {
      const token = entry.page.getFloat64(entry.keyAt);
      if (entry.valueBytes !== worker.length || token === tokens[0]) continue;
      name.clear();
      entry.copyValue(name);
      if (name.buffer.compare(worker, 0, worker.length, 0, name.position) !== 0) continue;
      tokens.push(token);
      jobs += entry.page.getUint16(entry.headAt);
    }
    return jobs;
  }

  #subtract(): void {
    const map = this.#map;
    const ended = this.#ended;
    this.#ended = 0;
    if (ended === 0 || map.count === 0 || !map.touch(this.#keyOf(this.#token), 0, KEY_BYTES)) return;
    const { page, headAt } = map.entry;
    const left = page.getUint16(headAt) - ended;
    if (left > 0) page.setUint16(headAt, left);
    else map.delete(this.#key, 0, KEY_BYTES);
  }

  /** Positive floats sort like their values. */
  #keyOf(token: number): Uint8Array {
    this.#keyView.setFloat64(0, token);
    return this.#key;
  }
}
