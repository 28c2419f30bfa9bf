import type { Index, NodeId } from '../../core/types.ts';
import { NOTICEABLE_MS } from '../3-apply-writes/apply/peer-backlogs.ts';
import { BEHIND_MS } from '../3-apply-writes/apply/apply-backlog.ts';

/** For about this long after its start, a node is several times slower, because V8 has not compiled its code yet. */
const COLD_MS = 30_000;
/** Nodes that have connected within this time of each other are equally cold. */
const SAME_START_MS = 1000;
/** A follower that lacks no more than this, and was heard from about as recently as any other, catches up at once. */
const NEAR_ENTRIES = 128;
const NEAR_BYTES = 1 << 20;
const NEAR_MS = 50;

/** What a voter could do with the nodes that it has been shown to reach. Each level includes the lower ones. */
export const Reach = { tooFew: 0, election: 1, writes: 2, withoutLeader: 3 } as const;
export type Reach = (typeof Reach)[keyof typeof Reach];

/** What a leader knows about another voter that responds and is not in quarantine. */
export interface VoterFacts {
  readonly id: NodeId;
  readonly priority: number;
  readonly connectedMs: number;
  /** The state of its link with the leader. A slow link is busy with a long transfer. */
  readonly link: 'working' | 'lossy' | 'slow' | 'failed';
  readonly reach: Reach;
  /** Whether a survey of `LinkChecks` has shown that it can be elected and write without the leader. */
  readonly hasPassedSurvey: boolean;

  readonly match: Index;
  /** False while it needs a snapshot, or the leader is searching for the end of its log. */
  readonly isReplicating: boolean;
  /** Whether it has every committed entry that the leader has not held back on purpose. */
  readonly isUpToDate: boolean;
  /** Whether it has lacked a committed entry for a quarter of an election timeout, as with a disk that hangs. */
  readonly isLagging: boolean;
  readonly inflightBytes: number;
  readonly silentMs: number;
  /** Whether it has missed several heartbeats, so that it may be frozen. */
  readonly isSilent: boolean;
  /** How long it needs to apply the committed entries that it has, and those that it lacks. */
  readonly backlogMs: number;
  readonly missingMs: number;
  /** The last entry that it has reported as applied. */
  readonly appliedIndex: Index;

  readonly isStopping: boolean;
  readonly hasSpace: boolean;
  readonly freeBytes: number;
  readonly hasState: boolean;
  /** Whether a repair keeps it from applying entries. */
  readonly isBlocked: boolean;
  /** See `Health.unwell`. */
  readonly isUnwell: boolean;
  /** For how many election timeouts it has been well, without a backlog and with a reliable link. */
  readonly wellTimeouts: number;
}

/** What a reason to hand over demands of the successor. By default, every voter is accepted, however poor. */
export interface Demands {
  readonly requires?: (voter: VoterFacts) => boolean;
  /** Among voters with the same flaws, the highest number wins. */
  readonly prefers?: ((voter: VoterFacts) => number) | undefined;
}

/** The flaws of a successor, worst first. */
const FLAWS: readonly ((voter: VoterFacts) => boolean)[] = [
  // The transfer would probably fail.
  ({ isStopping, link }) => isStopping || link === 'failed',
  ({ reach }) => reach < Reach.election,
  ({ isLagging }) => isLagging,
  ({ isReplicating, isSilent, link }) => !isReplicating || isSilent || link === 'slow',
  // The new leader would not serve all calls.
  ({ hasState, isBlocked }) => isBlocked || !hasState,
  ({ reach }) => reach < Reach.writes,
  ({ hasSpace }) => !hasSpace,
  // The new leader would serve late, or only while the old one runs.
  ({ backlogMs, missingMs }) => backlogMs + missingMs >= BEHIND_MS,
  ({ reach }) => reach < Reach.withoutLeader,
  ({ link }) => link === 'lossy',
];

export function isFlawless(voter: VoterFacts): boolean {
  return !FLAWS.some((has) => has(voter));
}

/** Returns the voters that meet the demands, with the best successor first. */
export function rankSuccessors(
  voters: readonly VoterFacts[],
  { requires, prefers }: Demands = {},
): VoterFacts[] {
  const remaining = voters.filter((voter) => requires?.(voter) ?? true);
  const ranked: VoterFacts[] = [];
  while (remaining.length > 0) {
    let best = remaining;
    for (const has of FLAWS) best = lowest(best, (voter) => Number(has(voter)));
    if (prefers !== undefined) best = lowest(best, (voter) => -prefers(voter));
    ranked.push(...remaining.splice(remaining.indexOf(soonestOf(best)), 1));
  }
  return ranked;
}

/** Returns the voter that would serve first, and at full speed. */
function soonestOf(voters: VoterFacts[]): VoterFacts {
  // A voter that lacks entries, or has fallen silent, may not know of its backlog or be able to report it.
  const { silentMs: usualSilentMs } = mostCompleteOf(voters);
  const prompt = lowest(
    voters,
    ({ backlogMs, missingMs, silentMs }) => backlogMs + missingMs + Math.max(0, silentMs - usualSilentMs),
    NOTICEABLE_MS,
  );
  const first = mostCompleteOf(prompt);
  const near = prompt.filter((voter) => voter === first || isNear(voter, first));
  const well = lowest(near, ({ isUnwell }) => Number(isUnwell));
  return mostCompleteOf(lowest(well, ({ connectedMs }) => -Math.min(connectedMs, COLD_MS), SAME_START_MS));
}

function isNear({ inflightBytes, isReplicating, match, silentMs }: VoterFacts, first: VoterFacts): boolean {
  const lacksLittle = first.match - match <= NEAR_ENTRIES && inflightBytes <= NEAR_BYTES;
  return isReplicating && lacksLittle && silentMs - first.silentMs <= NEAR_MS;
}

function mostCompleteOf(voters: VoterFacts[]): VoterFacts {
  return lowest(voters, ({ match }) => -match)[0]!;
}

/** Returns the voters whose cost is within `tolerance` of the lowest. The result is empty only if `voters` is. */
function lowest(voters: VoterFacts[], costOf: (voter: VoterFacts) => number, tolerance = 0): VoterFacts[] {
  const limit = Math.min(...voters.map(costOf)) + tolerance;
  return voters.filter((voter) => !(costOf(voter) > limit));
}
