import { canElect, canWrite } from '../../core/quorum.ts';
import type { NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { PeerBacklogs } from '../3-apply-writes/apply/peer-backlogs.ts';
import type { LinkChecks } from '../3-apply-writes/links/link-checks.ts';
import { type ApplyBacklog, BEHIND_MS } from '../3-apply-writes/apply/apply-backlog.ts';
import type { GrowingPause } from './growing-pause.ts';
import { type Demands, isFlawless, rankSuccessors, Reach, type VoterFacts } from './rank-successors.ts';
import type { ReachProbe } from '../1-sensors/telemetry/reach-probe.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

/** How long a probe may delay the choice. Once a flawless voter has passed it, the limit is one heartbeat. */
const MAX_PROBE_TIMEOUTS = 1 / 4;
const SILENT_HEARTBEATS = 3;

export interface SuccessorsDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'laggards' | 'liveness' | 'options' | 'registry' | 'reports'
> {
  readonly backlog: Pick<ApplyBacklog, 'usualMsFor'>;
  readonly peerBacklogs: Pick<PeerBacklogs, 'of'>;
  readonly links: Pick<LinkChecks, 'hasFailed' | 'isTransferringTo' | 'isUnreliable' | 'surveyedPeersOf'>;
  readonly reachProbe: Pick<ReachProbe, 'startedMs' | 'start' | 'hasReached'>;
}

/** Collects the facts about the other voters, from which `rankSuccessors` chooses the next leader. */
export class Successors {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: SuccessorsDeps;
  readonly #timeoutMs: number;
  readonly #connectedSinceMs = new Map<NodeId, number>();
  readonly #wellSinceMs = new Map<NodeId, number>();

  constructor(deps: SuccessorsDeps) {
    this.#deps = deps;
    this.#timeoutMs = deps.options.electionTimeoutMs;
  }

  /** Called when there is a new connection to `peer`, which may have just started. */
  peerUp(peer: NodeId): void {
    this.#connectedSinceMs.set(peer, this.#deps.options.runtime.now());
  }

  /**
   * Called several times per election timeout, on followers too. A voter that has sent no report is not
   * considered healthy.
   */
  observe(nowMs: number): void {
    const { core, links, liveness, peerBacklogs, reports } = this.#deps;
    for (const id of core.config.voters) {
      const isWell = reports.of(id)?.unwell === false && liveness.canVote(id) && !links.isUnreliable(id);
      if (!isWell || (peerBacklogs.of(id) ?? 0) >= BEHIND_MS) this.#wellSinceMs.delete(id);
      else if (!this.#wellSinceMs.has(id)) this.#wellSinceMs.set(id, nowMs);
    }
  }

  /** Ranks the voters by what is known already. Without a recent probe, nothing is known about their reach. */
  rank(nowMs: number, demands?: Demands): NodeId[] {
    const voters = this.#voters(nowMs);
    return rankSuccessors(this.#hasProbed(nowMs) ? voters : withFullReach(voters), demands).map(
      ({ id }) => id,
    );
  }

  /**
   * Returns the best successor, or 0 if no voter meets the demands. Returns null while a probe is finding out whom the voters
   * reach: call this again in the next turn.
   *
   * An automatic reason passes its `demands`, and a pause for probes that find nobody.
   */
  choose(nowMs: number, demands?: Demands, probePause?: GrowingPause): NodeId | null {
    const voters = this.#voters(nowMs);
    const [favourite] = rankSuccessors(withFullReach(voters), demands);
    if (favourite === undefined) return 0;
    const [best] = rankSuccessors(voters, demands);
    // With two other voters, both depend on the same link between them, so a probe could not tell them apart.
    if (best?.id === favourite.id && (best.reach === Reach.withoutLeader || voters.length <= 2))
      return best.id;
    if (!this.#hasProbed(nowMs) && (probePause?.isOver(nowMs) ?? true)) {
      probePause?.begin(nowMs);
      this.#deps.reachProbe.start(nowMs);
    }
    return nowMs < this.#probeEndMs(best !== undefined && isFlawless(best)) ? null : (best?.id ?? 0);
  }

  nextTurnMs(nowMs: number): number {
    const endMs = this.#probeEndMs(nowMs < this.#probeEndMs(true));
    return nowMs < endMs ? endMs : Infinity;
  }

  #hasProbed(nowMs: number): boolean {
    return nowMs - this.#deps.reachProbe.startedMs < this.#timeoutMs;
  }

  #probeEndMs(isShort: boolean): number {
    const maxMs = MAX_PROBE_TIMEOUTS * this.#timeoutMs;
    return (
      this.#deps.reachProbe.startedMs + (isShort ? Math.min(this.#deps.options.heartbeatMs, maxMs) : maxMs)
    );
  }

  /** Returns no voter unless this node leads. */
  #voters(nowMs: number): VoterFacts[] {
    const { backlog, core, holds, laggards, links, liveness, options, peerBacklogs, registry, reports } =
      this.#deps;
    return core.config.voters.flatMap((id): VoterFacts | [] => {
      const progress = core.progressOf(id);
      if (id === options.id || progress === undefined || !liveness.canVote(id)) return [];
      const { excusedMs, inflightBytes, lacksOnlyHeld, lastActiveMs, match, state } = progress;
      const report = reports.of(id);
      return {
        id,
        priority: registry.factsOf(id)?.priority ?? 0,
        connectedMs: nowMs - (this.#connectedSinceMs.get(id) ?? -Infinity),
        link: this.#linkTo(id),
        reach: this.#reachOf(id, (other) => this.#deps.reachProbe.hasReached(id, other, nowMs)),
        hasPassedSurvey: this.#suffice(id, links.surveyedPeersOf(id)),
        match,
        isReplicating: state === 'replicate',
        isUpToDate: match >= core.commitIndex || lacksOnlyHeld,
        isLagging: laggards.isLate(id) || match === 0,
        inflightBytes,
        silentMs: nowMs - lastActiveMs,
        isSilent: nowMs - Math.max(lastActiveMs, excusedMs) > SILENT_HEARTBEATS * options.heartbeatMs,
        backlogMs: peerBacklogs.of(id) ?? 0,
        missingMs: backlog.usualMsFor(Math.max(0, core.commitIndex - match)),
        appliedIndex: report?.checkIndex ?? 0,
        isStopping: report?.stopping === true,
        hasSpace: report?.low === false,
        freeBytes: report?.freeBytes ?? 0,
        hasState: reports.hasState(id),
        isBlocked: holds.isPeerBlocked(id),
        isUnwell: report?.unwell === true,
        wellTimeouts: (nowMs - (this.#wellSinceMs.get(id) ?? nowMs)) / this.#timeoutMs,
      };
    });
  }

  #linkTo(id: NodeId): VoterFacts['link'] {
    const { links } = this.#deps;
    if (links.hasFailed(id)) return 'failed';
    if (links.isTransferringTo(id)) return 'slow';
    return links.isUnreliable(id) ? 'lossy' : 'working';
  }

  /** Whether `id` could be elected and write with `peers` alone. */
  #suffice(id: NodeId, peers: readonly NodeId[]): boolean {
    return this.#reachOf(id, (other) => peers.includes(other)) === Reach.withoutLeader;
  }

  #reachOf(id: NodeId, reaches: (other: NodeId) => boolean): Reach {
    const { core, liveness, options } = this.#deps;
    const isInQuarantine = (other: NodeId): boolean => liveness.isLive(other) && !liveness.canVote(other);
    const helps = (other: NodeId): boolean =>
      other === id || (other !== options.id && reaches(other) && !isInQuarantine(other));
    const helpsOrLeads = (other: NodeId): boolean => other === options.id || helps(other);
    if (!canElect(core.config, helpsOrLeads)) return Reach.tooFew;
    if (!canWrite(core.config, helpsOrLeads)) return Reach.election;
    return canElect(core.config, helps) && canWrite(core.config, helps) ? Reach.withoutLeader : Reach.writes;
  }
}

function withFullReach(voters: readonly VoterFacts[]): VoterFacts[] {
  return voters.map((voter) => ({ ...voter, reach: Reach.withoutLeader }));
}
