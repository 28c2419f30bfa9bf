import { Kind, Status } from '../../../protocol/constants.ts';
import type { IntegrityStatus } from '../../node/status/status.ts';
import type { PagingStatus } from '../../bytes/paging/pager.ts';
import type { MemoryStatus } from '../../node/shortage/memory-guard.ts';
import type { BackupStatus } from '../../node/services/node-service.ts';
import type { NodeMetrics } from '../../node/status/status.ts';
import type { MetricSink } from '../../operations/metric-sink.ts';
import type { ServerCounts } from './server-counts.ts';

const ROLES = ['leader', 'follower', 'candidate', 'preCandidate'] as const;

/** Describes the node, its log, and what its data types keep outside the machine. */
export function describeNode(
  to: MetricSink,
  metrics: NodeMetrics,
  server: Pick<ServerCounts, 'dataTypes' | 'node'>,
): void {
  const { status, snapshots } = metrics;
  const { clusterId, id, machine, version } = status;
  describeCertificate(to, 'cordwood_peer_cert', 'other nodes', metrics);
  to.gauge('cordwood_info', 'What runs here; always 1.', [
    [{ cluster: clusterId, node: id, machine, version }, 1],
  ]);
  to.gauge(
    'cordwood_role',
    '1 for the role the node has.',
    ROLES.map((role) => [{ role }, Number(status.role === role)]),
  );
  to.gauge(
    'cordwood_findings',
    'Findings that need a person, by code.',
    Object.entries(metrics.findings ?? {}).map(([code, count]) => [{ code }, count]),
  );
  to.gauge('cordwood_term', 'Term the node is in.', status.term);
  to.gauge('cordwood_leader_id', 'Id of the leader that this node knows; 0: none.', status.leader ?? 0);
  to.counter(
    'cordwood_leader_changes_total',
    'Times the known leader changed or was lost.',
    metrics.leaderChanges,
  );
  const indexes = {
    first: status.firstIndex,
    last: status.lastIndex,
    durable: status.durableIndex,
    commit: status.commitIndex,
    applied: status.appliedIndex,
    snapshot: status.snapshotIndex,
  };
  to.gauge(
    'cordwood_index',
    'Positions in the log.',
    Object.entries(indexes).map(([at, index]) => [{ at }, index]),
  );
  to.gauge('cordwood_log_bytes', 'Segments, spares and reserve on disk.', status.logBytes);
  to.gauge('cordwood_log_segments', 'Segment files.', metrics.segments);
  to.gauge('cordwood_snapshot_bytes', 'The newest snapshot on disk.', metrics.snapshotBytes);
  to.gauge('cordwood_disk_free_bytes', 'Free space on the disk; 0: not known.', status.diskFreeBytes);
  to.gauge('cordwood_disk_low', '1: too little space to take writes.', Number(status.diskLow));
  if (metrics.memory !== undefined) describeMemory(to, metrics.memory);
  if (metrics.paging !== undefined) describePaging(to, metrics.paging);
  if (metrics.integrity !== undefined) describeIntegrity(to, metrics.integrity);
  if (metrics.backup !== undefined) describeBackup(to, metrics.backup);
  to.gauge('cordwood_quarantined', '1: neither leads nor serves.', Number(status.quarantine !== null));
  const { wallMs = 0, clusterMs = 0 } = metrics.clockOffsets ?? {};
  to.gauge('cordwood_clock_offset_seconds', 'How far this clock is ahead of most nodes.', wallMs / 1000);
  to.gauge(
    'cordwood_cluster_clock_offset_seconds',
    "How far the cluster's clock is ahead of the wall clocks.",
    clusterMs / 1000,
  );
  to.gauge('cordwood_queued_bytes', 'Bytes of requests that are not answered yet.', metrics.queuedBytes);
  to.gauge('cordwood_saturated', '1: requests are not read any more.', Number(metrics.saturated));
  to.gauge('cordwood_takers', 'On the leader: calls that wait for something to take.', metrics.takers);
  to.gauge('cordwood_sessions', 'Open sessions of the cluster.', status.sessions);
  to.counter('cordwood_snapshots_total', 'Snapshots taken by this node.', [
    [{ outcome: 'taken' }, snapshots.taken],
    [{ outcome: 'failed' }, snapshots.failed],
  ]);
  to.gauge('cordwood_snapshot_running', '1: one is being taken.', Number(snapshots.running));
  to.gauge(
    'cordwood_snapshot_duration_seconds',
    'How long the last snapshot took.',
    snapshots.lastDurationMs / 1000,
  );
  for (const type of server.dataTypes) type.metrics?.(to, metrics, server.node?.replica?.machine);
  to.histogram('cordwood_sync_seconds', 'From a write to the log until it is durable.', metrics.sync);
  to.histogram('cordwood_commit_seconds', 'From proposing a batch until it is committed.', metrics.commit);
  to.gauge(
    'cordwood_peer_connected',
    '1: there is a connection.',
    status.peers.map(({ id: peer, connected }) => [{ peer }, Number(connected)]),
  );
  to.gauge(
    'cordwood_peer_match_index',
    'On the leader: the last log index that is durable on the peer.',
    status.peers.flatMap(({ id: peer, match }) => (match === null ? [] : [[{ peer }, match]])),
  );
}

