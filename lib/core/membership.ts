/**
 * Membership by joint consensus (dissertation 4.3). Any change is possible, and it takes effect when it is appended
 * (4.1).
 */
import { areSafeCopies, isMember, isVoter, zonesOf } from './quorum.ts';
import { maybeConfirmReads } from './reads.ts';
import { appendOwn, sendHeartbeat } from './replication.ts';
import { leaveOffice } from './elections/transfer.ts';
import type { CoreState } from './state.ts';
import {
  type Amendment,
  EntryKind,
  type Config,
  type Decision,
  type Index,
  type Member,
  type NodeId,
} from './types.ts';

export interface ConfigTarget {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly members: readonly Member[];
  /** How many copies a write needs. Absent: no change. */
  readonly copies?: number | 'majority' | undefined;
  /** In how many zones the copies must be. Absent: no change. */
  readonly zones?: number | undefined;
}

export type ConfigRefusal =
  | 'notLeader'
  | 'changePending'
  | 'termNotCommitted'
  | 'indexMismatch'
  | 'noVoters'
  /** No write could be committed, or no leader elected after a fault. */
  | 'unsafeCopies';

/**
 * Starts a change to `target`. `expectedIndex` is the index of the configuration that the caller has seen, so that two
 * operators do not overwrite each other's change.
 */
export function proposeConfig(
  s: CoreState,
  target: ConfigTarget,
  expectedIndex: Index,
): Index | ConfigRefusal {
  if (s.role !== 'leader') return 'notLeader';
  if (target.voters.length === 0) return 'noVoters';
  if (s.configs.currentIndex !== expectedIndex) return 'indexMismatch';
  if (s.config.outgoing.length > 0) return 'changePending';
  const old = s.config;
  // Ongaro's correction of 2015: a leader that has not committed an entry of its own term may have an outdated
  // configuration, which an uncommitted one of another leader has already replaced elsewhere. This does not matter if
  // only the numbers of copies and zones change, because both changes are joint and need a quorum of the same voters.
  // Such a change must be possible here: if this leader reaches too few voters for a write, it can commit nothing in
  // its term until it lowers those numbers.
  const isTermCommitted = s.commitIndex >= s.termStartIndex;
  if (isTermCommitted || !hasMembersOf(old, target)) {
    if (s.configs.currentIndex > s.commitIndex) return 'changePending';
    if (!isTermCommitted) return 'termNotCommitted';
  }
  // Remove duplicates: a voter named twice would count as two, and a majority with it need not overlap with another
  // majority.
  const voters = [...new Set(target.voters)];
  const others = [...new Set(target.learners)].filter((id) => !voters.includes(id));
  const learnersNext = others.filter((id) => old.voters.includes(id));
  const members = new Map<NodeId, Member>();
  for (const m of [...old.members, ...target.members]) members.set(m.id, m);
  const copies = target.copies === 'majority' ? undefined : (target.copies ?? old.copies);
  const zones = target.zones ?? old.zones ?? 1;
  const isPossible = zones === 1 || zonesOf(voters, [...members.values()]).size >= zones;
  if (!areSafeCopies(voters.length, copies) || !isPossible) return 'unsafeCopies';
  const joint: Config = {
    voters,
    outgoing: [...old.voters],
    // A node is never voter and learner at once: a demoted voter becomes a learner when the joint phase ends.
    learners: others.filter((id) => !old.voters.includes(id)),
    learnersNext,
    members: [...members.values()],
    ...lasting(old.retired ?? [], old),
    ...writeRule(copies, zones),
    ...(old.copies === undefined ? {} : { outgoingCopies: old.copies }),
  };
  return appendOwn(s, EntryKind.config, joint, configBytes(s, joint));
}

function hasMembersOf({ voters, learners }: Config, target: ConfigTarget): boolean {
  return (
    voters.length === target.voters.length &&
    voters.every((id) => target.voters.includes(id)) &&
    learners.length === target.learners.length &&
    learners.every((id) => target.learners.includes(id))
  );
}

