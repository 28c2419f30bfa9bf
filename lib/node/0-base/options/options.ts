import { isSameAddress, normalAddress } from '../../../../protocol/address.ts';
import { MAX_MEMBERS, MAX_PEER_BODY_BYTES, MAX_REST_MS } from '../../../../protocol/constants.ts';
import { MAX_PRIORITY } from '../../../../protocol/peer/peer-handshake.ts';
import type { Config, Member } from '../../../core/types.ts';
import { CLUSTER_FEATURES, supportedFeatures } from '../../../machine/features.ts';
import { faultOfName } from '../../../machine/state-machine.ts';
import type { ListenWait } from '../../../transport/listen-patiently.ts';
import { peerPortCheck } from '../../../transport/open-port.ts';
import {
  badOption,
  callback,
  checkOptions,
  refuseSecrets,
  filledText,
  flag,
  having,
  logger,
  MAX_TIMER_MS,
  notNegative,
  object,
  positive,
  positiveUpTo,
  required,
  shown,
  type Rule,
  type Rules,
  signal,
  text,
  texts,
  timeMs,
  wholeNumber,
} from '../../../util/check-options.ts';
import { type Logger, loggerOf } from '../../../util/logger.ts';
import { type Runtime, systemRuntime } from '../../../util/runtime.ts';
import { resolveBackup, type ResolvedBackup } from '../../../backup/backup-settings.ts';
import { JoinAdvice } from './join-advice.ts';
import type { NodeOptions, NodeTlsOptions, ReplicaSlot } from './node-options.ts';
import { checkTlsSchemes } from './tls-schemes.ts';
import { MIN_MEMORY_MIB } from '../../../../protocol/constants.ts';

/** `NodeOptions`, checked and with every default in place. */
export interface ResolvedOptions {
  readonly id: number;
  /** Members of a new cluster. For a joining node, only the node itself. */
  readonly members: readonly Member[];
  /** See `NodeOptions.checksList`. */
  readonly checksList: boolean;
  /** Address at which peers reach this node. */
  readonly peerAddress: string;
  /** Address at which this node listens for peers, which may differ from the one they use. */
  readonly listenAddress: string;
  readonly listenWait: ListenWait;
  /** Set for a node that joins a running cluster: peer addresses to ask. */
  readonly join: {
    readonly addresses: readonly string[];
    readonly timeoutMs: number;
    readonly signal: AbortSignal | undefined;
    /** Tells the operator how to add the node. */
    readonly advice: JoinAdvice;
  } | null;
  /** @internal Null unless the node belongs to a replica. */
  readonly slot: ReplicaSlot | null;
  readonly priority: number;
  readonly leaseReads: boolean;
  readonly holdVersion: boolean;
  readonly bootstrap: Config;
  readonly clusterName: string;
  readonly formerClusterName: string | undefined;
  readonly clientAddress: string;
  readonly heartbeatMs: number;
  readonly electionTimeoutMs: number;
  readonly restMs: number;
  readonly maxBatchBytes: number;
  readonly maxUncommittedBytes: number;
  readonly snapshotLogBytes: number;
  /** `Infinity` if the program has chosen snapshots by the size of the log. */
  readonly snapshotReplayMs: number;
  /** @internal */
  readonly catchUpBy: NodeOptions['catchUpBy'];
  readonly logAheadBytes: number;
  /** 0 if the size of the disk determines it. */
  readonly minFreeBytes: number;
  /** Undefined if the system determines it. */
  readonly maxMemoryBytes: number | undefined;
  /** @internal Null without `backupTo`. */
  readonly backup: ResolvedBackup | null;
  /** The features that this node supports, see lib/machine/features.ts. */
  readonly features: readonly string[];
  readonly logger: Logger;
  readonly runtime: Runtime;
}

/**
 * A batch that is begun below this size may end with the largest possible command, and must still fit into one frame to
 * a follower.
 */
const MAX_BATCH_BYTES: number = MAX_PEER_BODY_BYTES / 2;

