import { Kind, Status } from '../../../protocol/constants.ts';
import type { IntegrityStatus } from '../../node/8-api/status/status.ts';
import type { PagingStatus } from '../../bytes/paging/pager.ts';
import type { MemoryStatus } from '../../node/4-serve-requests/shortage/memory-guard.ts';
import type { BackupStatus } from '../../node/4-serve-requests/services/node-service.ts';
import type { NodeMetrics } from '../../node/8-api/status/status.ts';
import type { MetricSink } from '../../operations/metric-sink.ts';
import type { ServerCounts } from './server-counts.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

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
  to.gauge(
    'cordwood_info',
    'Cluster ID, node ID, state machine and version, as labels. The value is always 1.',
    [[{ cluster: clusterId, node: id, machine, version }, 1]],
  );
  to.gauge(
    'cordwood_role',
    "1 for the node's current Raft role, 0 for the other roles.",
    ROLES.map((role) => [{ role }, Number(status.role === role)]),
  );
  to.gauge(
    'cordwood_findings',
    "Number of findings that need an operator's attention, by code.",
    Object.entries(metrics.findings ?? {}).map(([code, count]) => [{ code }, count]),
  );
  to.gauge('cordwood_term', "The node's current Raft term.", status.term);
  to.gauge(
    'cordwood_leader_id',
    'ID of the leader known to this node, or 0 if there is none.',
    status.leader ?? 0,
  );
  to.counter(
    'cordwood_leader_changes_total',
    'Number of times that the known leader changed or was lost.',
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
    'Raft log indexes of this node, such as the last, durable, commit and applied index.',
    Object.entries(indexes).map(([at, index]) => [{ at }, index]),
  );
  to.gauge(
    'cordwood_apply_backlog_seconds',
    'Estimated time that this node needs to apply the committed entries.',
    (status.backlogMs ?? 0) / 1000,
  );
  to.gauge(
    'cordwood_log_bytes',
    'Disk space used by log segments, spare segments and the reserve.',
    status.logBytes,
  );
  to.gauge('cordwood_log_segments', 'Number of log segment files.', metrics.segments);
  to.gauge('cordwood_snapshot_bytes', 'Size of the newest snapshot on disk.', metrics.snapshotBytes);
  to.gauge('cordwood_disk_free_bytes', 'Free space on the data disk, or 0 if unknown.', status.diskFreeBytes);
  to.gauge('cordwood_disk_low', '1 if free disk space is too low to accept writes.', Number(status.diskLow));
  if (metrics.memory !== undefined) describeMemory(to, metrics.memory);
  if (metrics.paging !== undefined) describePaging(to, metrics.paging);
  if (metrics.integrity !== undefined) describeIntegrity(to, metrics.integrity);
  if (metrics.backup !== undefined) describeBackup(to, metrics.backup);
  to.gauge(
    'cordwood_quarantined',
    '1 if the node is in quarantine, and can neither lead nor serve requests.',
    Number(status.quarantine !== null),
  );
  to.gauge(
    'cordwood_removed',
    '1 if the node was removed from the cluster, and should be stopped. It then also counts as quarantined.',
    Number(status.quarantineCode === 'NODE_REMOVED'),
  );
  const { wallMs = 0, clusterMs = 0 } = metrics.clockOffsets ?? {};
  to.gauge(
    'cordwood_clock_offset_seconds',
    "How far this node's wall clock is ahead of the clocks of most nodes.",
    wallMs / 1000,
  );
  to.gauge(
    'cordwood_cluster_clock_offset_seconds',
    "How far the cluster's clock is ahead of the wall clocks.",
    clusterMs / 1000,
  );
  to.gauge(
    'cordwood_queued_bytes',
    'Total size of the requests that have not been answered yet.',
    metrics.queuedBytes,
  );
  to.gauge(
    'cordwood_saturated',
    '1 if the node has paused reading requests to apply backpressure.',
    Number(metrics.saturated),
  );
  to.gauge(
    'cordwood_takers',
    'Number of blocking calls, such as pop or take, that are waiting on the leader.',
    metrics.takers,
  );
  to.gauge('cordwood_sessions', 'Number of open client sessions in the cluster.', status.sessions);
  if (metrics.idempotencyKeys !== undefined) {
    const { count, oldestAgeMs } = metrics.idempotencyKeys;
    to.gauge('cordwood_idempotency_keys', 'Number of idempotency keys that the cluster retains.', count);
    to.gauge(
      'cordwood_idempotency_key_oldest_age_seconds',
      'Age of the oldest retained idempotency key; 0 if there is none.',
      oldestAgeMs / 1000,
    );
  }
  to.counter('cordwood_snapshots_total', 'Snapshots taken by this node.', [
    [{ outcome: 'taken' }, snapshots.taken],
    [{ outcome: 'failed' }, snapshots.failed],
  ]);
  to.gauge('cordwood_snapshot_running', '1 if a snapshot is in progress.', Number(snapshots.running));
  to.gauge(
    'cordwood_snapshot_duration_seconds',
    'How long the last snapshot took.',
    snapshots.lastDurationMs / 1000,
  );
  for (const type of server.dataTypes)
    type.metrics?.(to, metrics, server.node?.[INTERNALS].replica.machine, server.node);
  to.histogram(
    'cordwood_sync_seconds',
    'Time from a log write until the write is durable (fsync latency).',
    metrics.sync,
  );
  to.histogram(
    'cordwood_commit_seconds',
    'Time from proposing a batch until it is committed.',
    metrics.commit,
  );
  to.gauge(
    'cordwood_peer_connected',
    '1 if this node is connected to the peer.',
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
    '1 if this node is the leader and uploads the continuous backup.',
    Number(backup.isShipping),
  );
  to.gauge(
    'cordwood_backup_lag_seconds',
    'Age of the oldest change that has not been uploaded to the backup.',
    backup.lagMs / 1000,
  );
  to.gauge('cordwood_backup_failing', '1 if a continuous backup task is failing.', Number(backup.isFailing));
  to.counter(
    'cordwood_backup_bytes_total',
    'Bytes of base snapshots and log uploaded to the backup, before compression.',
    backup.shippedBytes,
  );
  to.counter(
    'cordwood_backup_failures_total',
    'Number of failed requests to the backup store.',
    backup.failedRequests,
  );
  if (backup.baseMs !== null)
    to.gauge(
      'cordwood_backup_base_seconds',
      "Unix time at which the backup's newest base snapshot was taken.",
      backup.baseMs / 1000,
    );
}

