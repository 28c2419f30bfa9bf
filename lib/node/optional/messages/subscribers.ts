import { copyOf } from '../../../../protocol/byte-writer.ts';
import { durableEquivalent, RECEIVE_WAIT_MS, TopicNotice } from '../../../../protocol/client/topic-frames.ts';
import { FRAME_HEADER_BYTES, Kind } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { namespacePrefix } from '../../../../protocol/namespaces.ts';
import { FairShares } from '../../../util/fair-shares.ts';
import { Fifo } from '../../../util/fifo.ts';
import type { Runtime } from '../../../util/runtime.ts';
import {
  closeLargest,
  LARGE_ANSWER_BYTES,
  type Recipient,
  recipientOf,
  type Sink,
} from '../../0-base/loop/replies.ts';
import { type BufferedMessage, Inbox, memoryOf, type SubscribedTopic } from './inbox.ts';

/** The limit for one inbox, and for the messages that have not been distributed to inboxes yet. */
const MAX_BUFFER_BYTES = 32 << 20;
/** The limit for all inboxes together. */
const MAX_TOTAL_BYTES = 64 << 20;
export const MAX_SUBSCRIPTIONS = 65_536;
/** The work of one event-loop turn is limited, so that a large fan-out does not delay heartbeats. */
const ENTRIES_PER_TURN = 50_000;
const ANSWERS_PER_TURN = 256;
const ANSWER_BYTES_PER_TURN = 2 << 20;
/** The interval at which expired requests are answered, and the inboxes of closed connections are removed. */
const SWEEP_INTERVAL_MS = 2000;

/** The names that identify a topic. */
export type TopicName = Pick<SubscribedTopic, 'namespace' | 'name'>;

export interface SubscribersHost {
  /** Requests a call of `deliver` in a later turn of the event loop. */
  deliverSoon(): void;
  /** Called when an answer has been written to `sink`, which the host must flush. */
  touch(sink: Sink): void;
}

/**
 * Distributes direct messages to the clients of this node. A slow client loses messages. It delays the large messages of others
 * only when the node has no memory for further copies.
 */
export class Subscribers {
  readonly #runtime: Runtime;
  readonly #host: SubscribersHost;
  readonly #topics = new Map<string, SubscribedTopic>();
  readonly #inboxes = new Map<Recipient, Inbox>();
  /** The number of subscriptions, by namespace. */
  readonly #counts = new FairShares(MAX_SUBSCRIPTIONS, MAX_SUBSCRIPTIONS / 32);
  readonly #total = { bytes: 0 };
  readonly #undistributed = new Fifo<BufferedMessage>();
  #undistributedBytes = 0;
  /** The inboxes whose waiting request is to be answered, in the order in which they became ready. */
  readonly #ready = new Set<Inbox>();
  #cancelSweep: (() => void) | null = null;

  constructor(runtime: Runtime, host: SubscribersHost) {
    this.#runtime = runtime;
    this.#host = host;
  }

