import { shellCommand } from '../../../util/text.ts';
import { BY_ANOTHER_DIRECTORY, RESTART_REPLICA } from '../../0-base/peers/peer-registry.ts';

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
  readonly localFaults?: LocalFaults | undefined;
}

/** The faults that `cordwood local` is currently simulating. A node cannot distinguish them from a stopped peer. */
export interface LocalFaults {
  readonly paused: readonly number[];
  /** Groups of node IDs, or null if the network is not partitioned. */
  readonly partition: readonly (readonly number[])[] | null;
}

export interface Advice {
  readonly steps: readonly string[];
  readonly command?: string;
}

type StepsOf = (finding: AdvisedFinding) => readonly string[];

const WAIT = (): string[] => ['Wait: this condition clears automatically.'];
const FREE_MEMORY: StepsOf = () => ['Remove data, or give all nodes more memory, one after the other.'];
const REPAIR_BACKUP: StepsOf = ({ node }) => [
  `Check that node ${node} can reach the backup bucket or directory, ` +
    'and has permission to list, read, write and delete there.',
  'Until the continuous backup works again, make backup files with cordwood backup.',
];
const START_VOTERS: StepsOf = () => [
  'Start the other voters, or repair the network.',
  'If that will take too long, run the command in the message, if there is one.',
];

