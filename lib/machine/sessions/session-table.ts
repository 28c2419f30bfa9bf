import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { FIRST_SESSION_BY_CLOCK, Limits } from '../../../protocol/constants.ts';
import { LongValues } from '../../bytes/long-values.ts';
import { SlabPool } from '../../bytes/slab-pool.ts';
import { type LiveView, LiveViews } from '../shared/live-views.ts';
import { writeSession } from './session-codec.ts';
import { Session, SESSION_TTLS_MS } from './session.ts';

/** The time that waiting clients get to find a new leader. All replicas must use the same value. */
const RECONNECT_MS = 10_000;

/**
 * Limits of the session layer. They affect results, so **they must be the same on every node of a cluster**: two nodes
 * with different limits end up in different states.
 */
export interface SessionLimits {
  /** Maximum number of sessions. Beyond it, the least recently used one ends. Default 100,000. */
  readonly maxSessions: number;
  /** Lifetime of an unused session that did not ask for one. Default one hour. */
  readonly defaultTtlMs: number;
  /**
   * Maximum size of the answers in one session that the client has not confirmed. Beyond it, further commands get
   * `sessionFull`. Default 16 MiB.
   */
  readonly maxSessionBytes: number;
  /**
   * Maximum size of the answers of all sessions. Beyond it, each session is limited to an equal share. Default 256 MiB.
   */
  readonly maxAnswerBytes: number;
  /** Maximum number of idempotency keys that are remembered for more than five minutes. Default 100,000. */
  readonly maxKeys: number;
  /** Maximum size of these keys and their answers, and of the long answers of all keys. Default 64 MiB. */
  readonly maxKeyBytes: number;
  /** How long an idempotency key is remembered at most. Default 24 hours. */
  readonly keyTtlMs: number;
}

export const defaultSessionLimits: SessionLimits = {
  maxSessions: 100_000,
  defaultTtlMs: 3_600_000,
  maxSessionBytes: 16 << 20,
  maxAnswerBytes: 256 << 20,
  maxKeys: 100_000,
  maxKeyBytes: 64 << 20,
  keyTtlMs: 24 * 3_600_000,
};

/** Minimum share of a session, however many sessions there are. */
const MIN_SHARE_BYTES = 4096;

/** Returns the limit for each of `sessions` sessions once all of them together hold too much. */
function fairShareBytes(limits: SessionLimits, sessions: number): number {
  return Math.max(MIN_SHARE_BYTES, Math.floor(limits.maxAnswerBytes / Math.max(1, sessions)));
}

/** Maximum number of refused commands of a session that do not fit into its ring. One more ends the session. */
export const MAX_SCATTERED_REFUSALS = 4096;

/** Answers may take this share of the pager's budget before they are parked. Their buffers are up to four times as large. */
const ANSWER_SHARE = 1 / 32;
/** Parking less would save nothing. */
const MIN_PARKED_BYTES = 1024;

/** Sessions of one lifetime, least recently used first. */
interface UseList {
  oldest: Session | null;
  newest: Session | null;
}

/**
 * All sessions. The content depends only on the order of the log and the clock in it, so that every replica ends the
 * same session at the same command (dissertation 6.3: otherwise one replica executes a retry that another refuses).
 */
