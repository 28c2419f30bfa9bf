import type { SummaryFinding } from '../../../protocol/peer/peer-summary.ts';
import type { NodeId } from '../../core/types.ts';
import { adviceFor } from './finding-advice.ts';
import type { KnownCluster } from './known-cluster.ts';
import type { OverviewEvent, OverviewFinding } from './overview.ts';

/** The variable in which `cordwood local up` tells its nodes its own directory. */
const LOCAL_DATA = 'CORDWOOD_SUPERVISED_FROM';

const ORDER = { problem: 0, warning: 1, info: 2 } as const;
/**
 * The levels of findings that are also taken from other nodes. Information without a problem is only shown for the
 * answering node.
 */
const OF_OTHERS_TOO = ['problem', 'warning'];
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
          ...adviceFor({ code, message, node, about, addresses, localData }),
        };
      })
      .sort((a, b) => ORDER[a.level] - ORDER[b.level]);
  }
}

/** If calls are further apart than this, a finding may have gone and returned in between. */
const WATCHED_MS = 5_000;

/** Lists the findings of all nodes, those of the answering node first. */
function reported({ own, members }: KnownCluster): Reported[] {
  const others = members.flatMap(({ summary, isCurrent }) =>
    summary === null || !isCurrent || summary.id === own.id ? [] : [summary],
  );
  return [
    ...own.findings.map((finding) => ({ ...finding, node: own.id })),
    ...others.flatMap(({ id, findings }) =>
      findings
        .filter(({ severity }) => OF_OTHERS_TOO.includes(severity))
        .map((finding) => ({ ...finding, node: id })),
    ),
  ];
}

function keyOf({ code, node, peer, topic }: Reported): string {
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
