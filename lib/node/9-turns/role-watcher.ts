import { Status } from '../../../protocol/constants.ts';
import type { Config, NodeId, Role, Term } from '../../core/types.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import type { Admin } from '../8-api/admin/admin.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { RaftTimeline } from '../0-base/loop/raft-timeline.ts';
import type { PeerSender } from './append-outbox.ts';
import type { Pipeline } from '../2-batch-writes/pipeline.ts';
import type { LeaderWatch } from '../5-leadership/leader-watch.ts';
import { mustKnowFeatures } from '../0-base/peers/peer-registry.ts';
import type { Admission } from '../4-serve-requests/writes/admission.ts';
import type { CatchUp } from '../6-maintenance/catch-up.ts';
import type { Forwarder } from '../4-serve-requests/forwarding/forwarder.ts';
import type { SnapshotTransfers } from '../3-apply-writes/snapshots/snapshot-transfers.ts';
import type { Environment } from '../0-base/opened/environment.ts';
import type { Telemetry } from '../8-api/telemetry/telemetry.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

const roleChannel = eventChannel('cordwood:node:role');
const electionChannel = eventChannel('cordwood:node:election');

export interface RoleWatcherDeps extends Pick<
  CommonDeps,
  'core' | 'loop' | 'replies' | 'registry' | 'reports' | 'options' | 'failed'
> {
  readonly admin: Admin;
  readonly admission: Admission;
  readonly applier: Pick<Applier, 'applied'>;
  readonly pipeline: Pipeline;
  readonly forwarder: Forwarder;
  readonly peerSender: PeerSender;
  readonly transfers: SnapshotTransfers;
  readonly catchUp: CatchUp;
  readonly leaderWatch: LeaderWatch;
  readonly telemetry: Telemetry;
  readonly timeline: Pick<RaftTimeline, 'followElection'>;
  readonly environment: Environment;
}

/**
 * Remembers this node's role, term, leader and members as last seen. A change ends the work that was begun under the
 * old ones.
 */
export class RoleWatcher {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: RoleWatcherDeps;
  #role: Role = 'follower';
  #term: Term = 0;
  #leader: NodeId = 0;
  #config: Config;

  constructor(deps: RoleWatcherDeps) {
    this.#deps = deps;
    this.#config = deps.core.config;
  }

  /**
   * All components stay awake from a change of the leader or of the members until this node has applied it. So none of them has to
   * watch for the steps in between.
   */
  nextVisitMs(): number {
    const { applier, core } = this.#deps;
    const { applied } = applier;
    const isLed = core.leader !== 0 && !core.transferring && core.hardStateDurable;
    const hasApplied = applied >= core.configIndex && core.termAt(applied) === core.term;
    return isLed && hasApplied && !core.quarantined && !core.installing ? Infinity : 0;
  }

  followRole(): void {
    const { admin, admission, catchUp, core, forwarder, leaderWatch, telemetry } = this.#deps;
    this.#deps.timeline.followElection();
    if (core.role === this.#role && core.term === this.#term && core.leader === this.#leader) return;
    // A timeout may have changed the role after some components of this turn were skipped.
    this.#deps.loop.wake();
    const oldLeader = this.#leader;
    this.#role = core.role;
    this.#term = core.term;
    this.#leader = core.leader;
    if (core.role !== 'leader') this.#endLeading();
    // A leader that hands over in order to stop answers every run, unless its connection ends first.
    const willAnswer = this.#deps.reports.of(oldLeader)?.stopping === true;
    if (oldLeader !== 0 && oldLeader !== core.leader && !willAnswer) forwarder.lost(oldLeader);
    if (core.leader !== 0) {
      admission.passOnHeld();
      // A frozen leader keeps its connections, so no disconnect would end the waits that were relayed to it.
      admin.relay.endWaits((leader) => leader !== core.leader);
    }
    catchUp.doubt();
    leaderWatch.follow();
    telemetry.followLeader(core.leader);
    this.#publish();
  }

  followConfig(): void {
    const { core, environment, failed, leaderWatch, options, registry, telemetry } = this.#deps;
    const { config, configIndex } = core;
    if (config === this.#config) return;
    this.#deps.loop.notice();
    this.#config = config;
    telemetry.followMembers();
    registry.follow(config, configIndex);
    leaderWatch.followMembers();
    try {
      mustKnowFeatures(config, options.features);
      environment.useFeatures?.(config.features ?? []);
    } catch (error) {
      failed(error as Error);
    }
  }

  #endLeading(): void {
    const { admission, pipeline, peerSender, replies, transfers } = this.#deps;
    pipeline.abandon('leadership was lost before the entry was committed');
    peerSender.clear();
    transfers.resign();
    pipeline.reroute((bytes, start, end, sink) => {
      // A run that came from another node is not passed on a second time. The next leader's answers would come in
      // several turns, and the node that sent the run would forget it after the first of them: the rest would be
      // applied and never answered.
      if (sink.forwarded === true)
        replies.refuseRun(bytes, start, end, sink, Status.noLeader, 'another node is now the leader');
      else admission.submit(bytes, start, end, sink);
    });
  }

  #publish(): void {
    const node = this.#deps.options.id;
    const role = this.#role;
    const term = this.#term;
    if (roleChannel.hasSubscribers) roleChannel.publish({ node, role, term, leader: this.#leader || null });
    if (!electionChannel.hasSubscribers || (role !== 'candidate' && role !== 'preCandidate')) return;
    electionChannel.publish({ node, term, preVote: role === 'preCandidate' });
  }
}
