import { pageBytesOf } from '../../../log/pages/named-pages.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isVoter, memberIds, votesNeeded, zonesOf } from '../../../core/quorum.ts';
import type { Config, NodeId } from '../../../core/types.ts';
import { faultText } from '../../../transport/dial-fault.ts';
import { type Finding, info, problem, warning } from '../../../util/finding.ts';
import { counted, namedNodes } from '../../../util/text.ts';
import { aboutJoiningNodes } from '../../0-base/peers/joining-nodes.ts';
import { aboutMissingVoters, aboutQuorum, quorumOf } from '../../4-serve-requests/members/quorum-view.ts';
import { JoinAdvice } from '../../0-base/options/join-advice.ts';
import { movedAddress } from './cluster-list.ts';
import { missingCopies } from '../../4-serve-requests/shortage/missing-copies.ts';
import type { DescribedNode } from './described-node.ts';
import { aboutKeyRetention } from './key-retention.ts';
import { type ClusterLabel, labelOf } from '../../../../protocol/cluster-label.ts';

/** What `node.explain` returns. docs/findings.md lists the findings. */
export interface Explanation extends Partial<ClusterLabel> {
  readonly id: NodeId;
  /** True if no finding is a problem. A follower notices a silent leader only when its election timer expires. */
  readonly healthy: boolean;
  readonly summary: string;
  readonly findings: readonly Finding[];
}

/**
 * Explains why there is no leader, why writes wait or why a peer lags, as this node sees it. `added` returns the findings of
 * other parts of the program.
 */
export function explain(
  node: DescribedNode,
  added: () => readonly Finding[],
  onlyCheap = false,
): Explanation {
  // Once a node has stopped or been removed, everything else is out of date.
  const isOver = node.failure !== null || node.loop.stopped || node.registry.removal !== null;
  const findings = isOver ? aboutNode(node) : [...aboutAll(node, onlyCheap), ...added()];
  const problems = findings.filter(({ severity }) => severity === 'problem');
  // Prefer any other problem to `DATA_LOST`, which fails only some calls and must not hide a problem that
  // stops all of them.
  const worst = problems.find(({ code }) => code !== 'DATA_LOST') ?? problems[0];
  return {
    id: node.options.id,
    ...labelOf(node.cluster),
    healthy: worst === undefined,
    summary: worst?.message ?? inShort(node, findings),
    findings,
  };
}

function aboutAll(node: DescribedNode, onlyCheap: boolean): Finding[] {
  node.loop.pollLog();
  const leader = aboutLeader(node);
  return [
    ...aboutNode(node),
    leader,
    ...(leader.severity === 'problem' ? aboutUnverifiedPages(node) : []),
    ...aboutMissingVoters(node),
    ...node.fileWatch.findings(),
    ...aboutDiskAndProcess(node),
    ...node.memory.findings(),
    ...aboutWrites(node),
    ...aboutKeyRetention(node.state),
    ...node.core.config.members.flatMap(({ id }) => [...aboutPeer(node, id)]),
    ...aboutIdentities(node),
    ...aboutMembers(node),
    ...aboutQuorum(node),
    ...node.activation.findings(),
    ...(node.environment.findings?.() ?? []),
    ...node.answers.findings(),
    // Replicas add joining nodes automatically.
    ...(node.options.slot === null ? aboutJoiningNodes(node.core.config, node.joiningNodes.waiting) : []),
    ...node.components.findings(onlyCheap),
  ];
}

function aboutNode({
  failure,
  loop,
  quarantine,
  dataRepair,
  registry: { eviction },
}: DescribedNode): Finding[] {
  if (failure !== null) {
    const code = CordwoodError.is(failure) ? failure.code : 'STOPPED';
    return [problem('node', code, `the node has stopped: ${failure.message}`)];
  }
  if (loop.stopped) return [problem('node', 'STOPPED', 'the node has been closed')];
  if (eviction !== null) return [problem('node', eviction.code, eviction.message)];
  const damage = [...dataRepair.findings()];
  return quarantine.reason === null
    ? damage
    : [
        problem('node', 'QUARANTINED', quarantine.reason),
        ...damage.filter(({ code }) => code === 'LAST_COPY'),
      ];
}

