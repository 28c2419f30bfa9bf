import { isRetryable } from '../../../../client/retry.ts';
import { pause } from '../../../../util/runtime.ts';
import { PAUSE_MS } from '../../../../data/queues/client/retry-command.ts';
import type { Entry } from '../../client/run-store.ts';
import { byArrival, type Message } from '../../layout.ts';
import type { Journal } from './journal.ts';

/** Limits each wait, because a node keeps an aborted query until its wait is over. */
const WAIT_MS = 5000;

type Received = Entry<Message> & { readonly number: number };

/** The messages of a run that its worker has read so far. */
export class Inbox {
  readonly #journal: Journal;
  /** By name, the oldest first. */
  readonly #events = new Map<string, Received[]>();
  readonly #byPlace = new Map<string, Received>();
  /** All messages up to this revision are known. */
  #revision = 0;
  #count = 0;
  #following: AbortController | undefined;

  constructor(journal: Journal) {
    this.#journal = journal;
    this.#add(journal.messages, journal.revision);
  }

  /** Removes and returns the oldest event with one of these names, unless it was sent after `latestMs`. */
  takeEvent(names: readonly string[], latestMs: number): Entry<Message> | undefined {
    let oldest: Received[] | undefined;
    for (const name of names) {
      const events = this.#events.get(name);
      if ((events?.[0]?.number ?? Infinity) < (oldest?.[0]!.number ?? Infinity)) oldest = events;
    }
    return oldest !== undefined && oldest[0]!.value.sentMs <= latestMs ? oldest.shift() : undefined;
  }

  /** Puts back a message that was taken and not used. */
  putBack(taken: Entry<Message>): void {
    const message = taken as Received;
    const { event, place } = message.value;
    if (place !== undefined) {
      this.#byPlace.set(place, message);
      return;
    }
    const events = this.#events.get(event!)!;
    const later = events.findIndex(({ number }) => number > message.number);
    events.splice(later < 0 ? events.length : later, 0, message);
  }

  takeFor(place: string): Entry<Message> | undefined {
    const message = this.#byPlace.get(place);
    this.#byPlace.delete(place);
    return message;
  }

  async read(): Promise<void> {
    const { store, keys } = this.#journal;
    const { entries, revision } = await store.range<Message>(keys.inbox);
    this.#add(entries, revision);
  }

  /**
   * Follows the inbox until `stop`. A run that is parked needs none of this, because each message adds a job
   * for it.
   */
  follow(onNews: () => void, onError: (error: unknown) => void): void {
    if (this.#following !== undefined) return;
    const { signal } = (this.#following = new AbortController());
    this.#follow(signal, onNews).catch((error: unknown) => {
      if (!signal.aborted) onError(error);
    });
  }

  stop(): void {
    this.#following?.abort();
  }

  async #follow(signal: AbortSignal, onNews: () => void): Promise<void> {
    const { store, keys } = this.#journal;
    while (!signal.aborted) {
      const before = this.#count;
      try {
        const news = await store.changes<Message>(keys.inbox, this.#revision, WAIT_MS, signal);
        if (news === null) await this.read();
        else this.#add(news.changes, news.position);
      } catch (error) {
        if (!isRetryable(error)) throw error;
        await pause(store.calls.runtime, PAUSE_MS, signal);
      }
      if (this.#count > before) onNews();
    }
  }

  /** Later pages of a list may show messages after `revision`, without others that came before them. Those must wait. */
  #add(entries: readonly Entry<Message | undefined>[], revision: number): void {
    const news = entries
      .filter((one): one is Entry<Message> => one.value !== undefined)
      .filter((one) => one.revision > this.#revision && one.revision <= revision)
      .sort(byArrival);
    this.#revision = Math.max(this.#revision, revision);
    for (const entry of news) {
      const { event, place } = entry.value;
      const received = { ...entry, number: this.#count++ };
      if (place !== undefined) this.#byPlace.set(place, received);
      else if (event === undefined) continue;
      else if (this.#events.has(event)) this.#events.get(event)!.push(received);
      else this.#events.set(event, [received]);
    }
  }
}