/**
 * Replaces the features of the configuration. The members stay the same, so the change takes one entry. The caller must make
 * sure that all members support them.
 */
export function proposeFeatures(s: CoreState, features: readonly string[]): Index | ConfigRefusal {
  return proposeSettings(s, { features });
}

/** Replaces the decisions of services. The members stay the same, and all of them must have that feature. */
export function proposeDecisions(s: CoreState, decisions: readonly Decision[]): Index | ConfigRefusal {
  return proposeSettings(s, { decisions });
}

/** @internal Only closes an amendment that is still open in a stored log. */
export function proposeAmendment(s: CoreState, amendment: Amendment): Index | ConfigRefusal {
  return proposeSettings(s, { amendment });
}

/** Changes settings of the configuration, but not its members. */
function proposeSettings(
  s: CoreState,
  settings: Pick<Config, 'features' | 'decisions' | 'amendment'>,
): Index | ConfigRefusal {
  if (s.role !== 'leader') return 'notLeader';
  // Otherwise the next leader might add a node that lacks the features activated here.
  if (s.configs.currentIndex > s.commitIndex || s.config.outgoing.length > 0) return 'changePending';
  // A leader that begins the log need not wait: no change that an earlier leader began can have taken effect.
  if (s.commitIndex < s.termStartIndex && s.termStartIndex > 1) return 'termNotCommitted';
  const { amendment: _, ...inherited } = s.config;
  const config = { ...inherited, ...settings };
  return appendOwn(s, EntryKind.config, config, configBytes(s, config));
}

/** The fields of a configuration that outlast changes of the members. */
function lasting(
  retired: readonly NodeId[],
  { features, decisions }: Config,
): Pick<Config, 'retired' | 'features' | 'decisions'> {
  return {
    ...(retired.length === 0 ? {} : { retired }),
    ...(features === undefined ? {} : { features }),
    ...(decisions === undefined ? {} : { decisions }),
  };
}

function writeRule(copies?: number, zones = 1): Pick<Config, 'copies' | 'zones'> {
  return { ...(copies === undefined ? {} : { copies }), ...(zones === 1 ? {} : { zones }) };
}

/** Called on the leader when the newest configuration has been committed. */
export function configCommitted(s: CoreState): void {
  const { config } = s;
  if (config.outgoing.length > 0) {
    leaveJoint(s, config);
    return;
  }
  for (const [id, pr] of s.progress) {
    if (isMember(config, id)) continue;
    // Tell the removed node that its removal is committed. Until it hears that, it must be ready to campaign.
    sendHeartbeat(s, pr);
    s.progress.delete(id);
  }
  if (!isVoter(config, s.id)) leaveOffice(s);
}

/** Finishes a joint configuration once it is committed. Any leader does this, including a later one. */
function leaveJoint(s: CoreState, joint: Config): void {
  const learners = [...joint.learners, ...joint.learnersNext];
  const kept = new Set<NodeId>([...joint.voters, ...learners]);
  // Retire ids only now: there is no way back from a committed joint configuration, so these removals are final.
  const gone = joint.members.filter((m) => !kept.has(m.id)).map((m) => m.id);
  const retired = [...new Set([...(joint.retired ?? []), ...gone])];
  const next: Config = {
    voters: joint.voters,
    outgoing: [],
    learners,
    learnersNext: [],
    members: joint.members.filter((m) => kept.has(m.id)),
    ...lasting(retired, joint),
    ...writeRule(joint.copies, joint.zones),
  };
  appendOwn(s, EntryKind.config, next, configBytes(s, next));
  // A round of reads may have waited only for the half that is gone; the remaining members have acknowledged it
  // already.
  maybeConfirmReads(s);
}

/** Estimates the size of a configuration's record, well enough for flow control. The driver knows the true size. */
function configBytes(s: CoreState, config: Config): number {
  const decisions = (config.decisions ?? []).reduce((sum, { what }) => sum + what.length + 16, 0);
  const amendment = config.amendment?.outcome?.length ?? 0;
  return s.options.emptyEntryBytes + 64 * (config.members.length + 1) + decisions + amendment;
}