const RULES: Rules<NodeOptions> = {
  id: {
    ...required(wholeNumber(1)),
    describe: (id) =>
      id === undefined
        ? 'undefined: pass id and cluster, or autopilot: true to have them chosen automatically'
        : shown(id),
  },
  cluster: required(texts(`a list of 1 to ${MAX_MEMBERS} peer addresses`, 1, MAX_MEMBERS)),
  // An empty path would be the current directory of the process.
  dataDir: required(filledText),
  takeoverMs: wholeNumber(0, MAX_TIMER_MS),
  slot: having('omitted: it is internal', 'noteVoters'),
  // Without its machine, a node would start and then answer nothing.
  machine: required(having('a state machine', 'apply', 'query', 'snapshot', 'restore')),
  // The `RaftNode` of `cordwood` removes `thread: true` before the options get here.
  thread: {
    form: "a boolean, and true only with the RaftNode of 'cordwood'",
    fits: (value) => value === false,
  },
  clientAddress: text,
  peerListen: text,
  tls: object,
  trustedNetwork: flag,
  clusterName: text,
  formerClusterName: text,
  join: flag,
  peerAddress: text,
  joinTimeoutMs: timeMs,
  waitForAddress: flag,
  checksList: flag,
  joinSignal: signal,
  priority: wholeNumber(0, MAX_PRIORITY),
  leaseReads: flag,
  holdVersion: flag,
  heartbeatMs: timeMs,
  electionTimeoutMs: timeMs,
  restMs: wholeNumber(0, MAX_REST_MS),
  maxBatchBytes: positiveUpTo(MAX_BATCH_BYTES),
  maxUncommittedBytes: positive,
  snapshotLogBytes: positive,
  snapshotReplayMs: timeMs,
  catchUpBy: { form: 'omitted: it is internal', fits: (value) => value === 'log' || value === 'snapshot' },
  logAheadBytes: notNegative,
  minFreeBytes: positive,
  maxMemoryBytes: {
    form: `a number of bytes, at least ${MIN_MEMORY_MIB} MiB, because a node needs that much without any data`,
    fits: (value) => positive.fits(value) && (value as number) >= MIN_MEMORY_MIB * 2 ** 20,
  },
  backupTo: {
    form: 'a URL, a directory or a settings object',
    fits: (value) => filledText.fits(value) || object.fits(value),
  },
  onProgress: callback,
  observer: having('omitted: it is internal', 'onCommand'),
  logger,
  runtime: having('a runtime', 'now', 'wallNow', 'defer', 'timer', 'random'),
};

const pem: Rule = {
  form: 'a path, or the contents in PEM format',
  fits: (value) => (typeof value === 'string' && value !== '') || Buffer.isBuffer(value),
};
const TLS_RULES: Rules<NodeTlsOptions> = {
  certs: filledText,
  cert: pem,
  key: pem,
  ca: pem,
  peers: { form: 'allow or require', fits: (value) => value === 'allow' || value === 'require' },
  loopback: flag,
};

const REPLICA_OPTIONS = ['voters', 'instance', 'replaceAfterMs'];

/**
 * Checks the options and fills in the defaults.
 *
 * @throws CordwoodError `BAD_OPTION`, naming the option
 */
