import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import type { Membership } from '../members/membership.ts';
import type { Barred } from '../peers/peer-registry.ts';
import type { Activation } from '../members/activation.ts';
import { aboutIdentities, aboutLeader, aboutPeers, type ConnectedNode } from './explain-peers.ts';
import { aboutMissingVoters, aboutQuorum } from '../members/explain-quorum.ts';
import { aboutDiskAndProcess, aboutWrites, type WorkingNode, type WritingNode } from './explain-writes.ts';
import type { Finding } from '../../util/finding.ts';
import type { MemoryGuard } from '../guards/memory-guard.ts';
import type { Quarantine } from '../guards/quarantine.ts';

export interface Explanation {
  readonly id: NodeId;
  /** True if no finding is a problem. */
  readonly healthy: boolean;
  readonly summary: string;
  readonly findings: readonly Finding[];
}

/** The parts of a node that `explain` looks at. */
export interface ExplainedNode extends ConnectedNode, WritingNode, WorkingNode {
  readonly options: ConnectedNode['options'] & WritingNode['options'];
  readonly quarantine: Quarantine;
  readonly activation: Activation;
  readonly memory: MemoryGuard;
}

export interface ExplainParts {
  readonly node: ExplainedNode;
  readonly membership: Membership;
  readonly barred: Barred | null;
  /** Why the node stopped by itself; null if it has not. */
  readonly failure: Error | null;
  /** Findings of other parts of the program. */
  readonly added?: readonly Finding[];
}

/** Explains why there is no leader, why writes wait or why a peer lags, as this node sees it. */
export function explain(parts: ExplainParts): Explanation {
  const { node } = parts;
  // Once a node has stopped, everything else is out of date.
  const findings = parts.failure !== null || node.loop.stopped ? aboutNode(parts) : aboutAll(parts);
  const problem = findings.find(({ severity }) => severity === 'problem');
  return {
    id: node.options.id,
    healthy: problem === undefined,
    summary: problem?.message ?? inShort(node, findings),
    findings,
  };
}

function aboutAll(parts: ExplainParts): Finding[] {
  const { node } = parts;
  node.loop.pollLog();
  return [
    ...aboutNode(parts),
    ...aboutLeader(node),
    ...aboutMissingVoters(node),
    ...aboutDiskAndProcess(node),
    ...node.memory.findings(),
    ...aboutWrites(node),
    ...aboutPeers(node),
    ...aboutIdentities(node),
    ...aboutMembers(parts),
    ...aboutQuorum(node),
    ...node.activation.findings(),
    ...(parts.added ?? []),
  ];
}

function aboutNode({ node, barred, failure }: ExplainParts): Finding[] {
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

function aboutMembers({ node, membership }: ExplainParts): Finding[] {
  const { core } = node;
  const { voters, outgoing } = core.config;
  // Without a leader, a node does not know what is committed: an old change looks like one that is in progress.
  if (!membership.pending || (outgoing.length === 0 && core.leader === 0)) return [];
  const message =
    outgoing.length > 0
      ? `the voters are being changed from ${outgoing.join(', ')} to ${voters.join(', ')}`
      : 'a change of the members is under way';
  return [{ topic: 'members', code: 'CHANGING', severity: 'info', message, data: { voters, outgoing } }];
}

function inShort(node: ExplainedNode, findings: readonly Finding[]): string {
  const warnings = findings.filter(({ severity }) => severity === 'warning');
  const rest = warnings.length === 0 ? 'nothing is wrong' : warnings.map(({ message }) => message).join('; ');
  const { core, options } = node;
  const { voters } = core.config;
  if (core.role !== 'leader') return `node ${options.id} follows node ${core.leader}; ${rest}`;
  const live = voters.filter((id) => node.liveness.isLive(id)).length;
  return `node ${options.id} leads; ${live} of ${voters.length} voters answer; ${rest}`;
}
