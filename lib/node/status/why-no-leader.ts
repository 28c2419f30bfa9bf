import type { Barred } from '../peers/peer-registry.ts';
import { aboutLeader, aboutPeers, type ConnectedNode } from './explain-peers.ts';
import type { Quarantine } from '../guards/quarantine.ts';

/** Maximum number of peers whose reason is given. With more of them, the reason is usually the same. */
const MAX_PEERS = 2;

/**
 * Returns why this node cannot pass a request to a leader, for the errors of calls: the findings of `explain` in one
 * line. Null if this node knows a leader and reaches it.
 */
export function whyNoLeader(
  node: ConnectedNode & { readonly quarantine: Quarantine },
  barred: Barred | null,
): string | null {
  const ownFault = barred?.message ?? node.quarantine.reason;
  if (ownFault !== null) return ownFault;
  const finding = aboutLeader(node).find(({ severity }) => severity === 'problem');
  if (finding === undefined) return null;
  const missing = finding.data?.['missing'];
  if (!Array.isArray(missing)) return finding.message;
  const peers = aboutPeers(node).filter(({ code, peer }) => code === 'PEER_DOWN' && missing.includes(peer));
  return [finding, ...peers.slice(0, MAX_PEERS)].map(({ message }) => message).join('; ');
}
