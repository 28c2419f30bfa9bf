import { isSameAddress } from '../../../protocol/address.ts';
import { MAX_MEMBERS } from '../../../protocol/constants.ts';
import { majority } from '../../core/quorum.ts';
import type { Member, NodeId } from '../../core/types.ts';
import type { MembershipTarget } from '../members/membership-plan.ts';

/** A member, as its leader sees it. */
export interface SeenMember extends Member {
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
  readonly members: readonly SeenMember[];
  /** Nodes that ask to be added, and members that have a new address. */
  readonly announced: readonly Member[];
  /** How many voters the settings ask for. */
  readonly voters: number;
  readonly replaceAfterMs: number;
}

export interface AutopilotChange {
  /** What happens and why, for people. */
  readonly text: string;
  readonly target: MembershipTarget;
  /** The member that is removed, if any. */
  readonly removes?: NodeId;
}

/** A silent learner is removed after so many times `replaceAfterMs`. Until then it can come back with its data. */
const REMOVAL_FACTOR = 30;
/** Fewer voters tolerate no failure either, and could not elect a leader with the help of one that comes back. */
const LEAST_VOTERS = 3;

/**
 * Returns the changes that would bring the members closer to the settings, the most urgent first. Each starts from the
 * present members, so the caller makes one and asks again.
 *
 * - No change lets the cluster survive fewer failures than before, unless it has more voters than the settings name.
 * - Every majority includes a noticed voter. Otherwise the listed nodes could all come back empty and begin a second
 *   cluster, while the first continues without them.
 */
export function nextChanges(situation: Situation): AutopilotChange[] {
  return [...voterChanges(situation), ...removals(situation), ...arrivals(situation)];
}

function* voterChanges({ members, voters: wanted, replaceAfterMs }: Situation): Generator<AutopilotChange> {
  const voters = members.filter(({ votes }) => votes);
  const spares = members
    .filter((one) => !one.votes && one.isReady && !one.leaves)
    .sort((a, b) => Number(b.isListed) - Number(a.isListed) || a.id - b.id);
  const gone = voters.filter(({ leaves, silentMs }) => leaves || (silentMs ?? -1) >= replaceAfterMs);
  const whyGone = ({ id, leaves }: SeenMember): string =>
    `node ${id} ${leaves ? 'stops' : 'does not answer'}`;
  function* change(text: string, out: SeenMember | null, into: SeenMember | null, mayWeaken = false) {
    const next = [...voters.filter((one) => one !== out), ...(into === null ? [] : [into])];
    const answering = next.filter(({ silentMs }) => silentMs === null);
    const isNoWeaker = spareOf(next) >= (mayWeaken ? 0 : spareOf(voters));
    const isSafe = isNoWeaker && answering.length >= majority(next.length) && isAnchored(next);
    if (isSafe) yield { text, target: targetOf(next, members) };
  }

  for (const out of gone) {
    for (const spare of spares) yield* change(`${whyGone(out)}: node ${spare.id} gets its vote`, out, spare);
    if (voters.length > LEAST_VOTERS) yield* change(`${whyGone(out)}, and loses its vote`, out, null);
  }
  // A voter that has just fallen silent may be back in a moment. Nothing below is urgent enough to risk a change now.
  if (!voters.every(isUp)) return;
  if (voters.length < wanted)
    for (const spare of spares) yield* change(`node ${spare.id} gets a vote`, null, spare);
  const unlisted = voters.filter(({ isListed }) => !isListed);
  if (voters.length > wanted)
    for (const out of [...unlisted, ...voters.toReversed()])
      yield* change(`node ${out.id} loses its vote, because ${wanted} voters are wanted`, out, null, true);
  // Scaling down ends the replicas beyond the list, all at once.
  for (const out of unlisted)
    for (const spare of spares.filter(({ isListed }) => isListed))
      yield* change(`node ${spare.id} is in the list, and gets the vote of node ${out.id}`, out, spare);
}

function* removals({ members, announced, replaceAfterMs }: Situation): Generator<AutopilotChange> {
  const isFull = members.length >= MAX_MEMBERS && announced.length > 0;
  for (const old of members) {
    if (old.silentMs === null) continue;
    const heir = [...members, ...announced].find(
      ({ id, peerAddress }) => id > old.id && isSameAddress(peerAddress, old.peerAddress),
    );
    const isOverdue = !old.votes && old.silentMs >= (isFull ? 1 : REMOVAL_FACTOR) * replaceAfterMs;
    if (heir === undefined && !isOverdue) continue;
    const rest = members.filter((one) => one !== old);
    const voters = rest.filter(({ votes }) => votes);
    if (!isAnchored(voters)) continue;
    const why =
      heir === undefined ? 'has not answered for a long time' : `has left its address to node ${heir.id}`;
    yield { text: `node ${old.id} ${why}, and is removed`, target: targetOf(voters, rest), removes: old.id };
  }
}

function* arrivals({ members, announced }: Situation): Generator<AutopilotChange> {
  const { voters, learners = [] } = targetOf(
    members.filter(({ votes }) => votes),
    members,
  );
  for (const { id, peerAddress } of announced) {
    // The member at that address is removed first.
    if (members.some((one) => isSameAddress(one.peerAddress, peerAddress))) continue;
    const own = [{ id, peerAddress }];
    yield members.some((one) => one.id === id)
      ? { text: `node ${id} has moved to ${peerAddress}`, target: { voters, learners, members: own } }
      : {
          text: `node ${id} joins as a learner`,
          target: { voters, learners: [...learners, id], members: own },
        };
  }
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

function isAnchored(voters: readonly SeenMember[]): boolean {
  return voters.filter(({ isNoticed }) => !isNoticed).length < majority(voters.length);
}
