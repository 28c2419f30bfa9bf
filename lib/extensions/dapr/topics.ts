import { randomBytes } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';
import { MAX_QUEUE_NAME_BYTES } from '../../data/queues/limits.ts';
import type { Client } from '../../built-in/client.ts';
import type { MapEntry } from '../../data/maps/client/map-codec.ts';
import type { ReplicatedMap } from '../../data/maps/client/replicated-map.ts';
import { CallError } from './call-error.ts';
import { type DaprMessage, type Metadata, toStored } from './messages.ts';
import { call, listItems } from '../../client/part-calls.ts';
import { Maps } from '../../data/maps/operations.ts';

/** A subscription in the form in which the map stores it. */
interface Subscription {
  readonly topic: string;
  readonly consumer: string;
  readonly queue: string;
}

type Entry = Pick<MapEntry<Subscription>, 'value' | 'revision'>;

const SWEEP_MS = 3_600_000;

/**
 * The subscriptions of a pub/sub component. Each has a queue, into which publishers put a copy of every message, and an
 * entry in a map, through which they find the queue. The entry ends when an operator deletes it, or after a time to live
 * that the app has set, and the queue is dropped after it. A subscription that comes back then gets a queue with another name, so that no queue is dropped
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

  get mapName(): string {
    return this.#map.name;
  }

  /** Resolves to the queues of all subscriptions that were created before this call. */
  async queuesOf(topic: string): Promise<string[]> {
    const queues: string[] = [];
    // A topic can have `||` in its name.
    for await (const { value } of this.#list(`${topic}||`))
      if (value.topic === topic) queues.push(value.queue);
    return queues;
  }

  /** Creates a subscription, or keeps it for `ttlMs` from now on, which may be infinite. Resolves to its queue. */
  async renew(topic: string, consumer: string, ttlMs: number, signal: AbortSignal): Promise<string> {
    const key = `${topic}||${consumer}`;
    for (;;) {
      const found = await call<Entry | undefined>(
        this.#client.partCalls,
        Maps.get,
        { name: this.#map.name, key },
        { signal },
      );
      const value = found?.value ?? { topic, consumer, queue: this.#newQueue(topic, consumer) };
      try {
        const expiry = ttlMs === Infinity ? {} : { ttlMs, isKept: true };
        await this.#map.put(key, value, { ifRevision: found?.revision ?? 0, ...expiry, signal });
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
    for await (const { value } of this.#list('')) left.delete(value.queue);
    for (const name of left) await this.#client.queue(name).drop();
  }

  /** Unlike `map.list`, it includes an entry until its deletion, before which its app may still renew it. */
  #list(prefix: string): AsyncGenerator<Entry, void, undefined> {
    return listItems(this.#client.partCalls, Maps.list, { name: this.#map.name, prefix }, undefined);
  }

  #newQueue(topic: string, consumer: string): string {
    const name = `${this.#prefix}${topic}:${consumer}:${randomBytes(5).toString('hex')}`;
    if (Buffer.byteLength(name) <= MAX_QUEUE_NAME_BYTES) return name;
    const most = MAX_QUEUE_NAME_BYTES - Buffer.byteLength(this.#prefix) - 12;
    throw new CallError(
      'INVALID_ARGUMENT',
      `the topic name and the consumer ID together must be at most ${most} bytes long`,
    );
  }
}

/** A message in the form in which the queues store it. */
export interface StoredMessage {
  readonly data: string | Buffer;
  readonly contentType: string;
  readonly metadata: Metadata;
}

interface Waiting {
  readonly message: StoredMessage;
  readonly bytes: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

const BATCH_BYTES = 1 << 20;
const BATCH_LENGTH = 1000;
/** Maximum memory for all messages that wait, including an overhead for each. */
const MAX_WAITING_BYTES = 64 << 20;
const MESSAGE_BYTES = 500;

/**
 * Adds a copy of each message to the queue of every subscription. The messages of a topic are sent in batches, one
 * after the other, so that all subscriptions get them in the order in which they were published here.
 */
export class Publisher {
  readonly #client: Client;
  readonly #subscriptions: Subscriptions;
  /** The waiting messages of each topic that is being published to. */
  readonly #topics = new Map<string, Waiting[]>();
  /** Queues that were full at the last attempt. */
  readonly #full = new Set<string>();
  #bytes = 0;

  constructor(client: Client, subscriptions: Subscriptions) {
    this.#client = client;
    this.#subscriptions = subscriptions;
  }

  /** Resolves when every subscription has the message. If it rejects, some subscriptions may have it. */
  publish(topic: string, { data, contentType, metadata }: DaprMessage): Promise<void> {
    const bytes = data.length + MESSAGE_BYTES;
    if (this.#bytes + bytes > MAX_WAITING_BYTES)
      throw new CallError(
        'RESOURCE_EXHAUSTED',
        'too many messages are waiting to be written to the cluster: retry later',
      );
    this.#bytes += bytes;
    return new Promise((resolve, reject) => {
      const entry = { message: { data: toStored(data), contentType, metadata }, bytes, resolve, reject };
      const waiting = this.#topics.get(topic);
      if (waiting !== undefined) {
        waiting.push(entry);
        return;
      }
      const first = [entry];
      this.#topics.set(topic, first);
      void this.#work(topic, first);
    });
  }

  async #work(topic: string, waiting: Waiting[]): Promise<void> {
    while (waiting.length > 0) {
      // Messages that arrive together are sent together.
      await new Promise((resolve) => setImmediate(resolve));
      const batch = takeBatch(waiting);
      const messages = batch.map(({ message }) => message);
      const error = await this.#push(topic, messages).catch((cause: unknown) => cause ?? new Error('failed'));
      for (const { bytes, resolve, reject } of batch) {
        this.#bytes -= bytes;
        if (error === undefined) resolve();
        else reject(error);
      }
    }
    this.#topics.delete(topic);
  }

  async #push(topic: string, messages: StoredMessage[]): Promise<void> {
    const queues = await this.#subscriptions.queuesOf(topic);
    // If one subscription is full, the message is refused for all. Full queues are tried first, before others
    // get a copy, because those would get it again with each retry.
    const rest = queues.filter((queue) => !this.#full.has(queue));
    for (const queue of queues) if (!rest.includes(queue)) await this.#pushTo(queue, messages);
    const ends = await Promise.allSettled(rest.map((queue) => this.#pushTo(queue, messages)));
    for (const end of ends) if (end.status === 'rejected') throw end.reason;
  }

  async #pushTo(queue: string, messages: StoredMessage[]): Promise<void> {
    try {
      await this.#client.queue<StoredMessage>(queue).pushMany(messages);
      this.#full.delete(queue);
    } catch (error) {
      if (!CordwoodError.is(error) || error.code !== 'LIMIT') throw error;
      this.#full.add(queue);
      throw new CallError(
        'RESOURCE_EXHAUSTED',
        `a subscription's queue is full, so publishing to the topic is rejected until the subscriber catches up, or its entry in the map ${this.#subscriptions.mapName} is deleted: ${error.message} (${queue})`,
      );
    }
  }
}

function takeBatch(waiting: Waiting[]): Waiting[] {
  let count = 1;
  for (let { bytes } = waiting[0]!; count < waiting.length && count < BATCH_LENGTH; count++) {
    bytes += waiting[count]!.bytes;
    if (bytes > BATCH_BYTES) break;
  }
  return waiting.splice(0, count);
}
