import { readU64 } from '../../../protocol/byte-writer.ts';
import { Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { digestOf } from '../../machine/sessions/command-runner.ts';
import { RECEIPT_KIND } from '../../machine/sessions/receipt.ts';
import { defaultSessionLimits } from '../../machine/sessions/session-table.ts';

/** One change of a command in the log. */
interface SentChange {
  readonly namespace: string;
  readonly frame: Uint8Array;
  /** A view of `frame`. */
  readonly change: Uint8Array;
}

/** A client sends a command again long before this many other deletions. */
const MOST_REMEMBERED = 100_000;

interface Keyed<T> {
  readonly original: T;
  readonly timeMs: number;
  readonly keyCount: number;
}

/**
 * Recognizes a command that was sent again as the cluster does: by its session and sequence number, or by its idempotency key.
 * Equal content proves nothing, because a second drop may have removed newer data.
 */
export class ResentCommands<T> {
  #numbered = new Map<string, T>();
  /** The previous content of `#numbered`. */
  #older = new Map<string, T>();
  /** By namespace, and then by `keyOf`. */
  readonly #keyed = new Map<string, Map<string, Keyed<T>>>();
  #keyCount = 0;

  /** Must be given every frame, because the cluster remembers only the newest keys. */
  count(frame: Uint8Array): void {
    if (frame[4] === Kind.keyedCommand || frame[4] === RECEIPT_KIND) this.#keyCount++;
  }

  add(sent: SentChange, timeMs: number, original: T): void {
    const [number, key] = [numberOf(sent), keyOf(sent)];
    if (this.#numbered.size === MOST_REMEMBERED)
      [this.#older, this.#numbered] = [this.#numbered, new Map<string, T>()];
    if (number !== '') this.#numbered.set(number, original);
    if (key === '') return;
    const keys = this.#keyed.get(sent.namespace) ?? new Map<string, Keyed<T>>();
    if (keys.size === defaultSessionLimits.maxKeys) keys.clear();
    this.#keyed.set(sent.namespace, keys.set(key, { original, timeMs, keyCount: this.#keyCount }));
  }

  /** Returns what was added with an earlier copy of the same command. */
  find(sent: SentChange, timeMs: number): T | undefined {
    const { keyTtlMs, maxKeys } = defaultSessionLimits;
    const keyed = this.#keyed.get(sent.namespace)?.get(keyOf(sent));
    const isRemembered =
      keyed !== undefined && timeMs - keyed.timeMs < keyTtlMs && this.#keyCount - keyed.keyCount < maxKeys;
    const number = numberOf(sent);
    return (
      this.#numbered.get(number) ?? this.#older.get(number) ?? (isRemembered ? keyed.original : undefined)
    );
  }

  /** The drop of a namespace also deletes its idempotency keys. */
  forgetKeysOf(namespace: string): void {
    this.#keyed.delete(namespace);
  }
}

/** Returns an empty string for a command without a session. A transaction may have several changes. */
function numberOf({ change, frame }: SentChange): string {
  const session = readU64(frame, 16);
  return session === 0 ? '' : `${session} ${readU64(frame, 24)} ${change.byteOffset - frame.byteOffset}`;
}

/** Returns an empty string for a command without an idempotency key. */
function keyOf({ change, frame }: SentChange): string {
  if (frame[4] !== Kind.keyedCommand) return '';
  const digest = Buffer.from(digestOf(frame, WRITE_HEADER_BYTES, frame.length)).toString('base64');
  return `${digest} ${change.byteOffset - frame.byteOffset}`;
}