  /** Returns false if the node has too many subscriptions. Subscribing again has no effect. */
  subscribe(sink: Sink, { namespace, name }: TopicName): boolean {
    const inbox = this.#inboxOf(sink);
    const key = keyOf({ namespace, name });
    let topic = this.#topics.get(key);
    if (topic?.inboxes.has(inbox) === true) return true;
    if (!this.#counts.hasRoomFor(namespace)) return false;
    if (topic === undefined) {
      const header = new Uint8Array(FRAME_HEADER_BYTES);
      const query = Buffer.concat([
        header,
        namespacePrefix(namespace),
        durableEquivalent(Kind.subscribe, name),
      ]);
      this.#topics.set(key, (topic = { namespace, name, query: new Uint8Array(query), inboxes: new Set() }));
    }
    topic.inboxes.add(inbox);
    inbox.topics.add(topic);
    this.#counts.add(namespace, 1);
    return true;
  }

  unsubscribe(sink: Sink, name: TopicName): void {
    const inbox = this.#inboxOf(sink);
    const topic = this.#topics.get(keyOf(name));
    if (topic !== undefined) this.#remove(inbox, topic);
    if (inbox.topics.size > 0) return;
    inbox.discard();
    this.#answer(inbox);
  }

  /** Accepts a `receive` request, unless the client has no subscription. An earlier request is answered immediately. */
  receive(sink: Sink, requestId: number): boolean {
    const inbox = this.#inboxOf(sink);
    if (inbox.topics.size === 0) return false;
    this.#answer(inbox);
    inbox.request = { id: requestId, dueMs: this.#runtime.now() + RECEIVE_WAIT_MS - SWEEP_INTERVAL_MS };
    sink.countWaiting?.(1);
    if (inbox.hasEvents) this.#markReady(inbox);
    return true;
  }

  /** Buffers a copy of the message `bytes[start, end)` if its topic has subscribers. */
  add(name: TopicName, bytes: Uint8Array, start: number, end: number): void {
    const topic = this.#topics.get(keyOf(name));
    if (topic === undefined) return;
    this.#makeRoom();
    this.#enqueue(topic, copyOf(bytes, start, end));
  }

  /** Tells all subscribers, after the messages that are already buffered, that they may have missed some. */
  noteGap(): void {
    this.#makeRoom();
    this.#enqueueGaps(this.#topics.values());
  }

  /** Does one turn's share of the pending work, and returns whether work remains. */
  deliver(): boolean {
    for (let entries = 0; entries < ENTRIES_PER_TURN && this.#undistributed.length > 0;) {
      const message = this.#undistributed.shift()!;
      this.#undistributedBytes -= memoryOf(message);
      entries += message.topic.inboxes.size;
      this.#distribute(message);
    }
    let [answers, bytes] = [0, 0];
    for (const inbox of this.#ready) {
      if (answers++ === ANSWERS_PER_TURN || bytes >= ANSWER_BYTES_PER_TURN) break;
      if (this.#hasMemory(inbox) || this.#runtime.now() >= inbox.request!.dueMs) bytes += this.#answer(inbox);
      else this.#ready.delete(inbox);
    }
    return this.#undistributed.length > 0 || this.#ready.size > 0;
  }

  /** Answers all waiting requests, and removes all subscriptions. */
  close(): void {
    this.#cancelSweep?.();
    this.deliver();
    for (const inbox of this.#inboxes.values()) {
      this.#answer(inbox);
      this.#drop(inbox);
    }
  }

  #enqueue(topic: SubscribedTopic, bytes: Uint8Array): void {
    const message = { topic, bytes, references: 0 };
    this.#undistributed.push(message);
    this.#undistributedBytes += memoryOf(message);
    this.#host.deliverSoon();
  }

  #enqueueGaps(topics: Iterable<SubscribedTopic>): void {
    for (const topic of topics) this.#enqueue(topic, encodeValue([topic.name, TopicNotice.missed]));
  }

  /** Replaces the undistributed messages with gaps if they arrive faster than this node can distribute them. */
  #makeRoom(): void {
    if (this.#undistributedBytes <= MAX_BUFFER_BYTES) return;
    const affected = new Set<SubscribedTopic>();
    while (this.#undistributed.length > 0) affected.add(this.#undistributed.shift()!.topic);
    this.#undistributedBytes = 0;
    this.#enqueueGaps(affected);
  }

  #distribute(message: BufferedMessage): void {
    for (const inbox of message.topic.inboxes) {
      if (inbox.bytes > MAX_BUFFER_BYTES) inbox.discard();
      inbox.add(message);
      this.#markReady(inbox);
    }
    if (this.#total.bytes <= MAX_TOTAL_BYTES) return;
    closeLargest(
      this.#inboxes.values(),
      (inbox) => inbox.bytes,
      (inbox) => inbox.discard(),
      () => this.#total.bytes,
      MAX_TOTAL_BYTES,
    );
  }

  #markReady(inbox: Inbox): void {
    if (inbox.request === null) return;
    this.#ready.add(inbox);
    this.#host.deliverSoon();
  }

  /** Asks for the memory of a large answer. Until it is granted, the messages stay in the inboxes, which share their bytes. */
  #hasMemory(inbox: Inbox): boolean {
    if (inbox.memory !== null) return inbox.memory.isGranted();
    const bytes = inbox.answerBytes;
    const memory = bytes > LARGE_ANSWER_BYTES ? inbox.recipient.sink?.reserveAnswer?.(bytes) : undefined;
    if (memory === undefined) return true;
    inbox.memory = memory;
    if (memory.isGranted()) return true;
    void memory.settled().then(() => inbox.memory === memory && this.#markReady(inbox));
    return false;
  }

  /** Answers the waiting request of an inbox, if it has one, and returns the size of the answer. */
  #answer(inbox: Inbox): number {
    if (inbox.request === null) return 0;
    this.#ready.delete(inbox);
    const bytes = inbox.answer((topic) => this.#remove(inbox, topic));
    if (bytes > 0) this.#host.touch(inbox.recipient.sink!);
    return bytes;
  }

  #inboxOf(sink: Sink): Inbox {
    const recipient = recipientOf(sink);
    let inbox = this.#inboxes.get(recipient);
    if (inbox === undefined) this.#inboxes.set(recipient, (inbox = new Inbox(recipient, this.#total)));
    this.#sweepLater();
    return inbox;
  }

  #remove(inbox: Inbox, topic: SubscribedTopic): void {
    if (!topic.inboxes.delete(inbox)) return;
    inbox.removeTopic(topic);
    this.#counts.add(topic.namespace, -1);
    if (topic.inboxes.size === 0) this.#topics.delete(keyOf(topic));
  }

  #drop(inbox: Inbox): void {
    for (const topic of inbox.topics) this.#remove(inbox, topic);
    inbox.discard();
    inbox.memory?.release();
    this.#inboxes.delete(inbox.recipient);
  }

  #sweepLater(): void {
    this.#cancelSweep ??= this.#runtime.timer(SWEEP_INTERVAL_MS, () => this.#sweep(), true);
  }

  #sweep(): void {
    const nowMs = this.#runtime.now();
    for (const inbox of this.#inboxes.values()) {
      const { recipient, request, topics } = inbox;
      if (recipient.sink === null || (request === null && topics.size === 0)) this.#drop(inbox);
      else if (request !== null && nowMs >= request.dueMs) this.#markReady(inbox);
    }
    this.#cancelSweep = null;
    if (this.#inboxes.size > 0) this.#sweepLater();
  }
}

/** The name of a namespace contains no slash. */
function keyOf({ namespace, name }: TopicName): string {
  return `${namespace}/${name}`;
}