export class SessionTable {
  readonly #views = new LiveViews<Session, Uint8Array>(captureSession, () => this.pool.freeDeferred());
  /** For answers that are parked. */
  readonly pool: SlabPool = new SlabPool(this.#views);
  readonly #parked = new LongValues(this.pool);
  readonly #byId = new Map<number, Session>();
  readonly #byNonce = new Map<string, Session>();
  readonly #lists: readonly UseList[] = SESSION_TTLS_MS.map(() => ({ oldest: null, newest: null }));
  /** Number of the next session. No number is used twice. */
  nextId = 1;
  /**
   * The numbers that the sessions opened here would have in a log that numbers them from 1: `[#oldFirst,
   * #oldNext)`. The range is empty if the log or a snapshot shows that it numbers them by the clock.
   */
  #oldFirst = 1;
  #oldNext = 1;
  /** Number of uses so far. */
  useOrder = 0;
  /** Sum of `Session.chargedBytes`. */
  chargedBytes = 0;
  /** No session ends before this time, so most commands need not search for expired ones. */
  #noneBeforeMs = 0;

  constructor() {
    const sessions = this.#byId;
    this.pool.survey = function* (wiper) {
      for (const session of sessions.values()) session.noteParked(wiper);
      yield;
      return true;
    };
  }

  get count(): number {
    return this.#byId.size;
  }

  get(id: number): Session | undefined {
    return this.#byId.get(id);
  }

  byNonce(nonce: string): Session | undefined {
    return this.#byNonce.get(nonce);
  }

  /** Records a use of a session. Must be called before the session changes. */
  use(session: Session, nowMs: number): void {
    if (session.mark !== this.#views.lastId) this.#views.beforeChange(session);
    session.lastUsedMs = nowMs;
    session.useOrder = ++this.useOrder;
    this.#lastsUntil(session);
    if (session.newer === null) return;
    const list = this.#listOf(session);
    unlink(list, session);
    append(list, session);
  }

  /**
   * Called when a session's commands are over for now. If all sessions hold much, its answers move to where they can be
   * paged. They are needed only if the client asks again, and clients that died never confirm theirs.
   */
  parkIfMany(session: Session, totalBytes: number = this.chargedBytes): void {
    if (session.bodyBytes >= MIN_PARKED_BYTES && totalBytes > this.maxUnparkedBytes)
      session.park(this.#parked);
  }

  /** About how many bytes of large answers stay in memory. */
  get maxUnparkedBytes(): number {
    return ANSWER_SHARE * (this.pool.pager?.budgetBytes ?? Infinity);
  }

  /** Returns the ids of up to `count` sessions that have not been used since `sinceMs`. */
  idle(sinceMs: number, count: number): number[] {
    const ids: number[] = [];
    for (const { oldest } of this.#lists)
      for (
        let each = oldest;
        each !== null && each.lastUsedMs < sinceMs && ids.length < count;
        each = each.newer
      )
        ids.push(each.id);
    return ids;
  }

  /** Whether the session has no room for the answer to `seq`, if its answers had `ownBytes` more, and those of all sessions `allBytes`. */
  isFull(session: Session, seq: number, limits: SessionLimits, ownBytes: number, allBytes: number): boolean {
    if (
      seq - session.low >= Limits.maxSessionWindow ||
      session.bodyBytes + ownBytes >= limits.maxSessionBytes
    )
      return true;
    const growth = seq < session.next ? 0 : 16 * (seq + 1 - session.next);
    if (this.chargedBytes + allBytes + growth <= limits.maxAnswerBytes) return false;
    return session.chargedBytes + ownBytes + growth > fairShareBytes(limits, this.count);
  }

  /**
   * Opens a session with one of the lifetimes in `SESSION_TTLS_MS`. The number is at least the current time. Otherwise,
   * if a cluster is created again at the same addresses, clients that have not noticed would use session numbers that
   * now belong to others. With numbers from 1 on, such a client got the answers to another client's commands, and its
   * own pushes were lost.
   */
  open(ttlMs: number, nonce: string, nowMs: number): Session {
    const id = Math.max(this.nextId, nowMs);
    this.nextId = id + 1;
    if (id < FIRST_SESSION_BY_CLOCK) this.#oldFirst = this.#oldNext = this.nextId;
    else this.#oldNext++;
    const session = new Session(id, ttlMs, nonce, this.#views.lastId);
    session.lastUsedMs = nowMs;
    session.useOrder = ++this.useOrder;
    this.#insert(session);
    return session;
  }

  /**
   * Called if all sessions of this log are numbered by the clock, so that no session can have another kind of number.
   */
  numberByClock(): void {
    this.nextId = FIRST_SESSION_BY_CLOCK;
    this.#oldFirst = this.#oldNext = Infinity;
  }

  /** Whether a log that numbers sessions from 1 gave this number, which no session has any more, to a session opened here. */
  wasNumberedFromOne(id: number): boolean {
    return id >= this.#oldFirst && id < this.#oldNext;
  }

  remove(session: Session): void {
    if (session.mark !== this.#views.lastId) this.#views.beforeChange(session);
    this.#byId.delete(session.id);
    if (session.nonce !== '') this.#byNonce.delete(session.nonce);
    unlink(this.#listOf(session), session);
    this.chargedBytes -= session.chargedBytes;
    session.release();
  }

  /**
   * Called when a new leader begins: sessions that have run out, or are about to, count as used. Their clients may have
   * been waiting for a leader all the time, and could never learn the outcome of the commands that they have sent.
   */
  renewExpiring(nowMs: number): void {
    const expiring: Session[] = [];
    for (const [i, { oldest }] of this.#lists.entries()) {
      const lastMs = nowMs + RECONNECT_MS - SESSION_TTLS_MS[i]!;
      for (let each = oldest; each !== null && each.lastUsedMs <= lastMs; each = each.newer)
        expiring.push(each);
    }
    for (const session of expiring) this.use(session, nowMs);
  }

  /** Ends every session that has not been used for its lifetime. */
  expire(nowMs: number): void {
    if (nowMs < this.#noneBeforeMs) return;
    this.#noneBeforeMs = Infinity;
    for (let i = 0; i < this.#lists.length; i++) {
      const list = this.#lists[i]!;
      while (list.oldest !== null && nowMs - list.oldest.lastUsedMs >= SESSION_TTLS_MS[i]!)
        this.remove(list.oldest);
      if (list.oldest !== null) this.#lastsUntil(list.oldest);
    }
  }

  /** Ends the least recently used session. */
  evictOldest(): void {
    let oldest: Session | null = null;
    for (const list of this.#lists) {
      const session = list.oldest;
      if (session !== null && (oldest === null || session.useOrder < oldest.useOrder)) oldest = session;
    }
    if (oldest !== null) this.remove(oldest);
  }

  /** Opens a frozen view, in constant time. It contains each session in the format of `writeSession`. */
  view(): LiveView<Session, Uint8Array> {
    return this.#views.open(this.#byId, this.nextId);
  }

  /** Replaces the content with sessions read from a snapshot, in any order. */
  restore(sessions: Session[], nextId: number, useOrder: number): void {
    this.nextId = nextId;
    this.#oldFirst = this.#oldNext = nextId < FIRST_SESSION_BY_CLOCK ? nextId : Infinity;
    this.useOrder = useOrder;
    for (const session of sessions.sort((a, b) => a.useOrder - b.useOrder)) this.#insert(session);
    // Views rely on the order of ids.
    this.#byId.clear();
    for (const session of sessions.sort((a, b) => a.id - b.id)) this.#byId.set(session.id, session);
  }

  #insert(session: Session): void {
    this.#byId.set(session.id, session);
    if (session.nonce !== '') this.#byNonce.set(session.nonce, session);
    append(this.#listOf(session), session);
    this.#lastsUntil(session);
    this.chargedBytes += session.chargedBytes;
  }

  #lastsUntil({ lastUsedMs, ttlMs }: Session): void {
    if (lastUsedMs + ttlMs < this.#noneBeforeMs) this.#noneBeforeMs = lastUsedMs + ttlMs;
  }

  #listOf(session: Session): UseList {
    return this.#lists[SESSION_TTLS_MS.indexOf(session.ttlMs)]!;
  }
}

function captureSession(session: Session): Uint8Array {
  const out = new ByteWriter(256);
  writeSession(session, out);
  return out.take();
}

function unlink(list: UseList, session: Session): void {
  if (session.older === null) list.oldest = session.newer;
  else session.older.newer = session.newer;
  if (session.newer === null) list.newest = session.older;
  else session.newer.older = session.older;
  session.older = session.newer = null;
}

function append(list: UseList, session: Session): void {
  session.older = list.newest;
  if (list.newest === null) list.oldest = session;
  else list.newest.newer = session;
  list.newest = session;
}
