import { createHash, type Hash } from 'node:crypto';
import { setTimeout } from 'node:timers';

/** How long the success of an abandoned write is remembered. Dapr repeats a request within seconds. */
const REMEMBERED_MS = 60_000;
const MAX_REMEMBERED = 10_000;

/** A call whose caller may disconnect before the answer. */
export interface Leavable {
  once(event: 'cancelled', listener: () => void): unknown;
}

/**
 * Makes sure that a write runs only once if it is repeated because its caller did not wait for the answer, as Dapr's
 * resiliency policies do. Such a write continues, and an equal request gets its result:
 *
 * - While it is in progress, always. Otherwise the first of the two could be applied last, and overwrite a change
 *   that was made after both.
 * - After it has succeeded, only if it had a condition. The condition would no longer hold, and the caller would be
 *   told that somebody else has changed the entry. Without a condition, the write is made again.
 */
export class RepeatedWrites {
  readonly #abandoned = new Map<string, Promise<void>>();

  async run(
    call: Leavable,
    request: unknown,
    hasCondition: boolean,
    write: () => Promise<void>,
  ): Promise<void> {
    let isOver = false;
    // If the earlier write fails, this one has not been tried yet. This call may be given up while it waits, too.
    const written = (this.#takeOver(request)?.catch(write) ?? write()).finally(() => (isOver = true));
    call.once('cancelled', () => {
      if (!isOver) this.#remember(digestOf(request), written, hasCondition);
    });
    await written;
  }

  /** Returns the equal write whose caller has left, if there is one. */
  #takeOver(request: unknown): Promise<void> | undefined {
    if (this.#abandoned.size === 0) return undefined;
    const digest = digestOf(request);
    const earlier = this.#abandoned.get(digest);
    this.#abandoned.delete(digest);
    return earlier;
  }

  #remember(digest: string, written: Promise<void>, hasCondition: boolean): void {
    if (this.#abandoned.size >= MAX_REMEMBERED) return;
    this.#abandoned.set(digest, written);
    const forget = (): void => {
      if (this.#abandoned.get(digest) === written) this.#abandoned.delete(digest);
    };
    written.then(() => {
      if (hasCondition) setTimeout(forget, REMEMBERED_MS).unref();
      else forget();
    }, forget);
  }
}

function digestOf(request: unknown): string {
  const hash = createHash('sha256');
  addTo(hash, request);
  return hash.digest('base64');
}

/** Each part is preceded by its length, so that different requests never give the same bytes. */
function addTo(hash: Hash, value: unknown): void {
  if (value instanceof Uint8Array) hash.update(`b${value.length}:`).update(value);
  else if (typeof value !== 'object' || value === null) {
    const text = String(value);
    hash.update(`${typeof value}${text.length}:${text}`);
  } else {
    const entries = Object.entries(value);
    hash.update(`o${entries.length}:`);
    for (const entry of entries) for (const part of entry) addTo(hash, part);
  }
}
