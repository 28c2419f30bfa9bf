import Table from 'cli-table3';
import type { NodeStatus } from '../../lib/node/8-api/status/status.ts';

/** One node, as shown by `cordwood local status` and `cordwood status`. */
export interface NodeReport {
  /** 0 if it is not known. */
  readonly id: number;
  readonly state:
    | 'starting'
    | 'up'
    | 'paused'
    | 'silent'
    | 'stopping'
    | 'down'
    | 'closed'
    | 'unasked'
    | 'unreached';
  readonly pid: number | null;
  readonly clientAddress: string;
  readonly peerAddress: string;
  readonly status: NodeStatus | null;
  /** How the process ended, if the node is down; why it does not answer, if it is closed to this client. */
  readonly note: string;
}

/** Lists the nodes of a cluster, one per line; includes process ids if any is known. */
export function nodeTable(reports: readonly NodeReport[]): string {
  const pids = reports.some(({ pid }) => pid !== null);
  const head = ['node', 'role', 'term', 'applied', 'clients: HTTP and binary', 'peers'];
  const table = new Table({
    head: pids ? [...head, 'pid'] : head,
    style: { head: [], border: [], compact: true },
  });
  for (const { id, state, pid, clientAddress, peerAddress, status, note } of reports) {
    const role = status === null ? STATES[state] : roleOf(status);
    table.push([
      id === 0 ? '-' : id,
      ['down', 'closed', 'unreached'].includes(state) && note !== '' && note !== 'stopped'
        ? `${role}: ${note}`
        : role,
      status?.term ?? '-',
      status?.appliedIndex ?? '-',
      clientAddress,
      peerAddress,
      ...(pids ? [pid ?? '-'] : []),
    ]);
  }
  return table.toString();
}

function roleOf({ quarantine, quarantineCode, role }: NodeStatus): string {
  if (quarantine === null) return ROLES[role];
  return quarantineCode === 'NODE_REMOVED' ? 'removed: stop it' : 'quarantined';
}

const STATES: Readonly<Record<NodeReport['state'], string>> = {
  starting: 'starting',
  up: 'up',
  paused: 'paused',
  silent: 'not answering',
  stopping: 'stopping',
  down: 'down',
  closed: 'no access',
  unreached: 'not reachable from here',
  unasked: 'up: add it to --addr',
};

const ROLES = {
  leader: 'leader',
  follower: 'follower',
  candidate: 'candidate',
  preCandidate: 'candidate',
} as const;
