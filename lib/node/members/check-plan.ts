import { CordwoodError } from '../../../protocol/errors.ts';
import { canWrite, votesNeeded } from '../../core/quorum.ts';
import type { Config, NodeId } from '../../core/types.ts';
import { configOf, type MembershipPlan } from './membership-plan.ts';
import { namedNodes, sameIds } from './node-ids.ts';
import { quorumOf } from './quorum-view.ts';
import { canReplace } from './spare-voters.ts';

/**
 * Refuses a plan that gives a vote to a node that cannot use it, because the next failure might then stop the cluster.
 * Also refuses a plan that leaves too few working voters.
 *
 * @throws CordwoodError `UNREACHABLE`, `WOULD_LOSE_QUORUM`
 */
export function checkVoters(plan: MembershipPlan, config: Config, canVote: (id: NodeId) => boolean): void {
  const absent = plan.promoted.filter((id) => !canVote(id));
  if (absent.length > 0) {
    const verb = absent.length === 1 ? 'does' : 'do';
    throw new CordwoodError(
      'UNREACHABLE',
      `${namedNodes(absent)} ${verb} not answer, or cannot vote yet, and would be missing as a voter; no voter was changed`,
    );
  }
  const dead = plan.voters.filter((id) => !canVote(id));
  const next = configOf(plan);
  if (canReplace(config, next, canVote)) return;
  const count = plan.voters.length;
  const needed = Math.max(votesNeeded(count, next.copies), next.copies ?? 0);
  if (count - dead.length >= needed) {
    const message = `writes need copies in ${plan.zones} zones, and ${namedNodes(dead)} cannot be reached: none could be committed`;
    throw new CordwoodError('WOULD_LOSE_QUORUM', message);
  }
  throw new CordwoodError(
    'WOULD_LOSE_QUORUM',
    `of the ${count} voters ${needed} must be alive and whole, and ${namedNodes(dead)} cannot be reached, or ` +
      `${dead.length === 1 ? 'is' : 'are'} in quarantine: the cluster could no longer decide anything`,
  );
}

/** Whether a plan keeps the members and lowers the quorum settings so far that the remaining voters suffice. */
export function isWayOut(plan: MembershipPlan, config: Config, isUp: (id: NodeId) => boolean): boolean {
  const { learners, probe, voters } = plan;
  const keepsMembers =
    probe.length === 0 && sameIds(voters, config.voters) && sameIds(learners, config.learners);
  return keepsMembers && canReplace(config, configOf(plan), isUp);
}

/**
 * Refuses a plan after which no write would be accepted because too many voters have nearly full disks, unless that is
 * already the case.
 *
 * @throws CordwoodError `WOULD_LOSE_QUORUM`
 */
export function checkRoom(plan: MembershipPlan, config: Config, hasRoom: (id: NodeId) => boolean): void {
  const next = configOf(plan);
  if (canWrite(next, hasRoom) || !canWrite({ ...config, outgoing: [] }, hasRoom)) return;
  const full = plan.voters.filter((id) => !hasRoom(id));
  const disks = `the disk${full.length === 1 ? '' : 's'} of ${namedNodes(full)} ${full.length === 1 ? 'is' : 'are'}`;
  throw new CordwoodError(
    'WOULD_LOSE_QUORUM',
    `of the ${plan.voters.length} voters ${quorumOf(next).copies} must have room, and ${disks} nearly full: no ` +
      'write would be taken any more',
  );
}
