import { viewOf } from '../../../../protocol/byte-writer.ts';
import { Limits } from '../../../../protocol/constants.ts';
import { OpenViews } from '../../../bytes/open-views.ts';
import { unlessLost, UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import { SlabPool } from '../../../bytes/slab-pool.ts';
import { NameHash } from '../../shared/name-hash.ts';
import { KeyIndex } from './key-index.ts';
import { type FrozenLog, type KeyGroup, KeyLog } from './key-log.ts';
import { KEY_OVERHEAD_BYTES, type KeyedAnswer, type NewAnswer } from './key-record.ts';

/** From `KEY_RETENTION_LEVEL` on, a key is retained for at least this long. All replicas must use the same values. */
export const MIN_KEY_RETENTION_MS = 300_000;
/** The ceiling of that guarantee. */
export const MAX_DISPLACED_KEYS = 2_000_000;

/** See `SessionLimits`. */
export interface KeyLimits {
  readonly maxKeys: number;
  readonly maxKeyBytes: number;
  readonly keyTtlMs: number;
}

/** All keys as they were at one moment, in the order of their owners. It retains their slabs until it is released. */
export interface KeysView {
  readonly logs: readonly FrozenLog[];
  release(): void;
}

/** Why a key was forgotten before its guaranteed time. Before the activation, no displaced key is retained. */
type EarlyCause = 'notActivated' | 'ceiling' | 'space';

/**
 * Idempotency keys and the outcomes of their commands. The content depends only on the log, and is paged like data.
 *
 * A new key is *regular*, and stays for `keyTtlMs`. If the regular keys exceed `maxKeys` or `maxKeyBytes`, the oldest is
 * *displaced*, and stays only until it is `MIN_KEY_RETENTION_MS` old. Displaced keys count against neither limit, so they
 * never shorten the life of a regular key. They keep their long responses while all long responses fit into `maxKeyBytes`.
 *
 * At each limit, the namespace that has the most gives up its oldest.
 */
export class KeyedAnswers {
  readonly #views = new OpenViews();
  readonly pool: SlabPool = new SlabPool(this.#views);
  /** The next key's position in the order of execution. */
  nextId = 1;
  /** When this process last forgot a key before its guaranteed time, and how old that key was. It is in no snapshot. */
  readonly forgottenEarly: { timeMs: number; ageMs: number; cause: EarlyCause } = {
    timeMs: -Infinity,
    ageMs: 0,
    cause: 'ceiling',
  };
  readonly #index = new KeyIndex<KeyGroup>();
  readonly #hash = new NameHash(Limits.maxIdempotencyKeyBytes);
  /**
   * The logs by owner, and as a list. No log is empty between two calls. Their order differs between
   * replicas, so no result may depend on it.
   */
  readonly #byOwner = new Map<number, KeyLog>();
  #logs: KeyLog[] = [];
  /** Sums over all logs. */
  #regular = 0;
  #regularBytes = 0;
  #displaced = 0;
  #displacedBytes = 0;
  #responseBytes = 0;
  /**
   * Lower bounds on the time of the oldest key and of the oldest displaced key, so that most entries need not
   * search for expired keys.
   */
  #noneBeforeMs = Infinity;
  #noneDisplacedBeforeMs = Infinity;

  constructor() {
    this.pool.survey = () => this.#wipe();
  }

  get count(): number {
    return this.#regular + this.#displaced;
  }

  /** The size that counts against `maxKeyBytes`. */
  get regularBytes(): number {
    return this.#regularBytes;
  }

  get displacedBytes(): number {
    return this.#displacedBytes;
  }

  /** When the oldest key was used; `Infinity` if there is none. */
  get oldestMs(): number {
    return this.#logs.reduce((oldest, log) => Math.min(oldest, log.oldestMs), Infinity);
  }

  /** From this time on, an entry would free displaced keys; `Infinity` if there are none. */
  get expiryMs(): number {
    return this.#displaced === 0 ? Infinity : this.#noneDisplacedBeforeMs + MIN_KEY_RETENTION_MS;
  }

  /** The memory that cannot be paged. */
  get indexBytes(): number {
    return this.#index.bytes;
  }

  hashOf(key: DataView, start: number, end: number): number {
    return this.#hash.of(key, start, end);
  }

  get(key: Uint8Array): KeyedAnswer | undefined {
    if (key.length > Limits.maxIdempotencyKeyBytes) return undefined;
    const view = viewOf(key);
    return this.find(this.hashOf(view, 0, key.length), view, 0, key.length);
  }

  /** Like `get`, for the key `key[start, end)`. */
  find(hash: number, key: DataView, start: number, end: number): KeyedAnswer | undefined {
    const groups = this.#index.groupsOf(hash);
    if (groups === null) return undefined;
    for (const group of groups) {
      const answer = group.log.find(group, key, start, end);
      if (answer !== undefined) return answer;
    }
    return undefined;
  }

  /** Adds the newest answer, whose key must be new, and enforces the limits. */
  add(owner: number, hash: number, answer: NewAnswer, limits: KeyLimits, maxDisplaced: number): void {
    const { maxKeys, maxKeyBytes } = limits;
    const roomBytes = maxKeyBytes - answer.keyBytes - answer.bodyBytes - KEY_OVERHEAD_BYTES;
    while (this.#regular > 0 && (this.#regular >= maxKeys || this.#regularBytes > roomBytes))
      this.#displaceFrom(
        this.#largestBy(this.#regular >= maxKeys ? regularOf : regularBytesOf),
        answer.timeMs,
      );
    while (this.#displaced > maxDisplaced)
      this.#forgetEarly(answer.timeMs, maxDisplaced === 0 ? 'notActivated' : 'ceiling');
    this.nextId++;
    this.insert(owner, hash, answer);
    if (this.#responseBytes > maxKeyBytes) this.#dropResponses(this.#responseBytes - maxKeyBytes);
  }

  /** Reduces `displacedBytes` to `maxBytes`. All long responses are dropped before any key is. */
  trim(maxBytes: number, nowMs: number): void {
    this.#dropResponses(this.#displacedBytes - maxBytes);
    while (this.#displacedBytes > maxBytes) this.#forgetEarly(nowMs, 'space');
  }

  /** Like `add`, regardless of the limits. */
  insert(owner: number, hash: number, answer: NewAnswer): void {
    const log = this.#byOwner.get(owner) ?? this.newLog(owner);
    this.#beginChange(log);
    log.add(hash, answer);
    this.endChange(log);
  }

  /** Returns an empty log for an owner that has none. Fill it, and then call `endChange`. */
  newLog(owner: number, droppedBytes: number = 0): KeyLog {
    const log = new KeyLog(owner, this.pool, this.#index, droppedBytes);
    this.#byOwner.set(owner, log);
    this.#logs.push(log);
    return log;
  }

  /** Adds a log to the sums, or removes it if it is empty. */
  endChange(log: KeyLog): void {
    const { displaced, oldestMs } = log;
    this.#regular += log.regular;
    this.#regularBytes += log.regularBytes;
    this.#displaced += displaced;
    this.#displacedBytes += log.displacedBytes;
    this.#responseBytes += log.responses.bytes;
    if (oldestMs < this.#noneBeforeMs) this.#noneBeforeMs = oldestMs;
    if (displaced > 0 && oldestMs < this.#noneDisplacedBeforeMs) this.#noneDisplacedBeforeMs = oldestMs;
    if (log.count === 0) this.#remove(log);
  }

  /** Drops the keys whose time is over. */
  expire(nowMs: number, keyTtlMs: number): void {
    const untilMs = nowMs - keyTtlMs;
    const displacedUntilMs = Math.max(untilMs, nowMs - MIN_KEY_RETENTION_MS);
    if (untilMs < this.#noneBeforeMs && displacedUntilMs < this.#noneDisplacedBeforeMs) {
      this.#index.continueShrinking();
      return;
    }
    this.#noneBeforeMs = this.#noneDisplacedBeforeMs = Infinity;
    for (const log of this.#logs) {
      this.#beginChange(log);
      log.dropDisplacedUntil(displacedUntilMs);
      while (log.oldestMs <= untilMs) log.dropOldest();
      this.endChange(log);
    }
    this.#shrinkIndex();
  }

  /** Drops the answers of one namespace: see `key-owners.ts`. */
  dropAllOf(owner: number): void {
    const log = this.#byOwner.get(owner);
    if (log === undefined) return;
    this.#beginChange(log);
    log.clear();
    this.endChange(log);
    this.#shrinkIndex();
  }

  /** Opens a frozen view. That copies three numbers for each slab, and no keys. */
  view(): KeysView {
    const id = this.#views.open();
    return {
      logs: this.#logs.map((log) => log.freeze()).sort((a, b) => a.owner - b.owner),
      release: () => {
        if (!this.#views.isOpen(id)) return;
        this.#views.close(id);
        this.pool.freeDeferred(id);
      },
    };
  }

  #beginChange(log: KeyLog): void {
    this.#regular -= log.regular;
    this.#regularBytes -= log.regularBytes;
    this.#displaced -= log.displaced;
    this.#displacedBytes -= log.displacedBytes;
    this.#responseBytes -= log.responses.bytes;
  }

  /** Replaces the list, because the caller may be iterating over it. */
  #remove(log: KeyLog): void {
    this.#byOwner.delete(log.owner);
    this.#logs = this.#logs.filter((other) => other !== log);
  }

  #displaceFrom(log: KeyLog, nowMs: number): void {
    this.#beginChange(log);
    log.displace();
    // `expire` has dropped all other displaced keys of that age.
    if (nowMs - log.oldestMs >= MIN_KEY_RETENTION_MS) log.dropOldest();
    this.endChange(log);
  }

  /** Drops that many bytes, as far as displaced keys have them. */
  #dropResponses(bytes: number): void {
    while (bytes > 0) {
      const log = this.#largestBy(droppableBytesOf);
      const dropped = Math.min(log.droppableBytes, bytes);
      if (dropped === 0) return;
      this.#beginChange(log);
      log.responses.cutTo(log.responses.start + dropped);
      this.endChange(log);
      bytes -= dropped;
    }
  }

  #forgetEarly(nowMs: number, cause: EarlyCause): void {
    const log = this.#largestBy(displacedOf);
    this.forgottenEarly.cause = cause;
    this.forgottenEarly.timeMs = nowMs;
    this.forgottenEarly.ageMs = nowMs - log.oldestMs;
    this.#beginChange(log);
    log.dropOldest();
    this.endChange(log);
  }

  #largestBy(measure: (log: KeyLog) => number): KeyLog {
    const logs = this.#logs;
    let largest = logs[0]!;
    for (let i = 1; i < logs.length; i++)
      if ((measure(logs[i]!) - measure(largest) || logs[i]!.owner - largest.owner) > 0) largest = logs[i]!;
    return largest;
  }

  #shrinkIndex(): void {
    this.#index.shrinkTo(this.#logs.reduce((sum, log) => sum + log.indexed, 0));
  }

  *#wipe(): Generator<void, boolean, undefined> {
    for (const log of this.#logs) {
      if (unlessLost(() => log.wipe()) instanceof UnreadablePage) return false;
      yield;
    }
    return true;
  }
}

const regularOf = (log: KeyLog): number => log.regular;
const regularBytesOf = (log: KeyLog): number => log.regularBytes;
const displacedOf = (log: KeyLog): number => log.displaced;
const droppableBytesOf = (log: KeyLog): number => log.droppableBytes;
