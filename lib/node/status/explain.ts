import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import type { Finding } from '../../util/finding.ts';
import { aboutNewcomers } from '../auto-id/explain-newcomers.ts';
import { aboutMissingVoters, aboutQuorum } from '../members/explain-quorum.ts';
import type { DescribedNode } from './described-node.ts';
import { aboutIdentities, aboutLeader, aboutPeers } from './explain-peers.ts';
import { aboutDiskAndProcess, aboutWrites } from './explain-writes.ts';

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
