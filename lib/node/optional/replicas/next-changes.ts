import { isSameAddress } from '../../../../protocol/address.ts';
import { MAX_MEMBERS } from '../../../../protocol/constants.ts';
import { majority } from '../../../core/quorum.ts';
import type { Member, NodeId } from '../../../core/types.ts';
import { namedNodes } from '../../../util/text.ts';
import type { MembershipTarget } from '../../4-serve-requests/members/membership-plan.ts';
import { placeholderOf } from './member-addresses.ts';

/** A member, as its leader sees it. */
export interface SeenMember extends Member {
  /** The address at which the leader is connected to it; null if it is not. */
  readonly foundAt: string | null;
  readonly votes: boolean;
  /** For how long it has not answered; null if it answers. */
  readonly silentMs: number | null;
  /** Whether it could vote at once: it answers, its log is whole, and it keeps up. */
  readonly isReady: boolean;
  /** Whether it has said that it is being closed. */
  readonly leaves: boolean;
  /** Whether its address is in the list of the settings. */
  readonly isListed: boolean;
  /** Whether a node that begins a new cluster with that list would notice this one, and so would not begin. */
  readonly isNoticed: boolean;
}

export interface Situation {
  readonly leader: NodeId;
  readonly members: readonly SeenMember[];
  /** Nodes that ask to be added. */
  readonly joining: readonly Member[];
  /** How many voters the settings ask for. */
  readonly voters: number;
  readonly replaceAfterMs: number;
  /** Whether the members that leave have waited so long that the others would have said if they stopped, too. */
  readonly areLeaversKnown: boolean;
  /** Set if the other members that run are only stand-ins in the process of this one (`LastReplica`). */
  readonly soleVoter?: NodeId | null;
}

export interface AutopilotChange {
  /** What happens and why, for people. */
  readonly text: string;
  readonly target: MembershipTarget;
  /** The member that is removed, if any. */
  readonly removes?: NodeId;
  /** Set if only addresses change. */
  readonly readdresses?: boolean;
  /** Set if voters that want to stop must wait for it, because the others may have no majority without it. */
  readonly isUrgent?: boolean;
}

/** A silent learner is removed after so many times `replaceAfterMs`. Until then it can come back with its data. */
const REMOVAL_FACTOR = 30;
/** Fewer voters tolerate no failure either, and could not elect a leader with the help of one that comes back. */
export const LEAST_VOTERS = 3;

/**
 * Returns the changes that would bring the members closer to the settings, the most urgent first. Each starts from the
 * present members, so the caller makes one and asks again.
 *
 * - No change lets the cluster survive fewer failures than before, unless it has more voters than the settings name.
 * - Every majority includes a noticed voter. Otherwise the listed nodes could all come back empty and begin a second
 *   cluster, while the first continues without them.
 */
export function nextChanges(situation: Situation): AutopilotChange[] {
  const sole = situation.members.find(({ id }) => id === situation.soleVoter);
  if (sole !== undefined) {
    const isDone = situation.members.every((one) => one.votes === (one === sole));
    return [...moves(situation), ...(isDone ? [] : onlyVoter(sole, situation.members))];
  }
  return [
    ...moves(situation),
    ...voterChanges(situation),
    ...lastVoter(situation),
    ...removals(situation),
    ...arrivals(situation),
  ];
}

/**
 * Records where the members are, all in one change, because they may have swapped addresses. A member that is not found
 * loses its address if another one has it. If the leader itself has moved, the cluster may be a copy, so every address
 * that the settings do not name goes too: the members trust the configuration as soon as it has them where they are.
 */
function* moves({ leader, members }: Situation): Generator<AutopilotChange> {
  const moved = members.filter((one) => one.foundAt !== null && !isSameAddress(one.foundAt, one.peerAddress));
  if (moved.length === 0) return;
  const hasLeaderMoved = moved.some(({ id }) => id === leader);
  const isStale = ({ isListed, peerAddress }: SeenMember): boolean =>
    (hasLeaderMoved && !isListed) || moved.some(({ foundAt }) => isSameAddress(foundAt!, peerAddress));
  const lost = members.filter((one) => one.foundAt === null && isStale(one));
  const text = `${namedNodes(moved.map(({ id }) => id))} ${moved.length === 1 ? 'has' : 'have'} moved`;
  yield readdressed(text, members, moved, lost);
}

