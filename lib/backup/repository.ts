import { CordwoodError, messageOf } from '../../protocol/errors.ts';
import { pause, type Runtime, systemRuntime, throwIfAborted } from '../util/runtime.ts';
import type { BackupKey } from './backup-keys.ts';
import { damaged, Envelope } from './envelope.ts';
import type { OpenStore } from './stores/open-store.ts';
import { TransientFailure } from './stores/backup-store.ts';

export interface RepositoryOptions extends OpenStore {
  /** Empty: nothing is encrypted. */
  readonly keys: readonly BackupKey[];
  readonly runtime?: Runtime | undefined;
  /** Ends all calls with `ABORTED`. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Set for a restore, which would otherwise have to restart: calls keep retrying transient failures, and
   * report that here.
   */
  readonly onWait?: ((text: string) => void) | undefined;
  /** Called for each failed attempt. */
  readonly onFailure?: ((error: CordwoodError) => void) | undefined;
}

export interface Sealed {
  readonly name: string;
  readonly object: Uint8Array;
}

const ATTEMPTS = 7;
/** It doubles with each attempt: three seconds in all. */
const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 10_000;
const OUTLASTS_MS = 15 * 60_000;
/** Many calls may be retrying at once, so log only one line a minute for all of them. */
const TELL_MS = 60_000;
const ANSWER_MS = 10_000;
/** An upload may be as slow as this. The size of a download is not known beforehand. */
const MIN_BYTES_PER_MS = 100;
const DOWNLOAD_MS = 120_000;
/** Below this, handing work to another thread costs more than doing it. */
const INLINE_BYTES = 32 << 10;

/**
 * The objects in a store, sealed and verified. Each call is tried several times, and has a time limit. Then it fails with
 * `BACKUP_UNAVAILABLE`.
 */
export class Repository {
  readonly shown: string;
  /** The URL to pass to a command. */
  readonly url: string;
  /** The key that encrypts; null if there is none. */
  readonly keyId: string | null;
  readonly #options: RepositoryOptions;
  readonly #runtime: Runtime;
  readonly #envelope: Envelope;
  /** Each ends one call that is in flight. */
  readonly #calls = new Set<() => void>();
  #toldMs = -Infinity;

  constructor(options: RepositoryOptions) {
    this.#options = options;
    this.shown = options.shown;
    this.url = options.url ?? options.shown;
    this.keyId = options.keys[0]?.id ?? null;
    this.#runtime = options.runtime ?? systemRuntime;
    // Other threads do not follow a simulated clock.
    this.#envelope = new Envelope(options.keys, this.#runtime === systemRuntime ? INLINE_BYTES : Infinity);
  }

