import { shellCommand } from '../../util/text.ts';

/** A finding for which steps are needed. */
export interface AdvisedFinding {
  readonly code: string;
  readonly message: string;
  /** The node that reports it. */
  readonly node: number;
  /** The node that it concerns, which may be the same one. */
  readonly about: number;
  /** Where commands reach the cluster: the client addresses of its members. */
  readonly addresses: readonly string[];
  /** The `--data` of the `cordwood local up` that runs the nodes, if one does. */
  readonly localData?: string | undefined;
}

export interface Advice {
  readonly steps: readonly string[];
  readonly command?: string;
}

type StepsOf = (finding: AdvisedFinding) => readonly string[];

const WAIT: StepsOf = () => ['Wait: this ends by itself.'];
const FREE_MEMORY: StepsOf = () => ['Remove data, or give all nodes more memory, one after the other.'];
const MEND_BACKUP: StepsOf = ({ node }) => [
  `Check that node ${node} reaches the bucket or directory, and may list, read, write and delete there.`,
  'Until it does, make backup files with cordwood backup.',
];
const START_VOTERS: StepsOf = () => [
  'Start the other voters, or repair the network.',
  'If that takes long, run the command, if the message has one.',
];

/** The steps that solve each problem, in their order. */
const STEPS: Readonly<Record<string, StepsOf>> = {
  QUARANTINED: ({ node }) => [
    `Unless the message asks for more, wait: node ${node} fetches what it lacks from the others, and serves again when it has all of it.`,
    'Make sure that all members are running.',
    `Check the disk of node ${node}.`,
  ],
  STOPPED: ({ node }) => [`Read the log of node ${node}.`, 'Start it again.'],
  INCARNATION_CHANGED: ({ node }) => [
    `Start node ${node} with its old data directory.`,
    'If that is lost, remove the node and add the host under a new id.',
  ],
  NODE_REMOVED: () => [
    'Stop this node: it is no longer a member.',
    'To use its host, add it under a new id.',
  ],
  PROCESS_STALLS: ({ node }) => [
    `Give the host of node ${node} more memory or processor time.`,
    'Look for swapping and for virtual machines that are suspended.',
  ],
  MEMORY_LOW: FREE_MEMORY,
  MEMORY_FULL: FREE_MEMORY,
  CATCHING_UP: WAIT,
  ON_HOLD: () => ['Keep all members running. The message says what ends the hold.'],
  SNAPSHOT_FAILED: ({ node }) => [`Free up space on the disk of node ${node}, or do what the message says.`],
  SNAPSHOT_SLOW: ({ node }) => [`Look for a slow disk on node ${node}, or send less.`],
  ANSWERS_DIFFER: ({ node, about }) => [
    `Start all nodes: of nodes ${node} and ${about}, the one that has answered the client wins.`,
    'Check the memory of both hosts, and that a machine of your own is deterministic.',
    'If the nodes of such a machine cannot decide, stop them, and choose one with cordwood settle.',
  ],
  SETUP: ({ node }) => [`Change the setup of node ${node} as the message says, and restart it.`],
  LEADER_UNREACHABLE: ({ about }) => [
    'Wait a few seconds for an election.',
    `If this lasts, check node ${about} and the network to it.`,
  ],
  NOT_ADDED: () => ['Run the command, on a host that reaches the cluster.'],
  MERGED_DAMAGED: ({ node }) => [
    'Start all nodes: they send what they have of it.',
    `Check the disk of node ${node}.`,
  ],
  MERGED_OLDER: () => ['Nothing has to be done: the other nodes send the later changes.'],
  MERGED_DIFFERS: ({ node, about }) => [
    `Restart node ${node} and node ${about}, one after the other.`,
    'If this comes back, check the memory of both hosts.',
  ],
  WAITS_TO_JOIN: () => ['Run the command to let the node in, or stop the node.'],
  REPLICAS: () => ['The replicas cannot fix this by themselves. Do what the message says.'],
  INSTALLING: WAIT,
  QUORUM_UNREACHABLE: () => [
    'Start the nodes that are not reached, or repair the network. The cluster then works again by itself.',
    'If they are gone for good, see "Quorum lost" in docs/recovery.md.',
  ],
  NOT_REACHED: ({ node }) => [
    `Start node ${node} with the address at which the others look for it, or open the firewall for that address.`,
    'If the node has moved, run the command.',
  ],
  ELECTING: () => [
    'Wait a few seconds.',
    'If this lasts, look for slow disks and frozen processes on all nodes.',
  ],
  DISK_LOW: ({ node }) => [`Free up space on the disk of node ${node}, or remove data.`],
  DISK_FULL: ({ node }) => [`Free up space on the disk of node ${node} now.`],
  DISK_STALLED: ({ node }) => [`Check the disk of node ${node}, and replace it if this lasts.`],
  DISK_TOO_SMALL: ({ node }) => [`Give node ${node} a larger disk, or remove data.`],
  DISK_ERRORS: ({ node }) => [`Check the disk and the kernel log of node ${node}.`],
  LAST_COPY: ({ node }) => [
    `Keep the data directory of node ${node} until you have restored the lost data, or given it up.`,
  ],
  FILES_MISSING: ({ node }) => [
    `Keep node ${node} running until it has saved its data again.`,
    'Find out what deletes or replaces its files, such as a job that cleans up *.log.',
  ],
  PARITY_MISSING: ({ node }) => [`Free up space on the disk of node ${node}, or check that disk.`],
  PAGES_DAMAGED: ({ node }) => [`Start all members, and check the disk of node ${node}.`],
  PAGES_UNVERIFIED: () => [
    'Keep the remaining nodes running until this ends, before you use cordwood recover.',
  ],
  DATA_LOST: () => [
    'If a backup has lost keys of maps, bring them back with cordwood restore --lost.',
    'Overwrite or remove the other data that the message names.',
  ],
  SATURATED: () => ['Look for a slow disk or a missing majority.', 'If there is neither, send less.'],
  NO_SUCCESSOR: START_VOTERS,
  COPIES_UNREACHABLE: START_VOTERS,
  READS_WAIT: () => ['Reads resume when writes do: see the other findings.'],
  COMMIT_WAITS: () => ['Check the nodes that the message names, their disks and the network.'],
  TRANSFERRING: WAIT,
  APPLYING: WAIT,
  PEER_DOWN: ({ about, node }) => [
    `Start node ${about}, or repair the network between it and node ${node}.`,
    `If it is gone for good, start another node, and run: cordwood member replace ${about}`,
  ],
  PEER_SILENT: ({ about }) => [
    `Check whether the process of node ${about} is frozen.`,
    'Check whether the network drops packets.',
  ],
  PEER_STOPPED: () => ['Nothing needs to be done: that replica was closed on purpose.'],
  PEER_SNAPSHOT: WAIT,
  PEER_LAGS: WAIT,
  PEER_PLAIN: ({ about }) => [
    `Start node ${about} with --certs.`,
    'If it has a certificate, the log says why one of the two refuses it.',
  ],
  CHANGING: () => ['Wait.', 'If this lasts, find out why writes wait.'],
  CLOCK_DIFFERS: ({ about }) => [`Set the clock of node ${about}, and let NTP keep it right.`],
  CLOCK_WAS_SET: () => ['Nothing needs to be done, unless your programs use these dates.'],
  OLDER_MEMBER: ({ about }) => [`Upgrade node ${about}.`],
  FEATURES_INACTIVE: () => [
    'Run the command once you are sure that you will not go back to the old version.',
  ],
  CERT_EXPIRES: () => ['Renew the certificates, and copy them to the nodes. They need no restart.'],
  CERT_FILES: ({ node }) => [`Fix the certificate files of node ${node} as the message says.`],
  CERT_NAME: ({ node }) => [`Give node ${node} a certificate that fits.`],
  OPEN_TO_NETWORK: ({ node }) => [
    `Start node ${node} with what is missing, or let a firewall keep others out.`,
    'docs/security.md has the steps for a running cluster.',
  ],
  QUOTA_LOW: () => [
    'Remove data from the namespace, or raise its maxBytes in the --auth file of every node.',
  ],
  QUOTA_FULL: () => [
    'Remove data from the namespace, or raise its maxBytes in the --auth file of every node.',
  ],
  MANY_NAMESPACES: () => ['Drop the namespaces that are no longer used, or move apps to another cluster.'],
  AUTH_FILE: ({ node }) => [`Fix the --auth file of node ${node} as the message says.`],
  AUTH_DIFFERS: () => ['Give all nodes the same --auth file.'],
  QUEUE_NO_WORKER: () => ['Start its workers, or check that they use this name and reach the cluster.'],
  SCHEDULE_FAILING: () => ['Look at why its jobs fail, and correct the handler.'],
  QUEUE_BACKLOG: () => ["Add workers, or raise their concurrency or the queue's limits."],
  QUEUE_JOBS_RETURNING: () => [
    'Inspect that job for the reason, such as a full queue. The setting maxRuns bounds such runs.',
  ],
  QUEUE_FAILED_JOBS: () => ['Look at the reasons, then retry or discard the jobs.'],
  RUNS_HELD: () => ['Fix the code or roll it back. "cordwood workflow held NAME" has the reasons.'],
  QUEUE_PAUSED: () => ['Resume the queue when its jobs should run again.'],
  AUDIT_FAILED: ({ node }) => [`Free up space on the disk of the audit log of node ${node}.`],
  BACKUP_BEHIND: MEND_BACKUP,
  BACKUP_FAILING: MEND_BACKUP,
  BACKUP_SHARED: () => [
    'Look at the histories with cordwood inspect, and restore the one that has your data, if this cluster lacks it.',
    'Otherwise give each cluster a path of its own in --backup-to.',
  ],
  AUDIT_LOST: ({ node }) => [`Put the audit log of node ${node} on a disk that is faster or has more space.`],
};

