import type { Client } from '../../built-in/client.ts';
import type { QueryOptions } from '../../client/options.ts';
import { type Rule, wholeNumber } from '../../util/check-options.ts';
import { systemRuntime } from '../../util/runtime.ts';

/** The rule for an adapter's option `maxStalenessMs`. */
export const STALENESS: Rule = wholeNumber(0, 0xffff);

/** Keys share this many timestamps, which bounds memory. A collision only makes a read fresher than necessary. */
const SLOTS = 4096;

/**
 * Makes an adapter's reads see its own earlier writes, awaited or not. Libraries written for Redis rely on that: for
 * example, express-session sends a redirect while the session is still being saved.
 *
 * A read waits for the pending writes to its key, and then accepts only a state that is newer than their completion.
 */
export class OwnWrites {
  readonly #maxStalenessMs: number;
  readonly #client: Pick<Client, 'includeInDrain'> | undefined;
  /** Has an entry only while a write to the key is pending. It resolves when all of them have settled. */
  readonly #pending = new Map<string, Promise<void>>();
  /** The same for writes to all keys. */
  #pendingClear: Promise<void> | undefined;
  /** The number of writes that are delayed by a `writeAll`. It stays above 0 briefly after that has settled. */
  #delayed = 0;
  /** When the latest write to any key of a slot settled. Empty if all reads are linearizable. */
  readonly #settledMs: Float64Array;

  /** With a `maxStalenessMs` of 0, all reads are linearizable. The `drain` of `client` waits for `writeAll`. */
  constructor(maxStalenessMs = 0, client?: Pick<Client, 'includeInDrain'>) {
    this.#client = client;
    this.#maxStalenessMs = maxStalenessMs;
    this.#settledMs = new Float64Array(maxStalenessMs === 0 ? 0 : SLOTS).fill(-Infinity);
  }

  /** Executes a write to one key: immediately, unless a pending `writeAll` could otherwise undo it. */
  write<T>(key: string | number, execute: () => Promise<T>): Promise<T> {
    const name = String(key);
    const isDelayed = this.#pendingClear !== undefined || this.#delayed > 0;
    const result = isDelayed ? this.#afterClear(execute) : execute();
    if (isDelayed) this.#client?.includeInDrain(result);
    const settled = Promise.allSettled([this.#pending.get(name), result]).then(() => {
      if (this.#maxStalenessMs > 0) this.#settledMs[slotOf(name)] = systemRuntime.now();
      if (this.#pending.get(name) === settled) this.#pending.delete(name);
    });
    this.#pending.set(name, settled);
    return result;
  }

  /** Starts a call once the pending writes to its key have settled. Such calls start in the order in which they are made. */
  startAfterWrites<T>(key: string, execute: () => Promise<T>): Promise<T> {
    const pending = this.#pending.get(key);
    if (pending === undefined) return execute();
    // The wrapper lets later calls wait for the start of this one, rather than for its result.
    const started = this.write(key, () => pending.then(() => ({ result: execute() })));
    return started.then(({ result }) => result);
  }

  /** Executes a write that can change any key, such as `clear`, after all earlier writes. */
  writeAll<T>(execute: () => Promise<T>): Promise<T> {
    const isIdle = this.#pendingClear === undefined && this.#pending.size === 0;
    const result = isIdle ? execute() : this.settled().then(execute);
    this.#client?.includeInDrain(result);
    const settled = Promise.allSettled([result]).then(() => {
      this.#settledMs.fill(systemRuntime.now());
      if (this.#pendingClear === settled) this.#pendingClear = undefined;
    });
    this.#pendingClear = settled;
    return result;
  }

  /** Executes a read of one key. `execute` receives the options for its query; undefined means linearizable. */
  read<T>(key: string | number, execute: (options: QueryOptions | undefined) => Promise<T>): Promise<T> {
    const name = String(key);
    const pending = this.#pending.get(name);
    if (pending === undefined && this.#pendingClear === undefined) return execute(this.#levelFor(name));
    return Promise.all([pending, this.#pendingClear]).then(() => execute(undefined));
  }

  /** Resolves when all writes made so far have settled. Await it before listing keys. It never rejects. */
  async settled(): Promise<void> {
    await Promise.all([this.#pendingClear, ...this.#pending.values()]);
  }

  async #afterClear<T>(execute: () => Promise<T>): Promise<T> {
    this.#delayed++;
    await this.#pendingClear;
    this.#delayed--;
    return execute();
  }

  #levelFor(key: string): QueryOptions | undefined {
    if (this.#maxStalenessMs === 0) return undefined;
    const sinceWriteMs = Math.floor(systemRuntime.now() - this.#settledMs[slotOf(key)]!);
    const maxStalenessMs = Math.min(this.#maxStalenessMs, sinceWriteMs);
    return maxStalenessMs < 1 ? undefined : { level: 'bounded', maxStalenessMs };
  }
}

function slotOf(key: string): number {
  let hash = 0;
  for (let i = 0; i < key.length; i++) hash = (Math.imul(hash, 31) + key.charCodeAt(i)) | 0;
  return hash & (SLOTS - 1);
}