function describeCertificate(
  to: MetricSink,
  prefix: string,
  whom: string,
  {
    certificateValidTo,
    certificateOverdueAt,
  }: Pick<ServerCounts, 'certificateValidTo' | 'certificateOverdueAt'>,
): void {
  const what = `the certificate for ${whom}`;
  if (certificateValidTo !== undefined)
    to.gauge(`${prefix}_expires_seconds`, `Unix time at which ${what} expires.`, certificateValidTo / 1000);
  if (certificateOverdueAt !== undefined) {
    const help = `Unix time by which ${what} should have been renewed.`;
    to.gauge(`${prefix}_overdue_seconds`, help, certificateOverdueAt / 1000);
  }
}

function describeBackup(to: MetricSink, backup: BackupStatus): void {
  to.gauge(
    'cordwood_backup_shipping',
    '1: this node leads, and ships the backup.',
    Number(backup.isShipping),
  );
  to.gauge(
    'cordwood_backup_lag_seconds',
    'Age of the oldest change that is not shipped.',
    backup.lagMs / 1000,
  );
  to.gauge('cordwood_backup_failing', '1: a task of the backup fails.', Number(backup.isFailing));
  to.counter(
    'cordwood_backup_bytes_total',
    'Bases and log shipped, before compression.',
    backup.shippedBytes,
  );
  to.counter('cordwood_backup_failures_total', 'Requests to the store that failed.', backup.failedRequests);
  if (backup.baseMs !== null)
    to.gauge(
      'cordwood_backup_base_seconds',
      'Unix time at which the newest base was taken.',
      backup.baseMs / 1000,
    );
}

function describeIntegrity(to: MetricSink, status: IntegrityStatus): void {
  to.gauge(
    'cordwood_verified_timestamp_seconds',
    'All data of this time has been checked since; 0: not yet.',
    status.verifiedMs / 1000,
  );
  to.gauge(
    'cordwood_answers_differ',
    '1: its state differs from that of a peer.',
    Number(status.answersDiffer),
  );
  to.gauge('cordwood_pages_damaged', 'Pages that cannot be read.', status.damagedPages);
  to.gauge('cordwood_pages_lost', 'Pages that no node can read.', status.lostPages);
  to.counter(
    'cordwood_pages_repaired_total',
    'Damaged pages that other nodes have supplied.',
    status.repairedPages,
  );
  to.counter('cordwood_page_repaired_bytes_total', 'Bytes that were fetched for them.', status.repairedBytes);
  to.counter(
    'cordwood_files_repaired_total',
    'Damaged files that the node has rebuilt or replaced.',
    status.repairedFiles,
  );
  to.counter(
    'cordwood_log_corrections_total',
    'Places in the log that the node has repaired by itself.',
    status.logCorrections,
  );
  to.counter(
    'cordwood_log_entries_repaired_total',
    'Damaged entries that other nodes have supplied.',
    status.repairedEntries,
  );
  to.counter('cordwood_log_repaired_bytes_total', 'The size of those entries.', status.repairedEntryBytes);
  to.counter(
    'cordwood_rewinds_total',
    'Times that a repair has made the node apply its log again.',
    status.rewinds,
  );
  to.gauge(
    'cordwood_disk_catch_up_bytes',
    'Free space that is needed to receive a copy of all data.',
    status.catchUpBytes,
  );
}

function describePaging(to: MetricSink, paging: PagingStatus): void {
  to.gauge('cordwood_cache_bytes', 'Data that is in memory.', paging.cacheBytes);
  to.gauge(
    'cordwood_cache_limit_bytes',
    'Size from which data is moved to page files.',
    paging.cacheLimitBytes,
  );
  to.counter('cordwood_cache_misses_total', 'Pages that were needed and not in memory.', paging.misses);
  to.gauge('cordwood_page_file_bytes', 'Size of the page files.', paging.fileBytes);
  to.gauge('cordwood_page_live_bytes', 'Data in the page files, without garbage.', paging.liveBytes);
  to.counter('cordwood_page_reads_total', 'Waits for a read from the page files.', paging.reads);
  to.counter('cordwood_page_written_bytes_total', 'Bytes written to page files.', paging.writtenBytes);
}

