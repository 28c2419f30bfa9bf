import {
  answersNeeded,
  areSafeCopies,
  canElect,
  canWrite,
  majority,
  votesNeeded,
  zonesOf,
} from '../../../core/quorum.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { Config, NodeId } from '../../../core/types.ts';
import { type Finding, info, problem, warning } from '../../../util/finding.ts';
import { counted, namedNodes } from '../../../util/text.ts';
import type { Liveness } from '../../1-sensors/peers/liveness.ts';
import type { ResolvedOptions } from '../../0-base/options/options.ts';

/** How many voters in force are needed for each decision. The leader counts as one of them. */
export interface QuorumView {
  /** How many voters must have a write on disk. */
  readonly copies: number;
  /** In how many zones these voters must be; 1 if zones do not matter. */
  readonly zones: number;
  /** Whether `copies` is a majority because no number was chosen. It then follows the number of voters. */
  readonly isMajority: boolean;
  /** How many voters elect a leader. */
  readonly votes: number;
  /** How many voters confirm a linearizable read. */
  readonly answers: number;
  /** How many voters, including the leader, may fail while everything still works. Voters that are down now are not subtracted. */
  readonly mayFail: number;
  /** How many voters besides the leader may fail before writes stop. */
  readonly mayFailBesidesLeader: number;
  /** All of this as text for people. If voters are missing now, it says how many more may fail. */
  readonly text: string;
}

/** Which voters work now. */
interface VotersNow {
  readonly isUp: (id: NodeId) => boolean;
  /** Whether a voter that does not count as up is running, and only lacks data. */
  readonly runs?: (id: NodeId) => boolean;
  /** The leader; 0 if there is none. */
  readonly leader: NodeId;
}

/**
 * Returns what these voters need for each decision.
 *
 * @param now if absent, all of them work
 */
export function quorumOf(config: Voters, now?: VotersNow): QuorumView {
  const { voters, zones = 1 } = config;
  const count = voters.length;
  const { copies = majority(count) } = config;
  const votes = votesNeeded(count, copies);
  const answers = answersNeeded(count, copies);
  const spare = spareVoters({ voters, members: config.members, copies, zones }, () => true);
  const mayFailBesidesLeader = Math.max(0, spare.besidesLeader);
  const mayFail = Math.max(0, spare.any);
  const inZones = zones === 1 ? '' : ` in ${zones} zones`;
  const needs =
    `a write needs ${counted(copies, 'copy', 'copies')}${inZones}, an election ${votes} of ${counted(count, 'vote')}, ` +
    `a read ${counted(answers, 'answer')}`;
  const text =
    now === undefined || voters.every(now.isUp)
      ? `${needs}; ${whoMayFail(mayFail, mayFailBesidesLeader, count - votes)}`
      : `${needs}; ${whoIsMissing(config, now)}`;
  const isMajority = config.copies === undefined;
  return { copies, zones, isMajority, votes, answers, mayFail, mayFailBesidesLeader, text };
}

function whoIsMissing(config: Voters, { isUp, leader, runs = () => false }: VotersNow): string {
  const missing = config.voters.filter((id) => !isUp(id));
  const spare = spareVoters(config, isUp, leader || null);
  const without = `without ${namedNodes(missing)}, ${spareText(spare, leader)}`;
  const running = missing.filter(runs);
  if (running.length === 0) return without;
  const repair = `${namedNodes(running)} ${running.length === 1 ? 'runs' : 'run'}, but cannot vote until repaired`;
  // If all missing voters are running, the message must not ask the operator to start them.
  return spare.any < 0 && running.length === missing.length ? repair : `${without}; ${repair}`;
}

/** @param unread how many voters may be missing until reads and elections stop, too */
function whoMayFail(any: number, besidesLeader: number, unread: number): string {
  const whichever =
    any === 0 ? 'no voter may fail' : any === 1 ? 'any one voter may fail' : `any ${any} voters may fail`;
  if (besidesLeader > any) return `${whichever}, or ${besidesLeader} as long as the leader stays up`;
  return unread > any
    ? `${whichever}; reads continue without ${unread} as long as the leader stays up`
    : whichever;
}