  /** Returns the same objects with other options. */
  with(options: Partial<RepositoryOptions>): Repository {
    return new Repository({ ...this.#options, ...options });
  }

  async put(name: string, content: Uint8Array): Promise<void> {
    await this.putSealed(await this.seal(name, content));
  }

  /** The first half of `put`, which can go ahead while another object is uploaded. */
  async seal(name: string, content: Uint8Array): Promise<Sealed> {
    return { name, object: await this.#envelope.seal(name, content) };
  }

  /** `streams`: how many uploads share the bandwidth. */
  async putSealed({ name, object }: Sealed, streams = 1): Promise<void> {
    const limitMs = ANSWER_MS + (streams * object.length) / MIN_BYTES_PER_MS;
    await this.#call('written to', limitMs, (signal) => this.#options.store.put(name, object, signal));
  }

  /** Resolves to false if the object exists, which may be the work of this call's own first attempt. */
  async create(name: string, content: Uint8Array): Promise<boolean> {
    const object = await this.#envelope.seal(name, content);
    return this.#call('written to', ANSWER_MS, (signal) => this.#options.store.create!(name, object, signal));
  }

  /** Resolves to null if there is no such object. */
  async find(name: string, limitMs: number = ANSWER_MS): Promise<Uint8Array | null> {
    const object = await this.#call('read', limitMs, (signal) => this.#options.store.get(name, signal));
    return object === null ? null : this.#envelope.open(name, object);
  }

  /** @throws CordwoodError `BACKUP_DAMAGED`, `WRONG_KEY`, `INCOMPATIBLE_VERSION` */
  async get(name: string): Promise<Uint8Array> {
    const content = await this.find(name, DOWNLOAD_MS);
    if (content === null) throw damaged(name, 'is missing');
    return content;
  }

  /** Yields the names that begin with `prefix` and sort after `after`, in ascending order. */
  async *names(prefix: string, after = ''): AsyncGenerator<string, void, undefined> {
    const { store } = this.#options;
    for (let last = after; ;) {
      const from = last;
      const page = await this.#call('listed', 3 * ANSWER_MS, (signal) => store.list(prefix, from, signal));
      for (const name of page.names) {
        if (name <= last)
          throw this.#unavailable('listed', 'the store does not list object names in ascending order');
        yield (last = name);
      }
      if (!page.hasMore) return;
      if (last === from)
        throw this.#unavailable('listed', 'the store reported more objects, but returned an empty page');
    }
  }

  delete(name: string): Promise<void> {
    return this.#call('cleaned up', ANSWER_MS, (signal) => this.#options.store.delete(name, signal));
  }

  async #call<T>(what: string, limitMs: number, run: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { signal, onFailure, onWait } = this.#options;
    const untilMs = this.#runtime.now() + (onWait === undefined ? 0 : OUTLASTS_MS);
    const ended = new AbortController();
    const end = (): void => ended.abort();
    // One listener for all calls: Node warns of more than ten.
    if (this.#calls.add(end).size === 1) signal?.addEventListener('abort', this.#endCalls);
    try {
      for (let attempt = 1; ; attempt++) {
        throwIfAborted(signal);
        const pauseMs = Math.min(FIRST_PAUSE_MS * 2 ** (attempt - 1), LONGEST_PAUSE_MS);
        try {
          return await this.#attempt(limitMs, ended.signal, run);
        } catch (cause) {
          throwIfAborted(signal);
          const error = this.#unavailable(what, messageOf(cause));
          onFailure?.(error);
          const waits = cause instanceof TransientFailure && this.#runtime.now() < untilMs;
          if (attempt >= ATTEMPTS && !waits) throw error;
          if (attempt >= ATTEMPTS) this.#tell(error, pauseMs, untilMs);
        }
        await pause(this.#runtime, pauseMs, ended.signal);
      }
    } finally {
      this.#calls.delete(end);
      if (this.#calls.size === 0) signal?.removeEventListener('abort', this.#endCalls);
    }
  }

  #tell({ message }: Error, pauseMs: number, untilMs: number): void {
    const nowMs = this.#runtime.now();
    if (nowMs < this.#toldMs + TELL_MS) return;
    this.#toldMs = nowMs;
    const minutes = Math.ceil((untilMs - nowMs) / 60_000);
    this.#options.onWait!(
      `${message}. Retrying in ${Math.round(pauseMs / 1000)} s, and for up to ${minutes} more min`,
    );
  }

  readonly #endCalls = (): void => {
    for (const end of this.#calls) end();
  };

  /** Does not wait for a store that ignores its signal, as a network file system that hangs does. */
  async #attempt<T>(
    limitMs: number,
    ended: AbortSignal,
    run: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const over = new AbortController();
    const givenUp = pause(this.#runtime, limitMs, over.signal).then(() => {
      throw new TransientFailure(`no response within ${Math.round(limitMs / 1000)} s`);
    });
    const call = new AbortController();
    const giveUp = (): void => over.abort();
    ended.addEventListener('abort', giveUp);
    try {
      return await Promise.race([givenUp, (async () => run(call.signal))()]);
    } catch (error) {
      call.abort();
      throw error;
    } finally {
      ended.removeEventListener('abort', giveUp);
      giveUp();
    }
  }

  #unavailable(what: string, reason: string): CordwoodError {
    return new CordwoodError('BACKUP_UNAVAILABLE', `${this.shown} cannot be ${what}: ${reason}`);
  }
}

/** Yields `work` of each item in order, with up to `ahead` of them under way. */
export async function* pipelined<Item, Result>(
  items: Iterable<Item> | AsyncIterable<Item>,
  ahead: (item: Item) => number,
  work: (item: Item) => Promise<Result>,
): AsyncGenerator<Result, void, undefined> {
  const running: Promise<Result>[] = [];
  for await (const item of items) {
    const result = work(item);
    // It is awaited in its turn, unless an earlier one fails.
    result.catch(() => undefined);
    running.push(result);
    while (running.length >= ahead(item)) yield await running.shift()!;
  }
  for (const result of running) yield await result;
}

/** Runs a generator to its end. */
export async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}
