import { randomBytes } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { MAX_QUEUE_NAME_BYTES } from '../../../protocol/machines/queues.ts';
import type { Client, ReplicatedMap } from '../../client/index.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { CallError } from './call-error.ts';

/** A subscription in the form in which the map stores it. */
interface Subscription {
  readonly topic: string;
  readonly consumer: string;
  readonly queue: string;
}

const SWEEP_MS = 3_600_000;

/**
 * The subscriptions of a pub/sub component. Each has a queue, into which publishers put a copy of every message, and an
 * entry in a map, through which they find the queue. The entry ends if nobody renews it for long, and the queue is
 * dropped after it. A subscription that comes back then gets a queue with another name, so that no queue is dropped
 * while it is in use.
 */
export class Subscriptions {
  readonly #client: Client;
  readonly #map: ReplicatedMap<Subscription>;
  readonly #prefix: string;
  #sweptMs = -Infinity;

  constructor(client: Client, name: string) {
    this.#client = client;
    this.#map = client.map(`dapr:${name}:subscriptions`);
    this.#prefix = `dapr:${name}:`;
  }

  /** Resolves to the queues of all subscriptions that were created before this call. */
  async queuesOf(topic: string): Promise<string[]> {
    const queues: string[] = [];
    for await (const { value } of this.#map.list(`${topic}||`)) {
      // A topic can have `||` in its name.
      if (value.topic === topic) queues.push(value.queue);
    }
    return queues;
  }

  /** Creates a subscription, or keeps it for `ttlMs` from now on. Resolves to its queue. */
  async renew(topic: string, consumer: string, ttlMs: number, signal: AbortSignal): Promise<string> {
    const key = `${topic}||${consumer}`;
    for (;;) {
      const found = await this.#map.entry(key, { signal });
      const value = found?.value ?? { topic, consumer, queue: this.#newQueue(topic, consumer) };
      try {
        await this.#map.put(key, value, { ifRevision: found?.revision ?? 0, ttlMs, signal });
        return value.queue;
      } catch (error) {
        // Another instance of the app was faster.
        if (!CordwoodError.is(error) || error.code !== 'CONFLICT') throw error;
      }
    }
  }

  /** Drops the queues of subscriptions that have ended, at most once an hour. */
  async sweep(): Promise<void> {
    if (performance.now() < this.#sweptMs + SWEEP_MS) return;
    this.#sweptMs = performance.now();
    const left = new Set<string>();
    for await (const { name } of this.#client.queues()) if (name.startsWith(this.#prefix)) left.add(name);
    // The entries are read after the queues: each subscription gets its entry before its queue.
    for await (const { value } of this.#map.list()) left.delete(value.queue);
    for (const name of left) await this.#client.queue(name).drop();
  }

  #newQueue(topic: string, consumer: string): string {
    const name = `${this.#prefix}${topic}:${consumer}:${randomBytes(5).toString('hex')}`;
    if (Buffer.byteLength(name) <= MAX_QUEUE_NAME_BYTES) return name;
    const most = MAX_QUEUE_NAME_BYTES - Buffer.byteLength(this.#prefix) - 12;
    throw new CallError(
      'INVALID_ARGUMENT',
      `the names of topic and consumer have at most ${most} bytes together`,
    );
  }
}