/** How many more voters may fail. If negative, at least that many must come back first. */
export interface SpareVoters {
  /** Everything still works if this many fail, even if the leader is among them. */
  readonly any: number;
  /** Writes continue if this many fail and the leader is not among them. */
  readonly besidesLeader: number;
  /** The number of additional zones that need a working voter before writes work. */
  readonly missingZones: number;
}

type Voters = Pick<Config, 'voters' | 'members' | 'copies' | 'zones'> &
  Partial<Pick<Config, 'outgoing' | 'outgoingCopies'>>;

/**
 * Counts how many more voters may fail, in the worst case.
 *
 * @param isUp whether a voter works now
 * @param leader null: any voter may lead
 */
export function spareVoters(
  config: Voters,
  isUp: (id: NodeId) => boolean,
  leader: NodeId | null = null,
): SpareVoters {
  const { voters, copies = majority(voters.length), outgoing = [], outgoingCopies } = config;
  const up = voters.filter(isUp);
  const { spare, spareBesidesLeader, missing } = spareInZones(config, up, leader);
  const any = [up.length - Math.max(copies, votesNeeded(voters.length, copies)), spare - missing];
  const besidesLeader = [up.length - copies, spareBesidesLeader - missing];
  // While the voters are being changed, the old ones must also elect and confirm the leader.
  if (outgoing.length > 0) {
    const old = outgoing.filter(isUp).length;
    any.push(old - votesNeeded(outgoing.length, outgoingCopies));
    besidesLeader.push(old - answersNeeded(outgoing.length, outgoingCopies));
  }
  return { any: Math.min(...any), besidesLeader: Math.min(...besidesLeader), missingZones: missing };
}

/**
 * Whether `next` can replace `config`: writes work, and a leader can be elected. If no leader could be elected before
 * either, it is enough that writes work: only such a change helps a cluster whose writes wait for nodes that are gone.
 */
export function canReplace(config: Voters, next: Voters, isUp: (id: NodeId) => boolean): boolean {
  const { any, besidesLeader } = spareVoters(next, isUp);
  return besidesLeader >= 0 && any >= Math.min(0, spareVoters(config, isUp).any);
}

interface ZoneSpare {
  readonly spare: number;
  readonly spareBesidesLeader: number;
  readonly missing: number;
}

/** Counts how many of the voters that are `up` may fail in the worst case before too few zones are left for a write. */
function spareInZones(
  { zones = 1, members }: Voters,
  up: readonly NodeId[],
  leader: NodeId | null,
): ZoneSpare {
  if (zones === 1) return { spare: Infinity, spareBesidesLeader: Infinity, missing: 0 };
  const found = [...zonesOf(up, members).values()];
  // In the worst case, the smallest zones fail, and this many must fail completely.
  const most = found.length - zones + 1;
  if (most < 1) return { spare: 0, spareBesidesLeader: 0, missing: 1 - most };
  const spareOf = (ids: readonly (readonly NodeId[])[]): number => {
    const sizes = ids.map(({ length }) => length).sort((a, b) => a - b);
    return sizes.slice(0, most).reduce((sum, size) => sum + size, 0) - 1;
  };
  const others = found.filter((ids) => leader === null || !ids.includes(leader));
  return { spare: spareOf(found), spareBesidesLeader: spareOf(others), missing: 0 };
}

/** Describes how many more voters may fail. @param leader 0 if there is none */
export function spareText({ any, besidesLeader, missingZones }: SpareVoters, leader: NodeId): string {
  const others = leader === 0 ? any : besidesLeader;
  if (others < 0) return `${-any} more must come back${missingZones > 0 ? ', in another zone' : ''}`;
  if (any < 0) return `the leader must not fail until ${-any} more ${any === -1 ? 'comes' : 'come'} back`;
  const count = others === 1 ? 'one' : `${others}`;
  if (any === 0)
    return others === 0 ? 'none may fail' : `${count} more may fail as long as the leader stays up`;
  const more = `${any === 1 ? 'one' : any} more may fail`;
  return others > any ? `${more}, or ${count} as long as the leader stays up` : more;
}