const COMMANDS: Readonly<Record<string, string>> = {
  FEATURES_INACTIVE: 'cordwood activate',
  CERT_EXPIRES: 'cordwood cert renew DIR',
  CERT_FILES: 'cordwood reload',
  AUTH_FILE: 'cordwood reload',
};

export function adviceFor(finding: AdvisedFinding): Advice {
  const steps = STEPS[finding.code]?.(finding) ?? [];
  const command = commandFor(finding);
  return command === null ? { steps } : { steps, command };
}

/** Returns a command that works as it is pasted: in any directory, and whatever ports the cluster has. */
function commandFor({ about, addresses, code, localData, message }: AdvisedFinding): string | null {
  // Some messages end with the exact command that solves the problem. Nodes of version 0.1.0 say "machine".
  const [inMessage] =
    /\bcordwood (?:member replace \d+|(?:member add|member set|cert node) [^;]*?(?=$| on the (?:host|machine) of ))/.exec(
      message,
    ) ?? [];
  const command = inMessage ?? COMMANDS[code];
  if (command === undefined)
    return code === 'PEER_DOWN' && localData !== undefined
      ? shellCommand('cordwood', 'local', 'start', about, '--data', localData)
      : null;
  const needsAddress = addresses.length > 0 && !/^cordwood cert | --addr /.test(command);
  return needsAddress ? `${command} ${shellCommand('--addr', addresses.join(','))}` : command;
}
