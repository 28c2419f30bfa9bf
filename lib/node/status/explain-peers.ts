import { isVoter, votesNeeded } from '../../core/quorum.ts';
import type { NodeId } from '../../core/types.ts';
import { faultText } from '../../transport/dial-fault.ts';
import { counted } from '../../util/text.ts';
import type { Finding, FindingCode } from '../../util/finding.ts';
import { JoinAdvice } from '../options/join-advice.ts';
import type { DescribedNode } from './described-node.ts';
import { movedAddress } from './moved-address.ts';

/** Names the nodes that know other client identities than this one, or none. */
export function aboutIdentities({ core, options, connected, reports }: DescribedNode): Finding[] {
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
export function aboutLeader(node: DescribedNode): Finding[] {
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
export function aboutPeers(node: DescribedNode): Finding[] {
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
