import { copyOf } from '../../../../protocol/byte-writer.ts';
import {
  encodeErrorResponse,
  encodeResponse,
  frameKind,
  frameRequestId,
} from '../../../../protocol/client/client-codec.ts';
import { MAX_TOPIC_NAME_BYTES, MESSAGE_HEADER, readTopic } from '../../../../protocol/client/topic-frames.ts';
import { FRAME_HEADER_BYTES, Kind, Limits, PeerKind, Status } from '../../../../protocol/constants.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { msgpackEnd } from '../../../../protocol/msgpack/msgpack-scan.ts';
import { DEFAULT_NAMESPACE, isNamespace } from '../../../../protocol/namespaces.ts';
import { peerError } from '../../../../protocol/peer/peer-frame.ts';
import { decodeMessages } from '../../../../protocol/peer/peer-messages.ts';
import { NamespaceReader } from '../../../bytes/namespace-reader.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Finding } from '../../../util/finding.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import { STOPPING } from '../../0-base/loop/turn-loop.ts';
import type { NodeService, ServiceDefinition } from '../../4-serve-requests/services/node-service.ts';
import { PeerStreams, type PeerStreamsDeps } from './peer-streams.ts';
import { MAX_SUBSCRIPTIONS, Subscribers, type SubscribersHost, type TopicName } from './subscribers.ts';

/**
 * Delivers direct messages, which bypass the log. Every node runs this service, so support for them depends
 * only on a member's version.
 */
export const messageService: ServiceDefinition = {
  name: 'messages',
  create: (node) => new MessageService(node),
};

/** The longest time for which publishers wait for this node's first handshakes with the other members. */
const HANDSHAKE_WAIT_MS = 1000;

type Refusal = readonly [status: Status, code: ErrorCode, message: string];

const STOPPED: Refusal = [Status.shuttingDown, 'SHUTTING_DOWN', STOPPING];
const CONNECTING: Refusal = [Status.busy, 'BUSY', 'this node is still connecting to the other members'];
const MALFORMED: Refusal = [
  Status.malformed,
  'MALFORMED',
  `the body must be [topic], or [topic, sender, sequence, after, value] to publish, with a topic of 1 to ${MAX_TOPIC_NAME_BYTES} bytes`,
];
const NO_SUBSCRIPTION: Refusal = [
  Status.refused,
  'NOT_FOUND',
  'this connection has no subscription: subscribe first',
];
const TOO_MANY: Refusal = [
  Status.refused,
  'LIMIT',
  `this node already has ${MAX_SUBSCRIPTIONS} subscriptions: close some, or use fewer topics`,
];

