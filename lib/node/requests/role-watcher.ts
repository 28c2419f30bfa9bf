import { Status } from '../../../protocol/constants.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Config, NodeId, Role, Term } from '../../core/types.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import type { PeerSender } from '../loop/append-outbox.ts';
import type { Pipeline } from '../loop/pipeline.ts';
import type { Replies } from '../loop/replies.ts';
import type { SnapshotTransfers } from '../snapshots/snapshot-transfers.ts';
import type { Admission } from './admission.ts';
import type { Forwarder } from './forwarder.ts';

const roleChannel = eventChannel('cordwood:node:role');
const electionChannel = eventChannel('cordwood:node:election');

export interface RoleWatcherParts {
  readonly id: NodeId;
  readonly core: RaftCore;
  readonly admission: Admission;
  readonly pipeline: Pipeline;
  readonly forwarder: Forwarder;
  readonly peerSender: PeerSender;
  readonly replies: Replies;
  readonly transfers: SnapshotTransfers;
}

export interface RoleWatcherEvents {
  /** Role, term or leader changed. */
  changed(): void;
  /** Another configuration is in force. */
  reconfigured(): void;
}

/**
 * Remembers this node's role, term, leader and members as last seen. A change ends the work that was begun under the
 * old ones.
 */
export class RoleWatcher {
  readonly #parts: RoleWatcherParts;
  readonly #events: RoleWatcherEvents;
  #role: Role = 'follower';
  #term: Term = 0;
  #leader: NodeId = 0;
  #config: Config;

  constructor(parts: RoleWatcherParts, events: RoleWatcherEvents) {
    this.#parts = parts;
    this.#events = events;
    this.#config = parts.core.config;
  }

  followRole(): void {
    const { admission, core, pipeline, forwarder, peerSender, replies, transfers } = this.#parts;
    if (core.role === this.#role && core.term === this.#term && core.leader === this.#leader) return;
    const oldLeader = this.#leader;
    this.#role = core.role;
    this.#term = core.term;
    this.#leader = core.leader;
    if (core.role !== 'leader') {
      pipeline.abandon('leadership was lost before the entry was committed');
      peerSender.clear();
      transfers.stop();
      pipeline.reroute((bytes, start, end, sink) => {
        // A run that came from another node is not passed on a second time. The next leader's answers would come in
        // several turns, and the node that sent the run would forget it after the first of them: the rest would be
        // applied and never answered.
        if (sink.forwarded === true)
          replies.refuseRun(bytes, start, end, sink, Status.noLeader, 'another node leads now');
        else admission.submit(bytes, start, end, sink);
      });
    }
    if (oldLeader !== 0 && oldLeader !== core.leader) forwarder.lost(oldLeader);
    if (core.leader !== 0) admission.passOnHeld();
    this.#events.changed();
    this.#publish();
  }

  #publish(): void {
    const node = this.#parts.id;
    const role = this.#role;
    const term = this.#term;
    if (roleChannel.hasSubscribers) roleChannel.publish({ node, role, term, leader: this.#leader || null });
    if (!electionChannel.hasSubscribers || (role !== 'candidate' && role !== 'preCandidate')) return;
    electionChannel.publish({ node, term, preVote: role === 'preCandidate' });
  }

  followConfig(): void {
    const { config } = this.#parts.core;
    if (config === this.#config) return;
    this.#config = config;
    this.#events.reconfigured();
  }
}
