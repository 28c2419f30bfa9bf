import type { NodeEvent, NodeSummary, SummaryFinding } from '../../../protocol/peer/peer-summary.ts';
import type { NodeId } from '../../core/types.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import { spareText, spareVoters, type SpareVoters } from '../../node/4-serve-requests/members/quorum-view.ts';
import type { ServiceStatus } from '../../node/4-serve-requests/services/node-service.ts';
import type { MembersView, MemberView, NodeStatus } from '../../node/8-api/status/status.ts';
import type { Telemetry } from '../../node/8-api/telemetry/telemetry.ts';
import { adviceFor, type LocalFaults } from '../../node/8-api/status/finding-advice.ts';
import { namedNodes } from '../../util/text.ts';
import type {
  Overview,
  OverviewClients,
  OverviewEvent,
  OverviewFinding,
  OverviewHealth,
  OverviewNode,
} from './overview.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** The overview contains the newest events, the history contains all. */
const MOST_EVENTS = 50;

/**
 * Creates the overview from the information that the answering node has. Also returns all events, newest first.
 */
export function makeOverview(
  node: Requests,
  telemetry: Telemetry,
  known: OverviewFindings,
  clients: OverviewClients,
): [Overview, events: readonly OverviewEvent[]] {
  const time = Date.now();
  const cluster = knownCluster(telemetry, node.status());
  const { leader, own, spare } = cluster;
  const { changing, clusterId: id, clusterIdentity: identity, configIndex, quorum } = cluster.view;
  const events = overviewEvents(telemetry.events.list(), cluster);
  const findings = known.list(cluster, events, time);
  const overview = {
    node: own.id,
    time,
    cluster: {
      id,
      ...(identity !== undefined && { identity }),
      name: telemetry.clusterName,
      leader: leader || null,
      term: own.term,
      configIndex,
      changing,
    },
    health: overviewHealth(cluster, findings),
    findings,
    nodes: cluster.members.map((member) => overviewNode(member, leader, telemetry)),
    quorum,
    mayFail: {
      voters: Math.max(0, spare.any),
      besidesLeader: Math.max(0, leader === 0 ? spare.any : spare.besidesLeader),
      text: spareText(spare, leader),
    },
    ...mergedOf(node[INTERNALS].serviceStatus('merged')),
    ...backupOf(cluster),
    events: events.slice(0, MOST_EVENTS),
    clients,
  };
  return [overview, events];
}

const BACKUP_STATES: Readonly<Record<string, NonNullable<Overview['backup']>['state']>> = {
  BACKUP_CURRENT: 'current',
  BACKUP_FAILING: 'failing',
  BACKUP_BEHIND: 'behind',
};

function backupOf({ leader, others, own }: KnownCluster): Pick<Overview, 'backup'> {
  const { findings = [] } = [own, ...others].find(({ id }) => id === leader) ?? {};
  const finding = findings.find(({ code }) => Object.hasOwn(BACKUP_STATES, code));
  return finding === undefined
    ? {}
    : { backup: { state: BACKUP_STATES[finding.code]!, text: finding.message } };
}

function mergedOf(merged: ServiceStatus | null): Pick<Overview, 'merged'> {
  if (merged === null) return {};
  const { names, memoryBytes, refusal, peers } = merged;
  // A node that is still fetching the first changes has no names yet, and must say that it lacks something.
  if (names === 0 && !peers.some(({ standing }) => standing === 'differs')) return {};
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
  const cutOff = canRead || worst?.node !== own.id ? null : cutOffSentence(own, worst.code);
  if (cutOff !== null) return cutOff;
  const works = canWrite
    ? 'Reads and writes work'
    : canRead
      ? 'Reads work, but writes do not'
      : 'Neither reads nor writes work on this node';
  if (worst === undefined) {
    const all = members.length === 1 ? '' : `, and all ${members.length} nodes are healthy`;
    return leader === 0 ? `${works}.` : `${works}: node ${leader} leads${all}.`;
  }
  const whose = worst.node === own.id ? '' : `node ${worst.node} says: `;
  // Screen readers read the sentence out whenever it changes, and a backlog changes every second.
  const message = worst.message.replace(/: \d+ jobs? waiting, the oldest for \d+ \w+/, '');
  return `${works}${canWrite ? ', but ' : ': '}${whose}${message}.`;
}