function describeIntegrity(to: MetricSink, status: IntegrityStatus): void {
  to.gauge(
    'cordwood_verified_timestamp_seconds',
    'Unix time at which the last complete integrity check of the data on disk started, or 0 if none has completed.',
    status.verifiedMs / 1000,
  );
  to.gauge(
    'cordwood_answers_differ',
    "1 if this node's state differs from a peer's state.",
    Number(status.answersDiffer),
  );
  to.gauge(
    'cordwood_pages_damaged',
    'Number of damaged data pages that this node cannot read.',
    status.damagedPages,
  );
  to.gauge('cordwood_pages_lost', 'Number of damaged data pages that no node can read.', status.lostPages);
  to.counter(
    'cordwood_pages_repaired_total',
    'Number of damaged pages repaired with copies from other nodes.',
    status.repairedPages,
  );
  to.counter(
    'cordwood_page_repaired_bytes_total',
    'Bytes fetched from other nodes to repair damaged pages.',
    status.repairedBytes,
  );
  to.counter(
    'cordwood_files_repaired_total',
    'Damaged files that the node has rebuilt or replaced.',
    status.repairedFiles,
  );
  to.counter(
    'cordwood_log_corrections_total',
    'Number of damaged locations in the log that the node repaired without a peer.',
    status.logCorrections,
  );
  to.counter(
    'cordwood_log_entries_repaired_total',
    'Number of damaged log entries repaired with copies from other nodes.',
    status.repairedEntries,
  );
  to.counter(
    'cordwood_log_repaired_bytes_total',
    'Total size of the log entries repaired with copies from other nodes.',
    status.repairedEntryBytes,
  );
  to.counter(
    'cordwood_rewinds_total',
    'Number of times that a repair made the node replay its log.',
    status.rewinds,
  );
  to.gauge(
    'cordwood_disk_catch_up_bytes',
    'Free disk space that the node needs to receive a full copy of the data from a peer.',
    status.catchUpBytes,
  );
}