/** For a node without a leader. `recover` takes the pages of one node, which repairs only the damage that it has found. */
function aboutUnverifiedPages({ core, log, state }: DescribedNode): Finding[] {
  const bytes = pageBytesOf(log.snapshots.latest ?? {});
  const isVerified = log.stats.verifiedMs !== undefined && !state.pager.bad.isSearching;
  if (bytes === 0 || isVerified || core.config.members.length < 2) return [];
  const message =
    `this node has not yet verified its ${Math.ceil(bytes / 2 ** 20)} MiB of page files ` +
    'since its start. Keep the remaining nodes running until the verification has finished: ' +
    'running cordwood recover now would lose data that they can still repair';
  return [warning('disk', 'PAGES_UNVERIFIED', message, { data: { bytes } })];
}

function aboutMembers({ core, membership }: DescribedNode): Finding[] {
  const { voters, outgoing } = core.config;
  // Without a leader, a node does not know what is committed: an old change looks like one that is in progress.
  if (!membership.pending || (outgoing.length === 0 && core.leader === 0)) return [];
  const message =
    outgoing.length > 0
      ? `the voters are being changed from ${outgoing.join(', ')} to ${voters.join(', ')}`
      : 'a membership change is in progress';
  return [info('members', 'CHANGING', message, { data: { voters, outgoing } })];
}

function inShort(node: DescribedNode, findings: readonly Finding[]): string {
  const warnings = findings.filter(({ severity }) => severity === 'warning');
  // The summary shows only the first warning about work and the first about damaged pages, because there may
  // be many.
  const kindOf = (one: Finding): unknown =>
    one.topic === 'work' ? one.topic : one.code === 'PAGES_DAMAGED' ? one.code : one;
  const shown = warnings.filter((one) => one === warnings.find((other) => kindOf(other) === kindOf(one)));
  const rest = shown.length === 0 ? 'nothing is wrong' : shown.map(({ message }) => message).join('; ');
  const { core, options } = node;
  const { voters } = core.config;
  if (core.role !== 'leader') return `node ${options.id} follows node ${core.leader}; ${rest}`;
  const live = voters.filter((id) => node.liveness.isLive(id)).length;
  return `node ${options.id} leads; ${live} of ${voters.length} voters answer; ${rest}`;
}

/** Maximum number of peers whose reason is given. With more of them, the reason is usually the same. */
const MAX_PEERS = 2;

/**
 * Returns why this node cannot pass a request to a leader, for the errors of calls: the findings of `explain` in one
 * line. Null if this node knows a leader and reaches it.
 */
export function whyNoLeader(node: DescribedNode): string | null {
  const ownFault = node.registry.eviction?.message ?? node.quarantine.reason;
  if (ownFault !== null) return ownFault;
  const finding = aboutLeader(node);
  if (finding.severity !== 'problem') return null;
  const missing = finding.data?.['missing'];
  if (!Array.isArray(missing)) return finding.message;
  const peers = node.core.config.members.flatMap(({ id }) =>
    missing.includes(id) ? [unreachedPeer(node, id)] : [],
  );
  return [finding, ...peers.slice(0, MAX_PEERS)].map(({ message }) => message).join('; ');
}

/** Names the nodes that know other client identities than this one, or none. */
function aboutIdentities({ core, options, connected, reports }: DescribedNode): Finding[] {
  const others = core.config.members.filter(({ id }) => {
    const report = reports.of(id);
    return (
      id !== options.id &&
      connected.has(id) &&
      report !== undefined &&
      (report.identities ?? 0) !== reports.ownIdentities
    );
  });
  return others.map(({ id: peer }) => {
    const message =
      `node ${peer} has a different --auth file from this node, or ` +
      'none: clients may have different permissions on that node';
    return warning('clients', 'AUTH_DIFFERS', message, { peer });
  });
}

