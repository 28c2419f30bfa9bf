import { canWrite } from '../../core/quorum.ts';
import type { NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Health } from '../1-sensors/health/health.ts';
import type { LinkChecks } from '../3-apply-writes/links/link-checks.ts';
import { type ApplyBacklog, BEHIND_MS } from '../3-apply-writes/apply/apply-backlog.ts';
import type { SpaceGuard } from '../1-sensors/disk-space/space-guard.ts';
import type { PauseRule } from './growing-pause.ts';
import { type Demands, Reach, type VoterFacts } from './rank-successors.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';

/** A leader with this backlog hands over. The gap to `BEHIND_MS` keeps nodes of about equal speed from taking turns. */
const FAR_BEHIND_MS = 2 * BEHIND_MS;
/** A leader is unwell after this many recent stalls of its event loop. */
const MAX_STALLS = 3;
/** A node that has just started has not stalled yet, but on an overloaded machine it will. */
const MIN_WELL_TIMEOUTS = 10;
const TRANSFERRING = 'this leader is transferring leadership';

export interface ReasonDeps extends Pick<CommonDeps, 'core' | 'holds' | 'liveness' | 'options' | 'registry'> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly backlog: Pick<ApplyBacklog, 'ms'>;
  readonly health: Pick<Health, 'diskStalled' | 'readsSlowly' | 'stalls'>;
  readonly links: Pick<LinkChecks, 'isSurveying' | 'isUnreliable'>;
  readonly space: Pick<SpaceGuard, 'low'>;
}

/** A reason for a leader to give up its role without being asked. All times are counted in election timeouts. */
export interface HandOverReason extends Demands {
  readonly applies: (nowMs: number) => boolean;
  /** Whether `applies` is evaluated after every event that concerns all components, and in every turn while it is true. */
  readonly isUrgent?: boolean;
  /** How long the reason must have applied. */
  readonly minDuration?: number;
  /** How long this node must have led: always, and after it has handed over for this reason. */
  readonly minTenure?: number;
  readonly laterTenure?: PauseRule;
  /** The pause between two attempts. */
  readonly pause: PauseRule;
  /** If set, the leader steps down without a transfer, and does not campaign for this long. */
  readonly sitOut?: number;
  readonly level: 'info' | 'warn';
  readonly message: () => string;
  readonly details?: () => object;
}

