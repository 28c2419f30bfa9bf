import type { NodeEvent } from '../../../protocol/peer/peer-summary.ts';
import type { NodeId } from '../../core/types.ts';
import { spareText } from '../../node/members/spare-voters.ts';
import type { MergedStatus } from '../../node/merged/merged-status.ts';
import type { NodeOverview } from '../../node/overview/node-overview.ts';
import type { Recorder } from '../../node/overview/recorder.ts';
import type { NodeStatus } from '../../node/status/status.ts';
import { knownCluster, type KnownCluster, type KnownMember } from './known-cluster.ts';
import type { OverviewFindings } from './overview-findings.ts';
import type {
  Overview,
  OverviewClients,
  OverviewEvent,
  OverviewFinding,
  OverviewHealth,
  OverviewNode,
  OverviewSpare,
} from './overview.ts';

/** The overview contains the newest events, the history contains all. */
const MOST_EVENTS = 50;

/** The data from which an overview is made. */
export interface OverviewSources {
  readonly status: NodeStatus;
  readonly overview: NodeOverview;
  readonly findings: OverviewFindings;
  readonly clients: OverviewClients;
  readonly merged: MergedStatus | null;
  /** Milliseconds since 1970. */
  readonly time: number;
}

/** Creates the overview from the information that the answering node has. Also returns all events, newest first. */
export function makeOverview(sources: OverviewSources): [Overview, events: readonly OverviewEvent[]] {
  const { status, overview, clients, time } = sources;
  const cluster = knownCluster(overview, status);
  const events = overviewEvents(overview.events.list(), cluster);
  const findings = sources.findings.list(cluster, events, time);
  const { changing, clusterId, configIndex } = cluster.view;
  const made = {
    node: status.id,
    time,
    cluster: {
      id: clusterId,
      name: overview.clusterName,
      leader: cluster.leader || null,
      term: status.term,
      configIndex,
      changing,
    },
    health: overviewHealth(cluster, findings),
    findings,
    nodes: overviewNodes(cluster, overview.recorder),
    quorum: cluster.view.quorum,
    mayFail: overviewSpare(cluster),
    ...mergedOf(sources.merged),
    events: events.slice(0, MOST_EVENTS),
    clients,
  };
  return [made, events];
}

function mergedOf(merged: MergedStatus | null): Pick<Overview, 'merged'> {
  if (merged === null || merged.names === 0) return {};
  const { names, memoryBytes, refusal, peers } = merged;
  const apart = peers.filter(({ standing }) => standing !== 'equal').map(({ id }) => id);
  return { merged: { names, bytes: memoryBytes, canWrite: refusal === null, apart } };
}

/** If several nodes report events with the same text within this time, they count as one event. */
const SAME_MS = 10_000;

/** Returns the events that all nodes have reported, newest first. */
function overviewEvents(own: readonly NodeEvent[], cluster: KnownCluster): OverviewEvent[] {
  const of = (node: NodeId, events: readonly NodeEvent[]): OverviewEvent[] =>
    events.map(({ time, ...event }) => ({ time, node, ...event }));
  const others = cluster.members.flatMap(({ id, summary }) =>
    id === cluster.own.id ? [] : of(id, summary?.events ?? []),
  );
  const seen = new Map<string, number>();
  return [...of(cluster.own.id, own), ...others]
    .sort((a, b) => a.time - b.time)
    .filter(({ text, time }) => {
      const first = seen.get(text);
      if (first !== undefined && time - first < SAME_MS) return false;
      seen.set(text, time);
      return true;
    })
    .reverse();
}

/** Describes in one sentence whether the cluster works. @param findings worst first */
function overviewHealth(cluster: KnownCluster, findings: readonly OverviewFinding[]): OverviewHealth {
  const { leader, members } = cluster;
  const isLeaderReached = members.some(({ id, isCurrent }) => id === leader && isCurrent);
  const isReadWaiting = findings.some(({ code, node }) => code === 'READS_WAIT' && node === leader);
  const canRead = leader !== 0 && isLeaderReached && !isReadWaiting;
  const canWrite =
    canRead &&
    cluster.spare.besidesLeader >= 0 &&
    !findings.some(({ code }) => code === 'MEMORY_FULL') &&
    !findings.some(({ code, level, node }) => code === 'DISK_LOW' && level === 'problem' && node === leader);
  const worst = findings.find(({ level }) => level !== 'info');
  const level = !canWrite || worst?.level === 'problem' ? 'problem' : worst === undefined ? 'ok' : 'warning';
  const since = findings.filter((finding) => finding.level === worst?.level && finding.since !== null);
  return {
    level,
    sentence: sentenceFor(cluster, canRead, canWrite, worst),
    canWrite,
    canRead,
    since: since.length === 0 ? null : Math.min(...since.map((finding) => finding.since!)),
  };
}

function sentenceFor(
  { leader, members, own }: KnownCluster,
  canRead: boolean,
  canWrite: boolean,
  worst: OverviewFinding | undefined,
): string {
  const works = canWrite
    ? 'Reads and writes work'
    : canRead
      ? 'Reads work, and writes do not'
      : 'Neither reads nor writes work';
  if (worst === undefined) {
    const all = members.length === 1 ? '' : `, and all ${members.length} nodes are healthy`;
    return leader === 0 ? `${works}.` : `${works}: node ${leader} leads${all}.`;
  }
  const whose = worst.node === own.id ? '' : `node ${worst.node} says: `;
  return `${works}${canWrite ? ', but ' : ': '}${whose}${worst.message}.`;
}

/** Describes how many more voters may fail. */
function overviewSpare({ spare, leader }: KnownCluster): OverviewSpare {
  const besidesLeader = leader === 0 ? spare.any : spare.besidesLeader;
  return {
    voters: Math.max(0, spare.any),
    besidesLeader: Math.max(0, besidesLeader),
    text: spareText(spare, leader),
  };
}

/** Describes each member, including how far it is behind. */
function overviewNodes(cluster: KnownCluster, recorder: Recorder): OverviewNode[] {
  return cluster.members.map((member): OverviewNode => {
    const { id, isCurrent, summary } = member;
    // Without a leader, this node does not know which entries have been committed since a node was lost.
    const behindEntries = isCurrent || cluster.leader !== 0 ? member.behind : null;
    return {
      id,
      address: member.peerAddress,
      clientAddress: member.clientAddress,
      role: roleOf(member, cluster.leader),
      voter: member.isVoter,
      zone: member.zone,
      reachable: member.isReached,
      reachedBy: member.reachedBy,
      heardMs: member.heardMs,
      behindEntries,
      behindMs:
        behindEntries === null || summary === null
          ? null
          : behindEntries === 0
            ? 0
            : recorder.committedForMs(summary.appliedIndex + 1),
      diskFreeBytes: summary?.diskFreeBytes || null,
      diskUsedBytes: summary?.diskUsedBytes ?? null,
      syncMs: isCurrent && summary !== null && summary.syncUs > 0 ? summary.syncUs / 1000 : null,
      version: summary?.version ?? null,
      certificateUntil: summary?.certificateUntil || null,
      startedAt: summary?.startedAt ?? null,
      quarantine: summary?.quarantine || null,
    };
  });
}

/** The former role of a lost node says nothing about its current one. */
function roleOf({ id, isCurrent, summary }: KnownMember, leader: number): OverviewNode['role'] {
  if (isCurrent && summary !== null) return summary.role;
  return id === leader ? 'leader' : null;
}
