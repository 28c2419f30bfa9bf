import { randomUUID } from 'node:crypto';
import type { CallOptions } from '../../../client/options.ts';
import { systemRuntime } from '../../../util/runtime.ts';
import { type EventId, Listing } from '../state/calls.ts';
import type { BullConnection } from './bull-connection.ts';

/** How long closing waits for the cluster to take a client off the list. */
const LEAVE_MS = 1000;

/**
 * Keeps a worker or a reader of events on the list of its queue. It takes a long lease and reports to the leader, which
 * writes nothing (see `RollCall`). While a leader might take no reports, it renews a brief lease instead.
 */
export class Presence {
  readonly #connection: BullConnection;
  readonly #queue: string;
  readonly #id = randomUUID();
  #about = '';
  #renewAtMs = 0;
  #isReporting = false;
  #cancel = (): void => undefined;
  readonly #left = new AbortController();

  constructor(connection: BullConnection, queue: string) {
    this.#connection = connection;
    this.#queue = queue;
  }

  /** Resolves to the last event before the client was listed; to null if the cluster has not answered. */
  async enter(about: string, options: CallOptions): Promise<EventId | null> {
    this.#about = about;
    this.#renewAtMs = 0;
    const last = await this.#announce(Listing.briefMs, options);
    if (!this.#isReporting) void this.#report();
    return last;
  }

  async leave(): Promise<void> {
    this.#left.abort();
    this.#cancel();
    this.#about = '';
    await this.#announce(0, { timeoutMs: LEAVE_MS });
  }

  async #report(): Promise<void> {
    const { signal } = this.#left;
    if (signal.aborted) return;
    this.#isReporting = true;
    this.#cancel = systemRuntime.timer(Listing.reportMs, () => void this.#report(), true);
    const isListed = await this.#connection.reportPresence(this.#queue, this.#id, signal).catch(() => null);
    if (this.#left.signal.aborted || (isListed === true && systemRuntime.now() < this.#renewAtMs)) return;
    this.#renewAtMs = 0;
    const forMs = isListed === null ? Listing.briefMs : Listing.longMs;
    // It overtakes other writes, so the signal keeps it from following `leave`.
    const last = await this.#announce(forMs, {
      timeoutMs: Listing.reportMs,
      signal,
      isUnordered: true,
      isUpkeep: true,
    });
    if (last !== null && isListed !== null) this.#renewAtMs = systemRuntime.now() + forMs / 2;
  }

  /**
   * Ignores errors: the list is only informational, a read-only client is always refused, and other calls
   * report real failures.
   */
  #announce(forMs: number, options: CallOptions): Promise<EventId | null> {
    return this.#connection
      .send('announce', this.#queue, [this.#id, this.#about, forMs], options)
      .catch(() => null);
  }
}
