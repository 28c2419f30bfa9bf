import type { NodeStatus } from '../../node/status/status.ts';
import type { MergedStatus } from '../../node/merged/merged-status.ts';
import type { NodeOverview } from '../../node/overview/node-overview.ts';
import { knownCluster } from './known-cluster.ts';
import { overviewEvents } from './overview-events.ts';
import type { OverviewFindings } from './overview-findings.ts';
import { overviewHealth, overviewSpare } from './overview-health.ts';
import { overviewNodes } from './overview-nodes.ts';
import type { Overview, OverviewClients, OverviewEvent } from './overview.ts';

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