/** Explains who leads, or why there is no leader. */
function aboutLeader(node: DescribedNode): Finding {
  const { core, options } = node;
  const { config, leader, role, term } = core;
  if (leader === options.id)
    return info('leader', 'LEADS', `this node leads, in term ${term}`, { data: { term } });
  if (leader !== 0) {
    const data = { term, leader };
    if (node.connected.has(leader))
      return info('leader', 'FOLLOWS', `node ${leader} leads, in term ${term}`, { data });
    const message = `node ${leader} was the last leader, but this node is not connected to it`;
    return problem('leader', 'LEADER_UNREACHABLE', message, { data });
  }
  if (config.voters.length === 0) {
    if (options.slot !== null)
      return problem('leader', 'NOT_ADDED', 'this replica is waiting for a leader to add it');
    const advice = options.join?.advice ?? new JoinAdvice(options.id, options.peerAddress);
    return problem('leader', 'NOT_ADDED', `this node is waiting to be added: ${advice.text}`);
  }
  if (core.installing) return problem('leader', 'INSTALLING', 'a snapshot is being installed');
  const reachable = (id: NodeId): boolean => id === options.id || node.connected.has(id);
  // While the voters are being changed, enough votes of each set are needed.
  const halves = [
    { voters: config.voters, copies: config.copies },
    { voters: config.outgoing, copies: config.outgoingCopies },
  ];
  for (const { voters, copies } of halves) {
    const missing = voters.filter((id) => !reachable(id));
    const needed = votesNeeded(voters.length, copies);
    if (voters.length === 0 || voters.length - missing.length >= needed) continue;
    const message =
      `no leader: of ${voters.length} voters${config.outgoing.length === 0 ? '' : ` (${voters.join(', ')})`} ${needed} ` +
      `are needed, and this node reaches ${voters.length - missing.length}; not reached: ${missing.join(', ')}`;
    return problem('leader', 'QUORUM_UNREACHABLE', message, { data: { missing, needed } });
  }
  if (isVoter(config, options.id) && node.health.diskStalled) {
    const message =
      'no leader is known, and this node does not stand for election: its disk does not respond';
    return problem('leader', 'DISK_STALLED', message);
  }
  // Nodes send only on connections that they have dialled, so a node that nobody can dial hears nothing.
  if (node.connected.size > 0 && node.transport.isReached?.() === false) {
    const message = `no leader: this node reaches other nodes, but none of them reaches it: ${whyNotReached(node)}`;
    return problem('leader', 'NOT_REACHED', message);
  }
  const message = `no leader yet: an election is under way (${role}, term ${term})`;
  return problem('leader', 'ELECTING', message, { data: { term, role } });
}

function whyNotReached({ core: { config }, options }: DescribedNode): string {
  const { listenAddress, slot } = options;
  const advice = 'check the host name and the firewall';
  // The system chooses the port of such a replica, and the others look it up in the shared directory.
  if (slot?.names !== undefined && listenAddress.endsWith(':0'))
    return `it listens at a new port after each start, which they may not have found yet. If this persists, ${advice}`;
  const known = config.members.find(({ id }) => id === options.id)?.peerAddress ?? options.peerAddress;
  return (
    (slot === null ? movedAddress(config, options) : null) ??
    `they look for it at ${slot?.names?.describe(known) ?? known}, but it listens at ${listenAddress}: ${advice}`
  );
}

/** Explains whether a peer is down, silent or behind. */
function* aboutPeer(node: DescribedNode, peer: NodeId): Generator<Finding> {
  const { core, options } = node;
  if (peer === options.id) return;
  if (!node.connected.has(peer)) {
    const isExcused = node.registry.locator?.isExcused(peer) === true;
    yield isExcused
      ? info('peer', 'PEER_STOPPED', `node ${peer} was closed`, { peer })
      : unreachedPeer(node, peer);
    return;
  }
  if (node.transport.isPlain?.(peer) === true) {
    const message = `node ${peer} and this node are connected without TLS, although this node has a certificate`;
    yield warning('peer', 'PEER_PLAIN', message, { peer });
  }
  const progress = core.progressOf(peer);
  if (progress === undefined) return;
  const { match, state } = progress;
  const behind = core.lastIndex - match;
  const isBehind = `is ${counted(behind, 'entry', 'entries')} behind`;
  if (!node.liveness.isLive(peer)) {
    const silentMs = Math.round(node.loop.now - progress.lastActiveMs);
    const message = `node ${peer} has not responded for ${silentMs} ms`;
    yield warning('peer', 'PEER_SILENT', message, { peer, data: { silentMs } });
  } else if (state === 'snapshot' || node.transfers.totalBytesOf(peer) > 0) {
    const [sentBytes, totalBytes] = [node.transfers.ackedBytesOf(peer), node.transfers.totalBytesOf(peer)];
    const sent =
      totalBytes < 2 ** 20
        ? ''
        : `, and has received ${Math.floor(sentBytes / 2 ** 20)} of ${Math.ceil(totalBytes / 2 ** 20)} MiB`;
    yield info('peer', 'PEER_SNAPSHOT', `node ${peer} is receiving a snapshot: it ${isBehind}${sent}`, {
      peer,
      data: { behind, sentBytes, totalBytes },
    });
  } else if (match < core.commitIndex && state === 'probe' && node.reports.of(peer)?.low === true) {
    // A report does not say whether the peer refuses entries, but a peer that does so answers no probe.
    const message = `node ${peer} ${isBehind}: its disk is nearly full, so it may be refusing entries`;
    yield warning('peer', 'PEER_LAGS', message, { peer, data: { behind, match } });
  } else if (match < core.commitIndex) {
    const why =
      state === 'probe'
        ? 'the leader is searching for the last entry at which their logs match'
        : 'the leader is sending the entries';
    yield info('peer', 'PEER_LAGS', `node ${peer} ${isBehind}: ${why}`, { peer, data: { behind, match } });
  }
}