/** The steps that solve each problem, in their order. */
const STEPS: Readonly<Record<string, StepsOf>> = {
  QUARANTINED: ({ node }) => [
    `Unless the message asks you to act, wait: node ${node} fetches its ` +
      'missing data from the other nodes, and then serves requests again.',
    'Make sure that all members are running.',
    `Check the disk of node ${node}.`,
  ],
  STOPPED: ({ node }) => [`Read the log output of node ${node}.`, 'Restart the node.'],
  // A node's message about its own directory already names the steps, which depend on whether the node has served.
  INCARNATION_CHANGED: ({ message, node }) =>
    message.includes(BY_ANOTHER_DIRECTORY)
      ? []
      : [
          `Start node ${node} with its old data directory.`,
          'If that directory is lost, remove the node and add the host under a new node ID.',
        ],
  // A replica's message already names its only step.
  NODE_REMOVED: ({ message }) =>
    message.includes(RESTART_REPLICA)
      ? []
      : [
          'Stop this node: it is no longer a member.',
          'To reuse the host, add it to the cluster under a new node ID.',
        ],
  PROCESS_STALLS: ({ node }) => [
    `Give the host of node ${node} more memory or CPU time.`,
    'Look for swapping and for virtual machines that are suspended.',
  ],
  MEMORY_LOW: FREE_MEMORY,
  MEMORY_FULL: FREE_MEMORY,
  CATCHING_UP: WAIT,
  ON_HOLD: ({ node }) => [
    `Keep all members running. Node ${node} has suspended some of its work, ` +
      'and resumes it when the condition described in this finding is met.',
  ],
  SNAPSHOT_FAILED: ({ node }) => [`Free up space on the disk of node ${node}, or do what the message says.`],
  SNAPSHOT_SLOW: ({ node }) => [`Look for a slow disk on node ${node}, or reduce the write rate.`],
  ANSWERS_DIFFER: ({ node, about }) => [
    `Start all nodes. Of nodes ${node} and ${about}, the cluster ` +
      'keeps the state of the node that answered the client.',
    'Check both hosts for faulty memory. If you use a custom state machine, check that it is deterministic.',
    'If nodes with a custom state machine cannot resolve the conflict, ' +
      'stop them, and choose the state to keep with cordwood settle.',
  ],
  CALLBACK_FAILED: () => [
    'Correct the callback that the message names, or send a command that repairs the data on which it fails.',
    'If the correction changes what the machine writes, raise its version: see "When a callback fails" in docs/embedding.md.',
  ],
  TIMER_OVERDUE: () => [
    'Make sure that the machine removes or postpones each deadline that it has handled, and that deadlines are in milliseconds since 1970.',
  ],
  SETUP: ({ node }) => [`Change the configuration of node ${node} as the message says, and restart it.`],
  LEADER_UNREACHABLE: ({ node }) => [
    'Wait a few seconds for an election.',
    `If this persists, check the last leader, and the network between it and node ${node}.`,
  ],
  NOT_ADDED: () => ['Run the suggested command on a host that can reach the cluster.'],
  MERGED_DAMAGED: ({ node }) => [
    'Start all nodes, so that they can send their copies of the CRDT data.',
    `Check the disk of node ${node}.`,
  ],
  MERGED_OLDER: () => ['No action is needed: the other nodes send the missing CRDT changes.'],
  MERGED_CLOSED: ({ node }) => [
    `To remove node ${node}, repeat the removal. Otherwise, make sure that it reaches a leader that runs the same version.`,
  ],
  MERGED_DIFFERS: ({ node, about }) => [
    `Restart node ${node} and node ${about}, one after the other.`,
    'If the problem recurs, check both hosts for faulty memory.',
  ],
  WAITS_TO_JOIN: () => [
    'Run the suggested command to add the waiting node to the cluster, or stop that node.',
  ],
  REPLICAS: () => ['The replicas cannot fix this automatically. Follow the instructions in the message.'],
  DIRECTORY_UNUSED: () => [
    'When the cluster is healthy and no replica is starting, check that the finding still names these directories, and delete them.',
    'If a node was removed with --force, read "Unused directories" in docs/replicas.md first.',
  ],
  INSTALLING: WAIT,
  QUORUM_UNREACHABLE: () => [
    'Start the unreachable nodes, or repair the network. The cluster then recovers automatically.',
    'If those nodes are permanently lost, see "Quorum lost" in docs/recovery.md.',
  ],
  NOT_REACHED: ({ node }) => [
    `Start node ${node} with the address that the other nodes use to reach it, or open the firewall for that address.`,
    "If the node's address has changed, run the suggested command.",
  ],
  ELECTING: () => [
    'Wait a few seconds.',
    'If this persists, look for slow disks and frozen processes on all nodes.',
  ],
  DISK_LOW: ({ node }) => [`Free up space on the disk of node ${node}, or remove data.`],
  DISK_FULL: ({ node }) => [`Free up space on the disk of node ${node} now.`],
  DISK_STALLED: ({ node }) => [`Check the disk of node ${node}, and replace it if this persists.`],
  DISK_TOO_SMALL: ({ node }) => [`Give node ${node} a larger disk, or remove data.`],
  DISK_ERRORS: ({ node }) => [`Check the disk and the kernel log of node ${node}.`],
  LAST_COPY: ({ node }) => [
    `Keep the data directory of node ${node} until you have restored the lost data, or decided to discard it.`,
  ],
  FILES_MISSING: ({ node }) => [
    `Keep node ${node} running until it has rewritten its data to disk.`,
    "Find out what deletes or replaces the node's files, such as a job that cleans up *.log.",
  ],
  PARITY_MISSING: ({ node }) => [`Free up space on the disk of node ${node}, or check that disk.`],
  PAGES_DAMAGED: ({ node }) => [`Start all members, and check the disk of node ${node}.`],
  PAGES_UNVERIFIED: () => [
    'Keep the remaining nodes running, and do not run cordwood recover until the page files have been verified.',
  ],
  DATA_LOST: () => [
    'If a backup contains the lost map keys, restore them with cordwood restore --lost.',
    'Overwrite or remove the other data that the message names.',
  ],
  SATURATED: () => [
    'Check for a slow disk or a lost quorum.',
    'If the disks and the quorum are healthy, reduce the write rate.',
  ],
  NO_SUCCESSOR: START_VOTERS,
  COPIES_UNREACHABLE: START_VOTERS,
  READS_WAIT: () => ['Reads resume when writes do: see the other findings.'],
  COMMIT_WAITS: () => ['Check the nodes that the message names, their disks and the network.'],
  TRANSFERRING: WAIT,
  APPLYING: WAIT,
  PEER_DOWN: ({ about, node }) => [
    `Start node ${about}, or repair the network between it and node ${node}.`,
    `If that node is permanently lost, start another node, and run: cordwood member replace ${about}`,
  ],
  PEER_SILENT: ({ about }) => [
    `Check whether the process of node ${about} is frozen.`,
    'Check whether the network drops packets.',
  ],
  PEER_STOPPED: () => ['Nothing needs to be done: that replica was closed on purpose.'],
  PEER_SNAPSHOT: WAIT,
  PEER_LAGS: ({ about, message }) =>
    message.includes('disk is nearly full') ? [`Free up space on the disk of node ${about}.`] : WAIT(),
  MESSAGES_LOST: ({ node, about }) => [
    `Check that node ${about} can connect to the peer port of node ${node}.`,
  ],
  PEER_BEHIND: ({ about }) => [
    `Let node ${about} catch up before you stop another node.`,
    `If this persists, give node ${about} more CPU time or a faster disk, or reduce the write rate.`,
  ],
  KEYS_FORGOTTEN_EARLY: () => [
    'Until this finding clears, check the effect of a command before you retry it later than that age.',
  ],
  LINK_STALLED: ({ about }) => [
    `Check that full-sized packets pass to and from the host of node ${about}. A tunnel or an overlay network may need a lower MTU.`,
    'Check the link for packet loss. The nodes recover automatically once it works.',
  ],
  PEER_PLAIN: ({ about }) => [
    `Start node ${about} with --certs.`,
    "If that node already has a certificate, the log output says why one of the two nodes rejects the other's.",
  ],
  CHANGING: () => ['Wait.', 'If this persists, find out why writes are not being committed.'],
  CLOCK_DIFFERS: ({ about }) => [`Correct the clock of node ${about}, and keep it synchronized with NTP.`],
  CLOCK_WAS_SET: () => [
    'Nothing needs to be done, unless your programs use the dates that the cluster reports.',
  ],
  OLDER_MEMBER: ({ about }) => [`Upgrade node ${about}.`],
  FEATURES_INACTIVE: () => [
    'Run the suggested command once you are sure that you will not roll back to the old version.',
  ],
  CERT_EXPIRES: () => [
    'Renew the certificates, and copy them to the nodes. The nodes do not need a restart.',
  ],
  CERT_FILES: ({ node }) => [`Fix the certificate files of node ${node} as the message says.`],
  CERT_NAME: ({ node }) => [`Give node ${node} a certificate that matches its host name and node ID.`],
  OPEN_TO_NETWORK: ({ node }) => [
    `Start node ${node} with the security options that the message names, or restrict access with a firewall.`,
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
  REQUESTS_WAIT: ({ node }) => [
    'Look for clients that read large responses slowly, or send many large requests at once.',
    `If that load is expected, give node ${node} more memory.`,
  ],
  CONNECTIONS_FULL: () => [
    'Look for a program that leaks connections, or spread the clients over more nodes.',
  ],
  AUTH_DIFFERS: () => ['Give all nodes the same --auth file.'],
  QUEUE_NO_WORKER: () => [
    'Start the workers, or check that they use the name in the message and can reach the cluster.',
  ],
  SCHEDULE_FAILING: () => ["Find out why the schedule's jobs fail, and fix the handler."],
  QUEUE_BACKLOG: () => ["Add workers, or raise their concurrency or the queue's limits."],
  QUEUE_JOBS_RETURNING: () => [
    'Inspect the job to find out why it keeps returning to the queue, such ' +
      'as a full queue. The maxRuns setting limits how often a job runs.',
  ],
  QUEUE_FAILED_JOBS: () => ['Check why the jobs failed, then retry or discard them.'],
  RUNS_HELD: () => [
    'List the held runs to see why they are held. Then fix the workflow code, or deploy the version that these runs need.',
  ],
  QUEUE_PAUSED: () => ['Resume the queue when its jobs should run again.'],
  STACK_NO_WORKER: () => [
    "Start the stack's workers, or check that they use the name in the message and can reach the cluster.",
    'If a worker is running, check whether its handler blocks the event loop for longer than leaseMs.',
  ],
  STACK_FAILED_VALUES: () => [
    "Find the handler's errors in the output of the workers, and fix their cause.",
    'Retry one failed value with cordwood move NAME/failed NAME, or discard all with cordwood drop NAME/failed.',
  ],
  AUDIT_FAILED: ({ node }) => [`Free up space on the disk that holds the audit log of node ${node}.`],
  BACKUP_BEHIND: REPAIR_BACKUP,
  BACKUP_FAILING: REPAIR_BACKUP,
  BACKUP_SHARED: () => [
    'List the backup histories with cordwood inspect. If this cluster ' +
      'lacks your data, restore the history that contains it.',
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
  const simulated = adviceForLocalFault(finding);
  if (simulated !== null) return simulated;
  const steps = STEPS[finding.code]?.(finding) ?? [];
  const command = commandFor(finding);
  return command === null ? { steps } : { steps, command };
}

/** Findings about a failure to communicate with one particular node, and with the other nodes in general. */
const PEER_FAILURES = ['PEER_DOWN', 'PEER_SILENT'];
const CLUSTER_FAILURES = ['QUORUM_UNREACHABLE', 'NOT_REACHED'];

/** Returns null unless a simulated fault explains the finding. */
function adviceForLocalFault({ about, code, localData, localFaults, node }: AdvisedFinding): Advice | null {
  if (localData === undefined || localFaults === undefined) return null;
  const concerns = (id: number): boolean =>
    CLUSTER_FAILURES.includes(code) || (PEER_FAILURES.includes(code) && id === about);
  const paused = localFaults.paused.find(concerns);
  if (paused !== undefined)
    return {
      steps: [`Node ${paused} was paused with cordwood local pause. Run the suggested command to resume it.`],
      command: shellCommand('cordwood', 'local', 'resume', paused, '--data', localData),
    };
  if (localFaults.partition?.some((group) => !group.includes(node) && group.some(concerns)) === true)
    return {
      steps: [
        'The network was partitioned with cordwood local partition. Run the suggested command to reconnect the nodes.',
      ],
      command: shellCommand('cordwood', 'local', 'heal', '--data', localData),
    };
  return null;
}

/** Returns a command that works as it is pasted: in any directory, and whatever ports the cluster has. */
function commandFor({ about, addresses, code, localData, message }: AdvisedFinding): string | null {
  // These messages quote names that users have chosen, which must not be taken for a command.
  if (/^(?:STACK|QUEUE|SCHEDULE)_/.test(code)) return null;
  // Some messages end with the exact command that solves the problem.
  const [inMessage] =
    /\bcordwood (?:member replace \d+|(?:member add|member set|cert node|cert host) [^;]*?(?=$| on the host of ))/.exec(
      message,
    ) ?? [];
  const command = code === 'RUNS_HELD' ? heldRunsCommand(message) : (inMessage ?? COMMANDS[code]);
  if (command === undefined)
    return code === 'PEER_DOWN' && localData !== undefined
      ? shellCommand('cordwood', 'local', 'start', about, '--data', localData)
      : null;
  const needsAddress = addresses.length > 0 && !/^cordwood cert | --addr /.test(command);
  return needsAddress ? `${command} ${shellCommand('--addr', addresses.join(','))}` : command;
}

/** The message of `RUNS_HELD` names the workflow as a JSON string. */
function heldRunsCommand(message: string): string | undefined {
  const [, name, namespace] =
    /^the workflow ("(?:[^"\\\p{Cc}]|\\["\\])*")(?: in the namespace (\S+))? has \d/u.exec(message) ?? [];
  if (name === undefined) return undefined;
  const where = namespace === undefined ? [] : ['--namespace', namespace];
  return shellCommand('cordwood', 'workflow', 'held', JSON.parse(name) as string, ...where);
}
