import {
  frameDistance,
  frameKind,
  frameSeq,
  frameSession,
  frameWindow,
  isInTurn,
} from '../../../protocol/client/client-frame.ts';
import { RECEIPT_KIND } from '../../../protocol/client/write-frame.ts';
import { Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { KEY_RETENTION_LEVEL } from '../../machine/engine-levels.ts';
import { sha256Of } from '../../machine/sessions/keys/command-digest.ts';
import { MAX_DISPLACED_KEYS, MIN_KEY_RETENTION_MS } from '../../machine/sessions/keys/keyed-answers.ts';
import { defaultSessionLimits } from '../../machine/sessions/session-table.ts';

/** One change of a command in the log. */
interface SentChange {
  readonly namespace: string;
  readonly frame: Uint8Array;
  /** A view of `frame`. */
  readonly change: Uint8Array;
}

/** How many deletions are remembered. A client resends a command long before this many others have followed it. */
const MOST_REMEMBERED = 100_000;

interface Keyed<T> {
  readonly original: T;
  readonly timeMs: number;
  readonly keyCount: number;
  readonly hasMinRetention: boolean;
}

/**
 * Recognizes a resent command in the same way as the cluster: by its session and sequence number, or by its
 * idempotency key. Equal content proves nothing, because a second drop may have removed newer data.
 */
export class ResentCommands<T> {
  /**
   * The engine level at the frames that are being read. If it is too low, a resent copy may be mistaken for a
   * second deletion.
   */
  engineLevel = 1;
  #numbered = new Map<string, T>();
  /** The previous content of `#numbered`. */
  #older = new Map<string, T>();
  /** By namespace, and then by `keyedIdOf`. */
  readonly #keyed = new Map<string, Map<string, Keyed<T>>>();
  #keyCount = 0;
  /** By session: `Session.lastOrdered`, as far as the log shows it. */
  readonly #lastOrdered = new Map<number, number>();

  /** Must be given every frame, because the cluster remembers only the newest keys. */
  count(frame: Uint8Array): void {
    if (frameKind(frame, 0) === Kind.keyedCommand || frameKind(frame, 0) === RECEIPT_KIND) this.#keyCount++;
  }

  /**
   * Must be given every frame, and returns whether it arrived before its predecessor. The log does not show a full session, or
   * what happened before its first frame, so the result only selects which copy is listed. `undo` replays the log to be sure.
   */
  isEarly(frame: Uint8Array): boolean {
    const distance = frameDistance(frame, 0);
    if (distance === 0) return false;
    const [session, seq] = [frameSession(frame, 0), frameSeq(frame, 0)];
    const last = this.#lastOrdered.get(session) ?? seq - 1;
    if (!isInTurn(seq, distance, last, seq - frameWindow(frame, 0))) return seq > last;
    if (this.#lastOrdered.size === defaultSessionLimits.maxSessions) this.#lastOrdered.clear();
    this.#lastOrdered.set(session, seq);
    return false;
  }

  add(sent: SentChange, timeMs: number, original: T): void {
    const [number, key] = [numberOf(sent), keyedIdOf(sent)];
    if (this.#numbered.size === MOST_REMEMBERED)
      [this.#older, this.#numbered] = [this.#numbered, new Map<string, T>()];
    if (number !== '') this.#numbered.set(number, original);
    if (key === '') return;
    const keys = this.#keyed.get(sent.namespace) ?? new Map<string, Keyed<T>>();
    if (keys.size === defaultSessionLimits.maxKeys) keys.clear();
    const hasMinRetention = this.engineLevel >= KEY_RETENTION_LEVEL;
    this.#keyed.set(
      sent.namespace,
      keys.set(key, { original, timeMs, keyCount: this.#keyCount, hasMinRetention }),
    );
  }

  /** Returns what was added with an earlier copy of the same command. */
  find(sent: SentChange, timeMs: number): T | undefined {
    const keyed = this.#keyed.get(sent.namespace)?.get(keyedIdOf(sent));
    const isRemembered = keyed !== undefined && this.#isRetained(keyed, timeMs);
    const number = numberOf(sent);
    return (
      this.#numbered.get(number) ?? this.#older.get(number) ?? (isRemembered ? keyed.original : undefined)
    );
  }

  #isRetained({ timeMs, keyCount, hasMinRetention }: Keyed<T>, nowMs: number): boolean {
    const { keyTtlMs, maxKeys } = defaultSessionLimits;
    const isYoung = hasMinRetention && nowMs - timeMs < MIN_KEY_RETENTION_MS;
    return (
      nowMs - timeMs < keyTtlMs && this.#keyCount - keyCount < maxKeys + (isYoung ? MAX_DISPLACED_KEYS : 0)
    );
  }

  /** The drop of a namespace also deletes its idempotency keys. */
  forgetKeysOf(namespace: string): void {
    this.#keyed.delete(namespace);
  }
}

/** Returns an empty string for a command without a session. A transaction may have several changes. */
function numberOf({ change, frame }: SentChange): string {
  const session = frameSession(frame, 0);
  return session === 0 ? '' : `${session} ${frameSeq(frame, 0)} ${change.byteOffset - frame.byteOffset}`;
}

/** Returns an empty string for a command without an idempotency key. */
function keyedIdOf({ change, frame }: SentChange): string {
  if (frameKind(frame, 0) !== Kind.keyedCommand) return '';
  const digest = Buffer.from(sha256Of(frame, WRITE_HEADER_BYTES, frame.length)).toString('base64');
  return `${digest} ${change.byteOffset - frame.byteOffset}`;
}