function* voterChanges({ members, voters: wanted, replaceAfterMs }: Situation): Generator<AutopilotChange> {
  const voters = members.filter(({ votes }) => votes);
  const spares = members
    .filter((one) => !one.votes && one.isReady && !one.leaves)
    .sort((a, b) => Number(b.isListed) - Number(a.isListed) || a.id - b.id);
  const isOverdue = ({ silentMs }: SeenMember): boolean => (silentMs ?? -1) >= replaceAfterMs;
  // After the leaving voters have gone, there would be no quorum for any change. So this case cannot wait for
  // `replaceAfterMs`.
  const isAtRisk = spareOf(voters) < 0;
  const whyGone = ({ id, leaves }: SeenMember): string =>
    `node ${id} ${leaves ? 'is stopping' : 'does not answer'}`;
  function* change(text: string, out: SeenMember | null, into: SeenMember | null, mayWeaken = false) {
    const next = [...voters.filter((one) => one !== out), ...(into === null ? [] : [into])];
    const answering = next.filter(({ silentMs }) => silentMs === null);
    const isNoWeaker = spareOf(next) >= (mayWeaken ? 0 : spareOf(voters));
    const isSafe = isNoWeaker && answering.length >= majority(next.length) && staysAnchored(members, next);
    const isUrgent = out !== null && (isAtRisk || out.leaves);
    if (isSafe) yield { text, target: targetOf(next, members), isUrgent };
  }

  for (const out of voters.filter((one) => one.leaves || isOverdue(one) || (isAtRisk && !isUp(one))))
    for (const spare of spares)
      yield* change(`${whyGone(out)}: node ${spare.id} replaces it as a voter`, out, spare);
  const mayShrinkNow = isAtRisk && voters.filter(isUp).length >= majority(LEAST_VOTERS);
  if (voters.length > LEAST_VOTERS)
    for (const out of voters.filter((one) => isOverdue(one) || (mayShrinkNow && !isUp(one))))
      yield* change(`${whyGone(out)}, and is demoted to learner`, out, null);
  // A voter that has just fallen silent may be back in a moment. Nothing below is urgent enough to risk a change now.
  if (!voters.every(isUp)) return;
  if (voters.length < wanted)
    for (const spare of spares) yield* change(`node ${spare.id} becomes a voter`, null, spare);
  const unlisted = voters.filter(({ isListed }) => !isListed);
  if (voters.length > wanted)
    for (const out of [...unlisted, ...voters.toReversed()])
      yield* change(
        `node ${out.id} is demoted to learner, because the target is ${wanted} voters`,
        out,
        null,
        true,
      );
  // Prefer listed voters, because scaling down stops all replicas outside the list at once.
  for (const out of unlisted)
    for (const spare of spares.filter(({ isListed }) => isListed))
      yield* change(
        `node ${spare.id} is in the cluster list, and replaces node ${out.id} as a voter`,
        out,
        spare,
      );
}

/**
 * Makes the one replica that stays the only voter, if all voters have closed together beside a learner. Voters that close
 * one by one keep their votes for now: that is also how a whole cluster stops. `LastReplica` fetches them later.
 */
function* lastVoter({ areLeaversKnown, members, voters: wanted }: Situation): Generator<AutopilotChange> {
  const staying = members.filter(isUp);
  const leaving = members.filter(({ leaves }) => leaves);
  const waiting = leaving.filter(({ silentMs, votes }) => votes && silentMs === null);
  if (!areLeaversKnown || staying.length !== 1 || leaving.length < wanted || waiting.length < 2) return;
  yield* onlyVoter(staying[0]!, members);
}

