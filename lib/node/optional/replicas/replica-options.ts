import { MAX_MEMBERS } from '../../../../protocol/constants.ts';
import type { StateMachine } from '../../../machine/state-machine.ts';
import { badOption, checkOptions, type Rules, timeMs, wholeNumber } from '../../../util/check-options.ts';
import type { NodeOptions } from '../../0-base/options/node-options.ts';
import { resolveOptions } from '../../0-base/options/options.ts';

/**
 * Options of `RaftNode.start` for replicas that all have the same settings. Each replica determines its own data
 * directory and node ID, and the leader manages membership automatically. See docs/replicas.md.
 *
 * | event | effect |
 * |---|---|
 * | an additional replica starts | it becomes a learner |
 * | a voter is closed | a learner, if there is one, is promoted in its place, unless the voter is in a `cluster` list of several hosts |
 * | a voter is silent for `replaceAfterMs` | it swaps roles with a learner; without a learner, it is demoted if three voters remain |
 * | a learner is silent for 30 times `replaceAfterMs` | it is removed |
 * | a replica comes back with an empty or damaged directory, or after its removal | it joins again as a new member |
 *
 * If a replica is due to become a voter, `ready()`, `isCaughtUp()` and `/readyz` report it as ready only after the
 * promotion. The leader reverts any membership change that contradicts the settings.
 *
 * In a new cluster, `start` resolves once all voters have connected to each other. `joinSignal` aborts that wait.
 */
export interface ReplicaOptions extends Omit<
  NodeOptions,
  'id' | 'cluster' | 'machine' | 'join' | 'joinTimeoutMs' | 'waitForAddress' | 'slot'
> {
  /**
   * Runs the node as one of several identical replicas.
   *
   * To end a batch job, do not exit when `work` with `untilEmpty` resolves: the other replicas need this one's vote to
   * see that the job is done, and a replica that restarts alone fails with `NO_LEADER`. Report the result, keep the
   * node running, and stop all replicas together. If they start again on their directories, `work` resolves at once.
   */
  readonly autopilot: true;
  /**
   * The replicas keep their data in numbered directories below this one. Any number of them may share it.
   *
   * A replica takes its node ID from the directory that it opens. As a result, you can:
   *
   * - Change `voters` or the list, even all addresses at once. The replicas with the new list must have the directories
   *   of a majority of the voters.
   * - Convert nodes with fixed IDs. Move the data directory of node N to the subdirectory `N` of a new `dataDir`.
   * - Start a copy of the whole `dataDir` as a separate cluster. With `cluster`, list none of the original addresses.
   */
  readonly dataDir: string;
  /**
   * The number of voters, for replicas that share `dataDir` and do not set `cluster`. The replicas discover each
   * other through that directory, so their addresses may change. A new cluster forms once this many replicas have
   * discovered each other.
   */
  readonly voters?: number | undefined;
  /**
   * The peer addresses of the voters, as an alternative to `voters`. Each replica claims a free address on its own
   * host.
   */
  readonly cluster?: readonly string[] | undefined;
  /**
   * The state machine, or a factory function that creates one. For a custom class, pass a factory: otherwise a
   * single replica cannot continue after the others have been closed. Default in `cordwood`: `builtInMachine`, with
   * stacks, maps, queues, locks and counters.
   *
   * To become the only voter, the last replica on a shared volume briefly starts a second node on a closed voter's
   * directory. Calls wait meanwhile, and the process needs memory for both nodes.
   */
  readonly machine?: StateMachine | (() => StateMachine) | undefined;
  /**
   * With `cluster`: this replica's peer address, if it cannot be detected automatically. A replica whose address is
   * not in `cluster` joins as a learner, and needs this option unless it is a pod of a StatefulSet.
   */
  readonly peerAddress?: string | undefined;
  /**
   * The address on which to listen for peers. With `voters`, the default is a free loopback port, and the other
   * replicas must be able to reach the address: in containers, use an address such as `0.0.0.0:7301`.
   */
  readonly peerListen?: string | undefined;
  /**
   * The zero-based index of this replica on its host. The replica waits for its predecessor with the same index to
   * exit, instead of joining as an additional member. Default: the PM2 instance number, if the replica runs under
   * PM2.
   */
  readonly instance?: number | undefined;
  /**
   * How long to wait for another process to release a replica slot. Default 60,000 for a replica that has an
   * `instance` or only one possible address. By default, other replicas do not wait, and join as learners.
   */
  readonly takeoverMs?: number | undefined;
  /**
   * A voter that has not responded for this long is replaced by a learner, if there is one. A learner that has not
   * responded for 30 times as long is removed. Default 10,000.
   */
  readonly replaceAfterMs?: number | undefined;
}

/** The options of a replica that go to its node as they are. */
export type CommonOptions = Omit<NodeOptions, 'id' | 'cluster'>;

/** Whether the options ask for a replica. They have not been checked yet. */
export function isReplica(options: NodeOptions | ReplicaOptions | undefined): options is ReplicaOptions {
  return (options as ReplicaOptions | undefined)?.autopilot !== undefined;
}

const RULES: Rules<Pick<ReplicaOptions, 'autopilot' | 'voters' | 'instance' | 'replaceAfterMs'>> = {
  autopilot: { form: 'true, or omitted', fits: (value) => value === true },
  voters: wholeNumber(1, MAX_MEMBERS),
  instance: wholeNumber(0, MAX_MEMBERS - 1),
  replaceAfterMs: timeMs,
};

/**
 * Checks the options before the replica waits for anything. Returns those that go to its node as they are.
 *
 * @throws CordwoodError `BAD_OPTION`, naming the option
 */
export function checkReplicaOptions(options: ReplicaOptions): CommonOptions {
  const { autopilot, cluster, voters, instance, replaceAfterMs, peerAddress, ...rest } = options;
  checkOptions({ autopilot, voters, instance, replaceAfterMs }, RULES);
  for (const name of ['id', 'join', 'joinTimeoutMs', 'waitForAddress'])
    if (Reflect.get(options, name) !== undefined)
      throw badOption(name, 'does not apply to replicas with autopilot: remove the option');
  if ((cluster === undefined) === (voters === undefined))
    throw badOption(
      'autopilot',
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
  return { ...rest, machine: typeof rest.machine === 'function' ? rest.machine() : rest.machine! };
}

/** Checks the options that a replica passes on to its node, before it touches its volume. */
export function checkCommonOptions(common: CommonOptions, { cluster, peerAddress }: ReplicaOptions): void {
  resolveOptions({ ...common, id: 1, cluster: cluster ?? ['127.0.0.1:0'] });
  if (peerAddress !== undefined)
    resolveOptions({ ...common, id: 1, cluster: ['a:1', 'b:1'], join: true, peerAddress });
}