/** A node cannot tell whether the nodes that it does not reach are down or are serving, so it speaks only for itself. */
function cutOffSentence({ id, findings }: NodeSummary, code: string): string | null {
  const data = findings.find((finding) => finding.code === code)?.data;
  const from = (whom: string): string =>
    `This node (node ${id}) is cut off from ${whom}, so it cannot serve reads or writes.`;
  const mayServe = ' The rest of the cluster may still be serving.';
  if (data === undefined) return null;
  if (code === 'LEADER_UNREACHABLE')
    return from(`the last leader, node ${data['leader'] as NodeId}`) + mayServe;
  if (code !== 'QUORUM_UNREACHABLE') return null;
  const { missing, needed } = data as { missing: readonly NodeId[]; needed: number };
  return from(namedNodes(missing)) + (missing.length >= needed ? mayServe : '');
}

function overviewNode(member: KnownMember, leader: NodeId, telemetry: Telemetry): OverviewNode {
  const { id, isCurrent, summary } = member;
  // The role and the disk of a lost node are no longer what it last said.
  const current = isCurrent ? summary : null;
  // Without a leader, this node does not know which entries have been committed since a node was lost.
  const behind = isCurrent || leader !== 0 ? member.behind : null;
  return {
    id,
    address: member.peerAddress,
    clientAddress: member.clientAddress,
    role: current?.role ?? (id === leader ? 'leader' : null),
    voter: member.kind === 'voter',
    zone: member.zone,
    reachable: member.isReached,
    reachedBy: member.reachedBy,
    heardMs: member.heardMs,
    behindEntries: behind,
    behindMs:
      behind === null || behind === 0 ? behind : telemetry.recorder.committedForMs(summary!.appliedIndex + 1),
    ...(current?.backlogMs !== undefined && { backlogMs: current.backlogMs }),
    diskFreeBytes: summary?.diskFreeBytes || null,
    diskUsedBytes: summary?.diskUsedBytes ?? null,
    ...(summary?.pagedBytes !== undefined && {
      paging: {
        pagedBytes: summary.pagedBytes,
        cacheBytes: summary.cacheBytes!,
        cacheMisses: summary.cacheMisses!,
      },
    }),
    syncMs: (current?.syncUs ?? 0) / 1000 || null,
    version: summary?.version ?? null,
    certificateUntil: summary?.certificateUntil || null,
    startedAt: summary?.startedAt ?? null,
    quarantine: summary?.quarantine || null,
  };
}

/** A member of the cluster, as known to the answering node. */
interface KnownMember extends MemberView {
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
interface KnownCluster {
  readonly own: NodeSummary;
  /** The summaries of the other nodes, as far as they are current. */
  readonly others: readonly NodeSummary[];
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
function knownCluster(telemetry: Telemetry, status: NodeStatus): KnownCluster {
  const own = telemetry.own();
  const view = telemetry.members();
  const { summaries } = telemetry;
  /** The connections of each node that at least one node reaches. */
  const connections = new Map<NodeId, readonly NodeId[]>([[own.id, own.connected]]);
  // The nodes that this one reaches report which nodes they reach, and so on. So if two nodes cannot reach each other,
  // a third one provides the connection.
  for (let size = 0; size < connections.size;) {
    size = connections.size;
    for (const { id } of view.members)
      if (!connections.has(id) && [...connections.values()].some((ids) => ids.includes(id)))
        connections.set(id, summaries.of(id)?.summary.connected ?? []);
  }
  const areConnected = (a: NodeId, b: NodeId): boolean =>
    connections.get(a)?.includes(b) === true || connections.get(b)?.includes(a) === true;
  const members = view.members.map((member): KnownMember => {
    const { id } = member;
    const isOwn = id === own.id;
    const summary = isOwn ? own : (summaries.of(id)?.summary ?? null);
    return {
      ...member,
      clientAddress: member.clientAddress || summary?.clientAddress || null,
      summary,
      isCurrent: connections.has(id),
      isReached: isOwn || (member.live && own.connected.includes(id)),
      reachedBy: [...connections.keys()]
        .filter((by) => by !== id && areConnected(by, id))
        .sort((a, b) => a - b),
      heardMs: isOwn ? 0 : telemetry.silenceMsOf(id),
      behind: isOwn ? status.commitIndex - status.appliedIndex : summaries.behindOf(id),
    };
  });
  const current = members.flatMap(({ summary, isCurrent }) =>
    summary !== null && isCurrent ? [summary] : [],
  );
  const term = Math.max(...current.map((summary) => summary.term));
  // A node that is in quarantine or isolated may not know the leader that the others follow.
  const leader = own.leader || (current.find((one) => one.term === term && one.leader !== 0)?.leader ?? 0);
  const up = members.filter((one) => !one.summary?.quarantine && (one.isReached || one.reachedBy.length > 0));
  const spare = spareVoters(status.config, (id) => up.some((one) => one.id === id), leader || null);
  return { own, others: current.filter((one) => one !== own), members, view, leader, spare };
}

/** The variable in which `cordwood local up` tells its nodes its own directory. */
const LOCAL_DATA = 'CORDWOOD_SUPERVISED_FROM';
/** The variable that holds the current `LocalFaults` of such a cluster, as JSON. */
const LOCAL_FAULTS = 'CORDWOOD_SUPERVISED_FAULTS';

const ORDER = { problem: 0, warning: 1, info: 2 } as const;
/** The topics of findings about the whole cluster, for which the report of one node is enough. */
const SHARED = ['leader', 'members'];

/** The kinds of events that can mark the beginning of a finding. */
const BEGINNINGS: Readonly<Record<string, OverviewEvent['kind']>> = {
  PEER_DOWN: 'connection',
  LEADER_UNREACHABLE: 'leader',
  QUORUM_UNREACHABLE: 'leader',
  ELECTING: 'leader',
  QUARANTINED: 'node',
  DISK_LOW: 'node',
  DISK_FULL: 'node',
};

interface Reported extends SummaryFinding {
  readonly node: NodeId;
}

/** Remembers since when each finding has existed, as long as somebody looks at the overview. */
export class OverviewFindings {
  readonly #sinceMs = new Map<string, number | null>();
  #lookedMs = -Infinity;