function* onlyVoter(last: SeenMember, members: readonly SeenMember[]): Generator<AutopilotChange> {
  if (!last.isReady || !staysAnchored(members, [last])) return;
  const text = `all other replicas are stopping, so node ${last.id} becomes the only voter`;
  yield { text, target: targetOf([last], members), isUrgent: true };
}

function* removals({ members, joining, replaceAfterMs }: Situation): Generator<AutopilotChange> {
  const isFull = members.length >= MAX_MEMBERS && joining.length > 0;
  for (const old of members) {
    if (old.silentMs === null) continue;
    const heir = [...members, ...joining].find(
      ({ id, peerAddress }) => id > old.id && isSameAddress(peerAddress, old.peerAddress),
    );
    const isOverdue = !old.votes && old.silentMs >= (isFull ? 1 : REMOVAL_FACTOR) * replaceAfterMs;
    if (heir === undefined && !isOverdue) continue;
    const rest = members.filter((one) => one !== old);
    const voters = rest.filter(({ votes }) => votes);
    if (!staysAnchored(members, voters)) continue;
    const why =
      heir === undefined
        ? 'has not answered for a long time'
        : `has been replaced at its address by node ${heir.id}`;
    yield { text: `node ${old.id} ${why}, and is removed`, target: targetOf(voters, rest), removes: old.id };
  }
}

function* arrivals({ members, joining }: Situation): Generator<AutopilotChange> {
  const { voters, learners = [] } = presentRoles(members);
  for (const { id, peerAddress } of joining) {
    const holder = members.find((one) => isSameAddress(one.peerAddress, peerAddress));
    const target = { voters, learners: [...learners, id], members: [{ id, peerAddress }] };
    if (holder === undefined) yield { text: `node ${id} joins as a learner`, target };
    // Reached only if the holder cannot be removed, for example because it may have the only copy of CRDT data.
    else if (holder.foundAt === null)
      yield readdressed(
        `node ${holder.id} has been replaced at its address by node ${id}`,
        members,
        [],
        [holder],
      );
  }
}

function readdressed(
  text: string,
  members: readonly SeenMember[],
  moved: readonly SeenMember[],
  lost: readonly SeenMember[],
): AutopilotChange {
  const addresses = [
    ...moved.map(({ id, foundAt }) => ({ id, peerAddress: foundAt! })),
    ...lost.map(({ id }) => ({ id, peerAddress: placeholderOf(id) })),
  ];
  return { text, target: { ...presentRoles(members), members: addresses }, readdresses: true };
}

function presentRoles(members: readonly SeenMember[]): MembershipTarget {
  return targetOf(
    members.filter(({ votes }) => votes),
    members,
  );
}

/** Returns the target in which all other `members` are learners. */
function targetOf(voters: readonly SeenMember[], members: readonly SeenMember[]): MembershipTarget {
  const learners = members.filter((one) => !voters.includes(one));
  return { voters: voters.map(({ id }) => id), learners: learners.map(({ id }) => id) };
}

function isUp({ silentMs, leaves }: SeenMember): boolean {
  return silentMs === null && !leaves;
}

/** How many more of these voters may fail. */
function spareOf(voters: readonly SeenMember[]): number {
  return voters.filter(isUp).length - majority(voters.length);
}

/**
 * Whether every majority of the `next` voters includes a noticed one. After a change of the list that may not hold for
 * the present voters either, and then any step towards it is allowed.
 */
function staysAnchored(members: readonly SeenMember[], next: readonly SeenMember[]): boolean {
  const unnoticed = (voters: readonly SeenMember[]): number =>
    voters.filter(({ isNoticed }) => !isNoticed).length;
  const excessOf = (voters: readonly SeenMember[]): number => unnoticed(voters) - majority(voters.length);
  const present = members.filter(({ votes }) => votes);
  if (excessOf(next) < Math.max(0, excessOf(present))) return true;
  // From four voters to three, the majority shrinks as well. Without this step, five could never become one.
  return excessOf(next) === excessOf(present) && unnoticed(next) < unnoticed(present);
}
