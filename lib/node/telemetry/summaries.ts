import { ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import { Lane } from '../../../protocol/constants.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import {
  encodeSummary,
  encodeSummaryBody,
  encodeWatch,
  type NodeEvent,
  type NodeSummary,
  type Watch,
} from '../../../protocol/peer/peer-summary.ts';
import type { Index, NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Runtime } from '../../util/runtime.ts';
import { SAME_CLOCK_MS } from '../clock/wall-clocks.ts';
import type { CommonParts } from '../common-parts.ts';

/** A summary is sent at most this often, and only if something has changed. */
export const SUMMARY_EVERY_MS = 1_000;

interface Watcher {
  readonly untilMs: number;
  readonly beyond: readonly NodeId[];
  /** The last summary that the node was sent, without events; null if there was none yet. */
  body: Uint8Array | null;
  /** The `version` of the events that the node has. */
  events: number;
}

interface SummarySenderParts {
  readonly runtime: Runtime;
  readonly transport: Pick<Transport, 'send' | 'flush'>;
  readonly events: { readonly version: number; list(): NodeEvent[] };
  /** Returns the summary of this node, without its events. */
  readonly summary: () => NodeSummary;
}

/**
 * Sends this node's summary to other nodes while somebody looks at the cluster through them. Otherwise, nothing is
 * computed. An idle cluster stays idle: a node checks for changes in its turns, and needs a timer only for a change
 * right after the last check.
 */
export class SummarySender {
  readonly #parts: SummarySenderParts;
  readonly #watchers = new Map<NodeId, Watcher>();
  #dueMs = 0;
  #cancelTimer: (() => void) | null = null;

  constructor(parts: SummarySenderParts) {
    this.#parts = parts;
  }

  /** Whether any node has requested summaries. */
  get isWatched(): boolean {
    return this.#watchers.size > 0;
  }

  /** Called when `peer` has sent a request: it gets the whole summary now, and each change from then on. */
  watchedBy(peer: NodeId, { forMs, beyond }: Watch): void {
    const old = this.#watchers.get(peer);
    const untilMs = this.#parts.runtime.now() + forMs;
    this.#watchers.set(peer, { untilMs, beyond: beyond ?? old?.beyond ?? [], body: null, events: -1 });
    this.#tell();
  }

