import { ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { Lane } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  decodeSummary,
  encodeSummary,
  encodeSummaryBody,
  encodeWatch,
  type NodeSummary,
  type Watch,
} from '../../../../protocol/peer/peer-summary.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { SAME_CLOCK_MS } from '../clock/wall-clocks.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { EventLog } from './event-log.ts';

/** A summary is sent at most this often, and only if something has changed. */
const SUMMARY_EVERY_MS = 1_000;
/** After a request, the other nodes send their summaries for this long. */
export const WATCH_MS = 60_000;
/** The request is renewed before that time is over, but so rarely that an idle cluster hardly notices. */
const RENEW_MS = 45_000;

interface Watcher {
  readonly untilMs: number;
  readonly beyond: readonly NodeId[];
  /** The last summary that the node was sent, without events; null if there was none yet. */
  body: Uint8Array | null;
  /** The `version` of the events that the node has. */
  events: number;
}

export type SummariesDeps = Pick<CommonDeps, 'id' | 'core' | 'runtime' | 'transport' | 'connected'>;

/** A node's description of itself, when it arrived on this node's monotonic clock, and the commit index at that time. */
interface KnownSummary {
  readonly summary: NodeSummary;
  readonly atMs: number;
  readonly commitIndex: Index;
}

/**
 * Exchanges summaries with the other nodes, while somebody looks at the cluster through one of them.
 * Otherwise, nothing is computed. An idle cluster stays idle: a node checks for changes in its turns, and
 * needs a timer only for a change right after the last check.
 *
 * Asking each node for its status and explanation with admin requests would take less code, but cannot
 * replace this: a request each second would keep an idle cluster awake; and a node that this one cannot
 * reach, which is when somebody looks, is heard only through a third. `ReachProbe` needs that, too.
 */
export class Summaries {
  readonly #deps: SummariesDeps;
  readonly #events: EventLog;
  readonly #own: () => NodeSummary;
  readonly #watchers = new Map<NodeId, Watcher>();
  #dueMs = 0;
  #cancelTimer: (() => void) | null = null;
  readonly #known = new Map<NodeId, KnownSummary>();
  /** When each node was asked, and which other nodes' summaries it was asked to pass on. */
  readonly #asked = new Map<NodeId, { readonly atMs: number; readonly beyond: string }>();

  /** @param own returns the summary of this node, without its events */
  constructor(deps: SummariesDeps, events: EventLog, own: () => NodeSummary) {
    this.#deps = deps;
    this.#events = events;
    this.#own = own;
  }

  /** Called when somebody looks at the cluster: makes sure that the other nodes send their summaries. */
  look(): void {
    const { core, connected, id: own, runtime, transport } = this.#deps;
    const now = runtime.now();
    const others = core.config.members.map(({ id }) => id).filter((id) => id !== own);
    const beyond = others.filter((id) => !connected.has(id));
    const wanted = beyond.join();
    for (const id of others) {
      const asked = this.#asked.get(id);
      if (asked?.beyond === wanted && now - asked.atMs < RENEW_MS) continue;
      if (this.#ask(id, beyond)) this.#asked.set(id, { atMs: now, beyond: wanted });
    }
    transport.flush();
  }

  of(id: NodeId): KnownSummary | undefined {
    return this.#known.get(id);
  }

  /** Returns how many committed entries a node has not applied; null if that is not known. */
  behindOf(id: NodeId): number | null {
    const { core, runtime } = this.#deps;
    const known = this.#known.get(id);
    if (known === undefined) return null;
    // If there has been time for another summary, that node has applied nothing more, whatever was committed since.
    const { commitIndex } = runtime.now() - known.atMs < 2 * SUMMARY_EVERY_MS ? known : core;
    return Math.max(0, commitIndex - known.summary.appliedIndex);
  }

  /** Handles a request of `peer`: it gets the whole summary now, and each change from then on. Returns the nodes that were asked in turn. */
  handleWatch(peer: NodeId, { forMs, beyond }: Watch): NodeId[] {
    const asked = (beyond ?? []).filter((id) => this.#ask(id));
    const old = this.#watchers.get(peer);
    const untilMs = this.#deps.runtime.now() + forMs;
    this.#watchers.set(peer, { untilMs, beyond: beyond ?? old?.beyond ?? [], body: null, events: -1 });
    this.#tell();
    return asked;
  }

  /** Returns the summary in a frame, which it records, and passes on to the watchers that are not connected to its node. */
  handleSummary(from: NodeId, bytes: Uint8Array, start: number, end: number): NodeSummary {
    const { core, runtime, transport } = this.#deps;
    const [summary, theirNowMs] = decodeSummary(bytes, start, end);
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
    // Relay only first-hand summaries. Otherwise nodes that asked each other for the same summary would pass
    // it back and forth, and three such nodes would multiply it.
    if (from !== summary.id) return summary;
    for (const [peer, { beyond }] of this.#watchers)
      if (beyond.includes(summary.id)) transport.send(peer, Lane.control, [copyOf(bytes, start, end)]);
    transport.flush();
    return summary;
  }

  get isWatched(): boolean {
    return this.#watchers.size > 0;
  }

  turn(nowMs: number): void {
    if (this.#watchers.size === 0) return;
    if (nowMs >= this.#dueMs) this.#tell();
    else this.#cancelTimer ??= this.#deps.runtime.timer(Math.ceil(this.#dueMs - nowMs), () => this.#tell());
  }

  /** Called when the connection to `peer` is lost. Both nodes then forget the other's request. */
  lost(peer: NodeId): void {
    this.#watchers.delete(peer);
    this.#asked.delete(peer);
  }

  close(): void {
    this.#watchers.clear();
    this.#cancelTimer?.();
  }

  /** Requests the summaries of a node. Returns whether the request was sent. */
  #ask(id: NodeId, beyond?: readonly NodeId[]): boolean {
    const { connected, transport } = this.#deps;
    if (!connected.has(id)) return false;
    return transport.send(id, Lane.control, peerFrame(encodeWatch, { forMs: WATCH_MS, beyond }));
  }

  #tell(): void {
    const { runtime, transport } = this.#deps;
    const events = this.#events;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    const now = runtime.now();
    this.#dueMs = now + SUMMARY_EVERY_MS;
    for (const [peer, { untilMs }] of this.#watchers) if (now >= untilMs) this.#watchers.delete(peer);
    if (this.#watchers.size === 0) return;
    const own = this.#own();
    const body = bodyOf(own);
    let full: Uint8Array | null = null;
    for (const [peer, watcher] of this.#watchers) {
      const hasNews = watcher.events !== events.version;
      if (!hasNews && watcher.body !== null && Buffer.compare(watcher.body, body) === 0) continue;
      if (hasNews) full ??= bodyOf({ ...own, events: events.list() });
      const frame = peerFrame(encodeSummary, Math.round(runtime.wallNow()), hasNews ? full! : body);
      // If the peer's queue is full, it gets the summary next time.
      if (!transport.send(peer, Lane.control, frame)) continue;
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
