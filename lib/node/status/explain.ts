import { CordwoodError } from '../../../protocol/errors.ts';
import { isVoter, memberIds, votesNeeded, zonesOf } from '../../core/quorum.ts';
import type { Config, NodeId } from '../../core/types.ts';
import { faultText } from '../../transport/dial-fault.ts';
import type { Finding, FindingCode } from '../../util/finding.ts';
import { counted } from '../../util/text.ts';
import { aboutNewcomers } from '../auto-id/newcomers.ts';
import { aboutMissingVoters, aboutQuorum, quorumOf } from '../members/quorum-view.ts';
import { JoinAdvice } from '../options/join-advice.ts';
import { movedAddress } from '../peers/cluster-list.ts';
import type { DescribedNode } from './described-node.ts';

export interface Explanation {
  readonly id: NodeId;
  /** True if no finding is a problem. */
  readonly healthy: boolean;
  readonly summary: string;
  readonly findings: readonly Finding[];
}

/**
 * Explains why there is no leader, why writes wait or why a peer lags, as this node sees it. `added` are the findings of
 * other parts of the program.
 */
export function explain(node: DescribedNode, added: readonly Finding[]): Explanation {
  // Once a node has stopped, everything else is out of date.
  const findings =
    node.shutdown.failure !== null || node.loop.stopped ? aboutNode(node) : [...aboutAll(node), ...added];
  const problem = findings.find(({ severity }) => severity === 'problem');
  return {
    id: node.options.id,
    healthy: problem === undefined,
    summary: problem?.message ?? inShort(node, findings),
    findings,
  };
}

function aboutAll(node: DescribedNode): Finding[] {
  node.loop.pollLog();
  return [
    ...aboutNode(node),
    ...aboutLeader(node),
    ...aboutMissingVoters(node),
    ...aboutDiskAndProcess(node),
    ...node.memory.findings(),
    ...aboutWrites(node),
    ...aboutPeers(node),
    ...aboutIdentities(node),
    ...aboutMembers(node),
    ...aboutQuorum(node),
    ...node.activation.findings(),
    ...(node.environment.findings?.() ?? []),
    ...node.answers.findings(),
    ...(node.autopilot?.findings() ?? aboutNewcomers(node.core.config, node.newcomers.waiting)),
    ...node.wallClocks.findings(),
    ...node.merged.findings(),
    ...node.catchUp.findings(),
  ];
}

function aboutNode(node: DescribedNode): Finding[] {
  const { failure } = node.shutdown;
  const { barred } = node.registry;
  if (failure !== null) {
    const code = CordwoodError.is(failure) ? failure.code : 'STOPPED';
    const message = `the node has stopped: ${failure.message}`;
    return [{ topic: 'node', code, severity: 'problem', message }];
  }
  if (node.loop.stopped)
    return [{ topic: 'node', code: 'STOPPED', severity: 'problem', message: 'the node has been closed' }];
  if (barred !== null) {
    return [{ topic: 'node', code: barred.code, severity: 'problem', message: barred.message }];
  }
  const { reason } = node.quarantine;
  if (reason === null) return [];
  return [{ topic: 'node', code: 'QUARANTINED', severity: 'problem', message: reason }];
}

function aboutMembers({ core, membership }: DescribedNode): Finding[] {
  const { voters, outgoing } = core.config;
  // Without a leader, a node does not know what is committed: an old change looks like one that is in progress.
  if (!membership.pending || (outgoing.length === 0 && core.leader === 0)) return [];
  const message =
    outgoing.length > 0
      ? `the voters are being changed from ${outgoing.join(', ')} to ${voters.join(', ')}`
      : 'a change of the members is under way';
  return [{ topic: 'members', code: 'CHANGING', severity: 'info', message, data: { voters, outgoing } }];
}

function inShort(node: DescribedNode, findings: readonly Finding[]): string {
  const warnings = findings.filter(({ severity }) => severity === 'warning');
  const rest = warnings.length === 0 ? 'nothing is wrong' : warnings.map(({ message }) => message).join('; ');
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
  const ownFault = node.registry.barred?.message ?? node.quarantine.reason;
  if (ownFault !== null) return ownFault;
  const finding = aboutLeader(node).find(({ severity }) => severity === 'problem');
  if (finding === undefined) return null;
  const missing = finding.data?.['missing'];
  if (!Array.isArray(missing)) return finding.message;
  const peers = aboutPeers(node).filter(({ code, peer }) => code === 'PEER_DOWN' && missing.includes(peer));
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
  return others.map(({ id }) => ({
    topic: 'clients',
    code: 'AUTH_DIFFERS',
    severity: 'warning',
    message: `node ${id} has a different --auth file from this node, or none: clients may do more or less there`,
    peer: id,
  }));
}