/** Explains why there is no connection to a peer. */
function unreachedPeer({ transport }: DescribedNode, peer: NodeId): Finding {
  const refusal = transport.refusalOf?.(peer);
  if (refusal !== undefined) {
    const message = `node ${peer} and this node cannot connect, because one rejects the other: ${refusal.message}`;
    return warning('peer', 'PEER_DOWN', message, { peer, data: { refusal: refusal.code } });
  }
  const fault = transport.faultOf?.(peer);
  const message = `node ${peer} cannot be reached`;
  if (fault === undefined) return warning('peer', 'PEER_DOWN', message, { peer });
  const data = { address: fault.address, fault: fault.code };
  return warning('peer', 'PEER_DOWN', `${message} at ${faultText(fault)}`, { peer, data });
}

/** Returns about how much a leader would send to this node, which keeps its own data until it has all of that. */
export function catchUpBytesOf({ core, log, state }: DescribedNode): number {
  if (core.config.members.length < 2) return 0;
  return (
    log.stats.snapshotBytes + Math.max(pageBytesOf(log.snapshots.latest ?? {}), state.pager.status.liveBytes)
  );
}

/** Explains what is wrong with the disk and the process. */
function* aboutDiskAndProcess(node: DescribedNode): Generator<Finding> {
  const { health, snapshots, space } = node;
  const neededBytes = catchUpBytesOf(node);
  const { refusedBytes } = node.receiver;
  if (refusedBytes > 0) {
    const text =
      `this node cannot catch up: the leader's snapshot takes ${refusedBytes} bytes, ` +
      `and ${space.freeBytes} are free. Give the node a larger disk, or remove data. ` +
      'If the other nodes are healthy, you can also replace it with an empty node';
    yield problem('disk', 'DISK_TOO_SMALL', text, {
      data: { neededBytes: refusedBytes, freeBytes: space.freeBytes },
    });
  } else if (space.known && !space.low && neededBytes > space.freeBytes) {
    const text =
      `a copy of the data takes ${neededBytes} bytes, and ${space.freeBytes} are free: this ` +
      "node would have no space for the leader's snapshot, which it needs to catch up after " +
      'a long absence. Once the disks are nearly full, an absence of seconds can be enough';
    yield warning('disk', 'DISK_TOO_SMALL', text, { data: { neededBytes, freeBytes: space.freeBytes } });
  }
  if (space.low) {
    const data = { freeBytes: space.freeBytes };
    const low = `the disk of this node is nearly full, ${data.freeBytes} bytes are left`;
    const takesNothing =
      'the node accepts no more log entries, and requests to it may wait until there is capacity';
    if (space.full) yield problem('disk', 'DISK_FULL', `${low}: ${takesNothing}`, { data });
    else
      yield warning('disk', 'DISK_LOW', `${low}: the node accepts no writes while it is the leader`, {
        data,
      });
  }
  if (health.diskStalled) {
    const { oldestWriteMs, pagingMs } = health;
    const ms = Math.round(Math.max(oldestWriteMs, pagingMs));
    const text =
      pagingMs > oldestWriteMs
        ? `commands have waited ${ms} ms for page files to be written: check the disk, and the open file limit`
        : `the disk has not completed an fsync for ${ms} ms`;
    yield problem('disk', 'DISK_STALLED', text, { data: { ms } });
  }
  const { trouble } = snapshots;
  if (trouble !== null) yield trouble;
  yield* snapshots.parity.findings();
  const { stalls } = health;
  if (stalls > 0) {
    const message = `the process has stalled ${counted(stalls, 'time')} recently`;
    yield warning('node', 'PROCESS_STALLS', message, { data: { stalls } });
  }
}