function describeMemory(to: MetricSink, { limitBytes, fill, full }: MemoryStatus): void {
  to.gauge('cordwood_memory_limit_bytes', 'Memory that the process may take.', limitBytes);
  to.gauge(
    'cordwood_memory_fill_ratio',
    'Share of the memory limit that the node needs, with room for snapshots.',
    fill,
  );
  to.gauge('cordwood_memory_full', '1: commands that add data are refused.', Number(full));
}

/**
 * Describes the metrics of the machine. Returns the ones that are left out, and why. Their names come from the program
 * that provides the machine, and a single name that Prometheus does not accept would invalidate the whole text.
 */
export function describeMachine(
  to: MetricSink,
  { machine, machineError, status }: NodeMetrics,
): readonly string[] {
  const help = `Of the machine "${status.machine}".`;
  const leftOut = machineError === undefined ? [] : [`counts() failed: ${machineError}`];
  for (const [name, value] of Object.entries(machine)) {
    if (!/^\w+$/.test(name)) leftOut.push(`${JSON.stringify(name)} (a name has letters, digits and _ only)`);
    else if (typeof value !== 'number') leftOut.push(`${name} (not a number)`);
    else if (name.endsWith('_total')) to.counter(`cordwood_machine_${name}`, help, value);
    else to.gauge(`cordwood_machine_${name}`, help, value);
  }
  return leftOut;
}

/** The kinds of frame that clients send. */
const REQUESTS = Object.fromEntries(Object.entries(Kind).filter(([, kind]) => kind < Kind.welcome));

/** Describes the clients and their requests. */
export function describeServer(to: MetricSink, server: ServerCounts): void {
  const { connections, httpTotals, output, totals } = server;
  describeCertificate(to, 'cordwood_cert', 'clients', server);
  to.gauge('cordwood_connections', 'Open client connections.', [
    [{ protocol: 'binary' }, connections.binary],
    [{ protocol: 'http' }, connections.http],
    [{ protocol: 'resp' }, connections.resp],
  ]);
  to.gauge('cordwood_watchers', 'Dashboards that watch this node.', httpTotals.watchers);
  to.gauge('cordwood_unsent_bytes', 'Answers that clients have not taken yet.', output.bytes);
  to.counter(
    'cordwood_requests_total',
    'Requests of the binary protocol.',
    named(REQUESTS, totals.kinds).map(([kind, count]) => [{ kind }, count]),
  );
  to.counter(
    'cordwood_answers_total',
    'Answers of the binary protocol.',
    named(Status, totals.statuses).map(([status, count]) => [{ status }, count]),
  );
  if (server.access && !server.access.identities.isOpen) {
    to.gauge(
      'cordwood_auth_file_unusable',
      '1: the --auth file on the disk is not in force.',
      Number(server.access.fault !== null),
    );
    to.counter(
      'cordwood_anonymous_total',
      'Requests without a login, by the permission that they need.',
      Object.entries(server.access.anonymousUse).map(([right, count]) => [{ right }, count]),
    );
  }
  if (server.certificateValidTo !== undefined)
    to.counter('cordwood_plain_total', 'Requests from other hosts without TLS.', [
      [{ protocol: 'binary' }, totals.plain],
      [{ protocol: 'http' }, httpTotals.plain],
    ]);
  to.counter(
    'cordwood_limited_total',
    'Times clients had to wait or were refused for their rate, by name.',
    [...server.rates.limited].map(([identity, count]) => [{ identity }, count]),
  );
  const quotas = [...(server.access?.identities.quotas ?? [])];
  if (quotas.length > 0)
    to.gauge(
      'cordwood_namespace_quota_bytes',
      'Size from which commands that add data are refused.',
      quotas.map(([namespace, bytes]) => [{ namespace }, bytes]),
    );
  to.counter('cordwood_http_requests_total', 'HTTP requests that were answered.', httpTotals.list());
}

/**
 * Returns the counts with their names, including those that are 0. A value without a name is listed by its number once
 * it has occurred.
 */
function named(names: Readonly<Record<string, number>>, counts: Float64Array): [string, number][] {
  const known = new Map(Object.entries(names).map(([name, value]) => [value, name]));
  return [...counts].flatMap((count, value) =>
    count === 0 && !known.has(value) ? [] : [[known.get(value) ?? String(value), count]],
  );
}