  /**
   * Returns the problems of all nodes, worst first. If several nodes report the same finding, it is listed once.
   *
   * @param events newest first
   * @param time the current time, in milliseconds since 1970
   */
  list(cluster: KnownCluster, events: readonly OverviewEvent[], time: number): OverviewFinding[] {
    const found = new Map<string, Reported>();
    for (const finding of reported(cluster)) {
      const key = keyOf(finding);
      const known = found.get(key);
      if (known === undefined || ORDER[finding.severity] < ORDER[known.severity]) found.set(key, finding);
    }
    // A finding that did not exist a moment ago is new. At the first call, its beginning is unknown.
    const isWatched = time - this.#lookedMs < WATCHED_MS;
    this.#lookedMs = time;
    for (const key of this.#sinceMs.keys()) if (!found.has(key) || !isWatched) this.#sinceMs.delete(key);
    const addresses = cluster.members
      .map(({ clientAddress }) => clientAddress ?? '')
      .filter((one) => one !== '');
    const localData = process.env[LOCAL_DATA];
    const faults = process.env[LOCAL_FAULTS];
    const localFaults = faults === undefined ? undefined : (JSON.parse(faults) as LocalFaults);
    return [...found]
      .map(([key, finding]): OverviewFinding => {
        const { code, message, node, peer, severity } = finding;
        if (!this.#sinceMs.has(key))
          this.#sinceMs.set(key, begunAt(finding, events) ?? (isWatched ? time : null));
        const about = peer ?? node;
        return {
          level: severity,
          code,
          node,
          ...(peer === undefined ? {} : { about: peer }),
          message,
          since: this.#sinceMs.get(key)!,
          ...adviceFor({ code, message, node, about, addresses, localData, localFaults }),
        };
      })
      .sort((a, b) => ORDER[a.level] - ORDER[b.level]);
  }
}

/** If calls are further apart than this, a finding may have gone and returned in between. */
const WATCHED_MS = 5_000;

/**
 * Lists the findings of all nodes, those of the answering node first. Of the others, it leaves out what only informs, and
 * the stacks and queues, which are the same on all nodes.
 */
function reported({ own, others }: KnownCluster): Reported[] {
  return [own, ...others]
    .flatMap(({ id, findings }) => findings.map((finding) => ({ ...finding, node: id })))
    .filter(({ node, severity, topic }) => node === own.id || (severity !== 'info' && topic !== 'work'));
}

function keyOf({ code, node, peer, topic, data }: Reported): string {
  if (topic === 'work')
    return JSON.stringify([code, data?.['namespace'], data?.['type'], data?.['queue'] ?? data?.['stack']]);
  return SHARED.includes(topic) ? code : `${code} ${peer ?? node}`;
}

/** Returns when the state began that a finding describes, if an event shows it. @param events newest first */
function begunAt({ code, node, peer, topic }: Reported, events: readonly OverviewEvent[]): number | null {
  const kind = BEGINNINGS[code];
  // For the leader, the latest event of any node is relevant, but only if it says that there is none.
  const last = SHARED.includes(topic)
    ? events.find((event) => event.kind === kind)
    : events.find((event) => event.kind === kind && event.node === node && event.about === peer);
  return last === undefined || last.about !== peer ? null : last.time;
}