export function resolveOptions(options: NodeOptions): ResolvedOptions {
  const ofReplica = REPLICA_OPTIONS.find((name) => Object.hasOwn(Object(options) as object, name));
  if (ofReplica !== undefined)
    throw badOption(
      ofReplica,
      'requires autopilot: true. Add that option, or remove this one and pass id and cluster',
    );
  checkOptions(options, RULES);
  refuseSecrets(options);
  if (options.tls !== undefined) checkOptions(options.tls, TLS_RULES, 'tls.');
  const fault = faultOfName(options.machine);
  // Snapshots name their machine. If they cannot, the node could not start from its own snapshots.
  if (fault !== null) throw badOption('machine', `cannot be stored in a snapshot: ${fault}`);
  const { id } = options;
  const { addresses, joins, members, others, peerAddress } = resolveCluster(options);
  const heartbeatMs = options.heartbeatMs ?? 100;
  const electionTimeoutMs = options.electionTimeoutMs ?? 1000;
  if (electionTimeoutMs < 2 * heartbeatMs) {
    throw badOption(
      'electionTimeoutMs',
      'must be at least twice heartbeatMs, so that one lost heartbeat does not cause an election',
    );
  }
  const listenAddress =
    options.peerListen === undefined ? peerAddress : address('peerListen', options.peerListen);
  checkTlsSchemes([...options.cluster, options.peerAddress, options.peerListen], options.tls);
  const backup = options.backupTo === undefined ? null : resolveBackup(options.backupTo, options.dataDir);
  if (backup?.restoreIfEmpty === true && (joins || addresses.length > 1 || options.slot !== undefined))
    throw badOption(
      'backupTo.restoreIfEmpty',
      "is for a single node with a fixed id and without autopilot, such as { id: 1, cluster: ['127.0.0.1:0'] " +
        '}: a node of a larger cluster cannot know whether all nodes have lost their disks',
    );
  const log = loggerOf(options.logger, id);
  return {
    id,
    members,
    checksList: options.checksList ?? false,
    peerAddress,
    listenAddress,
    listenWait: {
      forAddress: options.waitForAddress,
      inUseMs: options.takeoverMs,
      signal: options.joinSignal,
      logger: log,
      check: peerPortCheck(options),
    },
    join: joins
      ? {
          addresses: others,
          timeoutMs: options.joinTimeoutMs ?? 60_000,
          signal: options.joinSignal,
          advice: new JoinAdvice(id, peerAddress),
        }
      : null,
    slot: options.slot ?? null,
    priority: options.priority ?? 0,
    leaseReads: options.leaseReads ?? false,
    holdVersion: options.holdVersion ?? false,
    bootstrap: joins ? nobody : bootstrapOf(members),
    clusterName: options.clusterName ?? '',
    formerClusterName: options.formerClusterName,
    clientAddress: options.clientAddress === undefined ? '' : address('clientAddress', options.clientAddress),
    heartbeatMs,
    electionTimeoutMs,
    restMs: options.restMs ?? 0,
    maxBatchBytes: options.maxBatchBytes ?? 1 << 20,
    maxUncommittedBytes: options.maxUncommittedBytes ?? 32 << 20,
    snapshotLogBytes: options.snapshotLogBytes ?? 256 << 20,
    snapshotReplayMs: options.snapshotReplayMs ?? (options.snapshotLogBytes === undefined ? 200 : Infinity),
    catchUpBy: options.catchUpBy,
    logAheadBytes: options.logAheadBytes ?? 0,
    minFreeBytes: options.minFreeBytes ?? 0,
    maxMemoryBytes: options.maxMemoryBytes,
    backup,
    features: [...supportedFeatures(options.machine), ...CLUSTER_FEATURES],
    logger: log,
    runtime: options.runtime ?? systemRuntime,
  };
}

/** A node's place in the cluster list. */
interface ResolvedCluster extends Pick<ResolvedOptions, 'members' | 'peerAddress'> {
  readonly addresses: readonly string[];
  /** The `addresses` without the node's own. */
  readonly others: readonly string[];
  readonly joins: boolean;
}

/** Checks that `id`, `cluster`, `peerAddress` and `join` are consistent. */
function resolveCluster(options: NodeOptions): ResolvedCluster {
  const { id, cluster } = options;
  const addresses = cluster.map((given) => address('cluster', given));
  const portless = addresses.find((given) => given.endsWith(':0'));
  // A node that is alone may use any free port.
  if (portless !== undefined && addresses.length > 1)
    throw badOption('cluster', `must name a port that peers can reach: ${portless}`);
  if (new Set(addresses).size !== addresses.length) throw badOption('cluster', 'names an address twice');
  const joins = options.join === true;
  if (!joins && id > addresses.length)
    throw badOption('id', `must be a position in the cluster list, 1 to ${addresses.length}`);
  const listed = addresses[id <= addresses.length ? id - 1 : addresses.length - 1]!;
  const peerAddress =
    options.peerAddress === undefined ? listed : address('peerAddress', options.peerAddress);
  if (!joins && !isSameAddress(peerAddress, listed))
    throw badOption(
      'peerAddress',
      `must be ${listed}, this node's address in the cluster list, unless join is set`,
    );
  const members = joins
    ? [{ id, peerAddress }]
    : addresses.map((own, i): Member => ({ id: i + 1, peerAddress: own }));
  const others = addresses.filter((other) => other !== peerAddress);
  if (joins && others.length === 0 && options.slot === undefined)
    throw badOption('cluster', 'must name a member to join, besides this node itself');
  return { addresses, joins, members, others, peerAddress };
}

/** Returns the configuration that a new cluster of these members starts with. */
export function bootstrapOf(members: readonly Member[]): Config {
  return { voters: members.map((m) => m.id), outgoing: [], learners: [], learnersNext: [], members };
}

/** The configuration of a node that waits to be added. It has no members, so the node cannot vote for itself. */
export const nobody: Config = { voters: [], outgoing: [], learners: [], learnersNext: [], members: [] };

function address(name: string, given: string): string {
  try {
    return normalAddress(given);
  } catch (cause) {
    throw badOption(name, `must be host:port: ${(cause as Error).message}`, cause);
  }
}
