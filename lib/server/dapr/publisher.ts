import { setImmediate } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Client } from '../../client/index.ts';
import { CallError } from './call-error.ts';
import type { Message, Metadata } from './messages.ts';
import { toStored } from './stored-bytes.ts';
import type { Subscriptions } from './subscriptions.ts';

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
  /** Queues that were full at the last try. */
  readonly #full = new Set<string>();
  #bytes = 0;

  constructor(client: Client, subscriptions: Subscriptions) {
    this.#client = client;
    this.#subscriptions = subscriptions;
  }

  /** Resolves when every subscription has the message. If it rejects, some subscriptions may have it. */
  publish(topic: string, { data, contentType, metadata }: Message): Promise<void> {
    const bytes = data.length + MESSAGE_BYTES;
    if (this.#bytes + bytes > MAX_WAITING_BYTES)
      throw new CallError('RESOURCE_EXHAUSTED', 'too many messages wait for the cluster');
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
    // If one subscription is full, the message is refused for all. Full queues are tried first, before others get a
    // copy, because those would get it again with each repetition.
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
        `a subscription does not keep up, and nothing is published until it has room: ${error.message} (${queue})`,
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
