import type { Newcomer } from '../../../protocol/peer/introduction.ts';
import { isVoter } from '../../core/quorum.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Config, Index, NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import type { ResolvedOptions } from '../options/options.ts';
import type { Liveness } from '../peers/liveness.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';
import { quorumOf, type QuorumView } from './quorum-view.ts';

export interface MemberView {
  readonly id: NodeId;
  readonly kind: 'voter' | 'learner';
  readonly peerAddress: string;
  /** The address that the member has announced; null if this node does not know it yet. */
  readonly clientAddress: string | null;
  /** Identifies the member's data directory; null if the configuration does not name it. */
  readonly incarnation: string | null;
  /** The zone, whose members may all fail together; null if it is not known. */
  readonly zone: string | null;
  readonly leader: boolean;
  /** Whether the member answers, as seen by the node that was asked. */
  readonly live: boolean;
  /** Highest index that is durable on the member. For other members than itself, only the leader knows it. */
  readonly match: Index | null;
  /** Features that the member supports; null if this node does not know them yet. */
  readonly features: readonly string[] | null;
}

/** The configuration in force on the node that was asked. */
export interface MembersView {
  readonly clusterId: string;
  readonly leader: NodeId | null;
  /** Index of this configuration, for `expectedConfigIndex`. */
  readonly configIndex: Index;
  /** Whether a change is in progress. */
  readonly changing: boolean;
  readonly members: readonly MemberView[];
  /** Nodes that wait to be added. */
  readonly waiting: readonly { readonly id: NodeId; readonly peerAddress: string }[];
  /** Ids of former members. */
  readonly retired: readonly NodeId[];
  /** Features that are active for good: only nodes that support them can be members. */
  readonly features: readonly string[];
  /** How many voters a write, an election and a read need. */
  readonly quorum: QuorumView;
}

interface MembersViewParts {
  readonly core: RaftCore;
  readonly options: Pick<ResolvedOptions, 'id' | 'clientAddress' | 'features'>;
  readonly transport: Transport;
  readonly liveness: Liveness;
  readonly loop: TurnLoop;
  readonly registry: Pick<PeerRegistry, 'factsOf'>;
}

/** Returns the members, as this node knows them. The leader's information is the most current. */
export function membersOf(
  { core, options, transport, liveness, loop, registry }: MembersViewParts,
  clusterId: string,
  waiting: readonly Newcomer[],
): MembersView {
  loop.pollLog();
  const { config } = core;
  return {
    clusterId,
    leader: core.leader === 0 ? null : core.leader,
    configIndex: core.configIndex,
    /** If the configuration is joint or not committed, a change is in progress. */
    changing: config.outgoing.length > 0 || core.configIndex > core.commitIndex,
    members: config.members.map(({ id, peerAddress, incarnation, zone }): MemberView => {
      const own = id === options.id;
      return {
        id,
        kind: isVoter(config, id) ? 'voter' : 'learner',
        peerAddress,
        clientAddress: own ? options.clientAddress || null : (transport.clientAddress(id) ?? null),
        incarnation: incarnation ?? null,
        zone: zone ?? null,
        leader: id === core.leader,
        live: liveness.isLive(id),
        features: own ? options.features : (registry.factsOf(id)?.features ?? null),
        match: own ? core.durableIndex : (core.progressOf(id)?.match ?? null),
      };
    }),
    waiting: waiting.map(({ id, peerAddress }) => ({ id, peerAddress })),
    retired: config.retired ?? [],
    features: config.features ?? [],
    quorum: quorumOf(config, { leader: core.leader, isUp: (id) => liveness.canVote(id) }),
  };
}

/**
 * Returns a configuration for people and programs. It leaves out the decisions about merged data, which mean nothing to
 * them.
 */
export function shownConfig(config: Config): Config {
  if (config.decisions === undefined) return config;
  const { decisions: _, ...shown } = config;
  return shown;
}
