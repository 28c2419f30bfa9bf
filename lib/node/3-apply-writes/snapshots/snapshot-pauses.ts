import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import {
  decodePauseNotice,
  encodePauseNotice,
  type PauseNotice,
} from '../../../../protocol/peer/peer-backlog.ts';
import { canWrite } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import { REPLAY_PER_COST } from './snapshot-schedule.ts';
import type { OpenedNode } from '../../0-base/opened/opened-node.ts';

export interface SnapshotPausesDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'options' | 'state' | 'transport'
> {
  readonly opened: Pick<OpenedNode, 'isBuiltIn'>;
}

/**
 * Keeps snapshots that only shorten the next start from causing elections. A program's `snapshot()` may block the event loop for
 * longer than an election timeout. The leader is then replaced, and it also steps down if too many followers are blocked at once.
 * So one follower measures the pause first. If the pause is long, only followers take such snapshots, one at a time.
 */
export class SnapshotPauses {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotPause],
    handle: (from, _kind, ...frame) => this.handle(from, decodePauseNotice(...frame)),
  };
  readonly #deps: SnapshotPausesDeps;
  /** The longest pause in the last snapshot of this node or of a peer; null if none is known. */
  #pauseMs: number | null = null;
  /** The peers that have announced a snapshot, and not its end. */
  readonly #pausing = new Set<NodeId>();
  #hasAnnounced = false;

  constructor(deps: SnapshotPausesDeps) {
    this.#deps = deps;
  }

  /** Whether this node may begin a snapshot that it could do without. `replayMs` is the replay time that the snapshot would save. */
  allows(replayMs: number): boolean {
    const { connected, core, options, state } = this.#deps;
    if (!this.#applies || this.#isShort) return true;
    const others = core.config.voters.filter((id) => id !== options.id);
    if (others.length === 0) return true;
    if (this.#pauseMs === null) {
      // If no follower reports, the pause is assumed to be an election timeout.
      if (state.savesByReference || replayMs >= REPLAY_PER_COST * options.electionTimeoutMs) return true;
      const first = Math.min(...this.#peers.filter((id) => id !== core.leader && others.includes(id)));
      return core.role === 'leader' ? first === Infinity : options.id < first;
    }
    // All nodes take a snapshot by reference at the same entry.
    if (core.role === 'leader' || state.savesByReference || this.#pausing.size > 0) return false;
    return replayMs >= REPLAY_PER_COST * this.#pauseMs && canWrite(core.config, (id) => connected.has(id));
  }

  /** Called before any snapshot. */
  begin(): void {
    this.#hasAnnounced = this.#applies && !this.#isShort;
    if (this.#hasAnnounced) this.#send(this.#peers, true);
  }

  /** Called after it, with the longest time for which it has blocked the event loop. */
  end(pauseMs: number): void {
    this.#pauseMs = Math.round(pauseMs);
    if (this.#hasAnnounced || (this.#applies && !this.#isShort)) this.#send(this.#peers, false);
    this.#hasAnnounced = false;
  }

  handle(peer: NodeId, { isPausing, pauseMs }: PauseNotice): void {
    if (isPausing) this.#pausing.add(peer);
    else {
      this.#pausing.delete(peer);
      this.#pauseMs = pauseMs;
    }
  }

  /** A peer that has restarted has forgotten the pause. */
  peerUp(peer: NodeId): void {
    if (this.#applies && this.#pauseMs !== null && this.#peers.includes(peer))
      this.#send([peer], this.#hasAnnounced);
  }

  peerDown(peer: NodeId): void {
    this.#pausing.delete(peer);
  }

  /** The built-in data types produce their snapshots in small steps. */
  get #applies(): boolean {
    return !this.#deps.opened.isBuiltIn && this.#deps.options.snapshotReplayMs < Infinity;
  }

  get #isShort(): boolean {
    return this.#pauseMs !== null && this.#pauseMs < this.#deps.options.electionTimeoutMs / 2;
  }

  get #peers(): NodeId[] {
    const { connected } = this.#deps;
    return [...connected];
  }

  #send(peers: readonly NodeId[], isPausing: boolean): void {
    const { transport } = this.#deps;
    for (const peer of peers)
      transport.send(peer, Lane.control, [encodePauseNotice({ isPausing, pauseMs: this.#pauseMs ?? 0 })]);
    transport.flush();
  }
}
