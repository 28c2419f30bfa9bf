import { areSafeCopies, canElect, canWrite, majority, zonesOf } from '../../core/quorum.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Config, NodeId } from '../../core/types.ts';
import { namedNodes } from './node-ids.ts';
import { quorumOf } from './quorum-view.ts';
import { canReplace } from './spare-voters.ts';
import type { Finding } from '../../util/finding.ts';
import type { Liveness } from '../peers/liveness.ts';

const READS_WAIT: Finding = {
  topic: 'reads',
  code: 'READS_WAIT',
  severity: 'problem',
  message: 'reads wait, too: a new leader learns with its first write what was written before',
};

/** The parts of a node that know its voters. */
export interface CountingNode {
  readonly core: Pick<RaftCore, 'config' | 'leader' | 'role' | 'termCommitted'>;
  readonly liveness: Pick<Liveness, 'canVote'>;
}

/** Explains what decisions need now. */
export function aboutQuorum({ core, liveness }: CountingNode): Finding[] {
  const { config, leader } = core;
  if (config.voters.length === 0) return [];
  const now = { leader, isUp: (id: NodeId): boolean => liveness.canVote(id) };
  const { text, copies, zones, votes, answers, mayFail } = quorumOf(config, now);
  const data = { copies, zones, votes, answers, mayFail };
  return [{ topic: 'members', code: 'QUORUM', severity: 'info', message: text, data }];
}

/** Explains what the leader cannot do any more, or could not recover from, because voters are missing. */
export function aboutMissingVoters({ core, liveness }: CountingNode): Finding[] {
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
      `writes wait: they need ${copies} copies${places}, and only ${namedNodes(up)} can make one${where}` +
      adviceFor(config, up);
    const copiesMissing: Finding = {
      topic: 'writes',
      code: 'COPIES_UNREACHABLE',
      severity: 'problem',
      message,
      data: { missing },
    };
    return core.termCommitted ? [copiesMissing] : [copiesMissing, READS_WAIT];
  }
  if (canElect(config, isUp)) return [];
  const message =
    `if this leader stops, no node can be elected: that takes ${votes} votes, and only ${namedNodes(up)} can vote` +
    adviceFor(config, up);
  return [{ topic: 'leader', code: 'NO_SUCCESSOR', severity: 'warning', message, data: { missing } }];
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
