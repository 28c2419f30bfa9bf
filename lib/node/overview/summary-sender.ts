import { ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import { Lane } from '../../../protocol/constants.ts';
import {
  encodeSummary,
  encodeSummaryBody,
  type NodeSummary,
  type Watch,
} from '../../../protocol/peer/peer-summary.ts';
import type { NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { EventLog } from './event-log.ts';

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

export interface SummarySenderParts {
  readonly runtime: Runtime;
  readonly transport: Pick<Transport, 'send' | 'flush'>;
  readonly events: EventLog;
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
