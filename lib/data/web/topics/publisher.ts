import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { MESSAGE_HEADER, TOPIC_PREFIX } from '../../../../protocol/client/topic-frames.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue, writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { writeArrayHeader, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { unwritable } from '../../../client/calls/call-errors.ts';
import type { ClientCore } from '../../../client/client-core.ts';
import type { CallOptions } from '../../../client/options.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { decodeAnswerValue } from '../../../machine/shared/answer-value.ts';
import { Fifo } from '../../../util/fifo.ts';
import { MapOp } from '../../maps/operations.ts';
import { keyOfMessage } from './envelope.ts';

/** After a node has refused a direct message, the topic uses the log for this long before it tries again. */
const FALLBACK_MS = 1000;
/** The limit for the messages of a client that wait for a change between the two paths. */
const MAX_WAITING_BYTES = 64 << 20;
const MESSAGE_OVERHEAD_BYTES = 512;
/** The number of topics above which the state of idle ones is discarded. */
const KEPT_TOPICS = 1024;

type PublisherClient = Pick<ClientCore, 'serviceCalls' | 'includeInDrain'>;

interface Outgoing {
  readonly sequence: number;
  readonly value: Uint8Array;
  readonly options: CallOptions | undefined;
  readonly needsLog: boolean;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

interface TopicState {
  readonly name: string;
  /** The numbers of unanswered messages on each path. */
  direct: number;
  logged: number;
  /** Messages that wait until the other path has no unanswered ones, which they could otherwise overtake. */
  readonly waiting: Fifo<Outgoing>;
  /** Messages use the log until this time; 0 if no direct message has been refused. */
  fallbackUntilMs: number;
  /** See `Envelope.after`. */
  after: number;
}

/**
 * Publishes the messages of one client that have `durable: false`. They fall back to the log while a member of the
 * cluster has an earlier version, and keep their order when the path changes.
 */
export class Publisher {
  readonly #client: PublisherClient;
  readonly #service: ClientCore['serviceCalls'];
  readonly #calls: PartCalls;
  readonly #sender: number;
  readonly #topics = new Map<string, TopicState>();
  #sequence = 0;
  #waitingBytes = 0;

  constructor(client: PublisherClient, calls: PartCalls) {
    this.#client = client;
    this.#service = client.serviceCalls;
    this.#calls = calls;
    this.#sender = (calls.runtime.random() >>> 11) * 2 ** 32 + calls.runtime.random();
  }

  /** @param needsLog whether the caller knows of subscribers that cannot receive direct messages */
  publish(
    name: string,
    message: unknown,
    options: CallOptions | undefined,
    needsLog: boolean,
  ): Promise<void> {
    const waitingBytes = this.#waitingBytes;
    const published = new Promise<void>((resolve, reject) => {
      if (this.#waitingBytes > MAX_WAITING_BYTES)
        throw new CordwoodError(
          'BUSY',
          'too many messages are waiting, so this one was not sent: await earlier publish calls first',
        );
      const value = encode(message);
      let topic = this.#topics.get(name);
      if (topic === undefined) {
        topic = { name, direct: 0, logged: 0, waiting: new Fifo(), fallbackUntilMs: 0, after: 0 };
        this.#topics.set(name, topic);
      }
      topic.waiting.push({ sequence: ++this.#sequence, value, options, needsLog, resolve, reject });
      this.#waitingBytes += value.length + MESSAGE_OVERHEAD_BYTES;
      this.#sendWaiting(topic);
    });
    if (this.#waitingBytes <= waitingBytes) return published;
    this.#client.includeInDrain(published);
    // The drain handles a rejection of `published`, and the caller must still see an unhandled one.
    return published.then();
  }

  #sendWaiting(topic: TopicState): void {
    const isFallback = topic.fallbackUntilMs > 0 && this.#calls.runtime.now() < topic.fallbackUntilMs;
    for (let next = topic.waiting.first; next !== undefined; next = topic.waiting.first) {
      const usesLog = next.needsLog || isFallback;
      if ((usesLog ? topic.direct : topic.logged) > 0) return;
      topic.waiting.shift();
      this.#waitingBytes -= next.value.length + MESSAGE_OVERHEAD_BYTES;
      void (usesLog ? this.#sendLogged(topic, next) : this.#sendDirect(topic, next));
    }
    if (topic.direct + topic.logged === 0 && this.#topics.size > KEPT_TOPICS) this.#topics.delete(topic.name);
  }

  async #sendDirect(topic: TopicState, message: Outgoing): Promise<void> {
    const { maker, routes } = this.#service;
    const { sequence, value, options } = message;
    const write = (out: ByteWriter): void => {
      writeValue(out.u8(MESSAGE_HEADER), topic.name);
      writeUint(out, this.#sender);
      writeUint(out, sequence);
      writeUint(out, topic.after);
      out.bytes(value);
    };
    topic.direct++;
    try {
      await maker.make(routes.publish, value.length + 64, write, decodeAnswerValue, options);
      message.resolve();
    } catch (error) {
      if (CordwoodError.is(error) && error.code === 'UNSUPPORTED') {
        topic.fallbackUntilMs = this.#calls.runtime.now() + FALLBACK_MS;
        this.#client.includeInDrain(this.#sendLogged(topic, message));
      } else message.reject(error);
    }
    topic.direct--;
    this.#sendWaiting(topic);
  }

  /** Sends the same transaction as a durable topic, with a value that is already encoded. */
  async #sendLogged(topic: TopicState, message: Outgoing): Promise<void> {
    const map = TOPIC_PREFIX + topic.name;
    const key = keyOfMessage({ sender: this.#sender, sequence: message.sequence });
    const write = (out: ByteWriter): void => {
      writeArrayHeader(out, 3);
      writeUint(out, MapOp.transact);
      writeValue(out, []);
      writeArrayHeader(out, 2);
      writeArrayHeader(out, 3);
      writeValue(out, map);
      writeValue(out, key);
      out.bytes(message.value);
      writeValue(out, [map, key]);
    };
    topic.logged++;
    try {
      const revision = await this.#calls.write(message.options, decodeAnswerValue, write);
      topic.after = Math.max(topic.after, revision as number);
      message.resolve();
    } catch (error) {
      message.reject(error);
    }
    topic.logged--;
    this.#sendWaiting(topic);
  }
}

function encode(message: unknown): Uint8Array {
  try {
    return encodeValue(message ?? null);
  } catch (error) {
    throw unwritable(error);
  }
}
