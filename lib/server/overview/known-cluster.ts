import type { NodeSummary } from '../../../protocol/peer/peer-summary.ts';
import type { Config, NodeId } from '../../core/types.ts';
import type { NodeStatus } from '../../node/status/status.ts';
import type { MembersView } from '../../node/members/members-view.ts';
import { spareVoters, type SpareVoters } from '../../node/members/spare-voters.ts';
import type { NodeOverview } from '../../node/overview/node-overview.ts';

/** A member of the cluster, as known to the answering node. */
export interface KnownMember {
  readonly id: NodeId;
  readonly peerAddress: string;
  readonly clientAddress: string | null;
  readonly isVoter: boolean;
  readonly zone: string | null;
  /** The member's latest summary of itself; null if there is none yet. */
  readonly summary: NodeSummary | null;
  /** Whether the summary is current. Otherwise it dates from before all nodes lost contact with the member. */
  readonly isCurrent: boolean;
  /** Whether the answering node receives messages from it. */
  readonly isReached: boolean;
  readonly reachedBy: readonly NodeId[];
  readonly heardMs: number | null;
  /** Number of committed entries that the member has not applied or does not even have; null if it is not known. */
  readonly behind: number | null;
}

/** Everything that the answering node knows about its cluster. */
export interface KnownCluster {
  readonly own: NodeSummary;
  readonly members: readonly KnownMember[];
  readonly view: MembersView;
  /**
   * The leader that the answering node follows or, if it knows of none, the one that another node follows; 0 if there
   * is none.
   */
  readonly leader: NodeId;
  readonly spare: SpareVoters;
}

/** Collects the information that a node has, without asking the others. */
export function knownCluster(overview: NodeOverview, status: NodeStatus): KnownCluster {
  const own = overview.own();
  const view = overview.members();
  const others = view.members
    .filter(({ id }) => id !== own.id)
    .map(({ id, live }) => ({ id, live, ...overview.of(id) }));
  /** The connections of each node that at least one node reaches. */
  const connections = new Map<NodeId, readonly NodeId[]>([[own.id, own.connected]]);
  // The nodes that this one reaches report which nodes they reach, and so on. So if two nodes cannot reach each other,
  // a third one provides the connection. A node of an earlier version reports nothing.
  for (let size = 0; size < connections.size;) {
    size = connections.size;
    for (const { id, summary } of others)
      if (!connections.has(id) && [...connections.values()].some((ids) => ids.includes(id)))
        connections.set(id, summary?.connected ?? []);
  }
  const areConnected = (a: NodeId, b: NodeId): boolean =>
    connections.get(a)?.includes(b) === true || connections.get(b)?.includes(a) === true;
  const members = view.members.map((member): KnownMember => {
    const { id, peerAddress, clientAddress, zone } = member;
    const other = others.find((each) => each.id === id);
    const reachedBy = [...connections.keys()].filter((by) => by !== id && areConnected(by, id));
    return {
      id,
      peerAddress,
      clientAddress: clientAddress || other?.summary?.clientAddress || null,
      isVoter: member.kind === 'voter',
      zone,
      summary: other === undefined ? own : other.summary,
      isCurrent: connections.has(id),
      isReached: other === undefined || (other.live && own.connected.includes(id)),
      reachedBy: reachedBy.sort((a, b) => a - b),
      heardMs: other === undefined ? 0 : other.heardMs,
      behind: other === undefined ? status.commitIndex - status.appliedIndex : other.behind,
    };
  });
  const leader = leaderOf(own, members);
  return { own, members, view, leader, spare: spareOf(status.config, members, leader) };
}

/** A node that is in quarantine or isolated may not know the leader that the others follow. */
function leaderOf(own: NodeSummary, members: readonly KnownMember[]): NodeId {
  if (own.leader !== 0) return own.leader;
  const current = members.flatMap(({ summary, isCurrent }) =>
    summary !== null && isCurrent ? [summary] : [],
  );
  const term = Math.max(...current.map((summary) => summary.term));
  return current.find((summary) => summary.term === term && summary.leader !== 0)?.leader ?? 0;
}

function spareOf(config: Config, members: readonly KnownMember[], leader: NodeId): SpareVoters {
  const isUp = (id: NodeId): boolean => {
    const member = members.find((each) => each.id === id);
    if (member === undefined || (member.summary?.quarantine ?? '') !== '') return false;
    return member.isReached || member.reachedBy.length > 0;
  };
  return spareVoters(config, isUp, leader || null);
}