const READS_WAIT: Finding = problem(
  'reads',
  'READS_WAIT',
  'reads are also blocked: a new leader must commit an entry before it knows which earlier writes are committed',
);

/** The parts of a node that know its voters. */
export interface CountingNode {
  readonly core: Pick<RaftCore, 'config' | 'leader' | 'quarantined' | 'role' | 'termCommitted'>;
  readonly options: Pick<ResolvedOptions, 'id'>;
  readonly liveness: Pick<Liveness, 'canVote' | 'isLive'>;
}

/** Returns what the voters of a node need, and how many of them work. */
export function quorumNow({ core, liveness, options }: CountingNode): QuorumView {
  return quorumOf(core.config, {
    leader: core.leader,
    isUp: (id) => (id === options.id ? !core.quarantined : liveness.canVote(id)),
    runs: (id) => liveness.isLive(id),
  });
}

/** Explains what decisions need now. */
export function aboutQuorum(node: CountingNode): Finding[] {
  if (node.core.config.voters.length === 0) return [];
  const { text, copies, zones, votes, answers, mayFail } = quorumNow(node);
  const data = { copies, zones, votes, answers, mayFail };
  return [info('members', 'QUORUM', text, { data })];
}

/** Explains what the leader cannot do any more, or could not recover from, because voters are missing. */
export function aboutMissingVoters({ core, liveness }: Omit<CountingNode, 'options'>): Finding[] {
  const { config } = core;
  if (core.role !== 'leader') return [];
  const isUp = (id: NodeId): boolean => liveness.canVote(id);
  const up = config.voters.filter(isUp);
  const missing = config.voters.filter((id) => !isUp(id));
  const { copies, votes, zones } = quorumOf(config);
  if (!canWrite(config, isUp)) {
    const places = zones === 1 ? '' : ` in ${zones} zones`;
    const where =
      zones === 1 ? '' : `, in ${[...zonesOf(up, config.members).keys()].join(', ') || 'no zone'}`;
    const message =
      `writes are blocked: they need ${copies} copies${places}, and only ${namedNodes(up)} can store a copy${where}` +
      adviceFor(config, up);
    const copiesMissing: Finding = problem('writes', 'COPIES_UNREACHABLE', message, { data: { missing } });
    return core.termCommitted ? [copiesMissing] : [copiesMissing, READS_WAIT];
  }
  if (canElect(config, isUp)) return [];
  const message =
    'if this leader stops, no node can be elected: an election ' +
    `needs ${votes} votes, and only ${namedNodes(up)} can vote` +
    adviceFor(config, up);
  return [warning('leader', 'NO_SUCCESSOR', message, { data: { missing } })];
}

/** Returns the command that changes the cluster so that the voters that are `up` suffice, if there is one. */
function adviceFor(config: Config, up: readonly NodeId[]): string {
  if (config.outgoing.length > 0) return '';
  const most = majority(config.voters.length);
  const { copies = most, zones = 1 } = config;
  // With few copies, an election needs many votes; with a majority of copies, it needs the fewest.
  const nextCopies = canWrite(config, (id) => up.includes(id)) ? most : Math.min(copies, up.length);
  const nextZones = Math.min(zones, Math.max(1, zonesOf(up, config.members).size));
  const next = { ...config, copies: nextCopies, zones: nextZones };
  if (!areSafeCopies(config.voters.length, nextCopies) || !canReplace(config, next, (id) => up.includes(id)))
    return '';
  const options = [
    ...(nextCopies === copies ? [] : [`--copies ${nextCopies === most ? 'majority' : nextCopies}`]),
    ...(nextZones === zones ? [] : [`--zones ${nextZones}`]),
  ];
  return options.length === 0
    ? ''
    : `. To continue without the others: cordwood member set ${options.join(' ')}`;
}