/** Explains why writes wait. */
function* aboutWrites(node: DescribedNode): Generator<Finding> {
  const { admission, applier, core, forwarder, pipeline, space } = node;
  if (admission.saturated) {
    const bytes = admission.uncommittedBytes;
    const message = `${bytes} bytes are waiting to be committed: this node has paused reading requests (backpressure)`;
    yield warning('writes', 'SATURATED', message, { data: { bytes } });
  }
  if (core.role === 'leader') {
    const { refusal } = space;
    if (refusal !== null)
      yield problem('writes', 'DISK_LOW', `this node is the leader, but accepts no writes: ${refusal}`);
    yield* aboutOldestWrite(node);
    const data = { bytes: pipeline.batcher.queuedBytes };
    if (core.transferring)
      yield info('writes', 'TRANSFERRING', 'writes are paused during a leadership transfer', { data });
  } else if (forwarder.bytes > 0) {
    const { bytes } = forwarder;
    yield info(
      'writes',
      'FORWARDED',
      `${bytes} bytes of requests have been forwarded to the leader and are awaiting a response`,
      { data: { bytes } },
    );
  }
  const unapplied = core.commitIndex - applier.applied;
  if (unapplied > 0) {
    const verb = unapplied === 1 ? 'is' : 'are';
    const message = `${counted(unapplied, 'committed entry', 'committed entries')} ${verb} not applied yet`;
    yield info('writes', 'APPLYING', message, { data: { entries: unapplied } });
  }
}

/** On the leader: names the voters for which the oldest write has been waiting for long. */
function* aboutOldestWrite(node: DescribedNode): Generator<Finding> {
  const { core, loop, options, reports, space } = node;
  const { proposals } = node.pipeline;
  const waitedMs = proposals.inFlight === 0 ? 0 : Math.round(loop.now - proposals.oldestMs);
  const index = core.commitIndex + 1;
  if (waitedMs <= options.electionTimeoutMs / 4) {
    // Refused writes wait in their clients. `DISK_LOW` and `COPIES_UNREACHABLE` cover full disks alone, and stops alone.
    const missing = space.refusal === null ? missingCopies(node) : null;
    if (missing !== null && missing.full.length > 0)
      yield problem('writes', 'COMMIT_WAITS', missing.message, {
        data: { waitedMs, index, behind: missing.voters },
      });
    return;
  }
  const { config } = core;
  const durableOn = (id: NodeId): number =>
    id === options.id ? core.durableIndex : (core.progressOf(id)?.match ?? 0);
  const behind = memberIds(config).filter((id) => isVoter(config, id) && durableOn(id) < index);
  const nearlyFull = behind.filter((id) => reports.of(id)?.low === true);
  const { copies, zones, isMajority } = quorumOf(config);
  const where = (isMajority ? 'a majority' : `${copies} nodes`) + (zones === 1 ? '' : ` in ${zones} zones`);
  const message =
    `the oldest write has been waiting for ${waitedMs} ms: entry ${index} is not yet durable ` +
    `on ${where}; it is missing on node${behind.length === 1 ? '' : 's'} ${behind.join(', ')}` +
    (zones === 1 ? '' : zonesBehind(config, behind)) +
    (nearlyFull.length === 0 ? '' : `; the disk is nearly full on ${namedNodes(nearlyFull)}`);
  yield problem('writes', 'COMMIT_WAITS', message, { data: { waitedMs, index, behind } });
}

/** Names the zones in which no voter has the entry. */
function zonesBehind({ voters, members }: Config, behind: readonly NodeId[]): string {
  const missing = [...zonesOf(voters, members)].filter(([, ids]) => ids.every((id) => behind.includes(id)));
  if (missing.length === 0) return '';
  return `, and therefore on every voter in zone ${missing.map(([zone]) => zone).join(', ')}`;
}
