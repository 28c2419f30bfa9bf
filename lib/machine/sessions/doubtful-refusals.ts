import { FLAGS_AT } from '../../../protocol/client/write-frame.ts';
import { PLAIN_REFUSALS, Status } from '../../../protocol/constants.ts';
import { isAtLimit, MAX_LIMIT_DETAIL_BYTES } from '../shared/limit-refusal.ts';
import { KEY_OVERHEAD_BYTES, type NewAnswer } from './keys/key-record.ts';
import type { KeyedAnswers } from './keys/keyed-answers.ts';
import type { StateFailure } from './machine-changes.ts';
import type { SessionLimits, SessionTable } from './session-table.ts';
import type { Session } from './session.ts';
import { unquoted } from '../../util/text.ts';

/** The operator's answer: the release that last ran the log. Nodes and the tools that replay a log all read it. */
export const LOG_RELEASE_VARIABLE = 'CORDWOOD_LOG_RELEASE';
const RELEASE_WITH_DETAILS = '0.10.0';
const MIN_PRUNED_LENGTH = 1024;

/**
 * In a log of 0.10.0, a refusal at the limit of stacks or maps names that limit, and is longer than in any other log. The
 * length of a stored response decides whether later commands run, and nothing in such a log names its release.
 *
 * This class follows the stored refusals that may have been longer, and stops a replay before the first decision that their
 * length could change. Only an operator can say then which text is right.
 */
export class DoubtfulRefusals {
  /** Whether the entries that are applied may be of a log of 0.10.0, and no operator has said whether they are. */
  isWatching: boolean;
  readonly #isDetailed: boolean;
  readonly #limits: SessionLimits;
  readonly #failure: StateFailure;
  /**
   * The doubtful refusals stored in sessions. May include responses that have been acknowledged since the
   * last `#prune`.
   */
  #inSessions: { readonly session: number; readonly seq: number }[] = [];
  #pruneAtLength = MIN_PRUNED_LENGTH;
  /** The number of doubtful refusals that were stored under an idempotency key. */
  #inKeys = 0;

  constructor(limits: SessionLimits, failure: StateFailure) {
    const release = unquoted(process.env[LOG_RELEASE_VARIABLE] ?? '');
    this.isWatching = !/^0\.\d+\.\d+$/.test(release);
    this.#isDetailed = release === RELEASE_WITH_DETAILS;
    this.#limits = limits;
    this.#failure = failure;
  }

  /** Whether the state may have such a refusal. A snapshot would store it as certain, and hide it from the next replay. */
  get isAnyStored(): boolean {
    return this.#inSessions.length + this.#inKeys > 0;
  }

  /** Called before the batch `bytes[start, end)`. Returns whether its refusals name their limit. */
  beginBatch(bytes: Uint8Array, start: number, end: number): boolean {
    if (start === end || (bytes[start + FLAGS_AT]! & PLAIN_REFUSALS) === 0) return this.#isDetailed;
    this.stopWatching();
    return false;
  }

  /** Called at an entry that is known not to be of 0.10.0. No later entry is, because that release cannot follow this one. */
  stopWatching(): void {
    if (!this.isWatching) return;
    this.isWatching = false;
    this.forget();
  }

  /** Called when a snapshot has replaced the state. It has each refusal with its right length. */
  forget(): void {
    this.#inSessions = [];
    this.#inKeys = 0;
  }

  /** Called for the response `body[start, end)` with the status `limit`, when `session` has stored it. */
  noteInSession(
    sessions: SessionTable,
    session: Session,
    seq: number,
    body: Uint8Array,
    start: number,
    end: number,
  ): void {
    if (!this.isWatching || !isAtLimit(body.subarray(start, end))) return;
    if (this.#inSessions.push({ session: session.id, seq }) >= this.#pruneAtLength) this.#prune(sessions);
  }

  /** Throws if `session`, which has room for `seq`, would have none with the longer refusals. */
  checkSession(sessions: SessionTable, session: Session, seq: number): void {
    const isFullWith = (own: number): boolean =>
      sessions.isFull(
        session,
        seq,
        this.#limits,
        own * MAX_LIMIT_DETAIL_BYTES,
        this.#inSessions.length * MAX_LIMIT_DETAIL_BYTES,
      );
    if (!isFullWith(this.#inSessions.length)) return;
    this.#prune(sessions);
    if (isFullWith(this.#inSessions.filter((each) => each.session === session.id).length)) this.#stop();
  }

  /**
   * Called before `answer` is stored. Throws if longer refusals could change which keys `maxKeyBytes` evicts.
   */
  checkNewKey(keyed: KeyedAnswers, { status, keyBytes, body, bodyAt, bodyBytes }: NewAnswer): void {
    if (
      status === Status.limit &&
      isAtLimit(new Uint8Array(body.buffer, body.byteOffset + bodyAt, bodyBytes))
    )
      this.#inKeys++;
    const bytes = keyed.regularBytes + keyBytes + bodyBytes + KEY_OVERHEAD_BYTES;
    this.checkKeyBytes(bytes, this.#limits.maxKeyBytes, Math.min(keyed.count + 1, this.#limits.maxKeys));
  }

  /** Throws if up to `count` keys, which have `bytes`, may exceed `maxBytes` while some of them are doubtful. */
  checkKeyBytes(bytes: number, maxBytes: number, count: number): void {
    const doubtful = Math.min(this.#inKeys, count);
    if (doubtful > 0 && bytes + doubtful * MAX_LIMIT_DETAIL_BYTES > maxBytes) this.#stop();
  }

  #prune(sessions: SessionTable): void {
    this.#inSessions = this.#inSessions.filter(
      ({ session, seq }) => seq >= (sessions.get(session)?.low ?? Infinity),
    );
    this.#pruneAtLength = Math.max(MIN_PRUNED_LENGTH, 2 * this.#inSessions.length);
  }

  #stop(): never {
    throw this.#failure.recordOldLog(
      'The replay has stopped, because its result depends on whether version 0.10.0 ran this log, and the log does not ' +
        `say. All data is kept. Set the environment variable ${LOG_RELEASE_VARIABLE} to the version that last ran ` +
        `this data before 0.14.0, as in ${LOG_RELEASE_VARIABLE}=0.10.0 or ${LOG_RELEASE_VARIABLE}=0.13.0, and start ` +
        'again. Set it for every node, also for those that have not stopped, and remove it after cordwood vacuum.',
    );
  }
}
