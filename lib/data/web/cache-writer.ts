import { CordwoodError } from '../../../protocol/errors.ts';
import type { CallOptions } from '../../client/options.ts';
import { call, type PartCalls } from '../../client/part-calls.ts';
import { isRetryable } from '../../client/retry.ts';
import { type Rule, wholeNumber } from '../../util/check-options.ts';
import { warnOnce } from '../../util/warn-once.ts';
import { MapLevel, Maps, MAX_TRIMMED_KEYS } from '../maps/operations.ts';

export const MAX_BYTES: Rule = wholeNumber(1, Number.MAX_SAFE_INTEGER);

/** The trim that accompanies a write is short, because thousands of them may share one log entry. */
const TRIMMED_WITH_WRITE = 16;
/** How long a write waits for a cache that is far over its budget. The next write continues the work. */
const CATCH_UP_MS = 1000;
const MAX_OUTDATED_KEYS = 10_000;
/** The accompanying write reports these errors itself. */
const CALLER_ERRORS: readonly string[] = ['CLOSED', 'ABORTED', 'BAD_OPTION', 'BAD_COMMAND'];

/**
 * The write path that `client.cache` and the Keyv adapter share. It keeps a map within `maxBytes`, and invalidates a value
 * whose replacement was refused for lack of space.
 */
export class CacheWriter {
  readonly #calls: PartCalls;
  readonly #name: string;
  readonly #maxBytes: number | undefined;
  /** The keys for which both the last write and the deletion of the old value have failed, oldest first. */
  readonly #outdated = new Set<string>();
  /** For each key with pending writes: their number, and the one that was sent last. */
  readonly #pending = new Map<string, { count: number; last: Promise<unknown> }>();
  /** The running series of long trims, which concurrent writes share. */
  #catchingUp: Promise<void> | null = null;

  /** @param name the name of the map */
  constructor(calls: PartCalls, name: string, maxBytes: number | undefined) {
    this.#calls = calls;
    this.#name = name;
    this.#maxBytes = maxBytes;
  }

  /** Whether the stored value of a key must not be served. The reader should call `invalidate`, and report a miss. */
  isOutdated(key: string): boolean {
    return this.#outdated.has(key);
  }

  /** Completes a write of `key` that the caller has just sent, and rejects if that write does. */
  async complete(key: string, write: Promise<unknown>, options?: CallOptions): Promise<void> {
    const trimmed = this.trim(key, options);
    const pending = this.#pending.get(key) ?? { count: 0, last: write };
    this.#pending.set(key, pending);
    pending.count++;
    pending.last = write;
    try {
      await write;
      this.#outdated.delete(key);
    } catch (error) {
      // The deletion must not undo a later write that was accepted.
      if (isFull(error)) await pending.last.catch(() => this.invalidate(key, options));
      throw error;
    } finally {
      if (--pending.count === 0) this.#pending.delete(key);
      await trimmed;
    }
  }

  /** Deletes an outdated value, and never rejects. A disk without any free space refuses even that. */
  async invalidate(key: string, options?: CallOptions): Promise<void> {
    const outdated = this.#outdated;
    try {
      await call(this.#calls, Maps.delete, { name: this.#name, key }, { timeoutMs: options?.timeoutMs });
      outdated.delete(key);
    } catch {
      if (outdated.add(key).size > MAX_OUTDATED_KEYS) outdated.delete(outdated.values().next().value!);
    }
  }

  /**
   * Evicts entries until the cache is within its budget. Call this directly after sending a write of `key`, so that both
   * commands share one commit. It never rejects, because a failure says nothing about the outcome of that write.
   */
  async trim(key: string, options?: CallOptions): Promise<void> {
    if (this.#maxBytes === undefined) return;
    const limits = { signal: options?.signal, timeoutMs: options?.timeoutMs };
    const levels = this.#calls.whenLevelsKnown(limits.timeoutMs);
    if (levels !== null) await levels;
    const level = this.#calls.level('map');
    if (level < MapLevel.trim) {
      // Sending the command would finalize the upgrade.
      if (level > 0) this.#warn('upgrade all nodes, and then run "cordwood activate"');
      return;
    }
    try {
      if (await this.#trimOnce(TRIMMED_WITH_WRITE, key, limits))
        await (this.#catchingUp ??= this.#catchUp().finally(() => (this.#catchingUp = null)));
    } catch (error) {
      if (CordwoodError.is(error) && !isRetryable(error) && !CALLER_ERRORS.includes(error.code))
        this.#warn(String(error));
    }
  }

  async #catchUp(): Promise<void> {
    const { runtime } = this.#calls;
    const untilMs = runtime.now() + CATCH_UP_MS;
    let hasMore = true;
    while (hasMore && runtime.now() < untilMs)
      hasMore = await this.#trimOnce(MAX_TRIMMED_KEYS, undefined, { timeoutMs: CATCH_UP_MS });
  }

  /** Resolves to whether another trim is needed. */
  async #trimOnce(limit: number, key: string | undefined, options: CallOptions): Promise<boolean> {
    const fields = { name: this.#name, maxBytes: this.#maxBytes, limit, key };
    return (await call<{ more: boolean }>(this.#calls, Maps.trim, fields, options)).more;
  }

  #warn(reason: string): void {
    warnOnce(
      'CORDWOOD_CACHE_BUDGET',
      `maxBytes cannot be enforced for ${JSON.stringify(this.#name)}, so no entries are evicted: ${reason}`,
    );
  }
}

/** Whether a write was refused for lack of disk space, memory or quota. */
export function isFull(error: unknown): boolean {
  return CordwoodError.is(error) && (error.code === 'MEMORY_FULL' || error.code === 'DISK_FULL');
}
