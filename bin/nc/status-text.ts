import { withOwnCommand } from '../../lib/command-line/own-command.ts';
import type { NodeStatus } from '../../lib/node/8-api/status/status.ts';
import { namedNodes, oneLine } from '../../lib/util/text.ts';

/** Formats the status of a node for a person. */
export function statusText(status: NodeStatus): string {
  const { id, role, leader, leaderAddress, peers, whyNoLeader } = status;
  const nodes = (isConnected: boolean): string | null => {
    const ids = peers.filter(({ connected }) => connected === isConnected).map((peer) => peer.id);
    return ids.length === 0 ? null : namedNodes(ids);
  };
  const known = leader === id ? 'this node' : `node ${leader}${leaderAddress ? ` at ${leaderAddress}` : ''}`;
  const disk = status.diskFull ? ' (full)' : status.diskLow ? ' (low)' : '';
  const rows: [label: string, text: string | null | undefined][] = [
    ['Node', `${id}${status.clientAddress ? ` at ${status.clientAddress}` : ''}, version ${status.version}`],
    ['Role', `${role === 'preCandidate' ? 'pre-candidate' : role} in term ${status.term}`],
    ['Leader', leader === null ? 'none' : known],
    ['Connected', nodes(true)],
    ['Unreachable', nodes(false)],
    [
      'Log',
      `last index ${status.lastIndex}, committed ${status.commitIndex}, applied ${status.appliedIndex}`,
    ],
    [
      'Free disk',
      status.diskFreeBytes > 0 || disk ? `${(status.diskFreeBytes / 2 ** 30).toFixed(1)} GiB${disk}` : null,
    ],
    ['Problem', status.quarantine ?? whyNoLeader],
    ['Snapshots', status.snapshotTrouble],
  ];
  return rows
    .flatMap(([label, text]) => (text ? `${label.padEnd(13)}${oneLine(withOwnCommand(text))}` : []))
    .join('\n');
}
