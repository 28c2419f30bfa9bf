import { MAX_MEMBERS } from '../../../protocol/constants.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import {
  badOption,
  checkOptions,
  flag,
  type Rules,
  text,
  timeMs,
  wholeNumber,
} from '../../util/check-options.ts';
import type { NodeOptions } from '../options/node-options.ts';
import { resolveOptions } from '../options/options.ts';

/**
 * Options of `RaftNode.start` for replicas that all have the same settings. Each finds its directory and its id,
 * and the leader keeps the members in order. docs/replicas.md has the rules.
 */
export interface ReplicaOptions extends Omit<
  NodeOptions,
  'id' | 'cluster' | 'machine' | 'join' | 'joinTimeoutMs' | 'waitForAddress' | 'slot'
> {
  /** Runs the node as one of several identical replicas. */
  readonly autopilot?: true | undefined;
  /** `'auto'` is another way to say `autopilot: true`. One of the two is needed. */
  readonly id?: 'auto' | undefined;
  /** The replicas keep their data in numbered directories below this one. Any number of them may share it. */
  readonly dataDir: string;
  /** To rename a cluster: the `clusterName` that it had before. A replica refuses data that has any other name. */
  readonly formerClusterName?: string | undefined;
  /**
   * Refuse the data to replicas with another `clusterName` also if it may be a copy: a volume that was mounted again looks like
   * one. It counts if either the replica or the last one on the volume has it. A copy then needs `formerClusterName`.
   */
  readonly strictClusterName?: boolean | undefined;
  /**
   * How many replicas vote, if they share `dataDir` and have no `cluster`. They find each other through that directory,
   * so their addresses may change. A new cluster begins when so many have met.
   */
  readonly voters?: number | undefined;
  /** Instead of `voters`: the peer addresses of the voters. Each replica takes one that is on its host and free. */
  readonly cluster?: readonly string[] | undefined;
  /**
   * The state machine, or a function that creates one. A class of your own needs the function, or a single replica cannot
   * go on after the others were closed. Default in `cordwood`: `builtInMachine`, with stacks, maps, queues, locks and counters.
   */
  readonly machine?: StateMachine | (() => StateMachine) | undefined;
  /**
   * With `cluster`: the address of this replica, if it cannot be found out. A replica whose address is not in the list
   * joins as a learner.
   */
  readonly peerAddress?: string | undefined;
  /**
   * Address to listen on for peers. With `voters`, it must be one that the other replicas can reach, such as
   * `0.0.0.0:7301` in containers; the default there is a free port of the loopback.
   */
  readonly peerListen?: string | undefined;
  /**
   * Which of the replicas on this host this is, counted from 0. It waits for its predecessor with the same index to
   * exit, instead of joining beside it. Default: what PM2 says, if the replica runs under PM2.
   */
  readonly instance?: number | undefined;
  /**
   * How long to wait for a slot that another process has. Default 60,000 for a replica with an `instance`, or
   * with only one possible address. Others wait for none by default, and join as learners.
   */
  readonly takeoverMs?: number | undefined;
  /**
   * After this long without an answer, a voter's vote goes to a learner, if there is one. After thirty times as long, a
   * learner is removed. Default 10,000.
   */
  readonly replaceAfterMs?: number | undefined;
}

/** The options of a replica that go to its node as they are. */
export type CommonOptions = Omit<NodeOptions, 'id' | 'cluster'>;

/** Whether the options ask for a replica. They have not been checked yet. */
export function isReplica(options: NodeOptions | ReplicaOptions | undefined): options is ReplicaOptions {
  return options?.id === 'auto' || (options as ReplicaOptions | undefined)?.autopilot !== undefined;
}

const RULES: Rules<
  Pick<
    ReplicaOptions,
    'autopilot' | 'id' | 'voters' | 'instance' | 'replaceAfterMs' | 'formerClusterName' | 'strictClusterName'
  >
> = {
  autopilot: { form: 'true, or omitted', fits: (value) => value === true },
  id: { form: "'auto' or omitted, because the autopilot chooses it", fits: (value) => value === 'auto' },
  voters: wholeNumber(1, MAX_MEMBERS),
  instance: wholeNumber(0, MAX_MEMBERS - 1),
  replaceAfterMs: timeMs,
  formerClusterName: text,
  strictClusterName: flag,
};

/**
 * Checks the options before the replica waits for anything. Returns those that go to its node as they are.
 *
 * @throws CordwoodError `BAD_OPTION`, naming the option
 */
export function checkReplicaOptions(options: ReplicaOptions): CommonOptions {
  const {
    autopilot,
    id,
    cluster,
    voters,
    instance,
    replaceAfterMs,
    peerAddress,
    formerClusterName,
    strictClusterName,
    ...rest
  } = options;
  checkOptions(
    { autopilot, id, voters, instance, replaceAfterMs, formerClusterName, strictClusterName },
    RULES,
  );
  if (strictClusterName === true && (options.clusterName ?? '') === '')
    throw badOption('strictClusterName', 'needs a clusterName');
  for (const name of ['join', 'joinTimeoutMs', 'waitForAddress'])
    if (Reflect.get(options, name) !== undefined)
      throw badOption(name, 'does not apply to replicas with autopilot: remove the option');
  if ((cluster === undefined) === (voters === undefined))
    throw badOption(
      id === undefined ? 'autopilot' : "id 'auto'",
      'needs either voters, for replicas that share dataDir, or a list in cluster',
    );
  if (cluster === undefined && peerAddress !== undefined)
    throw badOption(
      'peerAddress',
      'needs the cluster option: replicas that share dataDir are found at their peerListen address',
    );
  if (cluster === undefined && options.tls !== undefined)
    throw badOption(
      'tls',
      'needs the cluster option, because certificates are checked against its addresses',
    );
  const common = { ...rest, machine: typeof rest.machine === 'function' ? rest.machine() : rest.machine! };
  resolveOptions({ ...common, id: 1, cluster: cluster ?? ['127.0.0.1:0'] });
  if (peerAddress !== undefined)
    resolveOptions({ ...common, id: 1, cluster: ['a:1', 'b:1'], join: true, peerAddress });
  return common;
}