/** Explains who leads, or why there is no leader. */
function aboutLeader(node: DescribedNode): Finding[] {
  const { core, options } = node;
  const { config } = core;
  if (core.leader === options.id) {
    const message = `this node leads, in term ${core.term}`;
    return [{ topic: 'leader', code: 'LEADS', severity: 'info', message, data: { term: core.term } }];
  }
  if (core.leader !== 0) {
    const connected = node.connected.has(core.leader);
    const message = connected
      ? `node ${core.leader} leads, in term ${core.term}`
      : `node ${core.leader} was the last leader, but this node is not connected to it`;
    const code = connected ? 'FOLLOWS' : 'LEADER_UNREACHABLE';
    const severity = connected ? 'info' : 'problem';
    return [{ topic: 'leader', code, severity, message, data: { term: core.term, leader: core.leader } }];
  }
  const finding = (code: FindingCode, message: string, data?: Finding['data']): Finding[] => [
    { topic: 'leader', code, severity: 'problem', message, ...(data === undefined ? {} : { data }) },
  ];
  if (config.voters.length === 0) {
    return finding(
      'NOT_ADDED',
      `this node waits to be added: ${(options.join?.advice ?? new JoinAdvice(options.id, options.peerAddress)).text}`,
    );
  }
  if (core.installing) return finding('INSTALLING', 'a snapshot is being installed');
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
    return finding('QUORUM_UNREACHABLE', message, { missing, needed });
  }
  if (isVoter(config, options.id) && node.health.diskStalled) {
    return finding(
      'DISK_STALLED',
      'no leader is known, and this node does not ask to lead: its disk does not answer',
    );
  }
  // Nodes send only on connections that they have dialled, so a node that nobody can dial hears nothing.
  if (node.connected.size > 0 && node.transport.isReached?.() === false) {
    const known = config.members.find(({ id }) => id === options.id)?.peerAddress ?? options.peerAddress;
    const why =
      movedAddress(config, options) ??
      `they look for it at ${known}, and it listens at ${options.listenAddress}: check the name and the firewall`;
    return finding(
      'NOT_REACHED',
      `no leader: this node reaches other nodes, but none of them reaches it: ${why}`,
    );
  }
  const message = `no leader yet: an election is under way (${core.role}, term ${core.term})`;
  return finding('ELECTING', message, { term: core.term, role: core.role });
}

/** Explains which peers are down, silent or behind. */
function aboutPeers(node: DescribedNode): Finding[] {
  const { core, options } = node;
  const findings: Finding[] = [];
  for (const { id } of core.config.members) {
    if (id === options.id) continue;
    const add = (
      code: FindingCode,
      severity: Finding['severity'],
      text: string,
      data?: Finding['data'],
    ): void => {
      const message = `node ${id} ${text}`;
      findings.push({
        topic: 'peer',
        code,
        severity,
        message,
        peer: id,
        ...(data === undefined ? {} : { data }),
      });
    };
    if (!node.connected.has(id)) {
      const refusal = node.transport.refusalOf?.(id);
      const fault = node.transport.faultOf?.(id);
      if (refusal === undefined && fault !== undefined) {
        const { address, code } = fault;
        add('PEER_DOWN', 'warning', `cannot be reached at ${faultText(fault)}`, { address, fault: code });
      } else if (refusal === undefined) add('PEER_DOWN', 'warning', 'cannot be reached');
      else {
        const { code, message } = refusal;
        add('PEER_DOWN', 'warning', `and this node do not work together: ${message}`, { refusal: code });
      }
      continue;
    }
    if (node.transport.isPlain?.(id) === true)
      add(
        'PEER_PLAIN',
        'warning',
        'and this node are connected without TLS, although this node has a certificate',
      );
    const progress = core.progressOf(id);
    if (progress === undefined) continue;
    const behind = core.lastIndex - progress.match;
    const silentMs = Math.round(node.loop.now - progress.lastActiveMs);
    if (!node.liveness.isLive(id))
      add('PEER_SILENT', 'warning', `has been silent for ${silentMs} ms`, { silentMs });
    else if (progress.state === 'snapshot') {
      add('PEER_SNAPSHOT', 'info', `gets a snapshot: it is ${counted(behind, 'entry', 'entries')} behind`, {
        behind,
      });
    } else if (progress.match < core.commitIndex) {
      const why =
        progress.state === 'probe'
          ? 'the leader is finding out where their logs agree'
          : 'entries are on their way';
      add('PEER_LAGS', 'info', `is ${counted(behind, 'entry', 'entries')} behind: ${why}`, {
        behind,
        match: progress.match,
      });
    }
  }
  return findings;
}

