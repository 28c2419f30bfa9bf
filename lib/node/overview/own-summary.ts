import type { NodeSummary } from '../../../protocol/peer/peer-summary.ts';
import type { Explanation } from '../status/explain.ts';
import type { NodeStatus } from '../status/status.ts';

/** Findings that a summary already contains in another form. */
const KNOWN_OTHERWISE: readonly string[] = ['LEADS', 'FOLLOWS'];

/** The data from which a node's summary of itself is made. */
export interface SummarySources {
  readonly status: NodeStatus;
  readonly explanation: Explanation;
  readonly snapshotBytes: number;
  /** Median time of the writes to disk in the last second; NaN if there were none. */
  readonly syncMs: number;
  /** When each of the node's certificates expires, in milliseconds since 1970. */
  readonly certificatesUntil: readonly number[];
  /** In milliseconds since 1970. */
  readonly startedAt: number;
}

/** Describes this node for other nodes, and for people who look at the cluster. */
export function ownSummary(sources: SummarySources): NodeSummary {
  const { status, explanation, snapshotBytes, syncMs, certificatesUntil } = sources;
  return {
    id: status.id,
    role: status.role,
    term: status.term,
    leader: status.leader ?? 0,
    appliedIndex: status.appliedIndex,
    clientAddress: status.clientAddress,
    connected: status.peers.filter(({ connected }) => connected).map(({ id }) => id),
    diskFreeBytes: status.diskFreeBytes,
    diskUsedBytes: status.logBytes + snapshotBytes,
    syncUs: Number.isNaN(syncMs) ? 0 : Math.max(1, Math.round(syncMs * 1000)),
    version: status.version,
    certificateUntil: certificatesUntil.length === 0 ? 0 : Math.round(Math.min(...certificatesUntil)),
    startedAt: sources.startedAt,
    quarantine: status.quarantine ?? '',
    findings: explanation.findings
      .filter(({ code }) => !KNOWN_OTHERWISE.includes(code))
      .map(({ code, topic, severity, message, peer }) => ({ code, topic, severity, message, peer })),
  };
}
