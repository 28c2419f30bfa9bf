import { Lane } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import type { TransportEvents } from '../../transport/transport.ts';
import type { WallClocks } from '../clock/wall-clocks.ts';
import type { Admin } from '../api/admin.ts';
import type { Forwarder } from '../requests/forwarder.ts';
import type { LeaderWatch } from '../members/leader-watch.ts';
import type { NodeOverview } from '../overview/node-overview.ts';
import type { PeerSender } from '../loop/append-outbox.ts';
import type { PeerInbox } from './peer-inbox.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';
import type { ReportSender } from '../guards/report-sender.ts';
import type { DeadConnectionDetector } from '../peers/dead-connection-detector.ts';
import type { Merged } from '../merged/merged.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import { eventChannel } from '../../util/diagnostics.ts';

const connectChannel = eventChannel('cordwood:peer:connect');
const disconnectChannel = eventChannel('cordwood:peer:disconnect');

export interface PeerLanesParts {
  readonly id: NodeId;
  readonly core: RaftCore;
  readonly loop: TurnLoop;
  readonly inbox: PeerInbox;
  readonly admin: Admin;
  readonly leaderWatch: LeaderWatch;
  readonly overview: NodeOverview;
  readonly registry: PeerRegistry;
  readonly reportSender: ReportSender;
  readonly wallClocks: WallClocks;
  readonly snapshots: Snapshots;
  readonly merged: Pick<Merged, 'reached' | 'lost'>;
  readonly peerSender: PeerSender;
  readonly forwarder: Forwarder;
  readonly deadConnections: DeadConnectionDetector;
  /** Peers whose control lane is up. This class keeps the set. */
  readonly connected: Set<NodeId>;
  /** Called when the node must stop. */
  readonly failed: (error: Error) => void;
}

/** Reacts to what happens to the connections with the other members. */
export class PeerLanes implements TransportEvents {
  readonly #parts: PeerLanesParts;

  constructor(parts: PeerLanesParts) {
    this.#parts = parts;
  }

  onFrame(peer: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void {
    const { loop, deadConnections, inbox } = this.#parts;
    if (loop.stopped) return;
    deadConnections.heard(peer, lane);
    try {
      inbox.take(peer, bytes, start, end);
    } catch (error) {
      if (CordwoodError.is(error)) throw error;
      // A violated invariant must end the node in order, not the process around it.
      this.#parts.failed(error as Error);
    }
  }

  onUp(peer: NodeId, lane: Lane): void {
    const { id, core, connected, deadConnections, leaderWatch, loop, overview, registry } = this.#parts;
    const { merged, reportSender, snapshots } = this.#parts;
    loop.wake();
    if (lane === Lane.control) {
      deadConnections.connected(peer, loop.now);
      connected.add(peer);
      if (connectChannel.hasSubscribers) connectChannel.publish({ node: id, peer });
      registry.reached(peer, true);
      overview.reached(peer, true);
      merged.reached(peer);
      // Earlier reports did not reach the peer, and unless something changes, they would not be repeated for a long
      // time.
      reportSender.send();
      this.#parts.wallClocks.ask(peer);
      // After a restart of the whole cluster, the first nodes may already have stopped asking for votes when the others
      // start.
      core.campaignSoon();
      core.peerReached(peer);
    }
    if (lane === Lane.bulk) snapshots.laneUp(peer);
    // Messages sent before are certainly lost, so there is no need to wait for the next heartbeat's answer to find out.
    // The peer may also be another process with older files, while its old data lane has not been found broken yet.
    if (lane !== Lane.bulk && core.role === 'leader') core.peerLost(peer);
    // The handshake may have told this node the leader's client address.
    leaderWatch.follow();
  }

  onDown(peer: NodeId, lane: Lane): void {
    const { id, admin, core, connected, forwarder, loop, merged, overview, peerSender, registry } =
      this.#parts;
    loop.wake();
    if (lane === Lane.control) {
      if (connected.delete(peer)) {
        overview.reached(peer, false);
        merged.lost(peer);
        if (disconnectChannel.hasSubscribers) disconnectChannel.publish({ node: id, peer });
      }
      registry.reached(peer, false);
      core.askingLost(peer);
    }
    if (lane !== Lane.data) return;
    peerSender.lost(peer);
    core.peerLost(peer);
    forwarder.lost(peer);
    admin.relay.lost(peer);
  }

  /**
   * The answer to a read may be lost although the question was not. Without this call, the read would wait until its
   * deadline.
   */
  onRedialled(peer: NodeId, lane: Lane): void {
    if (lane === Lane.control) this.#parts.core.answersLost(peer);
  }

  onRefused(peer: NodeId): void {
    this.#parts.loop.wake();
    this.#parts.core.leaderConnectionRefused(peer);
  }

  /** Called when this node has refused `peer`, which is 0 if the peer did not identify itself. */
  onRejected(peer: NodeId, code: string, message: string): void {
    const { id, overview } = this.#parts;
    if (code === 'UNREACHABLE') return;
    const whom = peer === 0 ? 'a node' : `node ${peer}`;
    overview.events.add('refusal', `node ${id} refuses ${whom}: ${message}`, peer || undefined);
  }

  onTurnedAway(peer: NodeId, code: string, message: string): void {
    const { id, overview } = this.#parts;
    overview.events.add('refusal', `node ${peer} refuses node ${id}: ${message}`, peer);
    this.#parts.registry.turnedAway(peer, code, message);
    this.#parts.loop.wake();
  }
}