  /** Called in each turn while this node is watched. */
  turn(nowMs: number): void {
    if (nowMs >= this.#dueMs) this.#tell();
    else this.#cancelTimer ??= this.#parts.runtime.timer(Math.ceil(this.#dueMs - nowMs), () => this.#tell());
  }

  /** Passes the summary of node `id`, the frame `bytes[start, end)`, on to the nodes that are not connected to it. */
  passOn(id: NodeId, bytes: Uint8Array, start: number, end: number): void {
    for (const [peer, { beyond }] of this.#watchers)
      if (beyond.includes(id)) this.#parts.transport.send(peer, Lane.control, [copyOf(bytes, start, end)]);
    this.#parts.transport.flush();
  }

  lost(peer: NodeId): void {
    this.#watchers.delete(peer);
  }

  close(): void {
    this.#watchers.clear();
    this.#cancelTimer?.();
  }

  #tell(): void {
    const { runtime, transport, events, summary } = this.#parts;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    const now = runtime.now();
    this.#dueMs = now + SUMMARY_EVERY_MS;
    for (const [peer, { untilMs }] of this.#watchers) if (now >= untilMs) this.#watchers.delete(peer);
    if (this.#watchers.size === 0) return;
    const own = summary();
    const body = bodyOf(own);
    let full: Uint8Array | null = null;
    for (const [peer, watcher] of this.#watchers) {
      const hasNews = watcher.events !== events.version;
      if (!hasNews && watcher.body !== null && Buffer.compare(watcher.body, body) === 0) continue;
      if (hasNews) full ??= bodyOf({ ...own, events: events.list() });
      const out = new ByteWriter(body.length + 64);
      encodeSummary(out, Math.round(runtime.wallNow()), hasNews ? full! : body);
      // If the peer's queue is full, it gets the summary next time.
      if (!transport.send(peer, Lane.control, [out.take()])) continue;
      watcher.body = body;
      watcher.events = events.version;
    }
    transport.flush();
  }
}

function bodyOf(summary: NodeSummary): Uint8Array {
  const out = new ByteWriter(1024);
  encodeSummaryBody(out, summary);
  return out.take();
}

/** After a request, the other nodes send their summaries for this long. */
const WATCH_MS = 60_000;
/** The request is renewed before that time is over, but so rarely that an idle cluster hardly notices. */
const RENEW_MS = 45_000;

export type KnownNodesParts = Pick<
  CommonParts,
  'id' | 'core' | 'runtime' | 'transport' | 'registry' | 'connected'
>;

/** A node's description of itself, and when it arrived. */
export interface KnownSummary {
  readonly summary: NodeSummary;
  /** When the summary arrived, on this node's monotonic clock, and the commit index at that time. */
  readonly atMs: number;
  readonly commitIndex: Index;
}

/**
 * The other nodes' descriptions of themselves. They are requested only while somebody looks at the cluster through this
 * node.
 *
 * Asking each node for its status and explanation with admin requests would take less code, but cannot replace this:
 * released nodes send `watch` and expect summaries; a question each second would keep an idle cluster awake; and a node
 * that this one cannot reach, which is when somebody looks, is heard only through a third. `HandOver` needs that, too.
 */
export class KnownNodes {
  readonly #parts: KnownNodesParts;
  readonly #known = new Map<NodeId, KnownSummary>();
  /** When each node was asked, and which other nodes' summaries it was asked to pass on. */
  readonly #asked = new Map<NodeId, { readonly atMs: number; readonly beyond: string }>();

  constructor(parts: KnownNodesParts) {
    this.#parts = parts;
  }

  /** Called when somebody looks at the cluster: makes sure that the other nodes send their summaries. */
  look(): void {
    const { core, connected, id: own, runtime, transport } = this.#parts;
    const now = runtime.now();
    const others = core.config.members.map(({ id }) => id).filter((id) => id !== own);
    const beyond = others.filter((id) => !connected.has(id));
    const wanted = beyond.join();
    for (const id of others) {
      const asked = this.#asked.get(id);
      if (!this.#mayAsk(id) || (asked?.beyond === wanted && now - asked.atMs < RENEW_MS)) continue;
      if (this.#ask(id, beyond)) this.#asked.set(id, { atMs: now, beyond: wanted });
    }
    transport.flush();
  }

  /** Requests the summaries of `ids`, so that this node can pass them on. */
  askFor(ids: readonly NodeId[]): void {
    for (const id of ids) if (this.#mayAsk(id)) this.#ask(id);
    this.#parts.transport.flush();
  }

  /** @param theirNowMs the clock of the node that describes itself */
  take(summary: NodeSummary, theirNowMs: number): void {
    const { core, runtime } = this.#parts;
    const aheadMs = theirNowMs - Math.round(runtime.wallNow());
    const offMs = Math.abs(aheadMs) < SAME_CLOCK_MS ? 0 : aheadMs;
    const events =
      summary.events?.map((event) => ({ ...event, time: event.time - offMs })) ??
      this.#known.get(summary.id)?.summary.events;
    this.#known.set(summary.id, {
      summary: { ...summary, startedAt: summary.startedAt - offMs, events },
      atMs: runtime.now(),
      commitIndex: core.commitIndex,
    });
  }

  of(id: NodeId): KnownSummary | undefined {
    return this.#known.get(id);
  }

  /** Called when the connection to `peer` is lost: the peer then forgets this node's request. */
  lost(peer: NodeId): void {
    this.#asked.delete(peer);
  }

  #mayAsk(id: NodeId): boolean {
    const { connected, registry } = this.#parts;
    return connected.has(id) && registry.supports(id, PeerFeature.summaries);
  }

  #ask(id: NodeId, beyond?: readonly NodeId[]): boolean {
    const out = new ByteWriter(64);
    encodeWatch(out, { forMs: WATCH_MS, beyond });
    return this.#parts.transport.send(id, Lane.control, [out.take()]);
  }
}
