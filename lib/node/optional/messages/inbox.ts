import { beginFrame, endFrame } from '../../../../protocol/client/client-codec.ts';
import { TopicNotice } from '../../../../protocol/client/topic-frames.ts';
import { Kind, Status } from '../../../../protocol/constants.ts';
import { writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { patchWideArrayHeader, writeWideArrayHeader } from '../../../bytes/msgpack-in-place.ts';
import { Fifo } from '../../../util/fifo.ts';
import type { AnswerMemory, Recipient } from '../../0-base/loop/replies.ts';

/** An answer contains one message, or as many as fit into this size. */
const ANSWER_BYTES = 512 << 10;
/** The approximate memory of a message in addition to its bytes, and of its entry in one inbox. */
const MESSAGE_OVERHEAD_BYTES = 160;
const ENTRY_BYTES = 16;

/** A topic that has subscribers on this node. */
export interface SubscribedTopic {
  readonly namespace: string;
  readonly name: string;
  /** The query frame for which a subscriber needs permission. */
  readonly query: Uint8Array;
  readonly inboxes: Set<Inbox>;
}

/** A message, or the notice of a gap, that all inboxes of its topic share. */
export interface BufferedMessage {
  readonly topic: SubscribedTopic;
  readonly bytes: Uint8Array;
  /** The number of inboxes that contain the message. */
  references: number;
}

export function memoryOf({ bytes }: BufferedMessage): number {
  return bytes.length + MESSAGE_OVERHEAD_BYTES;
}

/** The subscriptions of one client connection, and the messages that it has not fetched yet. */
export class Inbox {
  readonly recipient: Recipient;
  readonly topics: Set<SubscribedTopic> = new Set();
  /** The memory of the buffered messages, whether or not other inboxes share them. */
  bytes = 0;
  /** The `receive` request that waits for messages. */
  request: { readonly id: number; readonly dueMs: number } | null = null;
  /**
   * The memory for the answer to `request`, if that is large. It ends with the request, so a client that has stopped asking keeps
   * none. Until it is granted, an answer has no messages.
   */
  memory: AnswerMemory | null = null;
  readonly #total: { bytes: number };
  readonly #messages = new Fifo<BufferedMessage>();
  /** The topics whose next event is the notice `missed`. */
  readonly #missed = new Set<SubscribedTopic>();

  /** @param total the memory of all inboxes of the node, in which a shared message counts once */
  constructor(recipient: Recipient, total: { bytes: number }) {
    this.recipient = recipient;
    this.#total = total;
  }

  get hasEvents(): boolean {
    return this.#messages.length > 0 || this.#missed.size > 0;
  }

  /** The approximate size of the next answer. */
  get answerBytes(): number {
    const bytes = this.bytes - this.#messages.length * MESSAGE_OVERHEAD_BYTES;
    return Math.max(this.#messages.first?.bytes.length ?? 0, Math.min(bytes, ANSWER_BYTES));
  }

  add(message: BufferedMessage): void {
    this.#messages.push(message);
    this.bytes += memoryOf(message);
    this.#total.bytes += ENTRY_BYTES + (message.references++ === 0 ? memoryOf(message) : 0);
  }

  removeTopic(topic: SubscribedTopic): void {
    this.topics.delete(topic);
    this.#missed.delete(topic);
  }

  /** Discards all buffered messages, so that the subscriber continues with the next one that is published. */
  discard(): void {
    while (this.#messages.length > 0) {
      const { topic } = this.#take();
      if (this.topics.has(topic)) this.#missed.add(topic);
    }
  }

  /**
   * Writes the answer to the waiting request, and returns its size. `onDenied` must remove the subscription to a topic
   * that the client may no longer read.
   */
  answer(onDenied: (topic: SubscribedTopic) => void): number {
    const { request, memory } = this;
    const { sink } = this.recipient;
    this.request = this.memory = null;
    const hasMemory = sink !== null && memory?.isGranted() !== false;
    if (!hasMemory) memory?.release();
    if (request === null || sink === null) return 0;
    const { out } = sink;
    const frame = beginFrame(out, Kind.response, Status.ok, request.id);
    const header = out.position;
    writeWideArrayHeader(out, 0);
    let events = this.#missed.size;
    for (const { name } of this.#missed) writeValue(out, [name, TopicNotice.missed]);
    if (events > 0) this.#missed.clear();
    let allowed: SubscribedTopic | null = null;
    for (let next = this.#messages.first; hasMemory && next !== undefined; next = this.#messages.first) {
      if (events > 0 && out.position - frame + next.bytes.length > ANSWER_BYTES) break;
      const { topic, bytes } = this.#take();
      if (!this.topics.has(topic)) continue;
      events++;
      if (topic === allowed || sink.mayRead?.(topic.query) !== false) {
        allowed = topic;
        out.bytes(bytes);
      } else {
        writeValue(out, [topic.name, TopicNotice.ended]);
        onDenied(topic);
      }
    }
    patchWideArrayHeader(out, header, events);
    endFrame(out, frame);
    if (hasMemory) memory?.use(out.position - frame);
    sink.countWaiting?.(-1);
    return out.position - frame;
  }

  #take(): BufferedMessage {
    const message = this.#messages.shift()!;
    this.bytes -= memoryOf(message);
    this.#total.bytes -= ENTRY_BYTES + (--message.references === 0 ? memoryOf(message) : 0);
    return message;
  }
}