/** Returns the reasons, by precedence. "Leadership" in docs/operations.md describes them for operators. */
export function handOverReasons(deps: ReasonDeps): Readonly<Record<string, HandOverReason>> {
  const { applier, backlog, core, health, holds, links, liveness, options, registry, space } = deps;
  const unreliablePeers = (): NodeId[] =>
    core.config.members.map(({ id }) => id).filter((id) => links.isUnreliable(id));
  return {
    space: {
      applies: () => space.low,
      isUrgent: true,
      pause: { first: 2 },
      // Missing page files make the disk of a blocked voter look empty, and that voter would hand leadership back.
      requires: (voter) => canTakeOver(voter) && voter.hasSpace && !voter.isBlocked,
      prefers: ({ freeBytes, isUnwell }) => (isUnwell ? 0 : freeBytes),
      level: 'info',
      message: () => `${TRANSFERRING} to a node with more disk space`,
    },
    damage: {
      applies: () => holds.stopsLeading || holds.betterLeaders.length > 0,
      isUrgent: true,
      pause: { first: 1 },
      requires: (voter) =>
        canTakeOver(voter) && (holds.stopsLeading ? voter.hasState : holds.betterLeaders.includes(voter.id)),
      prefers: ({ isUnwell }) => Number(!isUnwell),
      level: 'warn',
      message: () => `${TRANSFERRING}: its data is being repaired`,
    },
    // A leader answers nothing before it has applied its backlog.
    backlog: {
      applies: () => backlog.ms >= FAR_BEHIND_MS,
      // Wait until the followers have reported their backlog from the same burst.
      minDuration: 1 / 2,
      pause: { first: 5 },
      requires: (voter) =>
        // During a repair, only `damage` knows which voters are better off.
        !holds.isUnfitToLead &&
        canTakeOver(voter) &&
        voter.hasSpace &&
        voter.isReplicating &&
        voter.backlogMs < BEHIND_MS &&
        // Require progress too: a follower that is blocked, or has only just started, also reports no
        // backlog.
        !voter.isBlocked &&
        voter.appliedIndex > applier.applied,
      prefers: ({ backlogMs }) => -backlogMs,
      level: 'warn',
      message: () => `${TRANSFERRING}: it is behind in applying the log`,
      details: () => ({ backlogMs: backlog.ms }),
    },
    // A leader whose disk or process stalls slows down the cluster, although its heartbeats look fine.
    stalls: {
      applies: () => troubleOf(health) !== null,
      minTenure: 10,
      // Followers notice fewer of their own stalls. If all nodes are equally slow, leadership would move forever.
      laterTenure: { first: 40, growth: 4, resetAfter: 1000 },
      pause: { first: 5 },
      requires: isFit,
      level: 'warn',
      message: () => `${TRANSFERRING}: ${troubleOf(health)}`,
    },
    priority: {
      applies: () =>
        troubleOf(health) === null &&
        core.config.voters.some((id) => (registry.factsOf(id)?.priority ?? 0) > options.priority),
      minTenure: 2,
      pause: { first: 10 },
      requires: (voter) =>
        voter.priority > options.priority && isFit(voter) && voter.isUpToDate && voter.reach >= Reach.writes,
      prefers: ({ priority }) => priority,
      level: 'info',
      message: () => `${TRANSFERRING} to a node of higher priority`,
    },
    // A leader keeps its role while enough voters confirm its reads. A write may need more copies, or other zones.
    reach: {
      applies: () => !canWrite(core.config, (id) => liveness.canVote(id)),
      // The connections may have been lost only just now, or may still be opening.
      minDuration: 1,
      pause: { first: 10 },
      requires: (voter) => canTakeOver(voter) && voter.reach >= Reach.writes,
      level: 'warn',
      message: () => `${TRANSFERRING}: it reaches too few nodes to commit a write`,
    },
    // Heartbeats reach a quorum, but entries do not. A transfer would fail, because its target needs the last entries.
    links: {
      applies: (nowMs) =>
        links.isSurveying(nowMs) &&
        unreliablePeers().length > 0 &&
        !canWrite(core.config, (id) => liveness.isLive(id) && !links.isUnreliable(id)),
      isUrgent: true,
      pause: { first: 5, growth: 2, max: 80, resetAfter: 160 },
      // Longer than one election. This node has the longest log, so it would win if it took part.
      sitOut: 3,
      // If every link has the fault, a new leader might never commit its first entry. This one can still answer reads.
      requires: ({ hasPassedSurvey }) => hasPassedSurvey,
      level: 'warn',
      message: () => 'this leader is stepping down: its links do not reliably carry entries to a quorum',
      details: () => ({ failed: unreliablePeers() }),
    },
  };
}

/** A voter that reaches only this leader would depose it and lose the election, at each attempt. */
function canTakeOver({ link, reach }: VoterFacts): boolean {
  return link !== 'failed' && reach >= Reach.election;
}

/** A voter without space would refuse writes and pass leadership on, perhaps back to this node. */
function isFit(voter: VoterFacts): boolean {
  return canTakeOver(voter) && voter.hasSpace && voter.wellTimeouts >= MIN_WELL_TIMEOUTS;
}

function troubleOf({ diskStalled, readsSlowly, stalls }: ReasonDeps['health']): string | null {
  if (diskStalled) return 'its disk does not respond in time';
  if (stalls < MAX_STALLS) return null;
  return readsSlowly ? 'its disk reads are slow' : 'its process keeps stalling';
}