/** Explains what is wrong with the disk and the process. */
function aboutDiskAndProcess(node: DescribedNode): Finding[] {
  const { health, space } = node;
  const findings: Finding[] = [];
  if (space.low) {
    const { full, freeBytes } = space;
    const effect = full
      ? 'it takes no more entries, and requests to it may wait until there is room'
      : 'it takes no writes as a leader';
    findings.push({
      topic: 'disk',
      code: full ? 'DISK_FULL' : 'DISK_LOW',
      severity: full ? 'problem' : 'warning',
      message: `the disk of this node is nearly full, ${freeBytes} bytes are left: ${effect}`,
      data: { freeBytes },
    });
  }
  if (health.diskStalled) {
    const ms = Math.round(health.oldestWriteMs);
    const message = `the disk has not answered a sync for ${ms} ms`;
    findings.push({ topic: 'disk', code: 'DISK_STALLED', severity: 'problem', message, data: { ms } });
  }
  const { trouble } = node.snapshots;
  if (trouble !== null) {
    const { code, isLasting, message } = trouble;
    const severity = isLasting ? 'problem' : 'warning';
    findings.push({ topic: 'node', code, severity, message });
  }
  if (health.stalls > 0) {
    const message = `the process stood still ${counted(health.stalls, 'time')} lately`;
    findings.push({
      topic: 'node',
      code: 'PROCESS_STALLS',
      severity: 'warning',
      message,
      data: { stalls: health.stalls },
    });
  }
  return findings;
}

/** Explains why writes wait. */
function aboutWrites(node: DescribedNode): Finding[] {
  const { core, forwarder, options, applier } = node;
  const { now } = node.loop;
  const { proposals, batcher } = node.pipeline;
  const findings: Finding[] = [];
  const add = (
    code: FindingCode,
    severity: Finding['severity'],
    message: string,
    data: Finding['data'],
  ): void => {
    findings.push({ topic: 'writes', code, severity, message, ...(data === undefined ? {} : { data }) });
  };
  if (node.admission.saturated) {
    const bytes = node.admission.uncommittedBytes;
    const message = `${bytes} bytes wait to be committed: this node reads no more requests`;
    add('SATURATED', 'warning', message, { bytes });
  }
  const { refusal } = node.space;
  if (core.role === 'leader' && refusal !== null)
    add('DISK_LOW', 'problem', `this node leads and takes no writes: ${refusal}`, undefined);
  if (core.role === 'leader') {
    const waitedMs = proposals.inFlight === 0 ? 0 : Math.round(now - proposals.oldestMs);
    if (waitedMs > options.electionTimeoutMs / 4) {
      const oldest = core.commitIndex + 1;
      const behind = memberIds(core.config).filter(
        (id) =>
          isVoter(core.config, id) && (id === options.id ? core.durableIndex : matchOf(node, id)) < oldest,
      );
      const { copies, zones, isMajority } = quorumOf(core.config);
      const where =
        (isMajority ? 'a majority' : `${copies} nodes`) + (zones === 1 ? '' : ` in ${zones} zones`);
      const zoned = zones === 1 ? '' : zonesBehind(core.config, behind);
      const message =
        `the oldest write waits for ${waitedMs} ms: entry ${oldest} is not yet durable on ${where}; ` +
        `it is missing on node${behind.length === 1 ? '' : 's'} ${behind.join(', ')}${zoned}`;
      add('COMMIT_WAITS', 'problem', message, { waitedMs, index: oldest, behind });
    }
    if (core.transferring) {
      const bytes = batcher.queuedBytes;
      add('TRANSFERRING', 'info', 'writes wait while leadership is handed over', { bytes });
    }
  } else if (forwarder.bytes > 0) {
    const bytes = forwarder.bytes;
    add('FORWARDED', 'info', `${bytes} bytes of requests are with the leader`, { bytes });
  }
  const unapplied = core.commitIndex - applier.applied;
  if (unapplied > 0) {
    const verb = unapplied === 1 ? 'is' : 'are';
    const message = `${counted(unapplied, 'committed entry', 'committed entries')} ${verb} not applied yet`;
    add('APPLYING', 'info', message, { entries: unapplied });
  }
  return findings;
}

/** Names the zones in which no voter has the entry. */
function zonesBehind({ voters, members }: Config, behind: readonly NodeId[]): string {
  const missing = [...zonesOf(voters, members)].filter(([, ids]) => ids.every((id) => behind.includes(id)));
  if (missing.length === 0) return '';
  return `, and so in the whole of zone ${missing.map(([zone]) => zone).join(', ')}`;
}

function matchOf(node: DescribedNode, id: NodeId): number {
  return node.core.progressOf(id)?.match ?? 0;
}