function describePaging(to: MetricSink, paging: PagingStatus): void {
  to.gauge('cordwood_cache_bytes', 'Size of the data cached in memory.', paging.cacheBytes);
  to.gauge(
    'cordwood_cache_limit_bytes',
    'Cache size above which data is evicted to page files.',
    paging.cacheLimitBytes,
  );
  to.counter(
    'cordwood_cache_misses_total',
    'Number of page accesses that missed the memory cache.',
    paging.misses,
  );
  to.gauge('cordwood_page_file_bytes', 'Size of the page files.', paging.fileBytes);
  to.gauge(
    'cordwood_page_live_bytes',
    'Size of the live data in the page files, excluding garbage.',
    paging.liveBytes,
  );
  to.counter(
    'cordwood_page_reads_total',
    'Number of times that the node waited for a read from the page files.',
    paging.reads,
  );
  to.counter('cordwood_page_written_bytes_total', 'Bytes written to page files.', paging.writtenBytes);
}

function describeMemory(to: MetricSink, { limitBytes, fill, full }: MemoryStatus): void {
  to.gauge('cordwood_memory_limit_bytes', 'Memory limit of the process.', limitBytes);
  to.gauge(
    'cordwood_memory_fill_ratio',
    'Fraction of the memory limit that the node needs, including headroom for snapshots.',
    fill,
  );
  to.gauge(
    'cordwood_memory_full',
    '1 if memory is full, so that commands that add data are rejected.',
    Number(full),
  );
}

/**
 * Describes the metrics of the machine. Returns the ones that are left out, and why. Their names come from the program
 * that provides the machine, and a single name that Prometheus does not accept would invalidate the whole text.
 */
export function describeMachine(
  to: MetricSink,
  { machine, machineError, status }: NodeMetrics,
): readonly string[] {
  const help = `Reported by the state machine "${status.machine}".`;
  const leftOut = machineError === undefined ? [] : [`counts() failed: ${machineError}`];
  for (const [name, value] of Object.entries(machine)) {
    if (!/^\w+$/.test(name))
      leftOut.push(`${JSON.stringify(name)} (a metric name may contain only letters, digits and _)`);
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
  const { connections, httpTotals, memory, sockets, totals } = server;
  describeCertificate(to, 'cordwood_cert', 'clients', server);
  to.gauge('cordwood_connections', 'Open client connections.', [
    [{ protocol: 'binary' }, connections.binary],
    [{ protocol: 'http' }, connections.http],
    [{ protocol: 'resp' }, connections.resp],
  ]);
  to.gauge(
    'cordwood_watchers',
    "Number of dashboards connected to this node's live stream.",
    httpTotals.watchers,
  );
  to.gauge(
    'cordwood_unsent_bytes',
    'Size of the buffered responses that clients have not read yet.',
    memory.output.bytes,
  );
  to.gauge(
    'cordwood_requests_waiting_for_memory',
    'Number of large requests that wait for memory.',
    memory.waiting,
  );
  to.gauge(
    'cordwood_connections_fill_ratio',
    'Open client connections as a fraction of their limit.',
    sockets.size / sockets.limit,
  );
  to.counter(
    'cordwood_requests_total',
    'Number of binary protocol requests, by kind.',
    named(REQUESTS, totals.kinds).map(([kind, count]) => [{ kind }, count]),
  );
  to.counter(
    'cordwood_answers_total',
    'Number of binary protocol responses, by status.',
    named(Status, totals.statuses).map(([status, count]) => [{ status }, count]),
  );
  if (server.access && !server.access.identities.isOpen) {
    to.gauge(
      'cordwood_auth_file_unusable',
      '1 if the --auth file on disk cannot be loaded, so that its previous contents remain in effect.',
      Number(server.access.fault !== null),
    );
    to.counter(
      'cordwood_anonymous_total',
      'Number of unauthenticated requests, by required permission.',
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
    'Number of times that a rate limit delayed or rejected a client, by identity.',
    [...server.rates.limited].map(([identity, count]) => [{ identity }, count]),
  );
  const quotas = [...(server.access?.identities.quotas ?? [])];
  if (quotas.length > 0)
    to.gauge(
      'cordwood_namespace_quota_bytes',
      'Namespace quota: the size at which commands that add data are rejected.',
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
