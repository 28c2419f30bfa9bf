import type { ErrorCode } from '../../protocol/errors.ts';
import type { NodeId } from '../core/types.ts';

/**
 * Every code that a finding can have, except those of errors that stopped the node or keep it out of the cluster. Codes
 * are stable; messages are not. docs/findings.md explains each of them.
 */
export const FindingCodes = [
  // node
  'QUARANTINED',
  'STOPPED',
  'PROCESS_STALLS',
  'MEMORY_LOW',
  'MEMORY_FULL',
  'CATCHING_UP',
  'ON_HOLD',
  'SNAPSHOT_FAILED',
  'SNAPSHOT_SLOW',
  'ANSWERS_DIFFER',
  'CALLBACK_FAILED',
  'TIMER_OVERDUE',
  'SETUP',
  'CLOCK_DIFFERS',
  'CLOCK_WAS_SET',
  // leader
  'LEADS',
  'FOLLOWS',
  'LEADER_UNREACHABLE',
  'NOT_ADDED',
  'INSTALLING',
  'QUORUM_UNREACHABLE',
  'NOT_REACHED',
  'ELECTING',
  'NO_SUCCESSOR',
  // disk
  'DISK_LOW',
  'DISK_FULL',
  'DISK_STALLED',
  'DISK_TOO_SMALL',
  'DISK_ERRORS',
  'FILES_MISSING',
  'PARITY_MISSING',
  'LAST_COPY',
  'PAGES_DAMAGED',
  'PAGES_UNVERIFIED',
  'DATA_LOST',
  // writes
  'KEYS_FORGOTTEN_EARLY',
  'SATURATED',
  'COPIES_UNREACHABLE',
  'READS_WAIT',
  'COMMIT_WAITS',
  'TRANSFERRING',
  'FORWARDED',
  'APPLYING',
  // peer
  'PEER_DOWN',
  'PEER_STOPPED',
  'PEER_SILENT',
  'PEER_SNAPSHOT',
  'PEER_LAGS',
  'PEER_BEHIND',
  'PEER_PLAIN',
  'LINK_STALLED',
  'MESSAGES_LOST',
  // CRDTs
  'MERGED_DAMAGED',
  'MERGED_OLDER',
  'MERGED_DIFFERS',
  'MERGED_CLOSED',
  // members
  'CHANGING',
  'QUORUM',
  'OLDER_MEMBER',
  'FEATURES_INACTIVE',
  'WAITS_TO_JOIN',
  'REPLICAS',
  'DIRECTORY_UNUSED',
  // encryption
  'CERT_EXPIRES',
  'CERT_FILES',
  'CERT_NAME',
  'OPEN_TO_NETWORK',
  // clients
  'AUTH_FILE',
  'AUTH_DIFFERS',
  'AUDIT_FAILED',
  'AUDIT_LOST',
  'REQUESTS_WAIT',
  'CONNECTIONS_FULL',
  'QUOTA_LOW',
  'QUOTA_FULL',
  'MANY_NAMESPACES',
  // backup
  'BACKUP_CURRENT',
  'BACKUP_BEHIND',
  'BACKUP_FAILING',
  'BACKUP_SHARED',
  // work
  'QUEUE_NO_WORKER',
  'SCHEDULE_FAILING',
  'QUEUE_BACKLOG',
  'QUEUE_JOBS_RETURNING',
  'QUEUE_FAILED_JOBS',
  'QUEUE_PAUSED',
  'RUNS_HELD',
  'STACK_NO_WORKER',
  'STACK_FAILED_VALUES',
] as const;
export type FindingCode = (typeof FindingCodes)[number];

/** One thing that a node reports about why it is in its current state. */
export interface Finding {
  readonly topic:
    | 'node'
    | 'leader'
    | 'writes'
    | 'reads'
    | 'peer'
    | 'members'
    | 'disk'
    | 'clients'
    | 'work'
    | 'backup';
  /** Stable code, for programs. */
  readonly code: FindingCode | ErrorCode;
  /**
   * `problem`: something does not work. `warning`: something may soon stop working. `info`: explains the current state.
   */
  readonly severity: 'info' | 'warning' | 'problem';
  /** Text for people. */
  readonly message: string;
  /** The peer that the finding is about. */
  readonly peer?: NodeId | undefined;
  readonly data?: Readonly<Record<string, number | string | boolean | readonly NodeId[]>> | undefined;
}

type Details = Pick<Finding, 'peer' | 'data'>;
type MakeFinding = (
  topic: Finding['topic'],
  code: Finding['code'],
  message: string,
  details?: Details,
) => Finding;

function withSeverity(severity: Finding['severity']): MakeFinding {
  return (topic, code, message, details) => ({ topic, code, severity, message, ...details });
}

export const problem: MakeFinding = withSeverity('problem');
export const warning: MakeFinding = withSeverity('warning');
export const info: MakeFinding = withSeverity('info');