class MessageService implements NodeService, SubscribersHost {
  readonly clientFrames = {
    kinds: [Kind.publish, Kind.subscribe, Kind.unsubscribe, Kind.receive],
    handle: this.#handleRequest.bind(this),
  };
  readonly peerFrames = { kinds: [PeerKind.messages], handle: this.#handlePeerFrame.bind(this) };
  readonly #deps: PeerStreamsDeps;
  readonly #subscribers: Subscribers;
  readonly #peers: PeerStreams;
  /** The sinks with answers that have not been flushed. A sink may appear more than once. */
  #touched: Sink[] = [];
  #isFlushScheduled = false;
  #isStopped = false;
  /** When the first message was published on this node. */
  #firstPublishMs: number | undefined;

  constructor(deps: PeerStreamsDeps) {
    this.#deps = deps;
    this.#subscribers = new Subscribers(deps.runtime, this);
    this.#peers = new PeerStreams(deps, () => this.#subscribers.noteGap());
  }

  peerUp(peer: NodeId): void {
    if (!this.#isStopped) this.#peers.peerUp(peer);
  }

  peerDown(peer: NodeId): void {
    this.#peers.peerDown(peer);
  }

  findings(): Iterable<Finding> {
    return this.#peers.brokenLinks.findings();
  }

  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#peers.close();
    this.#subscribers.close();
    this.#flush();
  }

  touch(sink: Sink): void {
    if (this.#touched.at(-1) !== sink) this.#touched.push(sink);
    this.deliverSoon();
  }

  /** Answers wait for the event loop. Otherwise, an embedded client that publishes in a loop would starve its node. */
  deliverSoon(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#deps.runtime.defer(this.#flush);
  }

  readonly #flush = (): void => {
    this.#peers.flush();
    const hasMore = this.#subscribers.deliver();
    const touched = this.#touched;
    this.#touched = [];
    this.#isFlushScheduled = false;
    for (const sink of touched) sink.flush();
    if (hasMore) this.deliverSoon();
  };

  #handleRequest(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const kind = frameKind(bytes, start);
    const requestId = frameRequestId(bytes, start);
    if (kind === Kind.receive && !this.#isStopped && this.#subscribers.receive(sink, requestId)) return;
    const refusal = this.#isStopped
      ? STOPPED
      : this.#execute(kind, bytes, start + FRAME_HEADER_BYTES, end, sink);
    if (refusal === null) encodeResponse(sink.out, requestId, Status.ok);
    else encodeErrorResponse(sink.out, requestId, ...refusal);
    this.touch(sink);
  }

  #execute(kind: number, bytes: Uint8Array, start: number, end: number, sink: Sink): Refusal | null {
    if (kind === Kind.receive) return NO_SUBSCRIPTION;
    const topic = topicOf(bytes, start, end);
    if (topic === null || msgpackEnd(bytes, topic.at, end, Limits.maxValueDepth + 1) !== end)
      return MALFORMED;
    if (kind === Kind.subscribe) return this.#subscribers.subscribe(sink, topic) ? null : TOO_MANY;
    if (kind === Kind.unsubscribe) {
      this.#subscribers.unsubscribe(sink, topic);
      return null;
    }
    const refusal = bytes[topic.at] === MESSAGE_HEADER ? this.#checkMembers() : MALFORMED;
    if (refusal !== null) return refusal;
    this.#peers.add(copyOf(bytes, start, end));
    this.#subscribers.add(topic, bytes, topic.at, end);
    return null;
  }

  /** Delays the first messages until the members are connected. */
  #checkMembers(): Refusal | null {
    const { id: ownId, core, registry, runtime, transport } = this.#deps;
    this.#firstPublishMs ??= runtime.now();
    let refusal: Refusal | null = null;
    for (const { id } of core.config.members) {
      if (id === ownId || registry.factsOf(id) !== undefined) continue;
      if (transport.faultOf?.(id) === undefined && runtime.now() - this.#firstPublishMs < HANDSHAKE_WAIT_MS)
        refusal = CONNECTING;
    }
    return refusal;
  }

  #handlePeerFrame(from: NodeId, _kind: number, bytes: Uint8Array, start: number, end: number): void {
    const frame = decodeMessages(bytes, start, end);
    if (!this.#peers.accept(from, frame)) return;
    for (const message of frame.messages) {
      const topic = topicOf(message, 0, message.length);
      if (topic === null) throw peerError('a message has no valid topic');
      this.#subscribers.add(topic, message, topic.at, message.length);
    }
  }
}

const wrapper = new NamespaceReader();

/** Returns the topic of a request body, and where the request begins inside its namespace wrapper; null if it is invalid. */
function topicOf(
  bytes: Uint8Array,
  start: number,
  end: number,
): (TopicName & { readonly at: number }) | null {
  const inner = wrapper.read(bytes, start, end);
  const namespace = inner < 0 ? DEFAULT_NAMESPACE : wrapper.name(bytes, inner);
  const at = inner < 0 ? start : inner;
  const name = readTopic(bytes, at, end);
  return name === null || (inner >= 0 && !isNamespace(namespace)) ? null : { namespace, name, at };
}
