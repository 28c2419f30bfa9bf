import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import { decodeBacklogNotice, encodeBacklogNotice } from '../../../../protocol/peer/peer-backlog.ts';
import type { NodeId } from '../../../core/types.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import { type ApplyBacklog, backlogText, BEHIND_MS } from './apply-backlog.ts';
import { type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

/** A shorter backlog is reported as 0, so nodes that keep up send nothing. */
export const NOTICEABLE_MS: number = BEHIND_MS / 4;

export interface PeerBacklogsDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'options' | 'transport' | 'wake'
> {
  readonly backlog: Pick<ApplyBacklog, 'ms' | 'observedMs'>;
}

/** Tells the other nodes this node's `ApplyBacklog`, once per heartbeat while there is one, and knows theirs. */
export class PeerBacklogs {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.backlog],
    handle: (from, _kind, ...frame) => {
      const { backlogMs } = decodeBacklogNotice(...frame);
      if (backlogMs === 0) this.#heard.delete(from);
      else this.#heard.set(from, backlogMs);
      this.#deps.wake();
    },
  };
  readonly #deps: PeerBacklogsDeps;
  readonly #heard = new Map<NodeId, number>();
  /** The peers that were last told of a backlog, and must hear of its end. */
  readonly #told = new Set<NodeId>();
  #dueMs = -Infinity;

  constructor(deps: PeerBacklogsDeps) {
    this.#deps = deps;
  }

  /** The peers that have reported a backlog, with its length. */
  get all(): ReadonlyMap<NodeId, number> {
    return this.#heard;
  }

  /** Returns the backlog that `peer` has reported; null if it is not connected. */
  of(peer: NodeId): number | null {
    const { connected } = this.#deps;
    if (!connected.has(peer)) return null;
    return this.#heard.get(peer) ?? 0;
  }

  nextVisitMs(): number {
    return this.#told.isDisjointFrom(this.#deps.connected) ? Infinity : 0;
  }

  turn(nowMs: number): void {
    const { backlog, connected, options, transport } = this.#deps;
    if (backlog.observedMs === 0 ? this.#told.size === 0 : nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + options.heartbeatMs;
    const { ms } = backlog;
    const backlogMs = ms < NOTICEABLE_MS ? 0 : ms;
    for (const peer of backlogMs === 0 ? this.#told : connected) {
      if (!connected.has(peer)) continue;
      if (!transport.send(peer, Lane.control, [encodeBacklogNotice({ backlogMs })])) continue;
      if (backlogMs === 0) this.#told.delete(peer);
      else this.#told.add(peer);
    }
  }

  /**
   * Forgets the peer's backlog, because the peer may have restarted when it reconnects. If it has not, it
   * reports the backlog again.
   */
  peerDown(peer: NodeId): void {
    this.#heard.delete(peer);
  }

  *findings(): Generator<Finding> {
    for (const { id: peer } of this.#deps.core.config.members) {
      const backlogMs = this.of(peer) ?? 0;
      if (backlogMs < BEHIND_MS) continue;
      const message = `node ${peer} is behind: it needs ${backlogText(backlogMs)} to apply the committed entries`;
      yield warning('peer', 'PEER_BEHIND', message, { peer, data: { backlogMs } });
    }
  }
}
